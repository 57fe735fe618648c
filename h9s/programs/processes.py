"""Starts processes that keep running after this one, and finds them again.

A record file has the pid and the start time of a process, because another process may get the same pid later.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import BinaryIO

from h9s.concurrency.waiting import becomes_true
from h9s.files.durable import ORDINARY, replacing

_LOG_LIMIT_BYTES = 16 << 20
#: The indexes of fields 3 and 22 of /proc/PID/stat, among the fields that follow the program's name.
_STATE_FIELD = 0
_START_TICKS_FIELD = 19


@dataclass(frozen=True)
class ProcessRecord:
    """One run of a process. `start_ticks` is field 22 of /proc/PID/stat; `boot_id` changes with each boot."""

    pid: int
    start_ticks: int
    boot_id: str

    def is_alive(self) -> bool:
        """Return whether this process runs. A zombie does not."""
        _reap(self.pid)
        return _start_ticks(self.pid) == self.start_ticks and _boot_id() == self.boot_id

    def command(self) -> list[str]:
        """Return the words of the process's command line, or an empty list if it has ended."""
        try:
            return os.fsdecode(Path(f"/proc/{self.pid}/cmdline").read_bytes()).split("\0")[:-1]
        except (FileNotFoundError, ProcessLookupError):
            return []

    def signal(self, number: int) -> bool:
        """Send a signal; return whether the process ran."""
        if not self.is_alive():
            return False
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            return False
        return True

    def wait(self, timeout: float) -> bool:
        """Wait up to `timeout` seconds until the process ends; return whether it did."""
        return becomes_true(lambda: not self.is_alive(), timeout=timeout, interval=0.01)

    def kill(self, timeout: float = 10.0) -> bool:
        """Send SIGKILL and wait until the process ends; return whether it did."""
        self.signal(signal.SIGKILL)
        return self.wait(timeout)

    def stop(self, *, grace: float) -> bool:
        """Send SIGTERM, and SIGKILL after `grace` seconds; return whether SIGTERM was enough."""
        if not self.signal(signal.SIGTERM):
            return True
        # A stopped process receives SIGTERM only after SIGCONT.
        self.signal(signal.SIGCONT)
        if self.wait(grace):
            return True
        self.kill()
        return False


def record_of(pid: int) -> ProcessRecord | None:
    """Return the process that has this pid now; None if there is none."""
    ticks = _start_ticks(pid)
    return None if ticks is None else ProcessRecord(pid=pid, start_ticks=ticks, boot_id=_boot_id())


def start_detached(
    command: Sequence[str], *, log: Path, environment: Mapping[str, str] | None = None
) -> ProcessRecord:
    """Start a process in its own session, with its output appended to `log`.

    `command[0]` is a path; `environment` defaults to this process's.

    Raises OSError if the program cannot be executed.
    """
    variables = os.environ if environment is None else environment
    with open_log(log) as file:
        try:
            pid = _spawn(command, variables, file, setsid=True)
        except NotImplementedError:
            # conda's builds of Python lack that option. setsid(1) becomes the command, which keeps its pid.
            in_session = [_executable("setsid"), _executable(command[0]), *command[1:]]
            pid = _spawn(in_session, variables, file, setsid=False)
    ticks = _start_ticks(pid)
    # A process that has ended already gets a start time that no process has, so it never counts as alive.
    return ProcessRecord(pid=pid, start_ticks=-1 if ticks is None else ticks, boot_id=_boot_id())


def _spawn(command: Sequence[str], environment: Mapping[str, str], log: BinaryIO, *, setsid: bool) -> int:
    return os.posix_spawn(
        command[0],
        list(command),
        dict(environment),
        file_actions=[
            *((os.POSIX_SPAWN_DUP2, log.fileno(), output) for output in (1, 2)),
            (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
        ],
        setsid=setsid,
        setsigmask=[],
        setsigdef=[signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGPIPE],
    )


def _executable(program: str) -> str:
    """Return the path of a program that this user may run. Raises OSError."""
    if (path := shutil.which(program) or shutil.which(program, path=os.defpath)) is not None:
        return path
    number = errno.EACCES if os.path.exists(program) else errno.ENOENT
    raise OSError(number, os.strerror(number), program)


def open_log(log: Path) -> BinaryIO:
    """Open a log to append to it. One that has grown too large is put aside first."""
    if log.exists() and log.stat().st_size > _LOG_LIMIT_BYTES:
        log.rename(log.with_suffix(".log.1"))
    return open(log, "ab", opener=partial(os.open, mode=0o600))


def save_record(record: ProcessRecord, path: Path) -> None:
    """Write a record atomically."""
    with replacing(path, sync="nothing", mode=ORDINARY) as file:
        file.write(json.dumps(asdict(record)).encode() + b"\n")


def load_record(path: Path) -> ProcessRecord | None:
    """Read a record; None if there is none or it is damaged."""
    try:
        fields = json.loads(path.read_text())
        return ProcessRecord(**fields)
    except (FileNotFoundError, ValueError, TypeError):
        return None


def running_process(path: Path) -> ProcessRecord | None:
    """Return the process of a record file; None if it does not run."""
    record = load_record(path)
    return record if record is not None and record.is_alive() else None


def tail(log: Path, lines: int = 15) -> str:
    """Return the last lines of a log; "" if there is none."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - 64 * 1024))
            text = file.read().decode(errors="replace")
    except FileNotFoundError:
        return ""
    return "\n".join(text.splitlines()[-lines:])


def _start_ticks(pid: int) -> int | None:
    """Return when a process started, in clock ticks since boot; None if it does not run."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return None
    # The second field is the name of the program in parentheses, and may contain anything.
    fields = stat[stat.rindex(b")") + 2 :].split()
    is_zombie_or_dead = fields[_STATE_FIELD] in (b"Z", b"X")
    if is_zombie_or_dead and not _has_threads(pid):
        return None
    return int(fields[_START_TICKS_FIELD])


def _has_threads(pid: int) -> bool:
    """Return whether the process has threads besides its main thread. They keep its files and ports open,
    even when the main thread has ended."""
    try:
        return len(os.listdir(f"/proc/{pid}/task")) > 1
    except (FileNotFoundError, ProcessLookupError):
        return False


def _boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def _reap(pid: int) -> None:
    """Collect the exit status if the process is a child, so that it does not stay a zombie."""
    try:
        os.waitpid(pid, os.WNOHANG)
    except ChildProcessError:
        pass
