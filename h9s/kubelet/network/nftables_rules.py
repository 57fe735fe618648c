"""The nftables tables of one howbelet, as text. The functions are pure.

The first table (family `ip`) masquerades traffic from pods to outside the cluster, forwards host ports to
pods, and keeps outsiders away from pods and cluster IPs. A change replaces the whole table in one
transaction. The second table (family `bridge`) filters what pods send to the bridge. Each howbelet of a host
has its own tables; rules that are in several tables do no harm.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, collapse_addresses

from h9s.api.network import client_addresses
from h9s.api.network.cluster_network import DIRECT, WIREGUARD
from h9s.kubelet.network import addresses
from h9s.kubelet.network.peer_routes import OVERLAY_PORT, ClusterRanges, NodeRange, Peer
from h9s.kubelet.network.tunnel_peers import tunnelled_addresses

EVERY_ADDRESS = IPv4Address(0)
#: The bit in the mark of packets that take the tunnel to another node's own address.
TUNNEL_MARK = 0x2000
#: Pods that the engine has connected, instead of the howbelet, are on this bridge.
_BRIDGE_OF_THE_ENGINE = "docker0"
#: The devices of the proxy's client tunnel. These rules accept its packets, because the proxy protects that
#: tunnel itself, and its packets then travel over the cluster's transport.
_CLIENT_TUNNEL = f"{client_addresses.DEVICE_PREFIX}*"


@dataclass(frozen=True, order=True)
class HostPort:
    """A host port that is forwarded to a pod. The `host_address` 0.0.0.0 means all of the host's addresses.
    `protocol` is tcp, udp or sctp."""

    host_address: IPv4Address
    protocol: str
    host_port: int
    pod: IPv4Address
    pod_port: int

    def __str__(self) -> str:
        host = "" if self.host_address == EVERY_ADDRESS else f"{self.host_address}:"
        return f"{host}{self.host_port}/{self.protocol}"


def ruleset(
    *, cluster: str, node: str, own: NodeRange, peers: Collection[Peer] | None, host_ports: Iterable[HostPort]
) -> str:
    """Return the nft commands that create the first table. `own` has this node's pod range and the cluster's
    network settings. `peers` are the other nodes, or None if they are not known."""
    ranges = own.ranges
    bridge = addresses.bridge_name(cluster)
    tunnel = addresses.tunnel_name(cluster, node)
    overlay = addresses.overlay_name(cluster)
    # If two pods have the same port, only one gets it: nftables would refuse duplicate entries.
    owners = {
        (one.host_address, one.protocol, one.host_port): one for one in sorted(host_ports, reverse=True)
    }
    ports = sorted(owners.values())
    on_all_addresses = [port for port in ports if port.host_address == EVERY_ADDRESS]
    on_one_address = [port for port in ports if port.host_address != EVERY_ADDRESS]
    any_map = [f"{port.protocol} . {port.host_port} : {_target(port)}" for port in on_all_addresses]
    one_map = [
        f"{port.host_address} . {port.protocol} . {port.host_port} : {_target(port)}"
        for port in on_one_address
    ]
    # A pod that reaches itself through its own host port must be masqueraded, or it would answer itself
    # directly.
    themselves = sorted({f"{port.pod} . {port.pod}" for port in ports})
    target = "ipv4_addr . inet_service"
    transport_rules = ""
    if own.transport == WIREGUARD:
        transport_rules = _encapsulation(own, tunnel)
        transport_rules += _encryption(own, peers or (), bridge=bridge, tunnel=tunnel)
    elif own.transport != DIRECT:
        transport_rules = _encapsulation(own, overlay)
    return f"""\
table ip {addresses.table_name(cluster, node)} {{
\tmap ports_of_addresses {{
\t\ttype ipv4_addr . inet_proto . inet_service : {target}
{_elements(one_map)}\t}}
\tmap ports {{
\t\ttype inet_proto . inet_service : {target}
{_elements(any_map)}\t}}
\tset themselves {{
\t\ttype ipv4_addr . ipv4_addr
{_elements(themselves)}\t}}
{_drop_outsiders(own, peers, bridge=bridge, inside=(overlay, tunnel))}\
\tchain redirects {{
\t\ttype filter hook output priority filter; policy accept;
\t\ticmp type redirect oifname {{ "{bridge}", "{tunnel}" }} drop
\t}}
\tchain host_ports {{
\t\tdnat ip to ip daddr . meta l4proto . th dport map @ports_of_addresses
\t\tdnat ip to meta l4proto . th dport map @ports
\t}}
\tchain masquerade_pods {{
\t\tip saddr . ip daddr @themselves masquerade
\t\tip saddr 127.0.0.0/8 oifname "{bridge}" masquerade
\t\tip saddr {ranges.pods} ip daddr != {ranges.pods} oifname != "{bridge}" oifname != "{tunnel}" masquerade
\t}}
{_hooks(ranges, "", 0)}{_hooks(ranges, "_again", 1)}\
{transport_rules}}}
"""


def _drop_outsiders(
    own: NodeRange, peers: Collection[Peer] | None, *, bridge: str, inside: Iterable[str]
) -> str:
    """Return the rules that drop what outsiders send to pods and cluster IPs. They come before any address is
    translated, so they do not affect packets to published ports or answers to pods, which are still addressed
    to the machine at that point.

    `inside` names the overlay and the tunnel, whose packets come from other nodes. While `peers` is None, the
    senders of overlay packets are not checked.
    """
    pods, is_direct = own.ranges.pods, own.transport == DIRECT
    # Collect all addresses from which other nodes send. `sources` are further ones, such as the virtual
    # address that a server may hold.
    nodes: set[IPv4Address] = set()
    for peer in peers or ():
        nodes.update(one for one in (peer.address, peer.external_address, *peer.sources) if one)
    trusted = list(own.trusted)
    if is_direct:
        trusted += [pods, *map(IPv4Network, nodes)]
    devices = ", ".join(f'"{name}"' for name in (bridge, "lo", *inside, _BRIDGE_OF_THE_ENGINE))
    # This matches the number in the VXLAN header, so that overlays of other programs are left alone.
    is_overlay = f"udp dport {OVERLAY_PORT} @th,96,24 {own.ranges.overlay_number}"
    return f"""\
\tset nodes {{
\t\ttype ipv4_addr
{_elements(sorted(nodes) if own.transport != WIREGUARD else ())}\t}}
\tset trusted {{
\t\ttype ipv4_addr; flags interval
{_elements(collapse_addresses(trusted))}\t}}
\tchain insiders_only {{
\t\tiifname {{ {devices} }} accept
\t\tiifname "{_CLIENT_TUNNEL}" accept
\t\t{"" if is_direct else f"ip saddr {pods} drop"}
\t\tip saddr @trusted accept
\t\t# If a range overlaps with the machine's own network, that must not lock everybody out.
\t\tfib daddr . iif type local accept
\t\tdrop
\t}}
\tchain loopback {{
\t\ttype filter hook prerouting priority raw; policy accept;
\t\tiifname "{bridge}" ip daddr 127.0.0.0/8 drop
\t\t{"" if peers is None else f"{is_overlay} ip saddr != @nodes drop"}
\t\tiifname "{bridge}" accept
\t\tip daddr {pods} goto insiders_only
\t\tip daddr {own.ranges.services} goto insiders_only
\t\t{"" if is_direct else f"ip saddr {pods} goto insiders_only"}
\t}}
"""


def _encapsulation(own: NodeRange, device: str) -> str:
    """Return the chain that gives what enters the overlay or tunnel a source of this node's range, so that
    the answer returns the same way. Its priority puts it after the proxy's NAT chains, which the kernel would
    skip once this chain has translated a packet."""
    return f"""\
\tchain encapsulated {{
\t\ttype nat hook postrouting priority 102; policy accept;
\t\toifname "{device}" ip saddr != {own.ranges.pods} masquerade
\t\toifname "{device}" ip saddr != {own.pods} ct status dnat masquerade
\t}}
"""


def _encryption(own: NodeRange, peers: Collection[Peer], *, bridge: str, tunnel: str) -> str:
    """Return the rules that keep the traffic between nodes in the tunnel. Pods and Services reach the other
    nodes' own addresses through the tunnel too; the machine's other traffic, WireGuard's included, does not.
    What would leave unencrypted while the tunnel is missing is dropped. The howbelet answers at the gateway's
    address, where it is reached even behind NAT."""
    to_node = "ip daddr @tunnelled ct direction original"
    mark = f"meta mark set meta mark | {TUNNEL_MARK}"
    gateway = addresses.gateway(own.pods).ip
    howbelet = f"ip daddr {gateway} tcp dport {own.port} dnat to {own.address}"
    return f"""\
\tset tunnelled {{
\t\ttype ipv4_addr
{_elements(sorted(tunnelled_addresses(peers) - {own.address}))}\t}}
\tchain host_ports {{
\t\t{howbelet if own.port and own.address else ""}
\t}}
\tchain encrypt_forwarded {{
\t\ttype filter hook prerouting priority -90; policy accept;
\t\t{to_node} ip saddr {own.ranges.pods} {mark}
\t\t{to_node} ct status dnat {mark}
\t}}
\tchain encrypt_own {{
\t\ttype route hook output priority -90; policy accept;
\t\t{to_node} ct status dnat {mark}
\t}}
\tchain never_plain {{
\t\ttype filter hook postrouting priority filter; policy accept;
\t\toifname {{ "{bridge}", "{tunnel}", "lo" }} accept
\t\toifname "{_CLIENT_TUNNEL}" accept
\t\tip daddr {own.ranges.pods} drop
\t\tip daddr @tunnelled meta mark & {TUNNEL_MARK} != 0 drop
\t}}
"""


def bridge_ruleset(*, cluster: str, node: str, ranges: Iterable[IPv4Network]) -> str:
    """Return the nft commands that create or renew the second table, for the node's pod ranges.

    A pod may send only with its own addresses, and only to the gateway. With raw sockets it could otherwise
    pose as another pod, or send frames to it that pass no NetworkPolicy unless `br_netfilter` is loaded.
    Devices are named by their pod's address, so the table does not change when pods come and go.
    """
    table = f"table bridge {addresses.table_name(cluster, node)}"
    pods = [address for network in sorted(ranges) for address in network.hosts()]
    ports = [f'"{addresses.pod_device(pod)}"' for pod in pods]
    senders = (
        f"{port} . {addresses.hardware_address(pod)} . {pod}" for port, pod in zip(ports, pods, strict=True)
    )
    gateway = addresses.bridge_hardware_address(cluster)
    return f"""\
add {table}
flush {table}
{table} {{
\tset ports {{
\t\ttype ifname
{_elements(ports)}\t}}
\tset senders {{
\t\ttype ifname . ether_addr . ipv4_addr
{_elements(senders)}\t}}
\tchain from_pods {{
\t\ttype filter hook prerouting priority -300; policy accept;
\t\tether daddr {gateway} iifname . ether saddr . ip saddr @senders accept
\t\tiifname . ether saddr . arp saddr ip @senders accept
\t\tiifname @ports drop
\t}}
}}
"""


def _hooks(ranges: ClusterRanges, suffix: str, later: int) -> str:
    """Return the chains that the kernel sends packets through.

    The table has these chains twice. The second set has a `suffix` in its names, and runs after the first
    because `later` is added to its priorities. While new rules replace old ones, a packet may meet parts of
    both in the first chain and match neither. The second chain then has the new rules.

    Only this machine's own programs reach host ports at a loopback address.
    """
    return f"""\
\tchain prerouting{suffix} {{
\t\ttype nat hook prerouting priority {-100 + later}; policy accept;
\t\tfib daddr type local ip daddr != {ranges.services} ip daddr != 127.0.0.0/8 jump host_ports
\t}}
\tchain output{suffix} {{
\t\ttype nat hook output priority {-100 + later}; policy accept;
\t\tfib daddr type local ip daddr != {ranges.services} jump host_ports
\t}}
\tchain postrouting{suffix} {{
\t\ttype nat hook postrouting priority {100 + later}; policy accept;
\t\tgoto masquerade_pods
\t}}
"""


def _target(port: HostPort) -> str:
    return f"{port.pod} . {port.pod_port}"


def _elements(entries: Iterable[object]) -> str:
    listed = ", ".join(map(str, entries))
    return f"\t\telements = {{ {listed} }}\n" if listed else ""
