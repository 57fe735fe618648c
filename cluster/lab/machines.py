"""Machines made of Linux namespaces: each has its own network, processes, mounts and hostname.

If the first process of a machine is killed, the kernel ends everything in the machine at once, with its links
and mounts, as a power loss does. Machines have no named namespaces (`ip netns`) that could remain.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import H9sError
from h9s.programs.processes import (
    ProcessRecord,
    record_of,
    running_process,
    save_record,
    start_detached,
    tail,
)
from h9s.programs.runner import run_blocking

#: This variable is in the environment of every process of a laboratory. Its value is the state directory.
MARK = "H9S_LAB"
_TIMEOUT_SECONDS = scaled(20)
_CLOCK = SystemClock()

# The outer process finds the machine's first process in /proc when the script prints `ready`. The cgroup
# mounts must survive the new /sys.
_FIRST_PROCESS = """\
set -e
hostname {hostname}
mount -t proc proc /proc
hold=$(mktemp -d)
mount --rbind /sys/fs/cgroup "$hold"
mount -t sysfs sysfs /sys
mount --move "$hold" /sys/fs/cgroup
rmdir "$hold"
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/lock
mount -t tmpfs -o mode=755 tmpfs /var/log
for file in hosts resolv.conf; do
  place=$(readlink -m /etc/$file)
  mkdir -p "${{place%/*}}"
  [ -e "$place" ] || touch "$place"
  mount --bind {etc}/$file "$place"
done
ip link set lo up
echo ready
exec env --ignore-signal=CHLD sleep infinity >/dev/null 2>&1
"""
_MOUNT = Path("/sys/fs/cgroup")
#: How long the kernel may take to notice that the processes of a control group have ended, in seconds.
_CGROUP_TIMEOUT = scaled(30)
#: How long a command may take on a machine, unless its caller says otherwise.
COMMAND_SECONDS = scaled(60)


class MachineError(H9sError):
    """A machine, or a process in it, could not be started; the message has its output."""


@dataclass(frozen=True)
class Machine:
    """A machine, whether it runs or not. `etc` contains its files `hosts` and `resolv.conf`."""

    name: str
    state_dir: Path
    record_file: Path
    log: Path
    etc: Path

    def record(self) -> ProcessRecord | None:
        """Return its first process; None if the machine does not run."""
        return running_process(self.record_file)

    @property
    def pid(self) -> int:
        """The id of its first process on the real machine. Raises MachineError if it does not run."""
        record = self.record()
        if record is None:
            raise MachineError(f"{self.name} does not run")
        return record.pid

    def path(self, inside: str) -> Path:
        """Return the path of a file in the machine, as seen from outside."""
        return Path(f"/proc/{self.pid}/root{inside}")

    def start(self) -> bool:
        """Start the machine; return whether it was stopped. Raises MachineError."""
        if self.record() is not None:
            return False
        command = ["unshare", "--mount", "--pid", "--net", "--uts", "--fork", *self._first_process()]
        with (
            self.log.open("ab") as log,
            subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, MARK: str(self.state_dir)},
                start_new_session=True,
                restore_signals=True,
            ) as outer,
        ):
            assert outer.stdout is not None
            said = outer.stdout.readline()
            child = _only_child(outer.pid) if said == b"ready\n" else None
            if child is not None:
                save_record(child, self.record_file)
            # The first process keeps running without its parent.
            outer.kill()
        if child is None:
            raise MachineError(f"{self.name} could not be started: {tail(self.log) or 'it printed nothing'}")
        return True

    def _first_process(self) -> list[str]:
        """Return the command that sets up the machine, prints `ready` and keeps running."""
        script = _FIRST_PROCESS.format(
            hostname=shlex.quote(self.name.replace("_", "-")), etc=shlex.quote(str(self.etc))
        )
        return ["sh", "-c", script]

    def kill(self) -> None:
        """Kill everything in the machine, without waiting."""
        record = self.record()
        if record is not None:
            record.signal(signal.SIGKILL)

    def stop(self) -> bool:
        """Kill everything in the machine and wait until it has ended; return whether it ran."""
        record = self.record()
        if record is not None and not record.kill(_TIMEOUT_SECONDS):
            raise MachineError(f"{self.name} does not end (its first process is {record.pid})")
        self.record_file.unlink(missing_ok=True)
        return record is not None

    def inside(self, command: Sequence[str], *, network_only: bool = False) -> list[str]:
        """Return the command line that runs a command in the machine, in the foreground. `network_only`:
        keep the programs, files and processes of the real machine."""
        namespaces = ["--net"] if network_only else ["--mount", "--pid", "--net", "--uts"]
        return ["nsenter", f"--target={self.pid}", *namespaces, "--", *command]

    def run(
        self,
        command: Sequence[str],
        *,
        text: str = "",
        network_only: bool = False,
        timeout: float = COMMAND_SECONDS,
    ) -> str:
        """Run a command in the machine, with `text` on its standard input; return its output.

        Raises MachineError with its output if it fails.
        """
        done = subprocess.run(
            self.inside(command, network_only=network_only),
            input=text,
            capture_output=True,
            text=True,
            timeout=timeout,
        )
        if done.returncode != 0:
            raise MachineError(
                f"{' '.join(command)} on {self.name}: exit code {done.returncode}: "
                f"{(done.stderr or done.stdout).strip()}"
            )
        return done.stdout

    def start_process(
        self, command: Sequence[str], *, log: Path, environment: Mapping[str, str]
    ) -> ProcessRecord:
        """Start a process that keeps running in the machine; `command[0]` is a path. Raises MachineError."""
        marked = {**os.environ, **environment, MARK: str(self.state_dir)}
        outer = start_detached(["/usr/bin/env", *self.inside(command)], log=log, environment=marked)
        child = _only_child(outer.pid)
        outer.kill(_TIMEOUT_SECONDS)
        if child is None:
            raise MachineError(f"{command[0]} did not start on {self.name}: {tail(log)}")
        return child


def run_here(command: Sequence[str]) -> str:
    """Run a command on the real machine and return its output. Raises MachineError if it fails."""
    try:
        return run_blocking(command).check(MachineError, f"{' '.join(command)} failed")
    except FileNotFoundError:
        raise MachineError(f"{command[0]} is missing; scripts/lab installs what it can") from None


def pipe_through(command: Sequence[str], data: bytes = b"") -> bytes:
    """Run a command with `data` on its standard input and return its output. Raises MachineError."""
    done = subprocess.run(command, input=data, capture_output=True)
    if done.returncode != 0:
        raise MachineError(f"{' '.join(command)}: {done.stderr.decode(errors='replace')[-1000:].strip()}")
    return done.stdout


def kill_marked_processes(state_dir: Path) -> int:
    """Kill all processes of a laboratory, also those without a record; return how many there were."""
    wanted = f"{MARK}={state_dir}".encode()
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if wanted in (folder / "environ").read_bytes().split(b"\0"):
                found.append(record_of(int(folder.name)))
    records = [record for record in found if record is not None and record.pid != os.getpid()]
    for record in records:
        record.signal(signal.SIGKILL)
    for record in records:
        record.wait(_TIMEOUT_SECONDS)
    return len(records)


def _only_child(parent: int) -> ProcessRecord | None:
    """Return the process that `unshare` or `nsenter` starts; None if it has ended."""
    children = Path(f"/proc/{parent}/task/{parent}/children")
    deadline = _CLOCK.monotonic() + _TIMEOUT_SECONDS
    while _CLOCK.monotonic() < deadline:
        try:
            pids = children.read_text().split()
        except OSError:
            return None
        if pids:
            return record_of(int(pids[0]))
        if record_of(parent) is None:
            return None
        time.sleep(0.002)
    return None


def create_control_groups(name: str, *, mount: Path = _MOUNT) -> None:
    """Create control groups with this path, in every hierarchy, for processes that may use all of it."""
    for hierarchy in {path.parent for path in (*mount.glob("cgroup.procs"), *mount.glob("*/cgroup.procs"))}:
        group = hierarchy
        for part in Path(name).parts:
            parent, group = group, group / part
            controllers = parent / "cgroup.controllers"
            if controllers.exists() and (offered := controllers.read_text().split()):
                (parent / "cgroup.subtree_control").write_text(" ".join(f"+{one}" for one in offered))
            group.mkdir(exist_ok=True)
            # Version 1 admits no process before these are set.
            for file in ("cpuset.cpus", "cpuset.mems"):
                if not controllers.exists() and (parent / file).exists():
                    (group / file).write_text((parent / file).read_text())


def limit_control_group(name: str, *, memory_mib: int | None, processes: int | None) -> None:
    """Set the limits of the control group with this path; None: no limit. Raises OSError."""
    if (_MOUNT / "cgroup.controllers").exists():
        (_MOUNT / name / "memory.max").write_text(f"{memory_mib}M" if memory_mib else "max")
        (_MOUNT / name / "pids.max").write_text(str(processes or "max"))
    else:
        (_MOUNT / "memory" / name / "memory.limit_in_bytes").write_text(
            f"{memory_mib}M" if memory_mib else "-1"
        )
        (_MOUNT / "pids" / name / "pids.max").write_text(str(processes or "max"))


def remove_control_groups(name: str, *, mount: Path = _MOUNT) -> None:
    """Remove control groups with this path, in every hierarchy, after their processes have ended. An
    engine that was killed leaves them behind. Raises OSError if they stay in use."""

    def left() -> list[Path]:
        return [root for root in _roots(name, mount) if not _remove_tree(root)]

    if not becomes_true(lambda: not left(), timeout=_CGROUP_TIMEOUT):
        raise OSError(f"control groups in use: {', '.join(map(str, _roots(name, mount)))}")


def _roots(name: str, mount: Path) -> list[Path]:
    places = [mount / name, *(folder / name for folder in mount.iterdir() if folder.is_dir())]
    return [place for place in places if place.is_dir() and not place.is_symlink()]


def _remove_tree(root: Path) -> bool:
    for folder, _, _ in os.walk(root, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)
    return not root.exists()
