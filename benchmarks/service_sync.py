"""Measures how long a proxy takes to apply services; runs in its own network namespace and prints JSON.

Passes objects to the proxy as a watch does, and measures until its rules are active. The time that the API
needs is not included.
"""

from __future__ import annotations

import asyncio
import json
import sys

from benchmarks.report import median, percentile
from h9s._pb import core_pb2, meta_pb2, network_pb2, services_pb2
from h9s.api.network.services import SERVICE_NAME_LABEL
from h9s.clock import SystemClock
from h9s.proxy.nftables.backend import NftablesBackend
from h9s.proxy.state import ProxyState

ENDPOINTS_PER_SERVICE = 10
_NODE = "h1"
_CLOCK = SystemClock()


def make_service(number: int) -> services_pb2.Service:
    """Return a service with one port."""
    address = f"10.96.{1 + number // 250}.{1 + number % 250}"
    return services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name=f"service-{number}", namespace="default"),
        spec=services_pb2.ServiceSpec(
            type="ClusterIP",
            cluster_ip=address,
            cluster_ips=[address],
            ports=[services_pb2.ServicePort(name="http", protocol="TCP", port=80)],
        ),
    )


def make_slice(number: int, endpoints: int, *, version: int = 0) -> services_pb2.EndpointSlice:
    """Return the endpoints of a service. Another version has a different endpoint."""
    found = services_pb2.EndpointSlice(
        metadata=meta_pb2.ObjectMeta(
            name=f"service-{number}-a", namespace="default", labels={SERVICE_NAME_LABEL: f"service-{number}"}
        ),
        address_type="IPv4",
        ports=[services_pb2.EndpointSlicePort(name="http", protocol="TCP", port=8080)],
    )
    for index in range(endpoints):
        last = index + 1 + (100 + version % 100 if index == 0 else 0)
        endpoint = found.endpoints.add(
            addresses=[f"10.244.{number % 250}.{last}"], node_name=f"h{2 + number % 9}"
        )
        endpoint.conditions.ready = True
        endpoint.conditions.serving = True
    return found


async def measure(services: int, changes: int) -> dict[str, float]:
    """Return the seconds of the first sync, and the median and 99th percentile of changes of one endpoint."""
    state = ProxyState([_NODE], SystemClock())
    backend = NftablesBackend("h9s-benchmark")
    node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=_NODE))
    node.spec.pod_cidr = "10.244.251.0/24"
    node.status.addresses.add(type="InternalIP", address="127.0.0.1")
    network = network_pb2.ClusterNetwork()
    network.spec.pod_cidr, network.spec.service_cidr = "10.244.0.0/16", "10.96.0.0/16"
    slices = [make_slice(number, ENDPOINTS_PER_SERVICE) for number in range(services)]
    objects = [make_service(number) for number in range(services)]
    try:
        begin = _CLOCK.monotonic()
        state.network_changed(None, network)
        state.node_changed(None, node)
        for service in objects:
            state.service_changed(None, service)
        for one in slices:
            state.slice_changed(None, one)
        await backend.apply(state.take_changes())
        first = _CLOCK.monotonic() - begin
        took = []
        for change in range(changes):
            number = change * 7919 % services
            changed = make_slice(number, ENDPOINTS_PER_SERVICE, version=change + 1)
            begin = _CLOCK.monotonic()
            state.slice_changed(slices[number], changed)
            await backend.apply(state.take_changes())
            took.append(_CLOCK.monotonic() - begin)
            slices[number] = changed
    finally:
        await backend.close()
    return {"first": first, "median": median(took), "p99": percentile(took, 99)}


if __name__ == "__main__":
    # Arguments: SERVICES CHANGES. Prints {"first", "median", "p99"} in seconds.
    print(json.dumps(asyncio.run(measure(int(sys.argv[1]), int(sys.argv[2])))))
