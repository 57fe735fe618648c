"""The objects that howbe-ingress watches, and what has changed since it last applied them.

A change of endpoints is recorded only as the key of its Service, and does not cause the routing rules to be
recomputed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

from h9s._pb import core_pb2, network_pb2, networking_pb2, services_pb2
from h9s.api.ingress.routing.rules import Key
from h9s.api.network import cluster_network
from h9s.api.network.replacements import Waits
from h9s.api.network.services import service_keys
from h9s.client import Client
from h9s.client.caches.shared_informers import SharedInformers
from h9s.client.informer import Index

_CLASSES = (
    networking_pb2.Ingress,
    networking_pb2.IngressClass,
    services_pb2.Service,
    core_pb2.Node,
    core_pb2.Namespace,
    network_pb2.ClusterNetwork,
    services_pb2.EndpointSlice,
)


class Changes(NamedTuple):
    """What has changed since the last look. `rules` says whether the routing rules must be recomputed.
    `services` are the Services that have changed, or whose endpoints have."""

    rules: bool
    services: frozenset[Key]


class ChangeTracker:
    """Informers that record which changes matter."""

    def __init__(self, client: Client) -> None:
        self._informers = SharedInformers(client, _CLASSES)
        self.ingresses = self._informers.of(networking_pb2.Ingress)
        self.classes = self._informers.of(networking_pb2.IngressClass)
        self.services = self._informers.of(services_pb2.Service)
        self.nodes = self._informers.of(core_pb2.Node)
        self.namespaces = self._informers.of(core_pb2.Namespace)
        self._networks = self._informers.of(network_pb2.ClusterNetwork)
        self._slices = self._informers.of(services_pb2.EndpointSlice)
        self._slices_by_service = Index(self._slices, service_keys)
        self._waits = Waits(client.clock.monotonic)
        self._rules_changed = True
        self._changed_services: set[Key] = set()
        #: Set when `take_changes` has something new.
        self.changed = asyncio.Event()
        self.ingresses.add_handler(self._on_rule_change)
        self.classes.add_handler(self._on_rule_change)
        self.namespaces.add_handler(self._on_rule_change)
        self._networks.add_handler(self._on_rule_change)
        self.services.add_handler(self._on_service_change)
        self._slices.add_handler(self._waits.slice_changed)
        self._slices.add_handler(self._on_slice_change)

    async def run(self) -> NoReturn:
        """Keep all objects current until cancelled."""
        await self._informers.run()

    async def wait_for_sync(self) -> None:
        """Wait until all objects are known."""
        await self._informers.synced.wait()

    @property
    def endpoint_revision(self) -> int:
        """The revision up to which `take_changes` has all changes of endpoints."""
        return self._slices.revision

    @property
    def network(self) -> network_pb2.ClusterNetwork | None:
        """The cluster's ClusterNetwork, which is None in the cluster's first moments."""
        return self._networks.get("", cluster_network.NAME)

    @property
    def cluster_domain(self) -> str:
        """What the names of Services end in."""
        network = self.network
        return network.spec.cluster_domain if network else cluster_network.DEFAULT_DOMAIN

    def slices_of(self, service: Key) -> list[services_pb2.EndpointSlice]:
        """Return the EndpointSlices of a Service."""
        return self._slices_by_service.get(service)

    def awaits_replacement(self, service: Key) -> bool:
        """Return whether a replacement is on its way for the last pod of a Service."""
        wait = self._waits.of(service)
        return wait is not None and wait.notice is not None

    def seconds_to_next_change(self) -> float | None:
        """Return when `take_changes` will have something new although `changed` is not set, because the time
        of a wait is up. Return None if no Service waits."""
        return self._waits.seconds_to_next_end()

    def on_nodes_or_ingresses(self, handler: Callable[[], None]) -> None:
        """Call `handler` when an Ingress or a Node has changed."""
        for informer in (self.ingresses, self.nodes):
            informer.add_handler(lambda _old, _new: handler())

    def on_endpoints(self, handler: Callable[[services_pb2.EndpointSlice], None]) -> None:
        """Call `handler` with each new or changed EndpointSlice."""
        self._slices.add_handler(lambda _old, new: None if new is None else handler(new))

    def mark_rules_changed(self) -> None:
        """Record that the rules must be recomputed for another reason, such as a changed Secret."""
        self._rules_changed = True
        self.changed.set()

    def take_changes(self) -> Changes:
        """Return the changes since the last call."""
        self.changed.clear()
        self._changed_services.update(self._waits.take_ended())
        changes = Changes(self._rules_changed, frozenset(self._changed_services))
        self._rules_changed = False
        self._changed_services.clear()
        return changes

    def _on_rule_change(self, old: object, new: object) -> None:
        if _without_status(old) != _without_status(new):
            self.mark_rules_changed()

    def _on_service_change(self, old: services_pb2.Service | None, new: services_pb2.Service | None) -> None:
        if _without_status(old) != _without_status(new):
            service = new or old
            assert service is not None
            self._changed_services.add((service.metadata.namespace, service.metadata.name))
            # An Ingress may refer to a port that was added or removed.
            self.mark_rules_changed()

    def _on_slice_change(
        self, old: services_pb2.EndpointSlice | None, new: services_pb2.EndpointSlice | None
    ) -> None:
        for endpoint_slice in (old, new):
            if endpoint_slice is not None and (services := service_keys(endpoint_slice)):
                self._changed_services.update(services)
                self.changed.set()


def _without_status(obj: Any) -> bytes:
    """Return an object's content without its status and resourceVersion."""
    if obj is None:
        return b""
    copy = type(obj)()
    copy.CopyFrom(obj)
    copy.metadata.resource_version = ""
    if "status" in obj.DESCRIPTOR.fields_by_name:
        copy.ClearField("status")
    return bytes(copy.SerializeToString(deterministic=True))
