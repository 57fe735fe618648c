"""The nftables rules of drills and reboots. Pure.

A *cut* is the time for which a drill disconnects a machine. The rules drop packets only while a set has
elements, and these time out in the kernel. So no process has to survive for a cut to end.
"""

from __future__ import annotations

import re
from collections.abc import Collection

TABLE = "h9s-maintenance"


def removal(family: str) -> str:
    """Return the commands that remove the table, whether or not it exists."""
    return f"add table {family} {TABLE}\ndelete table {family} {TABLE}\n"


def isolation(seconds: int, *, inside: Collection[str], ssh_ports: Collection[int]) -> str:
    """Return the rules that drop IPv4 and IPv6 on all interfaces except those `inside` the machine.

    SSH stays open, and so do DHCP and IPv6's neighbour discovery, so that the machine keeps its address.
    """
    local = ", ".join(f'"{name}"' for name in sorted(inside))
    ssh = ", ".join(map(str, sorted(ssh_ports)))
    # The UDP ports are those of DHCP and DHCPv6. The ICMPv6 types are those of neighbour discovery and of the
    # multicast listener discovery that it relies on.
    addressing = """udp sport { 67, 68, 546, 547 } udp dport { 67, 68, 546, 547 } accept
        icmpv6 type { 130-136, 143 } accept"""
    return f"""{removal("inet")}table inet {TABLE} {{
    {_expiring("nf_proto", ("ipv4", "ipv6"), seconds)}
    chain input {{
        type filter hook input priority -300;
        iifname {{ {local} }} accept
        tcp dport {{ {ssh} }} accept
        {addressing}
        meta nfproto @cut drop
    }}
    chain output {{
        type filter hook output priority 300;
        oifname {{ {local} }} accept
        tcp sport {{ {ssh} }} accept
        {addressing}
        meta nfproto @cut drop
    }}
    chain forward {{
        type filter hook forward priority -300;
        iifname {{ {local} }} oifname {{ {local} }} accept
        meta nfproto @cut drop
    }}
}}
"""


def seconds_left(listed: str) -> int:
    """Return for how many more seconds an `isolation` lasts: at least 1, or 0 if none is in force.

    `listed` is the output of `nft list table`, with a text such as `ipv4 timeout 1m expires 42s500ms`.
    """
    found = re.search(r"ipv4 timeout \w+ expires (?:(\d+)m(?!s))?(?:(\d+)s)?", listed)
    return max(60 * int(found[1] or 0) + int(found[2] or 0), 1) if found else 0


def no_arp(seconds: int, *, interface: str, addresses: Collection[str]) -> str:
    """Return the rules that keep the machine from answering ARP requests for these addresses."""
    return f"""{removal("netdev")}table netdev {TABLE} {{
    {_expiring("ipv4_addr", addresses, seconds)}
    chain requests {{
        type filter hook ingress device "{interface}" priority 0;
        arp daddr ip @cut drop
    }}
}}
"""


def no_new_connections(seconds: int, *, addresses: Collection[str]) -> str:
    """Return the rules that drop the first packet of TCP connections to these addresses. Clients send it
    again after a second or two, by when another machine has the address."""
    return f"""{removal("inet")}table inet {TABLE} {{
    {_expiring("ipv4_addr", addresses, seconds)}
    chain prerouting {{
        type filter hook prerouting priority -300;
        ip daddr @cut tcp flags & (syn | ack) == syn drop
    }}
}}
"""


def _expiring(type_: str, elements: Collection[str], seconds: int) -> str:
    listed = ", ".join(f"{each} timeout {seconds}s" for each in sorted(elements))
    return f"set cut {{ type {type_}; flags timeout; elements = {{ {listed} }}; }}"
