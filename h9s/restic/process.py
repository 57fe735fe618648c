"""One run of restic. Passwords and keys reach it through its environment and through files in memory.

restic is started by a small program, the dead man's switch, which interrupts it when bytes stop arriving on
the switch's input. This process sends those bytes, so restic ends if this process is killed or stopped.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import PIPE
from typing import IO
from urllib.parse import quote, urlsplit

from h9s._pb.cluster_backups_pb2 import ResticRepository
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import UnsupportedError
from h9s.files.in_memory import open_memory_file
from h9s.programs.runner import start_program
from h9s.restic import dead_mans_switch, failures

_INHERITED = ("PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
#: How often the dead man's switch gets a byte, and restic's progress is checked.
_BEAT_SECONDS = 0.5
#: restic counts as hung if, during a whole timeout, it reads no more than `_IDLE_BYTES` and uses the
#: processor for no more than `_IDLE_SHARE` of the time.
_IDLE_BYTES = 16 * 1024
_IDLE_SHARE = 0.02
_MOST_COMPLAINTS = 1000
_LONGEST_LINE_BYTES = 2**26


def require_program(name: str = "restic", package: str = "restic") -> str:
    """Return the program's path. Raises UnsupportedError."""
    if (path := shutil.which(name)) is None:
        raise UnsupportedError(
            f"{name} is not installed on {socket.gethostname()}: apt-get install {package}"
        )
    return path


@contextmanager
def in_memory(content: bytes) -> Iterator[str]:
    """Yield the path of a private file that is on no disk, and ends with the block or the process."""
    with open_memory_file("h9s") as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(content)
        # Not /dev/fd: ssh closes the descriptors that it inherits.
        yield f"/proc/{os.getpid()}/fd/{file.fileno()}"


@dataclass
class Run:
    """One run of restic: what to run and, afterwards, how it went."""

    repository: ResticRepository
    arguments: Sequence[str]
    #: restic's working directory.
    folder: Path = Path("/")
    nice: int = 0
    #: Gets the output as it is. Without it, `on_line` gets each line.
    output: IO[bytes] | None = None
    on_line: Callable[[bytes], None] = lambda _: None
    #: Gets HOST/PID, by which restic's lock is known.
    on_start: Callable[[str], None] = lambda _: None
    #: Gets the bytes that it has written so far.
    on_written: Callable[[int], None] = lambda _: None

    #: restic's own process id, or 0 until the dead man's switch has reported it.
    pid: int = 0
    #: restic's exit code. The caller of `finish` stores it here.
    code: int = 0
    #: What restic has written to standard error, line by line.
    complaints: list[str] = field(default_factory=list)
    #: Why a backup could not read files, by their paths. They are kept apart from `complaints`, so that words
    #: in a file's name are not mistaken for the cause of a failure.
    unread: dict[str, str] = field(default_factory=dict)

    @property
    def holder(self) -> str:
        """The HOST/PID by which the lock of this run is known."""
        return f"{socket.gethostname()}/{self.pid}"

    async def finish(self) -> int:
        """Run restic, and return its exit code. Raises H9sError if it is not installed, hangs, keeps retrying
        one operation, or cannot read very many files."""
        with ExitStack() as files:
            command = (require_program(), *_options(self.repository, files), *self.arguments)
            process = await start_program(
                *(sys.executable, "-I", "-S", dead_mans_switch.__file__),
                *(str(self.folder), str(self.nice), *command),
                stdin=PIPE,
                stdout=self.output or PIPE,
                stderr=PIPE,
                env=_environment(self.repository),
                start_new_session=True,
                limit=_LONGEST_LINE_BYTES,
            )
            assert process.stdin is not None
            ending = asyncio.create_task(process.wait())
            readers = [asyncio.create_task(read(process)) for read in (self._read_output, self._read_errors)]
            try:
                await self._supervise(process.stdin, {ending, *readers})
                return ending.result()
            finally:
                process.stdin.close()
                await cancel_and_wait(*readers)
                await asyncio.wait([ending], timeout=dead_mans_switch.CLEANUP_SECONDS + 1)
                if process.returncode is None or process.returncode < 0:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                ending.cancel()

    async def _supervise(self, beats: asyncio.StreamWriter, tasks: set[asyncio.Task[object]]) -> None:
        """Feed the dead man's switch until all tasks have ended. Raises H9sError if restic makes no
        progress."""
        timeout = self.repository.timeout_seconds
        idle_seconds, last_read, last_computed = 0.0, 0, 0.0
        while True:
            done, tasks = await asyncio.wait(tasks, timeout=_BEAT_SECONDS)
            for task in done:
                task.result()
            if not tasks:
                return
            if not beats.is_closing():
                beats.write(b".")
            read, written, computed = _usage(self.pid)
            self.on_written(written)
            idle_seconds += _BEAT_SECONDS
            if read - last_read > _IDLE_BYTES or computed - last_computed > timeout * _IDLE_SHARE:
                idle_seconds, last_read, last_computed = 0.0, read, computed
            if idle_seconds > timeout:
                raise failures.failure(
                    self.complaints,
                    f"the target is not responding: no data was transferred for {timeout} s",
                    failures.UNUSABLE,
                )

    async def _read_output(self, process: asyncio.subprocess.Process) -> None:
        while process.stdout is not None and (line := await process.stdout.readline()):
            self.on_line(line)

    async def _read_errors(self, process: asyncio.subprocess.Process) -> None:
        assert process.stderr is not None
        retries: dict[str, list[float]] = {}
        async for line in process.stderr:
            # The dead man's switch writes restic's process id as a line of its own.
            if not self.pid and line.strip().isdigit():
                self.pid = int(line)
                self.on_start(self.holder)
                continue
            # `item` is the file that the line is about, or "".
            complaint, item = failures.complaint_of(line)
            operation = "" if item else failures.retried_operation(complaint)
            # A broken connection that restic retries is not kept, or it would later be taken for damage.
            if item and "backup" in self.arguments:
                self.unread[item] = complaint
            elif complaint and not (operation and failures.CUT_OFF in complaint):
                self.complaints.append(complaint)
            if len(self.unread) > _MOST_COMPLAINTS:
                raise failures.unreadable(complaint)
            # The first complaint and the latest ones are kept.
            del self.complaints[1:-_MOST_COMPLAINTS]
            # Give up on an operation that keeps failing. Newer versions of restic would retry it for a
            # quarter of an hour, and again for each file.
            if operation:
                times = retries.setdefault(operation, [])
                times.append(asyncio.get_running_loop().time())
                # The third failure is final if it is about the repository's config file or has a known cause.
                # Other operations get the repository's timeout.
                is_hopeless = len(times) > 2 and ("<config" in operation or failures.known_cause([complaint]))
                if is_hopeless or (len(times) > 2 and times[-1] - times[0] > self.repository.timeout_seconds):
                    # Some servers have no other answer for a full disk than for any fault.
                    guess = ", and may be full" if operation.startswith("Save(") else ""
                    raise failures.failure([complaint], f"the target keeps failing{guess}", failures.UNUSABLE)


def _usage(pid: int) -> tuple[int, int, float]:
    """Return the bytes that a process has read and written, also on sockets, and its seconds of processor
    time."""
    try:
        # These two fields are the processor time in user mode and in the kernel.
        ticks = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[11:13]
        counts = Path(f"/proc/{pid}/io").read_bytes().split()
    except OSError:
        # It has not started yet, or has just ended.
        return 0, 0, 0.0
    # /proc/PID/io begins with "rchar: READ" and "wchar: WRITTEN".
    return int(counts[1]), int(counts[3]), sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def _environment(repository: ResticRepository) -> dict[str, str]:
    variables = {name: value for name, value in os.environ.items() if name.upper() in _INHERITED}
    variables.update(repository.environment)
    url = repository.url
    if url.startswith("rest:") and (user := variables.get("RESTIC_REST_USERNAME")):
        # Version 0.14 does not know these variables.
        password = quote(variables.get("RESTIC_REST_PASSWORD", ""), safe="")
        url = url.replace("://", f"://{quote(user, safe='')}:{password}@", 1)
    return variables | {
        "RESTIC_REPOSITORY": url,
        "RESTIC_PASSWORD": repository.password,
        "RESTIC_KEY_HINT": repository.key_id,
        "RESTIC_PROGRESS_FPS": "1",
    }


def _options(repository: ResticRepository, files: ExitStack) -> Iterator[str]:
    if repository.upload_bytes_per_second:
        yield f"--limit-upload={max(repository.upload_bytes_per_second // 1024, 1)}"
    if repository.ca_certificate:
        yield f"--cacert={files.enter_context(in_memory(repository.ca_certificate))}"
    if repository.url.startswith("sftp:"):
        require_program("ssh", "openssh-client")
        ssh = ["ssh", "-oBatchMode=yes", "-oStrictHostKeyChecking=yes", "-oLogLevel=ERROR"]
        if repository.ssh_key:
            ssh += ["-oIdentitiesOnly=yes", "-i", files.enter_context(in_memory(repository.ssh_key))]
        if repository.known_hosts:
            ssh += [f"-oUserKnownHostsFile={files.enter_context(in_memory(repository.known_hosts))}"]
        is_url = repository.url.startswith("sftp://")
        host = f"ssh://{urlsplit(repository.url).netloc}" if is_url else repository.url.split(":")[1]
        yield f"--option=sftp.command={' '.join(ssh)} -s -- {host} sftp"
