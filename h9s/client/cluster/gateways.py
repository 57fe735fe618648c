"""Finds the gateways of a cluster: the endpoints of the port `https` of the Service `default/kubernetes`."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NoReturn

from h9s._pb import services_pb2
from h9s.api.cluster.gateways import API_NAMESPACE, API_SERVICE, gateways_in
from h9s.api.network.services import SERVICE_NAME_LABEL
from h9s.client.client import Client
from h9s.client.informer import Informer

Address = tuple[str, int]

_SELECTOR = f"{SERVICE_NAME_LABEL}={API_SERVICE}"


def _ready(slices: Collection[services_pb2.EndpointSlice]) -> list[Address]:
    return [(each.address, each.port) for each in gateways_in(slices) if each.ready]


async def list_gateways(client: Client, *, stale_ok: bool = False) -> list[Address]:
    """Return the gateways that are ready now. Raises H9sError."""
    slices = await client.list(
        services_pb2.EndpointSlice, API_NAMESPACE, label_selector=_SELECTOR, stale_ok=stale_ok
    )
    return _ready(slices.items)


class GatewayWatch:
    """A watch that knows which gateways are ready while it runs."""

    def __init__(self, client: Client, *, on_change: Callable[[list[Address]], None]) -> None:
        self._slices = Informer(
            client, services_pb2.EndpointSlice, namespace=API_NAMESPACE, label_selector=_SELECTOR
        )
        self._slices.add_handler(lambda _old, _new: on_change(_ready(self._slices.items())))
        # Each server runs a gateway, so a change of the gateways may mean a new apiserver. The client must
        # learn its address before the apiservers that it knows are gone.
        self._slices.add_handler(lambda _old, _new: client.members.refresh_soon())

    def ready(self) -> list[Address]:
        """Return the gateways that are ready now."""
        return _ready(self._slices.items())

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        await self._slices.run()
