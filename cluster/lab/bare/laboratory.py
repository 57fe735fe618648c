"""Starts and stops bare hosts, each with its own systemd."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.lab import links
from cluster.lab.bare.root import DISK_IMAGE, new_files
from cluster.lab.bare.system import FRESH, SUITE, provide_system
from cluster.lab.guests.guest import Guest
from cluster.lab.guests.qemu import QemuGuest
from cluster.lab.guests.uml import SmbGuest, UmlGuest, share_cores
from cluster.lab.hosts import Hosts
from cluster.lab.machines import Machine, MachineError, create_control_groups, limit_control_group
from cluster.lab.topology import NEIGHBOUR
from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.programs.processes import ProcessRecord, tail

_CLOCK = SystemClock()
_BOOT_SECONDS = scaled(60)
_GUEST_BOOT_SECONDS = scaled(600)
#: The only name outside the laboratory that its name server knows, and its address.
OUTSIDE_NAME, OUTSIDE_ADDRESS = "outside.test", "192.0.2.1"
#: The name of the neighbour, for tests in which it serves files.
NAS_NAME = "nas.test"
#: systemd gives a service 90 s to stop.
_POWER_OFF_SECONDS = scaled(120)
_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LANG": "C.UTF-8",
    # For the reason, see boot.sh.
    "H9S_IMAGE_GC_SCOPE": "pulled",
}


@dataclass(frozen=True)
class BareMachine(Machine):
    """A machine with a root of its own and systemd."""

    disk: Path
    base: Path
    wheels: Path
    cgroup: str
    suite: str

    def start(self) -> bool:
        """Start the machine; systemd waits for its network. Return whether it was stopped."""
        if self.record() is None:
            create_control_groups(self.cgroup)
        return super().start()

    def _first_process(self) -> list[str]:
        script = Path(__file__).with_name("boot.sh")
        folders = (self.disk, f"{self.base}:{provide_system(self.suite)}", self.wheels)
        return ["sh", str(script), self.name, *map(str, folders), self.cgroup]


def guest_kind(*, qemu: bool, smb: bool = False) -> type[Guest]:
    """Return the class of a laboratory's guests."""
    return QemuGuest if qemu else SmbGuest if smb else UmlGuest


class BareLaboratory(Hosts):
    """Hosts on which nothing is installed but Docker. systemd runs on each."""

    #: The guests of `sharing_a_core`.
    _together: tuple[str, ...] = ()

    @property
    def neighbour(self) -> Machine:
        """A machine on the hosts' link that has this machine's programs, and no h9s."""
        return self._network_machine(NEIGHBOUR)

    def start_network(self) -> bool:
        """Start the network with its name server and the neighbour; return whether it was stopped."""
        if was_stopped := super().start_network():
            self._start_name_server()
            self.neighbour.stop()
        if self.neighbour.start():
            links.connect_host(self.topology.neighbour, self.switch, self.neighbour)
        return was_stopped

    def start_host(self, name: str) -> None:
        """Start a host and wait until Docker answers, or the SSH server of a fresh system. Other services may
        still be starting."""
        self.start_machine(name)
        share_cores(self._machines.values(), self._together)
        is_guest = self.topology.host(name).guest
        deadline = _CLOCK.monotonic() + (_GUEST_BOOT_SECONDS if is_guest else _BOOT_SECONDS)
        # Looking again and again would slow a guest down.
        ready = ("systemctl", "start", "docker") if is_guest else ("docker", "version")
        if self.settings.suite_of(name).startswith(FRESH):
            ready = ("systemctl", "start", "ssh")
        while True:
            try:
                self.run(name, *ready, timeout=_GUEST_BOOT_SECONDS)
                return
            except MachineError as error:
                if _CLOCK.monotonic() > deadline or not self.is_running(name):
                    has_journal = self.is_running(name) and not is_guest
                    said = self.journal(name) if has_journal else tail(self.layout.log_file(name))
                    raise MachineError(f"{name} does not start: {error.message}\n{said}") from error
            time.sleep(0.3 if is_guest else 0.05)

    def stop_host(self, name: str) -> bool:
        """Also gives a guest's core to the others."""
        ran = super().stop_host(name)
        share_cores(self._machines.values(), self._together)
        return ran

    @contextmanager
    def sharing_a_core(self, *names: str) -> Iterator[None]:
        """If cores are short, these guests share one until the block ends, even while another one is off.

        A guest that loses its power frees its core at once, and one that shuts down does not. With this, it
        can be kept from taking processor time from its successor, which a real machine would not do.
        """
        self._together = names
        share_cores(self._machines.values(), self._together)
        try:
            yield
        finally:
            self._together = ()
            share_cores(self._machines.values())

    def await_boot(self, name: str) -> None:
        """Wait until all enabled services of a host have started. Raises MachineError if one has failed."""
        self.run(name, "systemctl", "start", "--no-ask-password", "default.target")
        if failed := self._units(name, "failed"):
            raise MachineError(f"{', '.join(failed)} failed on {name}:\n{self.journal(name)}")

    def limit(self, name: str, *, memory_mib: int | None = None, processes: int | None = None) -> None:
        """Limit all services and containers of a running host together, until it stops; None: no limit. The
        host sees the limits in its root control group, not in /proc. Commands of `run` are outside them."""
        limit_control_group(f"{self.topology.cgroup}/{name}", memory_mib=memory_mib, processes=processes)

    def has_own_disk(self, name: str) -> bool:
        """Return whether a host's files are in a file system of their own."""
        return (self.layout.host_dir(name) / DISK_IMAGE).exists()

    def lose_power(self, name: str) -> None:
        """Stop everything on a host at once, and silently. Its disk stays."""
        self.stop_host(name)

    def power_off(self, name: str) -> None:
        """Shut a host down: systemd stops its services in order."""
        record = self.machine(name).record()
        if record is None:
            raise MachineError(f"{name} does not run")
        # The command may end with the host, or never hear of it again.
        command, nothing = self.command(name, ["systemctl", "poweroff"]), subprocess.DEVNULL
        with subprocess.Popen(command, stdin=nothing, stdout=nothing, stderr=nothing) as asking:
            is_off = record.wait(_POWER_OFF_SECONDS)
            asking.kill()
        if not is_off:
            raise MachineError(f"{name} does not shut down:\n{self.journal(name)}")
        self.stop_host(name)

    def start_process(self, name: str, *words: str) -> ProcessRecord:
        """Start a process that keeps running on a host, with its output in `log_file`."""
        return self.machine(name).start_process(
            self._with_environment(words), log=self.log_file(name), environment={}
        )

    def log_file(self, name: str) -> Path:
        """Return the file with the output of what `start_process` started on a host."""
        return self.layout.log_file(f"{name}.processes")

    def journal(self, name: str, *options: str) -> str:
        """Return the end of a running host's journal; `options` are those of journalctl."""
        return self.run(name, "journalctl", "--no-pager", "--lines=50", *options)

    def address(self, name: str) -> str:
        """Return the address of a host."""
        return self.host(name).address

    def new_files(self, name: str) -> list[str]:
        """Return what a host, running or not, has created, changed or deleted since its first start.
        Raises MachineError if it has a disk of its own."""
        if self.has_own_disk(name):
            raise MachineError(f"{name} has a disk of its own, so its new files are not known")
        fresh = self.layout.fresh_files(name)
        known = set(fresh.read_text().splitlines()) if fresh.exists() else set()
        return [path for path in new_files(self.layout.host_dir(name) / "upper") if path not in known]

    def finish_first_start(self, name: str) -> None:
        """Wait until a host has started for the first time; from then on, files count as new."""
        fresh = self.layout.fresh_files(name)
        if not fresh.exists():
            self.await_boot(name)
            fresh.write_text("\n".join(self.new_files(name)))

    def describe(self, name: str) -> str:
        """Return the services of a running host."""
        return " ".join(unit.removesuffix(".service") for unit in self._units(name, "running"))

    def _start_name_server(self) -> None:
        records = {OUTSIDE_NAME: OUTSIDE_ADDRESS} | {name: self.address(name) for name in self.topology.hosts}
        records[NAS_NAME] = self.topology.neighbour_address
        command = ["chroot", str(provide_system()), "dnsmasq", "--keep-in-foreground", "--pid-file="]
        command += ["--log-facility=-", "--no-resolv", "--no-hosts", "--address=/#/"]
        command += [f"--host-record={name},{address}" for name, address in records.items()]
        self.router.start_process(command, log=self.router.log, environment={})

    def _units(self, name: str, state: str) -> list[str]:
        """Return the services of a running host that are in this state."""
        options = ("--plain", "--no-legend", "--type=service", f"--state={state}")
        return [line.split()[0] for line in self.run(name, "systemctl", "list-units", *options).splitlines()]

    def _with_environment(self, words: Sequence[str]) -> list[str]:
        variables = {**_ENVIRONMENT, "TERM": os.environ.get("TERM", "dumb")}
        return ["/usr/bin/env", "-i", *(f"{key}={value}" for key, value in variables.items()), *words]

    def _host_machine(self, name: str) -> Machine:
        if (host := self.host(name)).guest:
            return guest_kind(qemu=self.settings.qemu, smb=self.settings.smb)(
                **vars(self._network_machine(name)),
                host=host,
                disk=self.layout.host_dir(name),
                memory_mib=self.settings.guest_memory_mib,
                suite=self.settings.suites.get(name, SUITE),
            )
        return BareMachine(
            **vars(self._network_machine(name)),
            disk=self.layout.host_dir(name),
            base=self.layout.base_dir,
            wheels=self.layout.wheels_dir,
            cgroup=f"{self.topology.cgroup}/{name}",
            suite=self.settings.suite_of(name),
        )
