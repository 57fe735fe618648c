"""Checks that the disks of this machine's pools are mounted, and have room."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, wait
from functools import partial
from pathlib import Path
from typing import TypeVar

from h9s.api.volumes.pools import Pool, Pools
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.kubelet.kernel import pool_disks

T = TypeVar("T")

#: A disk that sleeps needs some seconds to spin up.
_ANSWER_SECONDS = 20.0


def ask_disk(call: Callable[[], T]) -> T:
    """Return the result of a call that touches a pool. Raises TimeoutError if its disk hangs."""
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(call())
        except Exception as error:  # noqa: BLE001  the caller gets it
            result.set_exception(error)

    # Python would wait for the thread of an executor before it exits.
    threading.Thread(target=run, daemon=True).start()
    if not wait([result], _ANSWER_SECONDS).done:
        raise TimeoutError(f"a disk {pool_disks.HANGS}")
    return result.result()


def examine_pools(folders: Mapping[str, str], node: str, data_dir: Path) -> dict[str, Pool]:
    """Return the state of each pool. `data_dir` is the howbelet's. The call blocks, and writes nothing."""
    found = {}
    for name, folder in sorted(folders.items()):
        directory = pool_disks.directory_in(Path(folder), node)
        try:
            found[name] = ask_disk(partial(pool_disks.examine, directory, data_dir))
        except TimeoutError:
            found[name] = Pool(str(directory), pool_disks.HANGS)
    return found


def pool_summary(pools: Pools) -> str:
    """Return the room in each pool that can be used."""
    usable = ((name, pool) for name, pool in pools.items() if not pool.problem)
    return ", ".join(f"{name} has {pool.free_bytes / 2**30:.1f} GiB for volumes" for name, pool in usable)


def pool_findings(pools: Pools) -> Iterator[Verdict]:
    """Yield a fault for each pool that cannot be used, and a warning for each one that is full."""
    for name, pool in pools.items():
        folder = Path(pool.directory).parent
        if pool.problem == pool_disks.HANGS:
            yield fault(f"the pool {name} {pool.problem}", f"check `dmesg`, and the disk at {folder}")
        elif pool.problem.startswith(pool_disks.NOT_SET_UP):
            yield fault(f"the pool {name} {pool.problem}", "run `systemctl reload h9s`")
        elif pool.problem:
            step = f"mount its disk at {folder}: until then its volumes wait, and h9s writes nothing there"
            yield fault(f"the pool {name} {pool.problem}", step)
        elif not pool.free_bytes:
            step = f"free up space in {folder}, or move a volume away with `howbectl volume move --pool`"
            yield warning(f"the pool {name} is full, so it gets no new volumes", step)
