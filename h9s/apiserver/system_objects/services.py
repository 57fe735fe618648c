"""The Services `kubernetes` and `kube-dns`, which the leader keeps as they should be.

If they are deleted or changed, they are restored. The port `https` of `kubernetes` leads to the gateways (see
`gateway_monitor`). Its port `grpc` leads to the replicas; one is ready while the leader is connected to it.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from h9s._pb import api_pb2, cluster_pb2, network_pb2, services_pb2
from h9s.api.cluster.gateways import (
    API_NAMESPACE,
    API_SERVICE,
    GRPC_PORT_NAME,
    HTTPS_PORT_NAME,
    SLICE_PREFIX,
    ApiEndpoint,
)
from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import number_of, ranges_of
from h9s.api.network.services import MANAGED_BY_LABEL, SERVICE_NAME_LABEL, keep_allocated
from h9s.api.objects import collection_prefix, object_key
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.stored_objects import find
from h9s.apiserver.system_objects.gateway_monitor import GatewayMonitor
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store, View

logger = logging.getLogger(__name__)

DNS, DNS_NAMESPACE = "kube-dns", "kube-system"
_DNS_PORT = 53
#: The ports of the Service `kubernetes`, by name. Pods get the first one as KUBERNETES_SERVICE_PORT.
_API_PORTS = {HTTPS_PORT_NAME: 443, GRPC_PORT_NAME: 7400}
#: The value of the managed-by label on the EndpointSlices that this module writes.
_KEEPER = "h9s-apiserver"
_SKIP_MIRROR_LABEL = "endpointslice.kubernetes.io/skip-mirror"

_LOOK_SECONDS = 1.0
#: After so many consecutive checks without a connection, a replica is not ready.
_CHECKS_UNTIL_UNREADY = 3


def desired(
    network: network_pb2.ClusterNetwork, *, replicas: Sequence[ApiEndpoint], gateways: Sequence[ApiEndpoint]
) -> list[ApiObject]:
    """Return all objects that should exist, with their defaults. This does no I/O."""
    by_name = {HTTPS_PORT_NAME: gateways, GRPC_PORT_NAME: replicas}
    objects = [_api_service(network, by_name), _dns_service(network)]
    by_port = {}
    for name, endpoints in by_name.items():
        for port in sorted({each.port for each in endpoints}):
            by_port[name, port] = sorted(each for each in endpoints if each.port == port)
    if by_port:
        objects += [_endpoints(by_port), *(_slice(*key, found) for key, found in by_port.items())]
    for each in objects:
        set_defaults(each)
    return objects


def _api_service(
    network: network_pb2.ClusterNetwork, by_name: Mapping[str, Sequence[ApiEndpoint]]
) -> ApiObject:
    service = services_pb2.Service()
    service.metadata.name, service.metadata.namespace = API_SERVICE, API_NAMESPACE
    service.metadata.labels.update({"component": "apiserver", "provider": "kubernetes"})
    service.spec.cluster_ip = ranges_of(network).kubernetes_address
    for name, port in _API_PORTS.items():
        target_port = min((each.port for each in by_name[name]), default=port)
        service.spec.ports.add(name=name, port=port, protocol="TCP").target_port.int_value = target_port
    return service


def _dns_service(network: network_pb2.ClusterNetwork) -> ApiObject:
    service = services_pb2.Service()
    service.metadata.name, service.metadata.namespace = DNS, DNS_NAMESPACE
    service.metadata.labels.update({"k8s-app": DNS, "kubernetes.io/name": "CoreDNS"})
    service.spec.cluster_ip = network.spec.dns_address
    for name, protocol in (("dns", "UDP"), ("dns-tcp", "TCP")):
        service.spec.ports.add(name=name, port=_DNS_PORT, protocol=protocol)
    return service


def _endpoints(by_port: Mapping[tuple[str, int], Sequence[ApiEndpoint]]) -> ApiObject:
    endpoints = services_pb2.Endpoints()
    endpoints.metadata.name, endpoints.metadata.namespace = API_SERVICE, API_NAMESPACE
    endpoints.metadata.labels[_SKIP_MIRROR_LABEL] = "true"
    for (name, port), found in by_port.items():
        subset = endpoints.subsets.add()
        for each in found:
            (subset.addresses if each.ready else subset.not_ready_addresses).add(ip=each.address)
        subset.ports.add(name=name, port=port, protocol="TCP")
    return endpoints


def _slice(name: str, port: int, found: Iterable[ApiEndpoint]) -> ApiObject:
    """Return the slice for all servers with the same port: a slice has one port for all of its endpoints."""
    made = services_pb2.EndpointSlice(address_type="IPv4")
    prefix = SLICE_PREFIX if name == HTTPS_PORT_NAME else f"{API_SERVICE}-"
    made.metadata.name, made.metadata.namespace = f"{prefix}{port}", API_NAMESPACE
    made.metadata.labels.update({SERVICE_NAME_LABEL: API_SERVICE, MANAGED_BY_LABEL: _KEEPER})
    made.ports.add(name=name, port=port, protocol="TCP")
    for each in found:
        endpoint = made.endpoints.add(addresses=[each.address])
        endpoint.conditions.ready = endpoint.conditions.serving = each.ready
        endpoint.conditions.terminating = False
    return made


def corrections(view: View, wanted: Sequence[ApiObject]) -> list[api_pb2.Operation]:
    """Return the operations that create or correct the desired objects, and delete other slices of
    `kubernetes`."""
    found = [_correction(view, each) for each in wanted]
    kind = kind_of(services_pb2.EndpointSlice)
    kept = {each.metadata.name for each in wanted if isinstance(each, services_pb2.EndpointSlice)}
    for stored in view.scan(f"{collection_prefix(kind, API_NAMESPACE)}{API_SERVICE}-"):
        each = services_pb2.EndpointSlice.FromString(stored.value)
        if each.metadata.labels.get(MANAGED_BY_LABEL) == _KEEPER and each.metadata.name not in kept:
            found.append(operations.delete(each))
    return [each for each in found if each is not None]


def _stored_objects(view: View) -> list[KeyValue]:
    """Return all objects that `corrections` may look at."""
    services = kind_of(services_pb2.Service)
    slices = kind_of(services_pb2.EndpointSlice)
    found = (
        view.get(object_key(services, API_NAMESPACE, API_SERVICE)),
        view.get(object_key(services, DNS_NAMESPACE, DNS)),
        view.get(object_key(kind_of(services_pb2.Endpoints), API_NAMESPACE, API_SERVICE)),
        *view.scan(f"{collection_prefix(slices, API_NAMESPACE)}{API_SERVICE}-"),
    )
    return [each for each in found if each is not None]


def _correction(view: View, wanted: Any) -> api_pb2.Operation | None:
    metadata = wanted.metadata
    stored = find(view, type(wanted), metadata.namespace, metadata.name)
    if stored is None:
        return operations.create(wanted)
    corrected = type(wanted)()
    corrected.CopyFrom(wanted)
    corrected.metadata.CopyFrom(stored.metadata)
    corrected.metadata.labels.update(metadata.labels)
    if isinstance(corrected, services_pb2.Service):
        # The address of a Service never changes.
        corrected.spec.ClearField("cluster_ip")
        corrected.spec.ClearField("cluster_ips")
        keep_allocated(corrected.spec, stored.spec)
        corrected.spec.cluster_ip = corrected.spec.cluster_ip or wanted.spec.cluster_ip
        corrected.spec.cluster_ips[:] = [corrected.spec.cluster_ip]
        corrected.status.CopyFrom(stored.status)
        if not stored.HasField("status"):
            corrected.ClearField("status")
    return None if corrected == stored else operations.update(corrected)


class SystemServices:
    """Keeps the Services while this replica is the leader."""

    def __init__(self, store: Store, committer: Committer, gateways: GatewayMonitor) -> None:
        self._gateways = gateways
        self._store = store
        self._committer = committer
        #: By replica: the number of consecutive checks without a connection.
        self._failed_checks: defaultdict[str, int] = defaultdict(int)
        #: The inputs of the last check, if it found nothing to correct: the network, the endpoints, and the
        #: stored objects. A check with the same inputs can stop early.
        self._correct: tuple[object, ...] = ()
        self._last_warning = ""

    async def run(self) -> None:
        """Check periodically, until cancelled."""
        while True:
            await self.check()
            await sleep_until_next(_LOOK_SECONDS)

    async def check(self) -> None:
        """Correct the objects. Do nothing on a follower, or before the ClusterNetwork exists."""
        stored = self._store.view().get(cluster_network.KEY)
        if stored is None or not self._store.leadership().ready:
            self._failed_checks.clear()
            return
        gateways = self._gateways.check()
        replicas = await self._endpoints(self._store.status().replicas)
        view = self._store.view()
        inputs = (stored, replicas, gateways, _stored_objects(view))
        if inputs == self._correct:
            # The usual case, and quick: unchanged objects are the same Python objects.
            return
        network = network_pb2.ClusterNetwork.FromString(stored.value)
        operations_due = corrections(view, desired(network, replicas=replicas, gateways=gateways))
        self._correct = () if operations_due else inputs
        warning = ""
        for operation in operations_due:
            try:
                await self._committer.commit_own(operation)
            except H9sError as error:
                warning += f"{error.message}; "
        if warning and warning != self._last_warning:
            logger.warning("cannot correct the cluster's own services: %s", warning)
        self._last_warning = warning

    async def _endpoints(self, replicas: Iterable[cluster_pb2.Replica]) -> list[ApiEndpoint]:
        found = []
        for replica in replicas:
            self._failed_checks[replica.id] = 0 if replica.connected else self._failed_checks[replica.id] + 1
            host, _, port = replica.api_address.rpartition(":")
            address = await resolve(host)
            if replica.voter and address and port.isdecimal():
                ready = self._failed_checks[replica.id] < _CHECKS_UNTIL_UNREADY
                found.append(ApiEndpoint(address, int(port), ready))
        return found


async def resolve(host: str) -> str:
    """Return an IPv4 address of a host; "" if there is none."""
    number = number_of(host)
    # The number is -1 unless the host is an IPv4 address already. It is 0 for 0.0.0.0, which does not count.
    if number >= 0:
        return host if number else ""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, family=socket.AF_INET)
    except (OSError, UnicodeError):
        return ""
    return str(min(each[4][0] for each in found))
