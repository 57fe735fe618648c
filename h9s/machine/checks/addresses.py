"""Finds what the user must still do after the IP address of a machine has changed.

Throughout, `own` is the address with which h9s was last started on this machine (`own.ip`). If that has ever
changed, `own.former` is the one before it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.joining.addresses import HostAddress, host_addresses, is_usable
from h9s.machine.own_address import OwnAddress
from h9s.machine.server_calls import ServerAnswer
from h9s.network.local_address import is_local
from h9s.virtual_ip.address_check import virtual_ip_error

#: For this long, a change of this machine's address counts as a likely reason why machines cannot reach each
#: other.
_RECENT_SECONDS = 7 * 86_400


def local_findings(files: MachineFiles, own: OwnAddress) -> list[Verdict]:
    """Check that the machine still has its address, and that the virtual address fits it. The call blocks."""
    settings = files.settings
    if not is_local(settings.address or own.ip):
        return [lost_address(files, replace(own, ip=settings.address or own.ip), host_addresses())]
    interface = settings.interface or own.device
    # An address that the machine's command moves can be in any subnet.
    has_vip = files.is_server and settings.vip and interface and not settings.address_command
    if has_vip and (error := virtual_ip_error(settings.vip, interface=interface, is_new=False)):
        step = "choose a free address in that subnet, and run `h9s server --install --vip ADDRESS`"
        return [fault(f"the virtual address no longer fits: {error}", f"{step} on each server")]
    return []


def lost_address(files: MachineFiles, own: OwnAddress, addresses: Sequence[HostAddress]) -> Verdict:
    """Return the fault of a machine that has lost its address `own`. `addresses` are those that it has
    now."""
    settings, command = files.settings, f"h9s {'server' if files.is_server else 'agent'} --install"
    cause = f"this machine no longer has its address {own.ip}"
    if settings.address:
        cause += f", which is set in {files.layout.configuration}"
    if new := own.successor(addresses, vip=settings.vip):
        step = f"run `{command} --address {new}`" if settings.address else "run `systemctl restart h9s`"
        return fault(f"{cause}; {own.device} has {new} now", step)
    choices = [
        f"\nto use {each.ip} on {each.device} instead, run `{command} --address {each.ip}`"
        for each in addresses
        if _is_worth_suggesting(each, settings.vip)
    ]
    return fault(
        cause, f"check the cable and the DHCP server of {own.device or 'its network'}{''.join(choices)}"
    )


def _is_worth_suggesting(address: HostAddress, vip: str) -> bool:
    # A bridge without the default route usually leads only to containers or virtual machines.
    is_internal_bridge = address.is_bridge and not address.is_default
    return is_usable(address.ip, vip) and address.has_subnet and not is_internal_bridge


def separation(
    files: MachineFiles, own: OwnAddress, answers: Sequence[ServerAnswer], *, now: float
) -> Verdict | None:
    """Return a finding if changed addresses may be why this machine cannot reach its cluster.

    For a worker, the sign is that no server answers. For a server, it is that there is no leader, and that
    the replicas still list this server under another address.
    """
    statuses = [each.status for each in answers if each.status is not None]
    if not files.is_server:
        if statuses:
            return None
        cause = "no server responds at the addresses that this machine knows"
        step = "if the servers have new addresses, run `h9s agent --install --join ADDRESS` with one of them"
        return fault(f"{_change(own)}, and {cause}", step) if _is_recent(own, now) else warning(cause, step)
    name = files.identity.replica_id if files.identity is not None else ""
    listed = [one.peer_address for each in statuses for one in each.replicas if one.id == name]
    is_listed_elsewhere = bool(listed) and all(one.rpartition(":")[0].strip("[]") != own.ip for one in listed)
    if not (own.former and is_listed_elsewhere) or any(each.leader_id for each in statuses):
        return None
    return fault(
        f"{_change(own)}, and too few servers respond: they may have new addresses too, or be powered off",
        f"run `h9s server --install --join {own.ip}` on each other server,\n"
        f"and then `h9s agent --install --join {own.ip}` on each worker",
    )


def left_behind(own: OwnAddress, nodes: Iterable[core_pb2.Node], *, now: float) -> Iterator[Verdict]:
    """Warn of silent nodes that may look for this server at its former address."""
    if not _is_recent(own, now):
        return
    for node in nodes:
        ready, name = conditions.get(node.status.conditions, READY), node.metadata.name
        if ready is not None and ready.status == "Unknown":
            role = "server" if SERVER_LABEL in node.metadata.labels else "agent"
            yield warning(
                f"{_change(own)}, and {name} may not know that",
                f"if {name} is running, run `h9s {role} --install --join {own.ip}` there",
            )


def _is_recent(own: OwnAddress, now: float) -> bool:
    return bool(own.former) and now - own.changed_at < _RECENT_SECONDS


def _change(own: OwnAddress) -> str:
    return f"this machine's address has changed from {own.former} to {own.ip}"
