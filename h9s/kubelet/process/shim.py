"""The parent of a container's process: it outlives the howbelet, writes the log, and records the exit code.

Run as `python -S -E -I shim.py DIRECTORY`. It imports little, and nothing of h9s, since one starts with each
container. The directory has `config.json`: argv, env, cwd, stdin, tty, oom_score, and optionally mounts with
scratch, an empty directory for setting them up. The shim adds these files, each atomically:

  shim.json   its own pid and start time; a second shim in the directory ends at once
  start.json  the container's pid and start time, once its program runs
  exit.json   exit_code, signal, reason and message, when it has ended or could not be started
  log, log.1  its output: each line has a time, stream, F (whole line) or P (part of one), text
  shim.err    why the shim itself failed

The command returns once the program runs or has failed to start. No process survives the container's main
process: the shim kills all others. If the shim is killed, the kernel kills the main process.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import time
from importlib import import_module

# This stands in for `typing.TYPE_CHECKING`, so that `typing` is not imported at each start.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, NoReturn

LOG_BYTES = 10 * 1024 * 1024
#: A longer line is written in parts.
LINE_BYTES = 16 * 1024
#: How many times to check whether all killed processes are gone, and the pause in between: two seconds in
#: all.
REAP_ROUNDS = 400
REAP_SECONDS = 0.005
READ_BYTES = 64 * 1024
#: Options of prctl(2).
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
#: The number of pidfd_open(2), which is the same on x86-64 and arm64.
SYS_PIDFD_OPEN = 434
CANNOT_RUN = "ContainerCannotRun"


def main(directory: str) -> int:
    """Start a shim in the background. Return 0 if it could claim the directory."""
    os.chdir(directory)
    ready, done = os.pipe()
    # The child becomes the shim. The parent waits for its byte; a pipe that closes without one is a failure.
    if os.fork():
        os.close(done)
        return 0 if os.read(ready, 1) else 1
    os.close(ready)
    os.setsid()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    try:
        if claim():
            supervise(done)
    except BaseException:
        report_failure()
        raise
    finally:
        os._exit(0)


def claim() -> bool:
    """Return whether this is the first shim in its directory."""
    temporary = f"shim.{os.getpid()}"
    write_json(temporary, process_record(os.getpid()))
    try:
        os.link(temporary, "shim.json")
    except FileExistsError:
        return False
    finally:
        os.unlink(temporary)
    return True


def supervise(done: int) -> None:
    """Run the container until it ends; `done` is written to once it runs or has failed to start."""
    with open("config.json", encoding="utf-8") as file:
        config = json.load(file)
    prctl(PR_SET_CHILD_SUBREAPER, 1)
    pid, outputs, problem = launch(config)
    if problem:
        write_exit(exit_code=127, reason=CANNOT_RUN, message=problem)
        os.write(done, b"!")
        return
    write_json("start.json", process_record(pid))
    os.write(done, b"!")
    os.close(done)
    log = Log()
    copy_output(pid, outputs, log)
    status = reap(pid)
    drain(outputs, log)
    code = os.waitstatus_to_exitcode(status)
    if code < 0:
        write_exit(exit_code=128 - code, signal_number=-code, reason="Error")
    else:
        write_exit(exit_code=code, reason="Error" if code else "Completed")


def launch(config: dict[str, Any]) -> tuple[int, dict[int, str], str]:
    """Start the program. Return its pid, the descriptors of its output with their streams, and the error if
    it failed."""
    # A successful exec closes this pipe while it is empty. Otherwise the child writes the error into it.
    problem_read, problem_write = os.pipe()
    if config["tty"]:
        master, slave = os.openpty()
        child_ends = (slave, slave, slave)
        outputs = {master: "stdout"}
    else:
        out, child_out = os.pipe()
        err, child_err = os.pipe()
        child_in = os.open(os.devnull, os.O_RDONLY)
        if config["stdin"]:
            # Nobody writes to this pipe, but it does not end either, so a shell that reads it keeps running.
            os.close(child_in)
            child_in, _ = os.pipe()
        child_ends = (child_in, child_out, child_err)
        outputs = {out: "stdout", err: "stderr"}
    pid = os.fork()
    if pid == 0:
        become(config, child_ends, problem_write)
    for descriptor in {*child_ends, problem_write}:
        os.close(descriptor)
    problem = b""
    while piece := os.read(problem_read, READ_BYTES):
        problem += piece
    os.close(problem_read)
    if problem:
        os.waitpid(pid, 0)
    return pid, outputs, problem.decode(errors="replace")


def set_oom_score(score: int) -> None:
    """Set this process's OOM score. It has inherited the howbelet's, which protects it from the kernel."""
    try:
        with open("/proc/self/oom_score_adj", "wb", buffering=0) as file:
            file.write(b"%d" % score)
    except PermissionError:
        # Only lowering the score needs a privilege. So the inherited score is higher than the wanted one, and
        # keeping it gives the container no extra protection.
        return


def become(config: dict[str, Any], ends: tuple[int, int, int], problem_write: int) -> NoReturn:
    """Execute the program in the child process, or report why that failed. This never returns."""
    try:
        os.setsid()
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        for target, descriptor in enumerate(ends):
            os.dup2(descriptor, target)
        if config["tty"]:
            import fcntl
            import termios

            fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGPIPE):
            signal.signal(number, signal.SIG_DFL)
        set_oom_score(config.get("oom_score", 0))
        if config.get("mounts"):
            sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
            import_module("mount_namespace").enter(config["mounts"], config["scratch"])
            os.makedirs(config["cwd"], exist_ok=True)
        os.chdir(config["cwd"])
        os.execvpe(config["argv"][0], config["argv"], config["env"])
    except OSError as error:
        os.write(problem_write, f"cannot run {config['argv'][0]!r}: {error.strerror}".encode())
    finally:
        os._exit(127)


def copy_output(pid: int, outputs: dict[int, str], log: Log) -> None:
    """Write the output to the log until the main process ends."""
    ended = pidfd_open(pid)
    poll = select.poll()
    poll.register(ended, select.POLLIN)
    for descriptor in outputs:
        os.set_blocking(descriptor, False)
        poll.register(descriptor, select.POLLIN)
    while True:
        for descriptor, _ in poll.poll():
            if descriptor == ended:
                os.close(ended)
                return
            piece = read(descriptor)
            if piece:
                log.add(outputs[descriptor], piece)
            elif piece is not None:
                poll.unregister(descriptor)


def drain(outputs: dict[int, str], log: Log) -> None:
    """Write the remaining output to the log."""
    for descriptor, stream in outputs.items():
        while piece := read(descriptor):
            log.add(stream, piece)
    log.finish()


def read(descriptor: int) -> bytes | None:
    """Return the available data, None if there is none at the moment, or b"" at the end of the stream."""
    try:
        return os.read(descriptor, READ_BYTES)
    except BlockingIOError:
        return None
    except OSError:
        # The far side of a terminal is closed.
        return b""


def reap(pid: int) -> int:
    """Kill the processes that the main process has left: its group, and the orphans that this shim has
    inherited. Return the main process's wait status. The main process is waited for only after its group is
    killed, so that its pid, which names the group, cannot be reused before."""
    try:
        os.killpg(pid, signal.SIGKILL)
    except OSError:
        pass
    status = os.waitpid(pid, 0)[1]
    for _ in range(REAP_ROUNDS):
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            break
        for child in children():
            os.kill(child, signal.SIGKILL)
        time.sleep(REAP_SECONDS)
    return status


def children() -> list[int]:
    """Return the pids of this process's children."""
    own = os.getpid()
    try:
        with open(f"/proc/{own}/task/{own}/children", encoding="ascii") as file:
            return [int(pid) for pid in file.read().split()]
    except FileNotFoundError:
        return []


class Log:
    """The container's log: two files of limited size, the older one as `log.1`."""

    def __init__(self) -> None:
        self.file = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self.size = 0
        #: By stream: the beginning of a line that is not complete yet.
        self.rest = {"stdout": b"", "stderr": b""}
        #: The last time stamp, in nanoseconds.
        self.last = 0
        #: `prefix` caches the formatted date and time of `second`.
        self.second, self.prefix = -1, ""

    def add(self, stream: str, piece: bytes) -> None:
        """Write all complete lines; keep the rest until its line is complete."""
        *lines, rest = (self.rest[stream] + piece).split(b"\n")
        written = []
        for line in lines:
            parts, last = in_parts(line)
            written += [self.record(stream, b"P", part) for part in parts]
            written.append(self.record(stream, b"F", last))
        parts, self.rest[stream] = in_parts(rest)
        written += [self.record(stream, b"P", part) for part in parts]
        self.write(b"".join(written))

    def finish(self) -> None:
        """Write incomplete last lines."""
        for stream, rest in self.rest.items():
            if rest:
                self.write(self.record(stream, b"P", rest))

    def write(self, content: bytes) -> None:
        """Append to the file, after a rotation if needed. A full disk loses output, but does not stop the
        container."""
        try:
            if self.size and self.size + len(content) > LOG_BYTES:
                os.rename("log", "log.1")
                os.close(self.file)
                self.file = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
                self.size = 0
            self.size += os.write(self.file, content)
        except OSError:
            pass

    def record(self, stream: str, tag: bytes, text: bytes) -> bytes:
        """Return one line of the file."""
        return b"%s %s %s %s\n" % (self.stamp(), stream.encode(), tag, text)

    def stamp(self) -> bytes:
        """Return a time stamp with nanoseconds. Each line has a different one, so that a reader can continue
        after a line."""
        self.last = max(time.time_ns(), self.last + 1)
        second, fraction = divmod(self.last, 1_000_000_000)
        if second != self.second:
            self.second, self.prefix = second, time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))
        return f"{self.prefix}.{fraction:09d}Z".encode()


def in_parts(line: bytes) -> tuple[list[bytes], bytes]:
    """Split a line that is too long. Return all parts but the last, and the last."""
    cuts = range(0, len(line), LINE_BYTES)
    pieces = [line[start : start + LINE_BYTES] for start in cuts] or [b""]
    return pieces[:-1], pieces[-1]


def report_failure() -> None:
    """Write the traceback to a file for the howbelet."""
    import traceback

    try:
        with open("shim.err", "w", encoding="utf-8") as file:
            traceback.print_exc(file=file)
    except OSError:
        pass


def process_record(pid: int) -> dict[str, Any]:
    """Return the pid, and the start time in clock ticks since the boot, by which a reused pid is
    recognized."""
    # The main thread has the same start time. QEMU's user mode makes up that in a process's own file.
    with open(f"/proc/{pid}/task/{pid}/stat", "rb") as file:
        # The start time is field 22, the 20th after the program's name. The name is in parentheses, and may
        # itself contain spaces and parentheses.
        start_ticks = int(file.read().rpartition(b")")[2].split()[19])
    return {"pid": pid, "start_ticks": start_ticks, "at": time.time_ns() / 1e9}


def write_exit(exit_code: int, reason: str, message: str = "", signal_number: int = 0) -> None:
    """Write the exit code."""
    record = {"exit_code": exit_code, "signal": signal_number, "reason": reason, "message": message}
    write_json("exit.json", {**record, "at": time.time_ns() / 1e9})


def write_json(name: str, content: dict[str, Any]) -> None:
    """Write a file atomically."""
    temporary = f"{name}.{os.getpid()}"
    with open(temporary, "w", encoding="utf-8") as file:
        json.dump(content, file)
    os.rename(temporary, name)


def pidfd_open(pid: int) -> int:
    """Do what `os.pidfd_open` does, also in conda's builds of Python, which lack that function."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    import ctypes

    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def prctl(option: int, value: int) -> None:
    """Call prctl(2), and ignore a failure. Without it, a container survives its killed shim, and orphans
    survive their container."""
    try:
        import ctypes

        ctypes.CDLL(None).prctl(option, value, 0, 0, 0)
    except (ImportError, OSError, AttributeError):
        pass


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
