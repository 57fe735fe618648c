"""The nftables table for replicated volumes. The functions are pure.

Each copy listens at a port, and only its *peer*, the node with the other copy, may connect to that. The table
also cuts off the pods of a frozen volume.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import IPv4Address

TABLE = "h9s-replication"
_EMPTY = f"""\
table ip {TABLE} {{
\tset ports {{ type inet_service; }}
\tset peers {{ type ipv4_addr . inet_service; }}
\tset frozen {{ type ipv4_addr; }}
\tset frozen_ports {{ type inet_service; }}
\tchain input {{
\t\ttype filter hook input priority filter; policy accept;
\t\ttcp dport @ports tcp flags & (syn | ack) == syn ip saddr . tcp dport != @peers drop
\t\tmeta l4proto tcp th dport @frozen_ports drop
\t\tmeta l4proto udp th dport @frozen_ports drop
\t}}
\tchain forward {{
\t\ttype filter hook forward priority filter; policy accept;
\t\t# A pod of this node would reach the peer with the node's own address.
\t\tip daddr . tcp dport @peers tcp flags & (syn | ack) == syn drop
\t\tip daddr @frozen drop
\t}}
\tchain output {{
\t\ttype filter hook output priority filter; policy accept;
\t\tip daddr @frozen drop
\t}}
}}
"""


def ruleset(peers: Mapping[int, str], frozen_pods: Collection[str]) -> str:
    """Return the commands that create the table.

    `peers` has the address of each copy's peer, by port. `frozen_pods` has the addresses of frozen pods, or
    their ports on this machine. A text that is neither an IPv4 address nor a port is ignored.
    """
    return _EMPTY + renewal(peers, frozen_pods)


def renewal(peers: Mapping[int, str], frozen_pods: Collection[str]) -> str:
    """Return the commands that give an existing table the content that `ruleset` describes."""
    sets = {
        "ports": ", ".join(map(str, peers)),
        "peers": ", ".join(f"{address} . {port}" for port, address in peers.items() if _is_address(address)),
        "frozen": ", ".join(filter(_is_address, frozen_pods)),
        "frozen_ports": ", ".join(filter(str.isdecimal, frozen_pods)),
    }
    lines = [f"flush set ip {TABLE} {name}" for name in sets]
    lines += [f"add element ip {TABLE} {name} {{ {listed} }}" for name, listed in sets.items() if listed]
    return "\n".join(lines) + "\n"


def _is_address(text: str) -> bool:
    try:
        IPv4Address(text)
    except ValueError:
        return False
    return True
