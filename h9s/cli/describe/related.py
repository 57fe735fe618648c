"""Reads the other objects that a description needs, as they were at the same revision."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from h9s._pb import (
    apps_pb2,
    batch_pb2,
    config_pb2,
    core_pb2,
    network_pb2,
    networking_pb2,
    services_pb2,
    volumes_pb2,
)
from h9s.api.kinds import ApiObject, M, kind_of
from h9s.api.labels import Selector
from h9s.api.network import services
from h9s.api.objects import is_controlled_by
from h9s.api.volumes import storage
from h9s.cli.cluster_status import silent_proxies
from h9s.errors import ForbiddenError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: Kinds that control pods directly.
_POD_CONTROLLERS = (
    apps_pb2.ReplicaSet,
    apps_pb2.ReplicationController,
    apps_pb2.StatefulSet,
    apps_pb2.DaemonSet,
    batch_pb2.Job,
)


@dataclass(frozen=True)
class Related:
    """The other objects that a description needs. Which ones are read depends on the kind."""

    events: Sequence[core_pb2.Event] = ()
    pods: Sequence[core_pb2.Pod] = ()
    replica_sets: Sequence[apps_pb2.ReplicaSet] = field(default=())
    #: For a Namespace.
    quotas: Sequence[config_pb2.ResourceQuota] = ()
    limit_ranges: Sequence[config_pb2.LimitRange] = ()
    #: For a Service: its slices. For an Ingress: all slices of the namespace.
    endpoint_slices: Sequence[services_pb2.EndpointSlice] = ()
    #: For a Service: all pods of its namespace.
    namespace_pods: Sequence[core_pb2.Pod] = ()
    #: For a Service that selects none of those pods: other namespaces with pods that match its selector.
    other_namespaces: Sequence[str] = ()
    #: For a Service: whether it has the address of the cluster's DNS.
    is_dns: bool = False
    #: For a Service: nodes whose howbe-proxy is silent, each with the message that explains it.
    silent_proxies: Mapping[str, str] = field(default_factory=dict)
    #: For a Service: the events of the pods in its namespace, by the uid of the pod.
    pod_events: Mapping[str, Sequence[core_pb2.Event]] = field(default_factory=dict)
    #: For an Ingress: what exists in its namespace.
    services: Sequence[services_pb2.Service] = ()
    #: For an Ingress: the names of the Secrets in its namespace, or None if the user may not list them.
    secret_names: frozenset[str] | None = frozenset()
    #: Resources that belong into the description, but that the user may not list.
    forbidden: frozenset[str] = frozenset()


async def read_related(client: Client, message: ApiObject, revision: int) -> Related:
    """Read what the description of an object needs; `revision` 0 means now."""
    reader = _Reader(client, message, revision)
    related = await _read(reader, message)
    return replace(related, forbidden=frozenset(reader.forbidden))


async def _read(reader: _Reader, message: ApiObject) -> Related:
    if isinstance(message, services_pb2.Service):
        return await reader.of_service(message)
    if isinstance(message, networking_pb2.Ingress):
        return await reader.of_ingress()
    events, pods, replica_sets, quotas, limit_ranges = await asyncio.gather(
        reader.events(),
        reader.pods(),
        reader.replica_sets(),
        reader.in_namespace(config_pb2.ResourceQuota),
        reader.in_namespace(config_pb2.LimitRange),
    )
    return Related(
        events=events, pods=pods, replica_sets=replica_sets, quotas=quotas, limit_ranges=limit_ranges
    )


class _Reader:
    """Reads what the description of one object needs."""

    def __init__(self, client: Client, message: ApiObject, revision: int) -> None:
        self._client = client
        self._message = message
        self._revision = revision
        self.forbidden: set[str] = set()

    async def _list(
        self, cls: type[M], *, namespace: str = "", labels: str = "", fields: str = ""
    ) -> list[M]:
        """List objects, by default in the namespace of the described object. If the user may not list them,
        add the resource to `forbidden` and return an empty list."""
        found = await self._try_list(
            cls, namespace or self._message.metadata.namespace, labels=labels, fields=fields
        )
        if found is None:
            self.forbidden.add(kind_of(cls).resource)
        return found or []

    async def _try_list(
        self,
        cls: type[M],
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        metadata_only: bool = False,
    ) -> list[M] | None:
        """List objects, by default in all namespaces. Return None if the user may not list them."""
        try:
            listing = await self._client.list(
                cls,
                namespace,
                label_selector=labels,
                field_selector=fields,
                revision=self._revision,
                metadata_only=metadata_only,
            )
        except ForbiddenError:
            return None
        return listing.items

    async def of_service(self, service: services_pb2.Service) -> Related:
        """Read the EndpointSlices and pods of a Service."""
        own = f"{services.SERVICE_NAME_LABEL}={service.metadata.name}"
        events, endpoint_slices, namespace_pods, pod_events, nodes = await asyncio.gather(
            self.events(),
            self._list(services_pb2.EndpointSlice, labels=own),
            self._list(core_pb2.Pod),
            self._list(core_pb2.Event, fields="involvedObject.kind=Pod"),
            self._try_list(core_pb2.Node),
        )
        namespace = service.metadata.namespace
        pods = [
            pod for pod in namespace_pods if services.selects_pod(service, namespace, pod.metadata.labels)
        ]
        has_selector = services.selects_pods(service)
        other_namespaces = await self._other_namespaces(service) if has_selector and not pods else []
        is_dns = not endpoint_slices and not has_selector and await self._is_dns(service)
        by_pod: defaultdict[str, list[core_pb2.Event]] = defaultdict(list)
        for event in pod_events:
            by_pod[event.involved_object.uid].append(event)
        return Related(
            events=events,
            endpoint_slices=endpoint_slices,
            pods=pods,
            namespace_pods=namespace_pods,
            other_namespaces=other_namespaces,
            is_dns=is_dns,
            pod_events=dict(by_pod),
            silent_proxies=silent_proxies(nodes or ()),
        )

    async def _other_namespaces(self, service: services_pb2.Service) -> list[str]:
        """Return other namespaces with pods that match the selector."""
        labels = str(Selector.from_spec(service.spec.selector))
        found = await self._try_list(core_pb2.Pod, labels=labels, metadata_only=True)
        return sorted({pod.metadata.namespace for pod in found or ()})

    async def _is_dns(self, service: services_pb2.Service) -> bool:
        """Return whether the Service has the address of the cluster's DNS."""
        found = await self._try_list(network_pb2.ClusterNetwork)
        return any(each.spec.dns_address == service.spec.cluster_ip for each in found or ())

    async def of_ingress(self) -> Related:
        """Read the Services, EndpointSlices and names of Secrets in the namespace."""
        events, found, endpoint_slices, secrets = await asyncio.gather(
            self.events(),
            self._list(services_pb2.Service),
            self._list(services_pb2.EndpointSlice),
            self._try_list(config_pb2.Secret, self._message.metadata.namespace, metadata_only=True),
        )
        names = None if secrets is None else frozenset(secret.metadata.name for secret in secrets)
        return Related(events=events, services=found, endpoint_slices=endpoint_slices, secret_names=names)

    async def in_namespace(self, cls: type[M]) -> list[M]:
        """If the described object is a Namespace, list the objects of a kind in it. Otherwise return none."""
        if not isinstance(self._message, core_pb2.Namespace):
            return []
        return await self._list(cls, namespace=self._message.metadata.name)

    async def events(self) -> list[core_pb2.Event]:
        """List the events of the object."""
        if isinstance(self._message, core_pb2.Event):
            return []
        metadata = self._message.metadata
        kind = kind_of(self._message).kind
        about = f"involvedObject.kind={kind},involvedObject.name={metadata.name}"
        found = await self._list(core_pb2.Event, fields=about)
        # Leave out the events of an earlier object with the same name. An event need not name a uid.
        return [event for event in found if event.involved_object.uid in ("", metadata.uid)]

    async def pods(self) -> list[core_pb2.Pod]:
        """List the pods that the object controls, selects or runs."""
        message = self._message
        if isinstance(message, core_pb2.Node):
            return await self._list(core_pb2.Pod, fields=f"spec.nodeName={message.metadata.name}")
        if isinstance(message, volumes_pb2.PersistentVolumeClaim):
            found = await self._list(core_pb2.Pod)
            return [pod for pod in found if message.metadata.name in storage.claim_names(pod)]
        if isinstance(message, networking_pb2.NetworkPolicy):
            selector = str(Selector.from_label_selector(message.spec.pod_selector))
            return await self._list(core_pb2.Pod, labels=selector)
        if isinstance(message, _POD_CONTROLLERS):
            found = await self._list(core_pb2.Pod, labels=str(Selector.from_spec(message.spec.selector)))
            return [pod for pod in found if is_controlled_by(pod, message)]
        return []

    async def replica_sets(self) -> list[apps_pb2.ReplicaSet]:
        """List the ReplicaSets of a Deployment."""
        if not isinstance(self._message, apps_pb2.Deployment):
            return []
        selector = str(Selector.from_label_selector(self._message.spec.selector))
        found = await self._list(apps_pb2.ReplicaSet, labels=selector)
        return [each for each in found if is_controlled_by(each, self._message)]
