"""Describes an object of any kind: writes the parts that all kinds have, and calls the kind's own
function."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from h9s._pb import (
    apps_pb2,
    autoscaling_pb2,
    batch_pb2,
    config_pb2,
    core_pb2,
    networking_pb2,
    policy_pb2,
    rbac_pb2,
    services_pb2,
    volumes_pb2,
)
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import to_dict
from h9s.cli.describe import (
    batch,
    config,
    extensions,
    networking,
    nodes,
    pods,
    rbac,
    services,
    volumes,
    workloads,
)
from h9s.cli.describe.description import Description, Section
from h9s.cli.describe.related import Related

_Part = Callable[[Description, Any], None]

#: The orders in which the metadata follows the name. Pods and a few other kinds put their own lines in
#: between, so their describers add the metadata themselves.
_LABELS_FIRST: Sequence[_Part] = (Description.add_labels, Description.add_creation_time)
_CREATION_FIRST: Sequence[_Part] = (Description.add_creation_time, Description.add_labels)
_WITH_OWNER: Sequence[_Part] = (*_CREATION_FIRST, Description.add_owner)


class _Describer(NamedTuple):
    """The way to describe a kind: first its `metadata`, then its own part."""

    own_part: _Part
    metadata: Sequence[_Part] = _LABELS_FIRST


def describe(message: ApiObject, related: Related, now: float) -> str:
    """Return the description of an object, ending in a newline. `now` is in seconds since 1970."""
    describer = _DESCRIBERS.get(type(message), _Describer(_describe_fields))
    description = Description(related, now)
    description.add_identity(message)
    for add_part in describer.metadata:
        add_part(description, message)
    describer.own_part(description, message)
    if "events" not in related.forbidden:
        description.add_events(related.events)
    if related.forbidden:
        description.add(
            "Not Shown", f"{', '.join(sorted(related.forbidden))} (you are not allowed to list them)"
        )
    return "\n".join(description.lines()) + "\n"


def _describe_fields(description: Description, message: ApiObject) -> None:
    """Write out all fields of a kind that has no describer."""
    fields = to_dict(message)
    hidden = ("metadata",) if isinstance(message, CustomObject) else ("apiVersion", "kind", "metadata")
    for name in hidden:
        fields.pop(name, None)
    _add_fields(description, fields)


def _add_fields(section: Section, fields: Mapping[str, Any]) -> None:
    for name, value in fields.items():
        title = _title(name)
        if isinstance(value, dict):
            _add_fields(section.add_section(title), value)
        elif isinstance(value, list):
            _add_list(section, title, value)
        else:
            section.add(title, _text(value))


def _add_list(section: Section, title: str, values: list[Any]) -> None:
    if any(isinstance(value, dict) for value in values):
        items = section.add_section(title)
        for number, value in enumerate(values, start=1):
            _add_fields(items, {f"{number}": value})
    else:
        section.add_lines(title, map(_text, values))


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _title(name: str) -> str:
    """Turn a field's name such as `nodeName` into `Node Name`. Keys such as `example.com/tier` stay as they
    are."""
    if not name.isalnum():
        return name
    if name == "apiVersion":
        return "API Version"
    words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", " ", name)
    return words[:1].upper() + words[1:]


_DESCRIBERS: dict[type[Any], _Describer] = {
    core_pb2.Pod: _Describer(pods.describe_pod, metadata=()),
    core_pb2.Node: _Describer(nodes.describe_node, metadata=()),
    core_pb2.Namespace: _Describer(config.describe_namespace),
    config_pb2.ConfigMap: _Describer(config.describe_config_map),
    config_pb2.Secret: _Describer(config.describe_secret, metadata=()),
    config_pb2.ServiceAccount: _Describer(config.describe_service_account),
    config_pb2.ResourceQuota: _Describer(config.describe_quota),
    config_pb2.LimitRange: _Describer(config.describe_limit_range),
    services_pb2.Service: _Describer(services.describe_service),
    services_pb2.Endpoints: _Describer(services.describe_endpoints),
    services_pb2.EndpointSlice: _Describer(services.describe_endpoint_slice),
    networking_pb2.Ingress: _Describer(networking.describe_ingress),
    networking_pb2.NetworkPolicy: _Describer(networking.describe_network_policy),
    apps_pb2.Deployment: _Describer(workloads.describe_deployment, _CREATION_FIRST),
    apps_pb2.ReplicaSet: _Describer(workloads.describe_replica_set, _WITH_OWNER),
    apps_pb2.ReplicationController: _Describer(workloads.describe_replica_set, _WITH_OWNER),
    apps_pb2.StatefulSet: _Describer(workloads.describe_stateful_set, _CREATION_FIRST),
    apps_pb2.DaemonSet: _Describer(workloads.describe_daemon_set, _CREATION_FIRST),
    batch_pb2.Job: _Describer(batch.describe_job, _WITH_OWNER),
    batch_pb2.CronJob: _Describer(batch.describe_cron_job, _CREATION_FIRST),
    policy_pb2.PodDisruptionBudget: _Describer(workloads.describe_disruption_budget, _CREATION_FIRST),
    autoscaling_pb2.HorizontalPodAutoscaler: _Describer(workloads.describe_autoscaler, _CREATION_FIRST),
    CustomObject: _Describer(_describe_fields, (*_LABELS_FIRST, Description.add_owner)),
    CustomResourceDefinition: _Describer(extensions.describe_definition),
    rbac_pb2.Role: _Describer(rbac.describe_role),
    rbac_pb2.ClusterRole: _Describer(rbac.describe_role),
    rbac_pb2.RoleBinding: _Describer(rbac.describe_binding),
    rbac_pb2.ClusterRoleBinding: _Describer(rbac.describe_binding),
    volumes_pb2.PersistentVolume: _Describer(volumes.describe_volume),
    volumes_pb2.PersistentVolumeClaim: _Describer(volumes.describe_claim, metadata=()),
    volumes_pb2.StorageClass: _Describer(volumes.describe_class, metadata=()),
}
