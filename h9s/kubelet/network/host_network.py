"""Keeps the host's network as the pods of one howbelet need it: veth pairs, routes, rules, forwarding. The
functions block.

It compares the actual state with the desired one and corrects the differences, whoever caused them.
`pod_network` provides the desired state.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv4Network

from h9s.api.network.cluster_network import WIREGUARD
from h9s.clock import Clock
from h9s.kubelet.network import addresses, host_ports, nftables_rules, peer_routes, tunnel_peers
from h9s.kubelet.network.host_devices import HostDevices
from h9s.kubelet.network.nftables_rules import HostPort
from h9s.kubelet.network.peer_routes import ROUTE_PROTOCOL, Device, NodeRange, Peer
from h9s.network import forwarding, namespaces, wireguard
from h9s.network.links import Link
from h9s.network.netlink_watch import WatchFilter
from h9s.network.nftables import Nftables, NftablesError
from h9s.network.table_replacement import removal, replace_table

logger = logging.getLogger(__name__)

#: A change of these tables of Docker also triggers a check.
_TABLES_OF_THE_ENGINE = {"filter"}


@dataclass(frozen=True)
class ConnectedSandbox:
    """A connected sandbox. `namespace` is the inode number of its network namespace."""

    address: IPv4Interface
    process_id: int
    namespace: int
    ports: tuple[HostPort, ...]

    def is_alive(self) -> bool:
        """Return whether the sandbox still runs."""
        return namespace_number(self.process_id) == self.namespace


@dataclass(frozen=True)
class DesiredNetwork:
    """The desired state of the host's network. `peers` is None while the other nodes are not known, and no
    routes are removed then."""

    own: NodeRange
    peers: tuple[Peer, ...] | None
    connected_sandboxes: tuple[ConnectedSandbox, ...]

    def gateways(self) -> set[IPv4Interface]:
        """Return the gateways of the node's pod range, and of earlier ranges that running sandboxes still
        use."""
        networks = {self.own.pods, *(sandbox.address.network for sandbox in self.connected_sandboxes)}
        return {addresses.gateway(network) for network in networks}


@dataclass
class _Applied:
    """The state that was applied last."""

    #: The text of the nftables rules, and the kernel's listing of them just after they were applied.
    ruleset: str = ""
    listing: str = ""
    ports: set[HostPort] = field(default_factory=set)
    mtu: int = 1500
    gateways: set[IPv4Interface] = field(default_factory=set)
    #: The nodes to whose pods there is no route. They are kept so that only a change is logged.
    unreachable: tuple[str, ...] = ()
    #: Why the forwarding rules could not be checked.
    refusal: str = ""
    #: The pod ranges that the bridge's table protects, and its chain as the kernel lists it.
    filtered: tuple[set[IPv4Network], str] | None = None
    #: The last handshake with each peer of the tunnel, by its public key.
    heard: dict[str, tunnel_peers.Heard] = field(default_factory=dict)


class HostNetwork:
    """The pod network of one howbelet on this host. One thread calls `connect`, another one everything else;
    both are in the host's network namespace. Failures raise LinkError, NftablesError or OSError."""

    def __init__(self, *, cluster: str, node: str, clock: Clock) -> None:
        self._cluster = cluster
        self._node = node
        self._clock = clock
        self._tunnel = addresses.tunnel_name(cluster, node)
        self._table = addresses.table_name(cluster, node)
        self._devices_by_thread: dict[int, HostDevices] = {}
        self._nftables: Nftables | None = None
        self._applied = _Applied()
        #: The gateways that an earlier run may have left on the bridge.
        self._former: set[IPv4Interface] = set()
        #: The kernel events that trigger a check.
        self.watch_filter = WatchFilter(ROUTE_PROTOCOL, tables={self._table, *_TABLES_OF_THE_ENGINE})

    def set_former_ranges(self, networks: Iterable[IPv4Network]) -> None:
        """Note the ranges whose gateways an earlier run may have left on the host."""
        self._former = {addresses.gateway(network) for network in networks}

    def connect(self, sandbox: ConnectedSandbox) -> int:
        """Connect a sandbox. Return the index of the host's end of its veth pair. Raises FileNotFoundError if
        the sandbox has ended."""
        host_devices = self._devices()
        gateways = {addresses.gateway(sandbox.address.network)}
        # `bridge` is the index of the device, or 0 while it still has to be set up. If it already has this
        # gateway, looking it up is enough.
        bridge = host_devices.bridge() if gateways <= self._applied.gateways else 0
        bridge = bridge or host_devices.ensure_bridge(gateways, mtu=self._applied.mtu)
        return host_devices.connect_sandbox(
            sandbox.process_id, sandbox.address, bridge=bridge, mtu=self._applied.mtu
        )

    def reconcile(self, wanted: DesiredNetwork) -> None:
        """Make the host's network match `wanted`. The rules of `apply_rules` are compared only with those
        that were applied last, and not with the kernel's."""
        host_devices, own = self._devices(), wanted.own
        # The rules come first, so that nothing is open before it is protected.
        self.apply_rules(wanted, check=False)
        devices = host_devices.devices()
        self._applied.mtu = peer_routes.pod_mtu(own.address, devices, own.transport)
        gateways = wanted.gateways()
        bridge = host_devices.ensure_bridge(gateways, mtu=self._applied.mtu)
        self._remove_former_gateways(gateways, wanted.peers, host_devices, devices)
        self._filter_bridge({gateway.network for gateway in gateways})
        connected = host_devices.connected_sandboxes(bridge)
        indexes = {link.index for link in connected.values()}
        for sandbox in wanted.connected_sandboxes:
            if (link := connected.get(sandbox.address.ip)) is not None:
                self._resize(sandbox, link, host_devices)
            elif sandbox.is_alive():
                logger.warning("the veth pair of %s is missing: creating it again", sandbox.address.ip)
                indexes.add(
                    host_devices.connect_sandbox(
                        sandbox.process_id, sandbox.address, bridge=bridge, mtu=self._applied.mtu
                    )
                )
        if wanted.peers is not None:
            self._apply_routes(wanted.peers, host_devices, own, devices)
        host_devices.watch(self.watch_filter, indexes)
        self._allow_forwarding(own.ranges.pods)

    def awaits_handshake(self) -> bool:
        """Return whether a peer of the tunnel is silent, so that the next check should come soon."""
        now = self._clock.monotonic()
        return any(heard.silent_from <= now for heard in self._applied.heard.values())

    def _resize(self, sandbox: ConnectedSandbox, link: Link, host_devices: HostDevices) -> None:
        if link.mtu == self._applied.mtu or not sandbox.is_alive():
            return
        try:
            host_devices.resize_sandbox(sandbox.process_id, link, self._applied.mtu)
        except OSError as error:
            if sandbox.is_alive():
                logger.warning("cannot change the MTU of pod %s: %s", sandbox.address.ip, error)

    def _remove_former_gateways(
        self,
        gateways: set[IPv4Interface],
        peers: tuple[Peer, ...] | None,
        host_devices: HostDevices,
        devices: Collection[Device],
    ) -> None:
        """Remove gateways of former pod ranges from the bridge, unless another node of this host uses them
        now. Another host may get such a range, and its pods would be unreachable from here while the bridge
        has the gateway."""
        former = self._applied.gateways - gateways
        if peers is not None:
            former |= self._former - gateways
            self._former = set()
            former -= {
                addresses.gateway(peer.pods) for peer in peer_routes.peers_on_this_host(peers, devices)
            }
        for gateway in former:
            host_devices.remove_gateway(gateway)
        self._applied.gateways = gateways

    def _apply_routes(
        self, peers: Collection[Peer], host_devices: HostDevices, own: NodeRange, devices: list[Device]
    ) -> None:
        if own.transport == WIREGUARD:
            # Leave out the nodes of this host. They are recognized by their gateway, because a node at
            # another site may have the same address as this host.
            local = host_devices.local_addresses()
            elsewhere = (peer for peer in peers if str(addresses.gateway(peer.pods).ip) not in local)
            peers = [peer for peer in elsewhere if not peer.address.is_loopback]
        computed = peer_routes.compute_routes(
            peers,
            cluster=self._cluster,
            ranges=own.ranges,
            own_address=own.address,
            own_pods=own.pods,
            devices=devices,
            transport=own.transport,
            tunnel=self._tunnel,
        )
        if own.transport == WIREGUARD and peers:
            self._apply_tunnel([peer for peer in peers if peer.key], host_devices, own)
        else:
            host_devices.remove_tunnel()
            self._applied.heard = {}
        host_devices.apply(computed, pods=own.ranges.pods)
        if computed.unreachable and computed.unreachable != self._applied.unreachable:
            why = "without a WireGuard key of theirs" if own.private_key else "from this node's address"
            logger.warning("no route to the pods of %s %s", ", ".join(computed.unreachable), why)
        self._applied.unreachable = computed.unreachable

    def _apply_tunnel(self, peers: Collection[Peer], host_devices: HostDevices, own: NodeRange) -> None:
        device = host_devices.ensure_tunnel(addresses.gateway(own.pods).ip, mtu=self._applied.mtu)
        current = device.read()
        now = self._clock.monotonic()
        has_new_key_or_port = (current.private_key, current.port) != (own.private_key, wireguard.PORT)
        # A new key ends all sessions. So all peers are then removed and added again, which makes them begin a
        # handshake at once.
        kept_peers = {} if has_new_key_or_port else current.peers
        heard = tunnel_peers.update_heard(self._applied.heard, [peer.key for peer in peers], kept_peers, now)
        wanted = tunnel_peers.compute_peers(peers, current.peers, heard, now)
        for key in current.peers.keys() - (kept_peers.keys() & wanted.keys()):
            device.set_peer(key, None)
        if has_new_key_or_port:
            device.listen(own.private_key)
        for key, peer in wanted.items():
            if key not in kept_peers or (kept_peers[key].ranges, kept_peers[key].endpoint) != (
                peer.ranges,
                peer.endpoint,
            ):
                device.set_peer(key, peer)
        self._applied.heard = heard

    def _filter_bridge(self, ranges: set[IPv4Network]) -> None:
        """Apply the rules that filter what pods send to the bridge. A failure is only logged: some kernels
        have nftables, but not for bridges."""
        chain = f"chain bridge {self._table} from_pods"
        if self._applied.filtered == (ranges, self._listing(chain)):
            return
        try:
            self._open_nftables().run(
                nftables_rules.bridge_ruleset(cluster=self._cluster, node=self._node, ranges=ranges)
            )
        except NftablesError as error:
            logger.warning("pods with NET_RAW can get past NetworkPolicies here: %s", error.message[:300])
        self._applied.filtered = (ranges, self._listing(chain))

    def _allow_forwarding(self, pods: IPv4Network) -> None:
        """Make sure that iptables lets the host forward the traffic of pods. A failure is only logged: a host
        may have iptables without the kernel's support for it, and then no rules that forbid forwarding."""
        refusal = ""
        try:
            forwarding.allow(pods, comment=addresses.comment(self._cluster))
        except forwarding.ForwardingError as error:
            refusal = error.message
        if refusal and refusal != self._applied.refusal:
            logger.warning("cannot check whether the host forwards pod traffic: %s", refusal)
        self._applied.refusal = refusal

    def apply_rules(self, wanted: DesiredNetwork, *, check: bool) -> None:
        """Apply the nftables rules. With `check`, compare them with the kernel's even if nothing has changed
        here."""
        ports = [port for sandbox in wanted.connected_sandboxes for port in sandbox.ports]
        table = f"table ip {self._table}"
        text = nftables_rules.ruleset(
            cluster=self._cluster, node=self._node, own=wanted.own, peers=wanted.peers, host_ports=ports
        )
        if text == self._applied.ruleset and (not check or self._listing(table) == self._applied.listing):
            return
        replace_table(self._open_nftables(), self._table, text)
        self._applied.ruleset, self._applied.listing = text, self._listing(table)
        changed = self._applied.ports ^ set(ports)
        if any(port.protocol == "udp" for port in changed):
            host_ports.forget_stale(changed, ports, local=self._devices().local_addresses())
        self._applied.ports = set(ports)

    def _open_nftables(self) -> Nftables:
        if self._nftables is None:
            self._nftables = Nftables()
        return self._nftables

    def _listing(self, what: str) -> str:
        """Return a table or chain as the kernel has it, or "" if there is none."""
        try:
            return self._open_nftables().run(f"list {what}")
        except NftablesError:
            return ""

    def clear(self, own: Collection[IPv4Network], *, pods: IPv4Network) -> bool:
        """Remove everything of this howbelet, which had these ranges. Return whether nothing of the cluster
        is left on the host."""
        self._open_nftables().run(removal(self._table))
        if self._listing(f"table bridge {self._table}"):
            self._open_nftables().run(f"delete table bridge {self._table}")
        is_last = self._devices().clear(own, pods=pods)
        if is_last:
            try:
                forwarding.withdraw(comment=addresses.comment(self._cluster))
            except forwarding.ForwardingError as error:
                logger.warning("cannot remove the iptables rules for pod traffic: %s", error.message)
        return is_last

    def close(self) -> None:
        """Close this thread's connections; the network stays. Call this in both threads."""
        host_devices = self._devices_by_thread.pop(threading.get_ident(), None)
        if host_devices is not None:
            host_devices.close()
        if not self._devices_by_thread and self._nftables is not None:
            self._nftables.close()

    def _devices(self) -> HostDevices:
        """Return the `HostDevices` of the calling thread."""
        thread = threading.get_ident()
        if thread not in self._devices_by_thread:
            self._devices_by_thread[thread] = HostDevices(cluster=self._cluster, tunnel=self._tunnel)
        return self._devices_by_thread[thread]


def namespace_number(process_id: int) -> int | None:
    """Return the inode number of a process's network namespace, or None if there is no such process."""
    try:
        return os.stat(namespaces.namespace_of(process_id)).st_ino
    except (FileNotFoundError, ProcessLookupError):
        return None
