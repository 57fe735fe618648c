"""What all guests have in common: their disks, their first process, and the door for commands."""

from __future__ import annotations

import shlex
import shutil
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.lab.bare.root import DISK_IMAGE, pack_disk
from cluster.lab.bare.system import FRESH, SUITE, provide_system
from cluster.lab.machines import Machine, MachineError, run_here
from cluster.lab.topology import Host
from cluster.slowness import scaled
from h9s.programs.processes import ProcessRecord

INIT = Path(__file__).with_name("init.sh")
INITRD = "initrd"
#: Only what a guest writes takes room on this machine.
_DISK_MIB = 16384
#: Services that take seconds, and change nothing in a guest.
_NEEDLESS = (
    *("systemd-random-seed", "systemd-sysusers", "systemd-update-done", "systemd-user-sessions"),
    *("systemd-tmpfiles-setup-dev", "systemd-tmpfiles-setup-dev-early"),
)
#: systemd runs its generators at every start and reload. Of its own, only that for `systemd.mask` has work.
_NEEDED_GENERATOR = "systemd-debug-generator"
#: `INIT` gives the guest this address on its second link.
_DOOR_ADDRESS = "10.0.2.15"
_DOOR = f"""\
[Unit]
Description=Commands of the laboratory
DefaultDependencies=no
[Service]
ExecStart=/usr/sbin/dropbear -F -E -R -s -p {_DOOR_ADDRESS}:22
"""


@dataclass(frozen=True)
class Guest(Machine, ABC):
    """The namespaces around a kernel. Commands run in the guest, through SSH on a link of their own."""

    host: Host
    disk: Path
    memory_mib: int
    #: Only User Mode Linux can have another Debian.
    suite: str = SUITE

    @staticmethod
    @abstractmethod
    def provide_system() -> Path:
        """Return a folder with the initrd and the system's disk for this kind of guest. Builds them and the
        kernel if needed. Raises MachineError."""

    @abstractmethod
    def _command(self, kernel_options: Sequence[str], mac: str) -> list[str]:
        """Return the command that runs the guest, with `tap0` as its link and `tap1` as its door."""

    def start(self) -> bool:
        """Start the guest; return whether it was stopped. At the first start, its files become its disk."""
        if not (self.disk / DISK_IMAGE).exists():
            self._add_door()
            self._mask_generators()
            pack_disk(self.disk, _DISK_MIB)
        return super().start()

    def inside(self, command: Sequence[str], *, network_only: bool = False) -> list[str]:
        """Return the command line that runs a command in the guest. `network_only`: at its link instead."""
        if network_only:
            return super().inside(command, network_only=True)
        options = {
            "BatchMode": "yes",
            "ConnectTimeout": round(scaled(30)),
            "IdentityFile": self.disk / "key",
            "KexAlgorithms": "curve25519-sha256",
            "LogLevel": "ERROR",
            "RequestTTY": "yes",
            # A guest that loses its power closes no connection.
            "ServerAliveInterval": round(scaled(20)),
            "StrictHostKeyChecking": "accept-new",
            "UserKnownHostsFile": self.disk / "known_hosts",
        }
        ssh = ["ssh", "-F", "none", *(f"-o{key}={value}" for key, value in options.items())]
        return super().inside([*ssh, f"root@{_DOOR_ADDRESS}", shlex.join(command)], network_only=True)

    def start_process(
        self, command: Sequence[str], *, log: Path, environment: Mapping[str, str]
    ) -> ProcessRecord:
        """Raise MachineError: this machine does not see the processes of a guest."""
        del log, environment
        raise MachineError(f"{self.name} is a guest: start {command[0]} there with systemd-run")

    def _add_door(self) -> None:
        key, upper = self.disk / "key", self.disk / "upper"
        if not key.exists():
            run_here(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)])
        (upper / "root").mkdir(mode=0o700, exist_ok=True)
        (upper / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        shutil.copyfile(f"{key}.pub", upper / "root/.ssh/authorized_keys")
        (upper / "etc/dropbear").mkdir(exist_ok=True)
        if self.suite.startswith(FRESH):
            # Its own SSH server would also take the door's address.
            (upper / "etc/ssh/sshd_config.d").mkdir(parents=True, exist_ok=True)
            (upper / "etc/ssh/sshd_config.d/door.conf").write_text(f"ListenAddress {self.host.address}\n")
        units = upper / "etc/systemd/system"
        (units / "door.service").write_text(_DOOR)
        (units / "multi-user.target.d").mkdir(exist_ok=True)
        (units / "multi-user.target.d/door.conf").write_text("[Unit]\nWants=door.service\n")

    def _mask_generators(self) -> None:
        masks = self.disk / "upper/etc/systemd/system-generators"
        masks.mkdir(exist_ok=True)
        for generator in (provide_system(self.suite) / "usr/lib/systemd/system-generators").glob("systemd-*"):
            if generator.name != _NEEDED_GENERATOR:
                (masks / generator.name).touch()

    def _first_process(self) -> list[str]:
        options = [
            *("quiet", "panic=-1", "systemd.default_timeout_start_sec=600"),
            *(f"systemd.mask={unit}.service" for unit in _NEEDLESS),
            *(f"lab_address={self.host.interface}", f"lab_gateway={self.host.gateway}"),
        ]
        # It stays the same when the address changes.
        mac = (b"\x02" + self.name.encode().rjust(5, b"\0")).hex(":")
        return ["sh", str(Path(__file__).with_name("around.sh")), *self._command(options, mac)]


def copy_system(root: Path, kernel_version: str, suite: str = SUITE) -> Path:
    """Copy the hosts' system as hard links, so add files to it but change none. Return the new, empty folder
    for the modules of this kernel."""
    run_here(["cp", "--archive", "--link", str(provide_system(suite)), str(root)])
    (modules := root / "usr/lib/modules" / kernel_version).mkdir(parents=True)
    return modules


def pack_system(root: Path, folder: Path, early_modules: Iterable[bytes] = ()) -> None:
    """Turn a copy of the system into a disk and an initrd in `folder`. The initrd loads these modules in this
    order. Raises MachineError."""
    initrd = folder / f"{INITRD}.d"
    for name in ("bin", "modules"):
        (initrd / name).mkdir(parents=True)
    shutil.copy(root / "usr/bin/busybox", initrd / "bin")
    shutil.copyfile(INIT, initrd / "init")
    (initrd / "init").chmod(0o755)
    for number, module in enumerate(early_modules):
        (initrd / f"modules/{number:02}.ko").write_bytes(module)
    run_here(["sh", "-c", f'cd "$0" && find . | bin/busybox cpio -o -H newc >../{INITRD}', str(initrd)])
    run_here(["mkfs.ext4", "-q", "-O", "^has_journal", "-d", str(root), str(folder / DISK_IMAGE), "2G"])
    for scratch in (root, initrd):
        shutil.rmtree(scratch)
