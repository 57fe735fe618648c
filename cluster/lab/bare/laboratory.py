"""Starts and stops bare hosts, each with its own systemd."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from cluster.lab.bare.root import new_files
from cluster.lab.hosts import Hosts
from cluster.lab.machines import Machine, MachineError, create_control_groups
from h9s.clock import SystemClock
from h9s.local.processes import ProcessRecord

_CLOCK = SystemClock()
_BOOT_SECONDS = 60.0
#: systemd gives a service 90 s to stop.
_POWER_OFF_SECONDS = 120.0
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

    def start(self) -> bool:
        """Start the machine; systemd waits for its network. Return whether it was stopped."""
        if self.record() is None:
            create_control_groups(self.cgroup)
        return super().start()

    def _first_process(self) -> list[str]:
        script = Path(__file__).with_name("boot.sh")
        folders = (self.disk, self.base, self.wheels)
        return ["sh", str(script), self.name, *map(str, folders), self.cgroup]


class BareLaboratory(Hosts):
    """Hosts on which nothing is installed but Docker. systemd runs on each."""

    def start_host(self, name: str) -> None:
        """Start a host and wait until Docker answers. Other services may still be starting."""
        self.start_machine(name)
        deadline = _CLOCK.monotonic() + _BOOT_SECONDS
        while True:
            try:
                self.run(name, "docker", "version")
                return
            except MachineError as error:
                if _CLOCK.monotonic() > deadline:
                    raise MachineError(
                        f"{name} does not start: {error.message}\n{self.journal(name)}"
                    ) from error
            time.sleep(0.05)

    def start_hosts(self, names: Iterable[str]) -> None:
        """Start several hosts at the same time."""
        names = list(names)
        with ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(self.start_host, names))

    def await_boot(self, name: str) -> None:
        """Wait until all enabled services of a host have started. Raises MachineError if one has failed."""
        self.run(name, "systemctl", "start", "--no-ask-password", "default.target")
        if failed := self._units(name, "failed"):
            raise MachineError(f"{', '.join(failed)} failed on {name}:\n{self.journal(name)}")

    def lose_power(self, name: str) -> None:
        """Stop everything on a host at once. Its disk stays."""
        self.stop_host(name)

    def power_off(self, name: str) -> None:
        """Shut a host down: systemd stops its services in order."""
        record = self.machine(name).record()
        if record is None:
            raise MachineError(f"{name} does not run")
        # The command may end with the host.
        subprocess.run(self.command(name, ["systemctl", "poweroff"]), capture_output=True)
        if not record.wait(_POWER_OFF_SECONDS):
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
        return self.topology.host(name).address

    def new_files(self, name: str) -> list[str]:
        """Return what a host, running or not, has created, changed or deleted since its first start."""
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

    def _units(self, name: str, state: str) -> list[str]:
        """Return the services of a running host that are in this state."""
        options = ("--plain", "--no-legend", "--type=service", f"--state={state}")
        return [line.split()[0] for line in self.run(name, "systemctl", "list-units", *options).splitlines()]

    def _with_environment(self, words: Sequence[str]) -> list[str]:
        variables = {**_ENVIRONMENT, "TERM": os.environ.get("TERM", "dumb")}
        return ["/usr/bin/env", "-i", *(f"{key}={value}" for key, value in variables.items()), *words]

    def _host_machine(self, name: str) -> Machine:
        return BareMachine(
            name=name,
            state_dir=self.layout.state_dir,
            record_file=self.layout.record_file(name),
            log=self.layout.log_file(name),
            etc=self.layout.etc_dir,
            disk=self.layout.host_dir(name),
            base=self.layout.base_dir,
            wheels=self.layout.wheels_dir,
            cgroup=f"{self.topology.cgroup}/{name}",
        )
