"""Finds what clones and rollbacks have left on this machine, and a clone that has its address."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path
from shlex import quote

from h9s.apiserver.data.data_dir import ROLLED_BACK, SET_ASIDE
from h9s.clock import Clock
from h9s.diagnosis.verdict import Verdict, warning
from h9s.kubelet.replication import files as copies
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.checks.pools import ask_disk
from h9s.machine_parts.layout import HOWBELET
from h9s.virtual_ip.arp import find_users

_DEVICES = Path("/sys/class/net")
#: The content of an Ethernet device's file `type`.
_ETHERNET = "1"


def clone_findings(files: MachineFiles, *, clock: Clock) -> list[Verdict]:
    """Return warnings about what clones and rollbacks have left here, and about a clone with this machine's
    address. The call blocks."""
    findings: list[Verdict] = []
    try:
        findings += ask_disk(lambda: list(_set_aside(files)))
    except OSError as error:
        findings.append(warning(f"cannot look for data that was set aside: {error}", "check `dmesg`"))
    try:
        findings += _shared_address(files, clock)
    except OSError as error:
        findings.append(
            warning(f"cannot check for clones of this machine: {error}", "check its network link")
        )
    return findings


def _set_aside(files: MachineFiles) -> Iterator[Verdict]:
    layout = files.layout
    # A copy that was outlived is reported with its volume.
    folders = [it for store in copies.all_stores(layout.data(HOWBELET)) for it in store.folders_set_aside()]
    old = [each for each in folders if not each.name.endswith(copies.OUTLIVED)]
    if files.apiserver is not None:
        old += sorted(files.apiserver.data_dir.glob(f"{SET_ASIDE}/*{ROLLED_BACK}"))
    if old:
        yield warning(
            "this machine's disk was rolled back. Data that other machines also had was moved aside and "
            "replaced, but its local volumes still have their old content",
            f"if you do not need the old data, run `rm -r {' '.join(quote(str(each)) for each in old)}`",
        )
    if layout.set_aside.exists():
        yield warning(
            "this machine still has the data and keys of the machine that it was cloned from",
            f"if you do not need them, run `rm -r {layout.set_aside}`",
        )


def _shared_address(files: MachineFiles, clock: Clock) -> Iterator[Verdict]:
    own = files.address
    device_types = {each.parent.name: each.read_text("ascii").strip() for each in _DEVICES.glob("*/type")}
    # The search uses ARP, which exists only for IPv4 on Ethernet.
    if own is None or ":" in own.ip or device_types.get(own.device) != _ETHERNET:
        return
    # Linux answers ARP requests for all of its addresses on each device, so ignore this machine's own
    # answers.
    own_macs = {(_DEVICES / name / "address").read_text("ascii").strip() for name in device_types}
    for other in set(find_users(own.device, [IPv4Address(own.ip)], clock=clock).values()) - own_macs:
        yield warning(
            f"the machine with the MAC address {other} also answers for {own.ip}",
            "if that is a clone, give it another address. DHCP servers may identify it by its machine ID, so "
            "run `rm -f /etc/machine-id /var/lib/dbus/machine-id && systemd-machine-id-setup && reboot` "
            "there",
        )
