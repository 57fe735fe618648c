"""Counts what a write costs the servers. Counts vary far less than times do, so they show small changes.

Python calls are those that cProfile sees, including built-in functions and each continuation of a coroutine.
Before Python 3.12, it sees only the main thread. System calls are those of all threads, and need `perf`
and root.
"""

from __future__ import annotations

import os
import pstats
import shutil
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from pathlib import Path
from unittest import mock

from benchmarks.report import Result
from benchmarks.usage import usage_of
from h9s.concurrency.waiting import wait_until
from h9s.errors import UnavailableError
from h9s.local_cluster.manager import LocalCluster

#: Makes new objects each time, and returns how many.
Load = Callable[[], Awaitable[int]]

_FOLDER_VARIABLE = "H9S_BENCH_PROFILES"
_PERF = ("perf", "stat", "--field-separator=,", "--event=raw_syscalls:sys_enter")


def countable_processes(folder: Path) -> AbstractContextManager[object]:
    """Let `costs_per_write` count in the processes that are started within the block."""
    path = filter(None, (str(Path(__file__).with_name("hook")), os.environ.get("PYTHONPATH")))
    variables = {"PYTHONPATH": os.pathsep.join(path), _FOLDER_VARIABLE: str(folder.absolute())}
    return mock.patch.dict(os.environ, variables)


async def costs_per_write(
    what: str, load: Load, cluster: LocalCluster, groups: Mapping[str, Sequence[str]]
) -> list[Result]:
    """Return the Python calls, system calls and processor time of each named group of components.

    The load runs twice, because counting Python calls slows the processes down.
    """
    cluster.check_alive(name for names in groups.values() for name in names)
    pids = {
        group: [record.pid for name in names if (record := cluster.record(name))]
        for group, names in groups.items()
    }
    return [*await _system_costs(what, load, pids), *await _python_calls(what, load, pids)]


async def _system_costs(what: str, load: Load, pids: Mapping[str, Sequence[int]]) -> list[Result]:
    def microseconds(group: str) -> float:
        return 1e6 * sum(usage_of(pid).cpu_seconds for pid in pids[group])

    with ExitStack() as stack:
        counters = {group: stack.enter_context(_system_calls(pids[group])) for group in pids if _has_perf()}
        before = {group: microseconds(group) for group in pids}
        writes = await load()
        costs = [(group, "processor", microseconds(group) - before[group], "µs") for group in pids]
        costs += [(group, "system calls", stop(), "calls") for group, stop in counters.items()]
    return [
        Result(f"{what}: {name}, {group}", total / writes, f"{unit}/write")
        for group, name, total, unit in costs
    ]


@cache
def _has_perf() -> bool:
    if (
        shutil.which("perf")
        and not subprocess.run([*_PERF, "true"], capture_output=True, check=False).returncode
    ):
        return True
    print("system calls are not counted: that needs root, and perf (package linux-perf)", file=sys.stderr)
    return False


@contextmanager
def _system_calls(pids: Sequence[int]) -> Iterator[Callable[[], int]]:
    """Start counting, and yield a function that stops it and returns the count."""
    # perf counts for as long as its command runs. This one reports its start, and ends with its input.
    command = [*_PERF, f"--pid={','.join(map(str, pids))}", "sh", "-c", "echo; cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:

        def stop() -> int:
            _, report = perf.communicate()
            count = report.strip().rpartition("\n")[2].partition(",")[0]
            if not count.isdecimal():
                raise UnavailableError(f"perf did not count the system calls: {report}")
            return int(count)

        assert perf.stdout is not None
        perf.stdout.readline()
        yield stop


async def _python_calls(what: str, load: Load, pids: Mapping[str, Sequence[int]]) -> list[Result]:
    folder = Path(os.environ[_FOLDER_VARIABLE])
    everybody = [pid for group in pids.values() for pid in group]

    async def switch(*, on: bool) -> None:
        async def missing() -> str:
            return " ".join(str(pid) for pid in everybody if (folder / f"{pid}.counting").exists() != on)

        for pid in everybody:
            os.kill(pid, signal.SIGRTMIN)
        await wait_until(missing, what="the processes' profilers", timeout=30, interval=0.01)

    def calls(group: str) -> int:
        stats = pstats.Stats(*(str(folder / f"{pid}.profile") for pid in pids[group]))
        return int(stats.total_calls)  # type: ignore[attr-defined]

    await switch(on=True)
    writes = await load()
    await switch(on=False)
    return [Result(f"{what}: Python calls, {group}", calls(group) / writes, "calls/write") for group in pids]
