"""The network of a laboratory: a switch with a bridge for each subnet, and a router between them.

The switch is a machine that has only a network. Links are cut there, where hosts cannot notice or undo it:
the link stays up, but frames are dropped.
"""

from __future__ import annotations

import contextlib
from enum import Enum

from cluster.lab.machines import Machine, MachineError, run_here
from cluster.lab.topology import ROUTER, Host, Topology


class Cut(Enum):
    """What is dropped: everything, what the host sends, or what is sent to it."""

    BOTH = "both"
    FROM = "from"
    TO = "to"


_HOOKS = {Cut.FROM: ("ingress",), Cut.TO: ("egress",), Cut.BOTH: ("ingress", "egress")}
#: As a router at home: only answers get in.
_NAT = """
table ip nat {
  chain leave { type nat hook postrouting priority srcnat; iifname far oifname near masquerade; }
  chain enter { type filter hook forward priority filter; iifname near ct state new,invalid drop; }
  # A stray packet that the router took for itself would keep a host behind it from using that port.
  chain own { type filter hook input priority filter; iifname near udp dport > 1023 drop; }
}
"""


def _bridge(*, far: bool) -> str:
    return "far" if far else "near"


def set_up_switch(switch: Machine) -> None:
    """Create the bridges, without delay and multicast snooping."""
    lines = []
    for far in (False, True):
        name = _bridge(far=far)
        lines.append(f"link add {name} type bridge forward_delay 0 mcast_snooping 0")
        lines.append(f"link set {name} up")
    _ip(switch, lines)


def connect_router(topology: Topology, switch: Machine, router: Machine) -> None:
    """Connect the router to both subnets."""
    for far in (False, True):
        name = _bridge(far=far)
        port = f"{ROUTER}-{name}"
        _ip(
            switch,
            [
                f"link add {port} type veth peer name {name} netns {router.pid}",
                f"link set {port} master {name} up",
            ],
        )
        _ip(
            router,
            [f"addr add {topology.interface(topology.router(far=far))} dev {name}", f"link set {name} up"],
        )
    router.run(["sysctl", "-qw", "net.ipv4.ip_forward=1"])
    if topology.nat:
        router.run(["nft", "-f", "-"], text=_NAT)


def connect_host(host: Host, switch: Machine, machine: Machine) -> None:
    """Connect a host to the switch, after removing an old port of it."""
    _remove_port(switch, host.name)
    _ip(
        switch,
        [
            f"link add {host.name} type veth peer name eth0 netns {machine.pid}",
            f"link set {host.name} master {_bridge(far=host.far)} up",
        ],
    )
    if host.guest:
        # Its own kernel has the address.
        return
    _ip(
        machine,
        [
            f"addr add {host.interface} dev eth0",
            "link set eth0 up",
            f"route add default via {host.gateway}",
        ],
    )


def move_host(before: Host, after: Host, switch: Machine, machine: Machine) -> None:
    """Replace the address of a running host."""
    _ip(switch, [f"link set {after.name} master {_bridge(far=after.far)}"])
    script = (
        f"PATH=/usr/sbin:/usr/bin; ip address delete {before.interface} dev eth0;"
        f" ip address add {after.interface} dev eth0; ip route replace default via {after.gateway}"
    )
    machine.run(["sh", "-ec", script])


def silence_host(host: Host, switch: Machine) -> None:
    """Take a host off its bridge, if it is there. Nothing passes any more, but its link stays up."""
    try:
        switch.run(["ip", "link", "set", host.name, "nomaster"])
    except MachineError:
        # The port goes with its host, which may be shutting down just now.
        if f" {host.name}@" in switch.run(["ip", "-oneline", "link"]):
            raise


def disconnect_host(host: Host, switch: Machine) -> None:
    """Disconnect a host. The kernel does it too, but later."""
    _remove_port(switch, host.name)


def connect_this_machine(topology: Topology, switch: Machine) -> None:
    """Connect this machine to the first subnet, with a route to the second one."""
    disconnect_this_machine(topology)
    own = topology.host_link
    run_here(["ip", "link", "add", own, "type", "veth", "peer", "name", "outside", "netns", str(switch.pid)])
    _ip(switch, [f"link set outside master {_bridge(far=False)} up"])
    run_here(["ip", "address", "add", topology.interface(topology.host_link_address), "dev", own])
    run_here(["ip", "link", "set", own, "up"])
    run_here(["ip", "route", "add", topology.far_subnet, "via", topology.router(far=False)])


def disconnect_this_machine(topology: Topology) -> None:
    """Remove the link of this machine, if there is one. The laboratory's subnets are then unreachable."""
    # A client may still try to connect: gRPC does so even for a closed channel, as long as one of its calls
    # exists. That must not take the default route. The routes of a link come first, as their metric is 0.
    for subnet in (topology.near_subnet, topology.far_subnet):
        run_here(["ip", "route", "replace", "unreachable", subnet, "metric", "1"])
    with contextlib.suppress(MachineError):
        run_here(["ip", "link", "delete", topology.host_link])


def cut(host: Host, switch: Machine, direction: Cut, match: str = "") -> None:
    """Drop the frames of a host in one or both directions, until `mend`. Raises MachineError.

    With `match`, an expression of nftables, only the frames that match it are dropped.
    """
    mend(host, switch)
    chains = "\n".join(
        f'chain {hook} {{ type filter hook {hook} device "{host.name}" priority 0; {match} drop; }}'
        for hook in _HOOKS[direction]
    )
    switch.run(["nft", "-f", "-"], text=f"table netdev cut-{host.name} {{\n{chains}\n}}\n")


def mend(host: Host, switch: Machine) -> None:
    """Undo `cut`."""
    table = f"netdev cut-{host.name}"
    switch.run(["nft", "-f", "-"], text=f"table {table}\ndelete table {table}\n")


def _remove_port(switch: Machine, port: str) -> None:
    with contextlib.suppress(MachineError):
        switch.run(["ip", "link", "delete", port])


def _ip(machine: Machine, lines: list[str]) -> None:
    # The process ids are those of this machine, not of the namespace.
    machine.run(["ip", "-batch", "-"], text="\n".join(lines) + "\n", network_only=True)
