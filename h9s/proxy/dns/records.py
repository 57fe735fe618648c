"""Computes the DNS records of a Service, by Kubernetes' DNS specification 1.1. No I/O.

There are two additions, because programs rely on them. The Service's own name has SRV records for all
ports, and endpoints with a hostname have names even if the Service is not headless. Services of stacks
also have aliases, and Swarm's name for their endpoints, `tasks.NAME`. As in Docker, the address of each of
their pods has a name.

The name of a stack's Service resolves to its cluster IP, which forwards all ports. A headless Service
would reach every port too, but programs that resolve a name only once, such as nginx, would lose a pod
that moves. The exception is a proxy in userspace mode, which cannot forward all ports, and so answers as for
a headless Service.
"""

from __future__ import annotations

import copy
import ipaddress
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

import dns.name
import dns.rdtypes.ANY.CNAME
import dns.rdtypes.ANY.PTR
import dns.rdtypes.IN.A
import dns.rdtypes.IN.AAAA
import dns.rdtypes.IN.SRV
from dns.name import Name
from dns.rdata import Rdata
from dns.rdataclass import IN
from dns.rdatatype import AAAA, CNAME, PTR, SRV, A, RdataType
from dns.reversename import from_address

from h9s._pb import services_pb2
from h9s.api.stacks import stack_labels

#: The records at each name, by type. No tuple is empty or has duplicates.
Records: TypeAlias = dict[Name, dict[RdataType, tuple[Rdata, ...]]]

#: All SRV records have the same weight: no endpoint is preferred.
_WEIGHT = 100
_HEADLESS = "None"


class _Target(NamedTuple):
    """An endpoint's name, and its addresses."""

    name: Name
    addresses: tuple[str, ...]


def service_name(service: services_pb2.Service, domain: Name) -> Name:
    """Return a Service's full name, such as `web.default.svc.cluster.local.`."""
    return _below(services_domain(domain), service.metadata.name, service.metadata.namespace)


def services_domain(domain: Name) -> Name:
    """Return the domain of all Services."""
    return _below(domain, "svc")


def service_records(service: services_pb2.Service, *, domain: Name) -> Records:
    """Return the records of a Service that do not depend on endpoints. `domain` is the cluster's.

    A headless Service, and one without an address yet, has none. Invalid names and addresses are ignored:
    objects may come from a damaged checkpoint.
    """
    name = service_name(service, domain)
    collector = _Collector()
    if service.spec.type == "ExternalName":
        if (target := _parse_name(service.spec.external_name)) is not None:
            collector.add(name, CNAME, dns.rdtypes.ANY.CNAME.CNAME(IN, CNAME, target))
    elif service.spec.cluster_ip != _HEADLESS and (addresses := _cluster_addresses(service)):
        for address in addresses:
            for each in (name, *_aliases(service, name)):
                collector.add_address(each, address)
            collector.add_reverse(address, name)
        for port in service.spec.ports:
            _add_srv(collector, name, port.name, port.protocol, port.port, name)
    return collector.records()


def slice_records(
    service: services_pb2.Service, endpoint_slice: services_pb2.EndpointSlice, *, domain: Name
) -> Records:
    """Return the records for the endpoints in one slice.

    A large Service has many slices, which change one at a time.
    """
    collector = _Collector()
    is_headless = service.spec.cluster_ip == _HEADLESS
    has_names = service.spec.type != "ExternalName" and (is_headless or _cluster_addresses(service))
    if not has_names or endpoint_slice.address_type not in ("", "IPv4", "IPv6"):
        return {}
    name = service_name(service, domain)
    aliases = _aliases(service, name)
    # These names resolve to the addresses of all endpoints.
    extra_names = aliases if is_headless else []
    if stack_labels.has_all_ports(service):
        extra_names = [*extra_names, *filter(None, (_try_below(each, "tasks") for each in (name, *aliases)))]
    names_endpoints = is_headless or stack_labels.has_all_ports(service)
    all_addresses = _Collector()
    for endpoint in _published(service, endpoint_slice):
        if extra_names:
            for address in endpoint.addresses:
                all_addresses.add_address(name, address)
        target = _target(endpoint, name) if names_endpoints or endpoint.hostname else None
        if target is None:
            continue
        for address in target.addresses:
            collector.add_address(target.name, address)
            collector.add_reverse(address, target.name)
        if is_headless:
            for address in target.addresses:
                collector.add_address(name, address)
            for port in endpoint_slice.ports:
                _add_srv(collector, name, port.name, port.protocol, port.port, target.name)
    # `all_addresses` has at most one entry, under the Service's name. Each extra name gets that same set of
    # records, so that many aliases cost little.
    return {
        each: kinds for kinds in all_addresses.records().values() for each in extra_names
    } | collector.records()


def as_headless(service: services_pb2.Service) -> services_pb2.Service:
    """Return a copy of the Service whose name stands for its endpoints, ready or not."""
    copied = copy.deepcopy(service)
    copied.spec.cluster_ip = _HEADLESS
    copied.spec.publish_not_ready_addresses = True
    return copied


def address_record(address: str) -> Rdata | None:
    """Return an A or AAAA record; None if the text is no address, or has a scope (`fe80::1%eth0`)."""
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return None
    if "%" in address:
        return None
    if parsed.version == 4:
        return dns.rdtypes.IN.A.A(IN, A, str(parsed))
    return dns.rdtypes.IN.AAAA.AAAA(IN, AAAA, str(parsed))


def dashed(address: str) -> str:
    """Return an address as a label: `10-244-1-7`."""
    return address.replace(".", "-").replace(":", "-")


def _aliases(service: services_pb2.Service, name: Name) -> list[Name]:
    """Return the Service's further names.

    They lie below the Service's namespace, so it cannot take a name of another namespace.
    """
    found = (_try_below(name.parent(), *alias.split(".")) for alias in stack_labels.aliases(service))
    return [each for each in found if each is not None]


def _add_srv(found: _Collector, name: Name, port_name: str, protocol: str, number: int, target: Name) -> None:
    # A port without a number gets no SRV record.
    if not number:
        return
    record = dns.rdtypes.IN.SRV.SRV(IN, SRV, 0, _WEIGHT, number, target)
    found.add(name, SRV, record)
    if port_name and (below := _try_below(name, f"_{port_name}", f"_{protocol.lower() or 'tcp'}")):
        found.add(below, SRV, record)


def _published(
    service: services_pb2.Service, endpoint_slice: services_pb2.EndpointSlice
) -> Iterator[services_pb2.Endpoint]:
    """Yield the endpoints that get records: the ready ones, or all if the Service asks for that."""
    for endpoint in endpoint_slice.endpoints:
        conditions = endpoint.conditions
        # An endpoint without this condition counts as ready.
        ready = conditions.ready or not conditions.HasField("ready")
        if ready or service.spec.publish_not_ready_addresses:
            yield endpoint


def _target(endpoint: services_pb2.Endpoint, name: Name) -> _Target | None:
    addresses = tuple(endpoint.addresses)
    if not addresses:
        return None
    target = _try_below(name, endpoint.hostname or dashed(addresses[0]))
    return None if target is None else _Target(target, addresses)


def _cluster_addresses(service: services_pb2.Service) -> list[str]:
    spec = service.spec
    return [address for address in (spec.cluster_ips or [spec.cluster_ip]) if address]


def _parse_name(text: str) -> Name | None:
    try:
        return dns.name.from_text(text)
    except dns.exception.DNSException:
        return None


def _below(domain: Name, *labels: str) -> Name:
    return Name((*(label.encode() for label in labels), *domain.labels))


def _try_below(domain: Name, *labels: str) -> Name | None:
    """Return the name that has these labels in front of `domain`, or None if that is no valid DNS name."""
    try:
        return _below(domain, *labels)
    except dns.exception.DNSException:
        return None


class _Collector:
    """A collection of records without duplicates."""

    def __init__(self) -> None:
        # Dictionaries as ordered sets.
        self._found: defaultdict[Name, defaultdict[RdataType, dict[Rdata, None]]] = defaultdict(
            lambda: defaultdict(dict)
        )

    def add(self, name: Name, kind: RdataType, record: Rdata) -> None:
        self._found[name][kind][record] = None

    def add_address(self, name: Name, address: str) -> None:
        if (record := address_record(address)) is not None:
            self.add(name, record.rdtype, record)

    def add_reverse(self, address: str, name: Name) -> None:
        if address_record(address) is not None:
            self.add(from_address(address), PTR, dns.rdtypes.ANY.PTR.PTR(IN, PTR, name))

    def records(self) -> Records:
        return {
            name: {kind: tuple(records) for kind, records in kinds.items()}
            for name, kinds in self._found.items()
        }
