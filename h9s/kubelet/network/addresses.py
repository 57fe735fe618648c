"""Computes pod addresses, and the names and hardware addresses that follow from them. The functions are pure.

The first address of a pod range is the gateway, which the host's bridge has; the last one is not used.
Hardware addresses follow from IP addresses, so that a pod with a reused address is reachable at once.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from h9s.api.nodes.node_addresses import TUNNEL_PREFIX

#: The first bytes of a hardware address that is derived from the IP address of a pod or machine. Like the
#: next prefix, it is locally administered.
_OF_ADDRESS = "0a:68"
#: The first bytes of a bridge's hardware address.
_OF_BRIDGE = "0a:69"
_POD_DEVICE = "h9p"


def gateway(pods: IPv4Network) -> IPv4Interface:
    """Return the bridge's address in a node's pod range."""
    return IPv4Interface((pods.network_address + 1, pods.prefixlen))


def choose(pods: IPv4Network, used: Collection[IPv4Address], *, after: IPv4Address) -> IPv4Address | None:
    """Return the next free address after `after`, wrapping around at the end of the range, or None if all are
    in use. So an address that has just become free is used last."""
    # Skip the network's own address and the gateway.
    first = int(pods.network_address) + 2
    last = int(pods.broadcast_address) - 1
    count = last - first + 1
    begin = int(after) + 1 - first if first <= int(after) <= last else 0
    candidates = (IPv4Address(first + (begin + offset) % count) for offset in range(max(count, 0)))
    return next((candidate for candidate in candidates if candidate not in used), None)


def hardware_address(address: IPv4Address) -> str:
    """Return the hardware address of the device with this IP address."""
    return ":".join([_OF_ADDRESS, *(f"{byte:02x}" for byte in address.packed)])


def pod_device(address: IPv4Address) -> str:
    """Return the name of the host's end of the pod's veth pair."""
    return f"{_POD_DEVICE}{address.packed.hex()}"


def address_of_device(name: str) -> IPv4Address | None:
    """Return the address of the pod that the device belongs to, or None if it is no pod's."""
    digits = name.removeprefix(_POD_DEVICE)
    if not name.startswith(_POD_DEVICE) or len(digits) != 8:
        return None
    try:
        return IPv4Address(bytes.fromhex(digits))
    except ValueError:
        return None


def bridge_name(cluster: str) -> str:
    """Return the name of the bridge of a cluster's pods on one host. All howbelets there share it."""
    return f"h9s-{_short(cluster)}"


def bridge_hardware_address(cluster: str) -> str:
    """Return the bridge's hardware address. It stays the same after a restart, since pods have it in their
    neighbour tables."""
    digits = _short(cluster)
    return ":".join([_OF_BRIDGE, *(digits[at : at + 2] for at in range(0, 8, 2))])


def overlay_name(cluster: str) -> str:
    """Return the VXLAN device through which hosts are reached that are not on the same link."""
    return f"h9v-{_short(cluster)}"


def tunnel_name(cluster: str, node: str) -> str:
    """Return the WireGuard device of a node."""
    return f"{TUNNEL_PREFIX}{_short(f'{cluster}/{node}')}"


def table_name(cluster: str, node: str) -> str:
    """Return the nftables table of one howbelet."""
    return f"h9s-pods-{_short(cluster)}-{_short(node)}"


def comment(cluster: str) -> str:
    """Return the comment that marks the cluster's rules in iptables chains."""
    return f"h9s-{_short(cluster)}"


def overlay_number(pods: IPv4Network) -> int:
    """Return the VXLAN id of a cluster with this pod range: 24 bits, the same on all nodes. Clusters on the
    same hosts have different ranges, and so most likely different ids."""
    return int(_short(str(pods))[:6], 16) or 1


def _short(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]
