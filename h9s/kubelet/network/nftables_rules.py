"""The nftables table of one howbelet, as text. Pure.

It masquerades traffic from pods to outside the cluster, forwards host ports to pods, and keeps pods from
the host's loopback addresses. A change replaces the whole table in one transaction. Each howbelet of a
host has its own table; rules that are in several tables do no harm.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address

from h9s.kubelet.network.peer_routes import ClusterRanges

EVERY_ADDRESS = IPv4Address(0)


@dataclass(frozen=True, order=True)
class HostPort:
    """A host port that is forwarded to a pod. `host_address` 0.0.0.0: on all of the host's addresses.
    `protocol`: tcp, udp or sctp."""

    host_address: IPv4Address
    protocol: str
    host_port: int
    pod: IPv4Address
    pod_port: int

    def __str__(self) -> str:
        host = "" if self.host_address == EVERY_ADDRESS else f"{self.host_address}:"
        return f"{host}{self.host_port}/{self.protocol}"


def ruleset(table: str, *, bridge: str, ranges: ClusterRanges, host_ports: Iterable[HostPort]) -> str:
    """The nft commands that create the table."""
    # If two pods have the same port, only one gets it: nftables would refuse duplicate entries.
    owners = {
        (one.host_address, one.protocol, one.host_port): one for one in sorted(host_ports, reverse=True)
    }
    ports = sorted(owners.values())
    everywhere = [port for port in ports if port.host_address == EVERY_ADDRESS]
    somewhere = [port for port in ports if port.host_address != EVERY_ADDRESS]
    any_map = [f"{port.protocol} . {port.host_port} : {_target(port)}" for port in everywhere]
    one_map = [
        f"{port.host_address} . {port.protocol} . {port.host_port} : {_target(port)}" for port in somewhere
    ]
    themselves = sorted({f"{port.pod} . {port.pod}" for port in ports})
    target = "ipv4_addr . inet_service"
    return f"""\
table ip {table} {{
\tmap ports_of_addresses {{
\t\ttype ipv4_addr . inet_proto . inet_service : {target}
{_elements(one_map)}\t}}
\tmap ports {{
\t\ttype inet_proto . inet_service : {target}
{_elements(any_map)}\t}}
\tset themselves {{
\t\ttype ipv4_addr . ipv4_addr
{_elements(themselves)}\t}}
\tchain loopback {{
\t\ttype filter hook prerouting priority raw; policy accept;
\t\tiifname "{bridge}" ip daddr 127.0.0.0/8 drop
\t}}
\tchain redirects {{
\t\ttype filter hook output priority filter; policy accept;
\t\toifname "{bridge}" icmp type redirect drop
\t}}
\tchain host_ports {{
\t\tdnat ip to ip daddr . meta l4proto . th dport map @ports_of_addresses
\t\tdnat ip to meta l4proto . th dport map @ports
\t}}
\tchain masquerade_pods {{
\t\tip saddr . ip daddr @themselves masquerade
\t\tip saddr 127.0.0.0/8 oifname "{bridge}" masquerade
\t\tip saddr {ranges.pods} ip daddr != {ranges.pods} oifname != "{bridge}" masquerade
\t}}
{_hooks(ranges, "", 0)}{_hooks(ranges, "_again", 1)}}}
"""


def _hooks(ranges: ClusterRanges, suffix: str, later: int) -> str:
    """The chains that the kernel sends packets through. There are two of each: while new rules replace
    old ones, a packet may meet parts of both and match neither, but then the second chain has the new
    rules."""
    return f"""\
\tchain prerouting{suffix} {{
\t\ttype nat hook prerouting priority {-100 + later}; policy accept;
\t\tfib daddr type local ip daddr != {ranges.services} jump host_ports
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


def _elements(entries: Sequence[str]) -> str:
    return f"\t\telements = {{ {', '.join(entries)} }}\n" if entries else ""
