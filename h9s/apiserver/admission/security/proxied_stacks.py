"""Finds the stacks that would stop working because their namespace is confined. Pure.

Traefik and caddy-docker-proxy find stacks through the cluster's docker.sock, which does not show a confined
namespace. The pods of these stacks break no rule, but no more requests would reach them.
"""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.docker_view_pb2 import ServiceDescription, StackRecord
from h9s.api.kinds import kind_of
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.apiserver.commit.read_write_set import ReadWriteSet


def lost_routes(keys: ReadWriteSet, namespace: str) -> Iterator[str]:
    """Yield a warning for each stack that a proxy routes by its labels."""
    routed = {"Traefik": _routed_by_traefik(keys, namespace), "Caddy": _routed_by_caddy(keys, namespace)}
    for proxy, stacks in routed.items():
        for stack in sorted(set(stacks)):
            yield (
                f'existing stack "{stack}" would get no requests from {proxy}, which does not see a confined '
                "namespace"
            )


def _routed_by_traefik(keys: ReadWriteSet, namespace: str) -> Iterator[str]:
    for key, value in keys.scan_unguarded(kind_of(ConfigMap), namespace):
        if not key.endswith(docker_view.RECORD_SUFFIX):
            continue
        config_map = ConfigMap.FromString(value)
        record = docker_view.from_text(StackRecord, config_map.data.get(docker_view.RECORD_KEY, ""))
        # The record of a restored copy names the original's namespace, and no proxy routes the copy.
        if record.namespace == namespace and record.options.routing == "proxy":
            yield config_map.metadata.labels.get(STACK_LABEL, "")


def _routed_by_caddy(keys: ReadWriteSet, namespace: str) -> Iterator[str]:
    for key, value in keys.scan_unguarded(kind_of(Secret), namespace):
        if not key.endswith(docker_view.description_name("")):
            continue
        secret = Secret.FromString(value)
        service = docker_view.from_text(ServiceDescription, secret.data.get(docker_view.DESCRIPTION_KEY, b""))
        labels = [*service.labels, *service.service_labels]
        if service.namespace == namespace and any(map(docker_view.is_for_caddy, labels)):
            yield secret.metadata.labels.get(STACK_LABEL, "")
