"""Makes 127.0.0.11, the address of Docker's resolver, answer in a pod.

No process listens there. Rules in the pod's own network namespace send the queries on to the cluster's DNS,
from the pod's address, so the answers are those that the pod gets from that server. The rules last as long
as the namespace, whatever happens to the howbelet.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from h9s.network.namespaces import run_inside
from h9s.network.nftables import Nftables

ADDRESS = "127.0.0.11"
_TABLE = "ip h9s-resolver"
#: Queries come from a loopback address. Without this setting, the kernel does not let them leave the pod.
_ROUTES_LOOPBACK = Path("/proc/sys/net/ipv4/conf/all/route_localnet")


def forward_queries(namespace: Path, server: str) -> None:
    """Send what a pod asks of Docker's resolver to the IPv4 address `server`. The call may be repeated.

    `namespace` is the pod's network namespace. Raises NftablesError and OSError.
    """

    def set_up() -> None:
        with closing(Nftables()) as nftables:
            nftables.run(_rules(server))
        _ROUTES_LOOPBACK.write_text("1", encoding="ascii")

    run_inside(namespace, set_up)


def _rules(server: str) -> str:
    # The last chain takes back the side effect of `_ROUTES_LOOPBACK`: that others, such as the peers of a VPN
    # in the pod, could reach what listens only at a loopback address.
    return f"""
add table {_TABLE}
flush table {_TABLE}
table {_TABLE} {{
  chain queries {{
    type nat hook output priority -110; policy accept;
    ip daddr {ADDRESS} meta l4proto {{ udp, tcp }} th dport 53 dnat to {server}
  }}
  chain senders {{
    type nat hook postrouting priority 90; policy accept;
    ip saddr 127.0.0.0/8 ip daddr {server} masquerade
  }}
  chain loopback {{
    type filter hook prerouting priority raw; policy accept;
    iifname != "lo" ip daddr 127.0.0.0/8 drop
    iifname != "lo" ip saddr 127.0.0.0/8 drop
  }}
}}
"""
