"""Does one piece of pure work in a copy of this process, which the kernel ends when its budget is used up.

It is for a process that cannot start an interpreter, or whose work needs what it has in memory. Servers use
`worker_processes`, whose children know nothing of their parent.
"""

from __future__ import annotations

import gc
import os
import pickle
import resource
import signal
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn, TypeVar, cast

from h9s.errors import H9sError, InternalError, OverloadedError
from h9s.programs.worker_processes import WorkerLimitError

R = TypeVar("R")

#: The limit of real time is this many times the limit of processor time. That leaves room for a busy machine,
#: and for a job that waits for a program.
_PATIENCE = 30
#: The exit code of a child whose memory is used up. It could not even put an answer together.
_OUT_OF_MEMORY = 3


def run_forked(work: Callable[[], R], *, seconds: float, memory_bytes: int, result_bytes: int) -> R:
    """Return the result of `work`, or raise its H9sError.

    What else it changes in memory is lost, and it must use neither gRPC nor other threads. This thread waits.

    Raises WorkerLimitError after `seconds` of processor time, if it needs about `memory_bytes` more than this
    process has, or if its result is larger than `result_bytes`. Raises OverloadedError if it has not finished
    after `_PATIENCE` times `seconds` of real time, and InternalError for a bug.
    """
    reading, writing = os.pipe()
    with open(reading, "rb") as answers:
        try:
            if (child := os.fork()) == 0:
                _answer(work, writing, seconds, memory_bytes)
        finally:
            os.close(writing)
        try:
            answer = answers.read(result_bytes + 1)
            if len(answer) > result_bytes:
                raise WorkerLimitError(f"stopped: it grows to more than {result_bytes >> 20} MiB")
        except BaseException:
            os.kill(child, signal.SIGKILL)
            raise
        finally:
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    # The child's timers end it with SIGPROF for processor time, and with SIGALRM for real time.
    if code == -signal.SIGPROF:
        raise WorkerLimitError(f"stopped: it needs more than {seconds:g} s of CPU time")
    if code == _OUT_OF_MEMORY:
        raise WorkerLimitError(f"stopped: it needs more than {memory_bytes >> 20} MiB of memory")
    if code in (-signal.SIGSEGV, -signal.SIGABRT):
        # That is how libraries in C and Rust end when they get no memory.
        raise WorkerLimitError(
            f"stopped: it crashed, probably at its limit of {memory_bytes >> 20} MiB of memory"
        )
    if code == -signal.SIGALRM:
        raise OverloadedError(f"stopped: it did not finish within {seconds * _PATIENCE:g} s on the server")
    if code != 0:
        raise InternalError(f"stopped: its process on the server exited with status {code}")
    result, error = pickle.loads(answer)
    if error is not None:
        raise error
    return cast("R", result)


def internal_error(error: BaseException) -> InternalError:
    """Return an error that names a bug by its file and line. It leaves out the text of the original error,
    which may contain a secret."""
    place = traceback.extract_tb(error.__traceback__)[-1]
    return InternalError(
        f"internal error in h9s: {type(error).__name__} at {Path(place.filename).name}:{place.lineno}"
    )


def _answer(work: Callable[[], object], pipe: int, seconds: float, memory_bytes: int) -> NoReturn:
    """Do the work in the child, write its outcome to the pipe, and exit.

    Nothing may return into the parent's code, or clean up the parent's objects.
    """
    code = 1
    try:
        gc.freeze()
        _set_limits(seconds, memory_bytes)
        with open(pipe, "wb") as answers:
            answers.write(_outcome(work))
        code = 0
    except MemoryError:
        code = _OUT_OF_MEMORY
    finally:
        os._exit(code)


def _set_limits(seconds: float, memory_bytes: int) -> None:
    # With the default action, the kernel ends the process even during a call into C. A handler in Python
    # would have to wait until that call returns.
    for number in (signal.SIGPROF, signal.SIGALRM, signal.SIGINT):
        signal.signal(number, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_PROF, seconds)
    signal.setitimer(signal.ITIMER_REAL, seconds * _PATIENCE)
    if sys.platform == "linux":
        # The kernel's limit also counts the memory that the child shares with its parent.
        most = memory_bytes + 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        # A negative limit means that there is none.
        has_lower_limit = 0 <= resource.getrlimit(resource.RLIMIT_DATA)[0] < most
        if not has_lower_limit:
            resource.setrlimit(resource.RLIMIT_DATA, (most, most))


def _outcome(work: Callable[[], object]) -> bytes:
    """Do the work, and return the pickled pair of its result and its error."""
    try:
        return pickle.dumps((work(), None))
    except MemoryError:
        raise
    except H9sError as error:
        return pickle.dumps((None, error))
    except BaseException as error:  # noqa: BLE001 - also the panic of a library in Rust; the parent raises it
        return pickle.dumps((None, internal_error(error)))
