"""Carries out maintenance on this machine: checks that it is possible, and reboots or disconnects it.

A *cut* is the time for which a drill disconnects the machine with nftables rules.
"""

from __future__ import annotations

import asyncio
import logging
import os
import platform
import re
import signal
import socket
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path

from h9s._pb.maintenance_pb2 import MachineAnswer
from h9s.api.machines.maintenance import DRILL
from h9s.errors import H9sError
from h9s.machine import systemd
from h9s.machine.checks import next_kernel
from h9s.machine.checks.listeners import TCP, Listener, find_listeners
from h9s.machine.maintenance import cut
from h9s.machine.volume_copies import read_notes
from h9s.machine_parts.inventory import kinds_of
from h9s.machine_parts.layout import HOWBELET, INGRESS, PROXY, Layout
from h9s.machine_parts.probes import fetch
from h9s.machine_parts.settings import MachineSettings
from h9s.network.nftables import Nftables, NftablesError
from h9s.virtual_ip.virtual_addresses import VirtualAddresses

logger = logging.getLogger(__name__)

#: How long open requests get to finish before a virtual address moves.
_FINISH_SECONDS = 2
#: How long the move may take.
_MOVE_SECONDS = 2
#: How long TCP handshakes that have begun get to complete, before HAProxy is told to stop.
_ACCEPT_SECONDS = 0.4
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
        return MachineAnswer(
            refusal=await asyncio.to_thread(self._refusal, action) if action else "",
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
        if held := self._addresses.held:
            await self._finish_requests(held)
        self._addresses.stand_aside(aside=True)
        try:
            await asyncio.sleep(_MOVE_SECONDS if held else 0)
            await asyncio.to_thread(systemd.systemctl, "reboot", "--no-block")
        except H9sError:
            self._addresses.stand_aside(aside=False)
            raise

    async def _finish_requests(self, addresses: frozenset[str]) -> None:
        """Hold back new connections to these addresses, and give open ones time to end. No connection
        survives the move of its address, so as few as possible should be open then."""
        # Imported here, since it would register the Ingress' metrics in this process.
        from h9s.ingress.haproxy import running_haproxies

        try:
            await _nft(cut.no_new_connections(_FINISH_SECONDS + _MOVE_SECONDS, addresses=addresses))
        except NftablesError as error:
            logger.warning("requests may fail while the virtual addresses move: %s", error.message)
            return
        await asyncio.sleep(_ACCEPT_SECONDS)
        for process in running_haproxies(self._layout.data(INGRESS)):
            # HAProxy closes each connection after its next response. howbe-ingress then starts it again.
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGUSR1)
        await asyncio.sleep(_FINISH_SECONDS - _ACCEPT_SECONDS)

    async def cut_off(self, seconds: int) -> None:
        """Disconnect the machine. The kernel ends the cut by itself after `seconds`."""
        await _nft(await asyncio.to_thread(self._cut_rules, seconds))

    async def has_cut_rules(self) -> bool:
        """Return whether the rules of a cut exist. They stay when its time is over."""
        return "inet" in await _families()

    async def remove_cut(self) -> None:
        """Remove the rules that a cut has left."""
        for family in await _families():
            await _nft(cut.removal(family))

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


async def _nft(commands: str) -> str:
    def run() -> str:
        with closing(Nftables()) as nftables:
            return nftables.run(commands)

    return await asyncio.to_thread(run)


async def _families() -> list[str]:
    """Return the families in which the table of a cut exists."""
    return re.findall(rf"^table (\w+) {cut.TABLE}$", await _nft("list tables"), re.MULTILINE)
