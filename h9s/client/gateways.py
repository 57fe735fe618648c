"""Finds the gateways of a cluster: the endpoints of the port `https` of the Service `default/kubernetes`."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NoReturn

from h9s._pb import services_pb2
from h9s.api.services import SERVICE_NAME_LABEL
from h9s.client.client import Client
from h9s.client.informer import Informer

Address = tuple[str, int]

#: Where the EndpointSlices of that Service are, and their labels.
_NAMESPACE, _SELECTOR = "default", f"{SERVICE_NAME_LABEL}=kubernetes"


def ready_gateways(slices: Collection[services_pb2.EndpointSlice]) -> list[Address]:
    """Return the IP addresses and ports of the gateways, sorted."""
    # While an apiserver of a version without gateways leads, `https` is the only port, and speaks gRPC.
    if not any(port.name == "grpc" for each in slices for port in each.ports):
        return []
    return sorted(
        {
            (address, port.port)
            for each in slices
            for port in each.ports
            if port.name == "https"
            for endpoint in each.endpoints
            if endpoint.conditions.ready
            for address in endpoint.addresses
        }
    )


async def list_gateways(client: Client, *, stale_ok: bool = False) -> list[Address]:
    """Return the gateways that are ready now. Raises H9sError."""
    slices = await client.list(
        services_pb2.EndpointSlice, _NAMESPACE, label_selector=_SELECTOR, stale_ok=stale_ok
    )
    return ready_gateways(slices.items)


class GatewayWatch:
    """Knows which gateways are ready, while it runs."""

    def __init__(self, client: Client, *, on_change: Callable[[list[Address]], None]) -> None:
        self._slices = Informer(
            client, services_pb2.EndpointSlice, namespace=_NAMESPACE, label_selector=_SELECTOR
        )
        self._slices.add_handler(lambda _old, _new: on_change(ready_gateways(self._slices.items())))

    def only_others_are_ready(self, gateway: Address) -> bool:
        """Return whether this gateway is not ready, but another one is."""
        ready = ready_gateways(self._slices.items())
        return bool(ready) and gateway not in ready

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        await self._slices.run()
