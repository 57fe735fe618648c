"""The causes of a broken path between pods, their cures, and the node's condition that tells them. The
functions are pure."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass

from h9s._pb import meta_pb2
from h9s.api.network.path_probe import POD_NETWORK_READY

_NAMES_SHOWN = 3
_MANUAL = "(docs/networking/firewalls.md)"


class Cause(enum.Enum):
    """Why a path is broken. The values are the reasons of the node's condition. If there are several
    causes, the reason is the one that comes first here."""

    NO_DNS_SERVER = "DNSNotServed"
    DNS_BLOCKED = "DNSBlocked"
    NO_ROUTE = "NoRoute"
    NOT_FORWARDED = "ForwardingBlocked"
    DIRECT = "DirectRoutesBlocked"
    VXLAN = "VXLANBlocked"
    WIREGUARD = "WireGuardBlocked"
    MTU = "LargePacketsLost"


_TEXTS = {
    Cause.NO_DNS_SERVER: (
        "the DNS does not respond at {names}, not even to the machine itself: see why howbe-proxy does not "
        "serve it (`h9s status`, `journalctl --unit h9s`)"
    ),
    Cause.DNS_BLOCKED: (
        "the DNS at {names} responds to the machine, but not to its pods: let this machine's firewall accept "
        f"port 53 from the pod range {_MANUAL}"
    ),
    Cause.NO_ROUTE: (
        "this machine has no route to the pods of {names}: see what the howbelet logs, and whether both "
        "machines have the right --address"
    ),
    Cause.NOT_FORWARDED: (
        "a firewall stops packets from pods here to those of {names}: let the firewalls here and there "
        f"forward packets from and to the pod range {_MANUAL}"
    ),
    Cause.DIRECT: (
        "no traffic passes between pods here and {names} over direct routes, as on networks that drop "
        "foreign source addresses (AWS, Azure, OpenStack): set `transport: vxlan` with `howbectl edit "
        "clusternetwork cluster`; if the network is not of that kind, let both firewalls forward the pod "
        f"range {_MANUAL}"
    ),
    Cause.VXLAN: (
        "no traffic passes between pods here and {names} through VXLAN: allow UDP port 8472 between the "
        "machines, and let both firewalls forward the pod range; if one of them is behind NAT, set "
        f"`transport: wireguard` with `howbectl edit clusternetwork cluster` {_MANUAL}"
    ),
    Cause.WIREGUARD: (
        "no traffic passes between pods here and {names} through WireGuard: allow UDP port 8473 between the "
        "machines, and let both firewalls forward the pod range, your own tables in `nft list ruleset` "
        f"included {_MANUAL}"
    ),
    Cause.MTU: (
        "between pods here and {names}, packets of {passes} bytes pass, but those of {full} are lost: lower "
        "the MTU of the machines' network interfaces by {excess}, or raise that of the network between them"
    ),
}


@dataclass(frozen=True)
class PathProblem:
    """What is wrong with one path. For `Cause.MTU`, `full` is the size of a full packet, and `passes` that of
    the largest one that passes."""

    cause: Cause
    full: int = 0
    passes: int = 0


def cause_of_silence(device: str, *, machine_answers: bool) -> Cause:
    """Return why not even small packets reach another node's pods. `device` is that of the route to them.
    `machine_answers` says that their gateway answers, so that the way between the machines is open."""
    # The device names begin with h9s- for the bridge, h9v- for the overlay, and h9w- for the tunnel.
    if machine_answers or device.startswith("h9s-"):
        return Cause.NOT_FORWARDED
    return {"h9v-": Cause.VXLAN, "h9w-": Cause.WIREGUARD}.get(device[:4], Cause.DIRECT)


def condition_of(problems: Mapping[str, PathProblem]) -> meta_pb2.Condition:
    """Return the node's condition for these problems, whose keys are the names of nodes, or the address of
    the DNS."""
    if not problems:
        message = "full-size packets pass between pods here and on other nodes, and the DNS answers if used"
        return meta_pb2.Condition(type=POD_NETWORK_READY, status="True", reason="PathsWork", message=message)
    causes = [cause for cause in Cause if any(each.cause is cause for each in problems.values())]
    message = ". Also, ".join(
        _text(cause, {name: each for name, each in problems.items() if each.cause is cause})
        for cause in causes
    )
    return meta_pb2.Condition(type=POD_NETWORK_READY, status="False", reason=causes[0].value, message=message)


def undecided(reason: str, message: str) -> meta_pb2.Condition:
    """Return the condition of a node that has not tried its paths."""
    return meta_pb2.Condition(type=POD_NETWORK_READY, status="Unknown", reason=reason, message=message)


def _text(cause: Cause, problems: Mapping[str, PathProblem]) -> str:
    names = ", ".join(sorted(problems)[:_NAMES_SHOWN])
    if len(problems) > _NAMES_SHOWN:
        names += f" and {len(problems) - _NAMES_SHOWN} more"
    worst = min(problems.values(), key=lambda each: each.passes)
    return _TEXTS[cause].format(
        names=names, full=worst.full, passes=worst.passes, excess=worst.full - worst.passes
    )
