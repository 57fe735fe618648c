"""Checks that the disks of this machine's pools are mounted, and have room."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from h9s.api.volumes.pools import Pool, Pools
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.kubelet.kernel import pool_disks


def examine_pools(folders: Mapping[str, str], node: str, data_dir: Path) -> dict[str, Pool]:
    """Return the state of each pool. `data_dir` is the howbelet's. The call blocks, and writes nothing."""
    return {
        name: pool_disks.examine(pool_disks.directory_in(Path(folder), node), data_dir)
        for name, folder in sorted(folders.items())
    }


def pool_summary(pools: Pools) -> str:
    """Return the room in each pool that can be used."""
    usable = ((name, pool) for name, pool in pools.items() if not pool.problem)
    return ", ".join(f"{name} has {pool.free_bytes / 2**30:.1f} GiB for volumes" for name, pool in usable)


def pool_findings(pools: Pools) -> Iterator[Verdict]:
    """Yield a fault for each pool that cannot be used, and a warning for each one that is full."""
    for name, pool in pools.items():
        folder = Path(pool.directory).parent
        if pool.problem:
            step = f"mount its disk at {folder}: until then its volumes wait, and h9s writes nothing there"
            yield fault(f"the pool {name} {pool.problem}", step)
        elif not pool.free_bytes:
            step = f"free up space in {folder}, or move a volume away with `howbectl volume move --pool`"
            yield warning(f"the pool {name} is full, so it gets no new volumes", step)
