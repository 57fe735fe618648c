"""Which endpoints of a Service get its traffic, by the rules of kube-proxy. No I/O.

These are the ready endpoints or, if there are none, those that are terminating but still serving. The rule
applies to each traffic policy separately: with Local, the last endpoint on this machine serves until it ends,
even if others are ready elsewhere.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s._pb import services_pb2
from h9s.api.network.replacements import replaced_pods
from h9s.proxy.service_rules import EndpointAddress


@dataclass(frozen=True, slots=True)
class Candidate:
    """An endpoint for one port of a Service."""

    endpoint: EndpointAddress
    ready: bool
    serving: bool
    terminating: bool
    #: Whether it is on this machine.
    local: bool
    #: Whether the EndpointSlice names no node for it.
    has_no_node: bool
    #: The uid of its pod, or "".
    pod: str


def candidates(
    slices: Iterable[services_pb2.EndpointSlice], port_name: str, protocol: str, nodes: frozenset[str]
) -> list[Candidate]:
    """Return the endpoints of a port, each address once. `nodes` are those on this machine.

    If two slices have the same endpoint with different conditions, "ready" has priority, then "serving".
    """
    found: dict[EndpointAddress, Candidate] = {}
    for endpoint_slice in slices:
        if endpoint_slice.address_type not in ("IPv4", ""):
            continue
        for port in endpoint_slice.ports:
            if port.name != port_name or (port.protocol or "TCP") != protocol or not port.port:
                continue
            for endpoint in endpoint_slice.endpoints:
                if endpoint.addresses and is_ipv4(endpoint.addresses[0]):
                    candidate = _candidate(endpoint, port.port, nodes)
                    known = found.get(candidate.endpoint)
                    if known is None or _rank(candidate) > _rank(known):
                        found[candidate.endpoint] = candidate
    return list(found.values())


def choose(known: Sequence[Candidate]) -> tuple[EndpointAddress, ...]:
    """Return the endpoints that get traffic, sorted."""
    chosen = [each for each in known if each.ready]
    if not chosen:
        chosen = [each for each in known if each.serving and each.terminating]
    return tuple(sorted(each.endpoint for each in chosen))


def choose_local(known: Sequence[Candidate]) -> tuple[EndpointAddress, ...]:
    """Return the endpoints on this machine that get traffic, sorted."""
    return choose([each for each in known if each.local])


def without_replaced(known: Sequence[Candidate], notice: services_pb2.EndpointSlice) -> list[Candidate]:
    """Return the endpoints without those whose replacement the notice announces. They are about to stop, or
    cannot be reached."""
    replaced = replaced_pods(notice)
    return [each for each in known if each.ready or not (each.terminating or each.pod in replaced)]


def is_ipv4(address: str) -> bool:
    """Return whether this is an IPv4 address; the proxy supports no others."""
    try:
        ipaddress.IPv4Address(address)
    except ValueError:
        return False
    return True


def _candidate(endpoint: services_pb2.Endpoint, port: int, nodes: frozenset[str]) -> Candidate:
    conditions = endpoint.conditions
    ready = not conditions.HasField("ready") or conditions.ready
    return Candidate(
        endpoint=EndpointAddress(endpoint.addresses[0], port),
        ready=ready,
        serving=conditions.serving if conditions.HasField("serving") else ready,
        terminating=conditions.terminating,
        local=endpoint.node_name in nodes,
        has_no_node=not endpoint.node_name,
        pod=endpoint.target_ref.uid,
    )


def _rank(candidate: Candidate) -> tuple[bool, bool, bool, bool]:
    return candidate.ready, candidate.serving, candidate.terminating, candidate.local
