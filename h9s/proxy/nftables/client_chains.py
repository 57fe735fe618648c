"""The part of the proxy's nftables table that lets pods see their clients' addresses. It exists only while a
Service asks for that. This module does no I/O.

The machine that a client connects to rewrites only the destination, and keeps the source. The answers must
therefore return through that machine. If the pod is on another one, both directions take the *client
tunnel*: a VXLAN between the gateways of the pod ranges, which every transport carries like the traffic of
pods. A connection's mark says at which machine it has entered the cluster, and `client_tunnel` routes by
that mark.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from zlib import crc32

from h9s.api.network.client_addresses import DEVICE_PREFIX
from h9s.network.table_replacement import FAMILY
from h9s.proxy.nftables.service_chains import (
    ENTERED_HERE,
    KEEP_OUTSIDE,
    MASQUERADE_OUTSIDE,
    NODE_SOURCES,
    POD_RANGES,
)
from h9s.proxy.service_rules import ClientPaths

#: The tunnel's UDP port. The pods' overlay uses the same port, with another VXLAN id.
PORT = 8472
#: The bits of a mark that equal ENTERED_HERE for every connection that keeps its client's address.
MARK_MASK = 0xFF000000
#: TCP segments of this size pass the tunnel inside any transport unfragmented, if the MTU is 1450 or more.
_SEGMENT_BYTES = 1280
#: The howbelet sends packets with this bit in their mark to WireGuard.
_WIREGUARD_BIT = 0x2000


def device_name(table: str) -> str:
    """Return the name of the tunnel's device, for the cluster with this table."""
    return f"{DEVICE_PREFIX}{crc32(table.encode()):08x}"


def tunnel_number(pod_range: str) -> int:
    """Return the VXLAN id, which is the same on all machines of a cluster."""
    return crc32(pod_range.encode()) % 0xFFFFFF + 1


def hardware_address(end: IPv4Address) -> str:
    """Return the hardware address of the device at this end of the tunnel."""
    return f"0a:6a:{end.packed.hex(':')}"


def mark_of(end: IPv4Address, pod_range: str) -> int:
    """Return the mark of connections that have entered at the machine whose end of the tunnel is `end`.
    `pod_range` is that of the whole cluster. A machine's mark does not change when other nodes come and go.
    """
    # A node's range has at least four addresses, so each end gets its own number. 0 is for ENTERED_HERE.
    number = (int(end) - int(IPv4Network(pod_range).network_address)) // 4 + 1
    # The number skips the WireGuard bit, which must stay clear.
    high, low = divmod(number, _WIREGUARD_BIT)
    return ENTERED_HERE + high * 2 * _WIREGUARD_BIT + low


def client_chains(table: str, paths: ClientPaths, pod_range: str) -> str:
    """Return the commands that add this part to the common part of the table."""
    device = device_name(table)
    ends = {end for _, end in paths.peers}
    marks = (f"{hardware_address(end)} : {mark_of(end, pod_range)}" for end in ends)
    # `@th,96,24` is the VXLAN id: the 24 bits that begin 96 bits after the start of the UDP header.
    is_tunnel = f"udp dport {PORT} @th,96,24 {tunnel_number(pod_range)}"
    is_kept = f"ct mark & {MARK_MASK} == {ENTERED_HERE}"
    return f"""
table {FAMILY} {table} {{
  set {NODE_SOURCES} {{ type ipv4_addr; {_elements(paths.node_sources)} }}
  set tunnel-ends {{ type ipv4_addr; {_elements(map(str, ends))} }}
  map entered-at {{ type ether_addr : mark; {_elements(marks)} }}

  # Translating an address to itself keeps all later chains from masquerading it. What the machine
  # itself sends gets the address of the device that it takes, so that a router cannot drop the answers.
  chain {KEEP_OUTSIDE} {{
    {is_kept} snat to ip saddr
    fib saddr type local ip daddr @{POD_RANGES} masquerade
    goto {MASQUERADE_OUTSIDE}
  }}
  chain clients-postrouting {{
    type nat hook postrouting priority 90; policy accept;
    iifname "{device}" snat to ip saddr
  }}

  # Every packet sets the mark again, since a virtual address may have moved.
  chain from-tunnel {{
    ct direction original ip daddr @own-pod-ranges ct mark set ether saddr map @entered-at return
    ip saddr @{POD_RANGES} {is_kept} return
    drop
  }}
  chain clients-prerouting {{
    type filter hook prerouting priority -80; policy accept;
    {is_tunnel} ip saddr != @tunnel-ends drop
    {is_tunnel} iifname "h9s-*" drop
    iifname "{device}" jump from-tunnel
    {is_kept} meta mark set ct mark
  }}
  # The tunnel's own packets would inherit the mark, and be routed into the tunnel again.
  chain clients-forward {{
    type filter hook forward priority -160; policy accept;
    {is_kept} meta mark set 0
    oifname "{device}" tcp flags syn tcp option maxseg size set {_SEGMENT_BYTES}
  }}
}}
"""


def _elements(entries: Iterable[str]) -> str:
    listed = ", ".join(sorted(entries))
    return f"elements = {{ {listed} }};" if listed else ""
