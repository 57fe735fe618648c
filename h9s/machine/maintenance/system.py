"""Carries out maintenance on this machine: checks that it is possible, and reboots or disconnects it.

A *cut* is the time for which a drill disconnects the machine with nftables rules.
"""

from __future__ import annotations

import asyncio
import logging
import platform
import re
import socket
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from h9s._pb.maintenance_pb2 import MachineAnswer
from h9s.api.machines.maintenance import DRILL, REBOOT
from h9s.errors import H9sError, RefusedError
from h9s.machine import systemd
from h9s.machine.address_handover import addresses_given_up, run_nft
from h9s.machine.checks import next_kernel
from h9s.machine.checks.listeners import TCP, Listener, find_listeners
from h9s.machine.maintenance import cut
from h9s.machine.maintenance.inhibitors import shutdown_inhibitors
from h9s.machine.volume_copies import read_notes
from h9s.machine_parts.inventory import kinds_of
from h9s.machine_parts.layout import HOWBELET, INGRESS, PROXY, Layout
from h9s.machine_parts.probes import fetch
from h9s.machine_parts.settings import MachineSettings
from h9s.network.nftables import Nftables
from h9s.virtual_ip.virtual_addresses import VirtualAddresses

logger = logging.getLogger(__name__)

#: The loopback, and the bridges of pods and of Docker.
_INSIDE = re.compile(r"lo|docker0|br-[0-9a-f]{12}|h9s-.+|h9p.+")


class System:
    """The real machine, with its operating system. Its methods raise H9sError and OSError."""

    def __init__(
        self,
        settings: MachineSettings,
        layout: Layout,
        addresses: VirtualAddresses,
        *,
        interface: str,
        is_server: bool,
    ) -> None:
        self._settings, self._layout = settings, layout
        self._addresses, self._interface = addresses, interface
        self._components = {HOWBELET, PROXY, INGRESS}.intersection(kinds_of(settings, is_server=is_server))
        self.boot_id = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()

    async def examine(self, action: str) -> MachineAnswer:
        """Say whether the machine can undergo the action. `action` is "" if the machine only observes the
        drill of another one."""
        refusal = await asyncio.to_thread(self._refusal, action) if action else ""
        return MachineAnswer(
            refusal=refusal,
            inhibitors=await self.inhibitors() if action == REBOOT and not refusal else "",
            reboot_reason=await asyncio.to_thread(reboot_reason),
            ingress=INGRESS in self._components,
        )

    def _refusal(self, action: str) -> str:
        if why := why_not_a_machine():
            return why
        if action == DRILL:
            with closing(Nftables()) as nftables:
                # This only tests the rules, and raises an error if the kernel would refuse them.
                nftables.check(self._cut_rules(1))
            return ""
        if systemd.systemctl("show", "--property=UnitFileState", "--value", systemd.SERVICE) != "enabled\n":
            return "h9s would not start after a reboot: run `systemctl enable h9s` there"
        # DRBD matters only if this machine has copies of replicated volumes.
        return next_kernel.drbd_problem() if read_notes(self._layout) else ""

    async def inhibitors(self) -> str:
        """Return the programs that block a shutdown now, or "" if there are none."""
        return await asyncio.to_thread(shutdown_inhibitors)

    async def is_serving(self) -> bool:
        """Return whether the node's components are ready. They are asked directly, because the Node's
        conditions may be from before the reboot."""
        try:
            for name in self._components:
                await fetch(self._settings.metrics_host, self._settings.ports.metrics(name), "/readyz")
        except (OSError, TimeoutError, ValueError):
            return False
        return True

    async def reboot(self) -> None:
        """Hand the virtual addresses over, and ask systemd for a reboot."""
        async with addresses_given_up(self._addresses, self._layout, hurries=False):
            logger.info("this machine has given up its virtual addresses")
        try:
            # The round has waited for all inhibitors, but another one may have come in the last seconds.
            if inhibitors := await self.inhibitors():
                raise RefusedError(f"its reboot is blocked by {inhibitors}")
            await asyncio.to_thread(systemd.systemctl, "reboot", "--no-block")
        except H9sError:
            self._addresses.stand_aside(aside=False)
            raise

    async def cut_off(self, seconds: int) -> None:
        """Disconnect the machine. The kernel ends the cut by itself after `seconds`."""
        await run_nft(await asyncio.to_thread(self._cut_rules, seconds))

    async def has_cut_rules(self) -> bool:
        """Return whether the rules of a cut exist. They stay when its time is over."""
        return "inet" in await _families()

    async def remove_cut(self) -> None:
        """Remove the rules that a cut has left."""
        for family in await _families():
            await run_nft(cut.removal(family))

    def _cut_rules(self, seconds: int) -> str:
        sockets = systemd.systemctl("show", "--property=Listen", "ssh.socket", "sshd.socket")
        rules = cut.isolation(
            seconds,
            inside=[name for _, name in socket.if_nameindex() if _INSIDE.fullmatch(name)],
            ssh_ports=ssh_ports(find_listeners(range(1 << 16)), sockets),
        )
        held = self._addresses.held
        return rules + (cut.no_arp(seconds, interface=self._interface, addresses=held) if held else "")


def why_not_a_machine(root: Path = Path("/")) -> str:
    """Return why h9s must not treat this computer as its own, or ""."""
    if (root / ".dockerenv").exists() or (root / "run/.containerenv").exists():
        return "it is a container: restart or disconnect it with Docker"
    if f"/{systemd.SERVICE}" not in (root / "proc/self/cgroup").read_text(encoding="utf-8"):
        return "h9s does not run as a systemd service there: see `--install` in `h9s server --help`"
    return ""


def reboot_reason(root: Path = Path("/")) -> str:
    """Return why the system needs a reboot, or "". The call blocks."""
    for marker in ("run/reboot-required", "run/reboot-needed"):
        if (root / marker).exists():
            return f"/{marker} exists"
    release = next_kernel.next_release(root)
    return f"Linux {release} would boot" if release not in ("", platform.release()) else ""


def ssh_ports(listeners: Iterable[Listener], socket_units: str) -> set[int]:
    """Return 22 and the ports of SSH servers. `socket_units` is what `systemctl show` prints as the
    property Listen of SSH's socket units."""
    found = (it.port for it in listeners if it.protocol == TCP and it.process in ("sshd", "dropbear"))
    return {22, *found, *map(int, re.findall(r":(\d+) \(Stream\)", socket_units))}


async def _families() -> list[str]:
    """Return the families in which the table of a cut exists."""
    return re.findall(rf"^table (\w+) {cut.TABLE}$", await run_nft("list tables"), re.MULTILINE)
