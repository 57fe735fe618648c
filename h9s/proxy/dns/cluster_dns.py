"""The cluster's DNS server on one machine; it answers as CoreDNS with the plugins `kubernetes`, `forward` and
`cache`.

It gets every change of Services, EndpointSlices and the ClusterNetwork from a proxy's informers. While the
apiservers are unavailable, it keeps answering with what it knows.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NoReturn, TypeAlias

from h9s._pb import core_pb2, network_pb2, networking_pb2, services_pb2
from h9s.api.network.services import service_of
from h9s.api.stacks.stack_labels import has_all_ports
from h9s.client.caches.shared_informers import SharedInformers
from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.network import own_name_servers
from h9s.network.local_address import ensure_local
from h9s.proxy.dns import metrics
from h9s.proxy.dns.records import as_headless, service_records, slice_records
from h9s.proxy.dns.resolver import Resolver
from h9s.proxy.dns.server import DnsServer
from h9s.proxy.dns.stack_networks import SharedNames
from h9s.proxy.dns.upstream import Exchange, ResolvConfServers, Server, Upstream, parse_server
from h9s.proxy.dns.zone import Zone

logger = logging.getLogger(__name__)

PORT = 53
_RESOLV_CONF = Path("/etc/resolv.conf")
_SYSTEMD_RESOLV_CONF = Path("/run/systemd/resolve/resolv.conf")
#: How often to check that the machine has the address, and to retry if listening has failed.
_CHECK_SECONDS = 5.0
#: Pods may name their own name servers. Each such list of servers has a cache, up to this many.
_MAX_OWN_UPSTREAMS = 32

#: (namespace, name) of a service.
_Service: TypeAlias = tuple[str, str]
#: Records are computed one part at a time, and queries are answered between two parts. A part is (namespace,
#: Service name, EndpointSlice name). The slice name is "" for the records of the Service itself.
_Part: TypeAlias = tuple[str, str, str]


class ClusterDns:
    """The DNS server of one machine, with the records of the cluster's Services.

    Use `*_changed` as handlers of informers, call `mark_ready` once all objects are known, and keep `run`
    running. `follow` does all this.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        rng: random.Random,
        nodes: Sequence[str] = (),
        port: int = PORT,
        resolv_conf: Path = _RESOLV_CONF,
        exchange: Exchange | None = None,
        add_address: Callable[[str], None] = ensure_local,
    ) -> None:
        """Prepare the server for the `nodes` on this machine.

        `add_address` gives the machine an address that it lacks.
        """
        #: False after `bypass_cluster_ips`.
        self._forwards_all_ports = True
        self._clock = clock
        self._port = port
        self._resolv_conf = resolv_conf
        self._add_address = add_address
        self._services: dict[_Service, services_pb2.Service] = {}
        self._slices: defaultdict[_Service, dict[str, services_pb2.EndpointSlice]] = defaultdict(dict)
        #: The parts whose records have to be computed again, as an ordered set.
        self._dirty: dict[_Part, None] = {}
        self._has_work = asyncio.Event()
        #: Whether `mark_ready` was called.
        self._is_complete = False
        self._network = network_pb2.ClusterNetworkSpec()
        self._network_changed = asyncio.Event()
        #: Returns the upstream servers. It is replaced when the ClusterNetwork changes.
        self._servers: Callable[[], Sequence[Server]] = lambda: ()
        self._systemd_servers = ResolvConfServers(_SYSTEMD_RESOLV_CONF)
        self._upstream = Upstream(
            lambda: self._servers(),
            clock=clock,
            rng=rng,
            exchange=exchange,
            behind_systemd=self._behind_systemd,
        )
        self._new_upstream = partial(Upstream, clock=clock, rng=rng, exchange=exchange)
        #: The upstreams for pods with their own name servers, by those servers. The least recently used is
        #: first.
        self._own_upstreams: dict[tuple[str, ...], Upstream] = {}
        zone = Zone(domain="cluster.local", dns_address="")
        self.shared = SharedNames(nodes)
        self._resolver = Resolver(zone, self._upstream, self._own_upstream, self.shared)
        #: The address and port at which the server listens, or None while it does not.
        self.address: tuple[str, int] | None = None

    def service_changed(self, old: services_pb2.Service | None, new: services_pb2.Service | None) -> None:
        """Note that a Service was created, changed or deleted.

        This is a handler for `Informer.add_handler`.
        """
        self.shared.service_changed(old, new)
        if new is not None:
            key = new.metadata.namespace, new.metadata.name
            is_direct = not self._forwards_all_ports and has_all_ports(new)
            self._services[key] = as_headless(new) if is_direct else new
        elif old is not None:
            key = old.metadata.namespace, old.metadata.name
            self._services.pop(key, None)
        else:
            return
        self._mark_dirty(*key)

    def slice_changed(
        self, old: services_pb2.EndpointSlice | None, new: services_pb2.EndpointSlice | None
    ) -> None:
        """Note that an EndpointSlice was created, changed or deleted."""
        if old is not None and (service := service_of(old)) is not None:
            self._slices[service].pop(old.metadata.name, None)
            if not self._slices[service]:
                del self._slices[service]
            self._mark_dirty(*service, old.metadata.name)
        if new is not None and (service := service_of(new)) is not None:
            self._slices[service][new.metadata.name] = new
            self._mark_dirty(*service, new.metadata.name)

    def network_changed(
        self, old: network_pb2.ClusterNetwork | None, new: network_pb2.ClusterNetwork | None
    ) -> None:
        """Note that the ClusterNetwork was created, changed or deleted."""
        del old
        if new is None or new.spec == self._network:
            return
        self._network = new.spec
        self.shared.pod_range = new.spec.pod_cidr
        self._network_changed.set()
        self._has_work.set()

    def bypass_cluster_ips(self) -> None:
        """Resolve the names of Services that forward all ports to their endpoints, not to their cluster
        IPs.

        A proxy in userspace mode needs this, because it forwards only the ports that a Service lists.
        """
        self._forwards_all_ports = False
        for service in list(self._services.values()):
            if has_all_ports(service):
                self.service_changed(service, service)

    def mark_ready(self) -> None:
        """Note that all objects are known, so that unknown names do not exist."""
        self._is_complete = True
        self._has_work.set()

    async def follow(self, informers: SharedInformers, ready: asyncio.Event) -> NoReturn:
        """Run the server with a proxy's informers. The caller sets `ready` when they know all objects."""
        informers.of(services_pb2.Service).add_handler(self.service_changed)
        informers.of(services_pb2.EndpointSlice).add_handler(self.slice_changed)
        informers.of(network_pb2.ClusterNetwork).add_handler(self.network_changed)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.run(), name="dns")
            await ready.wait()
            self.mark_ready()
        raise AssertionError("these tasks do not end")

    async def follow_pods(self, informers: SharedInformers, ready: asyncio.Event) -> None:
        """Follow Pods, Namespaces and NetworkPolicies to learn which pods are on which networks of stacks."""
        self.shared.is_ready = False
        informers.of(core_pb2.Pod).add_handler(self.shared.pod_changed)
        informers.of(core_pb2.Namespace).add_handler(self.shared.namespace_changed)
        informers.of(networking_pb2.NetworkPolicy).add_handler(self.shared.policy_changed)
        await ready.wait()
        self.shared.is_ready = True

    async def run(self) -> NoReturn:
        """Answer queries until cancelled. If it cannot listen at its address, it logs that and retries."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._update_records(), name="dns-records")
                group.create_task(self._listen(), name="dns-sockets")
        finally:
            for upstream in (self._upstream, *self._own_upstreams.values()):
                await upstream.close()
        raise AssertionError("these tasks do not end")

    def _mark_dirty(self, namespace: str, name: str, slice_name: str = "") -> None:
        """Have a slice's records computed again or, without a slice, all records of the Service."""
        changed = [slice_name] if slice_name else ["", *self._slices.get((namespace, name), ())]
        self._dirty |= dict.fromkeys((namespace, name, each) for each in changed)
        self._has_work.set()

    async def _update_records(self) -> NoReturn:
        known = network_pb2.ClusterNetworkSpec()
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            if not self._network.cluster_domain:
                continue
            if self._network != known:
                before, known = known, self._network
                self._servers = self._upstream_servers_of(known)
                if _zone_settings(known) != _zone_settings(before):
                    self._reset_zone(known)
            while self._dirty:
                parts, self._dirty = self._dirty, {}
                for part in parts:
                    self._compute_records(part)
                    await asyncio.sleep(0)
            metrics.NAMES.set(len(self._resolver.zone))
            self._resolver.is_ready = self._is_complete

    def _reset_zone(self, network: network_pb2.ClusterNetworkSpec) -> None:
        self._resolver.is_ready = False
        self._resolver.zone = Zone(
            domain=network.cluster_domain,
            dns_address=network.dns_address,
            ranges=(network.pod_cidr, network.service_cidr),
        )
        for service in self._services:
            self._mark_dirty(*service)

    def _own_upstream(self, client: str) -> Upstream | None:
        """Return the upstream for the pod with this address if it has its own name servers, and otherwise
        None.
        """
        hosts = own_name_servers.servers_of(client)
        if not hosts:
            return None
        known = self._own_upstreams
        servers = [Server(host) for host in hosts]
        # Removing and inserting an entry moves it to the end, as the most recently used.
        known[hosts] = known.pop(hosts) if hosts in known else self._new_upstream(lambda: servers)
        if len(known) > _MAX_OWN_UPSTREAMS:
            del known[next(iter(known))]
        return known[hosts]

    def _behind_systemd(self) -> list[Server]:
        """Return the servers that systemd-resolved forwards to, without this server itself."""
        return [server for server in self._systemd_servers() if server.host != self._network.dns_address]

    def _upstream_servers_of(self, network: network_pb2.ClusterNetworkSpec) -> Callable[[], Sequence[Server]]:
        """Return a function that gives the upstream servers: those of the ClusterNetwork, or else the
        machine's."""
        if not network.upstream_dns:
            return ResolvConfServers(self._resolv_conf, exclude=[network.dns_address])
        servers = []
        for text in network.upstream_dns:
            try:
                servers.append(parse_server(text))
            except ValueError as error:
                logger.warning("ignoring upstreamDNS %r: %s", text, error)
        return lambda: servers

    def _compute_records(self, part: _Part) -> None:
        namespace, name, slice_name = part
        zone = self._resolver.zone
        service = self._services.get((namespace, name))
        endpoint_slice = self._slices.get((namespace, name), {}).get(slice_name)
        if service is None:
            zone.replace(part, {})
        elif not slice_name:
            zone.replace(part, service_records(service, domain=zone.domain))
        else:
            zone.replace(
                part,
                {} if endpoint_slice is None else slice_records(service, endpoint_slice, domain=zone.domain),
            )

    async def _listen(self) -> NoReturn:
        while True:
            await self._network_changed.wait()
            self._network_changed.clear()
            if host := self._network.dns_address:
                await self._serve(host)

    async def _serve(self, host: str) -> None:
        """Listen at the address until the cluster's DNS address changes."""
        server: DnsServer | None = None
        logged = ""
        try:
            while not self._network_changed.is_set() or self._network.dns_address == host:
                self._network_changed.clear()
                try:
                    await asyncio.to_thread(self._add_address, host)
                    if server is None:
                        server = await DnsServer.open(
                            self._resolver, host=host, port=self._port, clock=self._clock
                        )
                        self.address = server.address
                        logger.info("serving DNS at %s:%d", *server.address)
                    logged = ""
                except OSError as error:
                    if str(error) != logged:
                        logged = str(error)
                        logger.warning("cannot serve DNS at %s:%d: %s", host, self._port, error)
                await is_set_within(self._network_changed, _CHECK_SECONDS)
        finally:
            self.address = None
            if server is not None:
                await server.close()


def _zone_settings(network: network_pb2.ClusterNetworkSpec) -> tuple[str, ...]:
    return network.cluster_domain, network.dns_address, network.pod_cidr, network.service_cidr
