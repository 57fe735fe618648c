"""Benchmark updates: what an update of a stack costs a client that writes to it all the time.

The stack is the shop of `cluster/shop`. `places` has the clusters that it runs on, and `shops` deploys it
with h9s and with Docker Compose. A pause is the longest time between two confirmed writes. Each update
replaces either the application, while its database runs on, or the database.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.report import Result, at_most, compare, median
from benchmarks.updates.places import Place, local_place, replicated_place
from benchmarks.updates.shops import ComposeShop, H9sShop
from h9s.errors import UsageError

STORAGE = ("local", "replicated")
CASES = ("pause", "checkpoint", "failures", "rollback")
_SERVICES = {"web": "application", "db": "database"}
#: The aims in seconds: for the pause above that of Compose, for what a checkpoint adds, and for a rollback.
_ABOVE_COMPOSE = 1.0
_CHECKPOINT = {"replicated": 2.0}
_ROLLBACK = {"local": 30.0, "replicated": 60.0}


@dataclass(frozen=True)
class UpdatesSettings:
    """`rounds`: of each update and rollback. `megabytes`: the size of the database in all cases but `pause`,
    where it is nearly empty."""

    storage: tuple[str, ...] = STORAGE
    cases: tuple[str, ...] = CASES
    rounds: int = 3
    megabytes: int = 1000


async def run_updates(folder: Path, settings: UpdatesSettings) -> list[Result]:
    """Measure on a new cluster for each kind of storage. Raises H9sError, also if a write is lost."""
    for case in settings.cases:
        if case not in CASES:
            raise UsageError(f"{case} is no case of this benchmark: use one of {', '.join(CASES)}")
    results = []
    if "local" in settings.storage:
        async with local_place(folder) as place:
            results += await asyncio.to_thread(_measure, place, settings)
    if "replicated" in settings.storage:
        with replicated_place() as place:
            results += await asyncio.to_thread(_measure, place, settings)
    return results


def _measure(place: Place, settings: UpdatesSettings) -> list[Result]:
    shop = H9sShop(place, settings.megabytes)
    shop.open()
    results = []
    if "pause" in settings.cases:
        results += _measure_pauses(shop, settings.rounds)
    if set(settings.cases) != {"pause"}:
        results.append(Result("large database: size", shop.fill(settings.megabytes), "MB"))
    if "checkpoint" in settings.cases:
        results += _measure_checkpoints(shop, settings.rounds)
    if "failures" in settings.cases:
        results += _measure_failures(shop)
    if "rollback" in settings.cases:
        results += _measure_rollbacks(shop, settings.rounds)
    return [replace(each, name=f"{place.storage}: {each.name}") for each in results]


def _measure_pauses(shop: H9sShop, rounds: int) -> list[Result]:
    """Compose, h9s without a checkpoint and h9s with one take turns."""
    peer, pauses = ComposeShop(shop.place), defaultdict(list)
    try:
        peer.open()
        for _ in range(rounds):
            for service in _SERVICES:
                pauses[service, "Compose"].append(peer.update(service))
                pauses[service, "without"].append(shop.update(service, checkpoint=False))
                pauses[service, "with"].append(shop.update(service, checkpoint=True))
    finally:
        peer.remove()

    results = []
    for service, title in _SERVICES.items():
        theirs = pauses[service, "Compose"]
        for way in ("without", "with"):
            found = compare(f"new {title}: pause {way} a checkpoint", pauses[service, way], "s", theirs)
            is_met = found.value <= median(theirs) + _ABOVE_COMPOSE
            results.append(replace(found, aim=f"≤ Compose + {_ABOVE_COMPOSE:g} s", met=is_met))
    return results


def _measure_checkpoints(shop: H9sShop, rounds: int) -> list[Result]:
    results = []
    for service, title in _SERVICES.items():
        plain, saved, durations = [], [], []
        for _ in range(rounds):
            plain.append(shop.update(service, checkpoint=False))
            saved.append(shop.update(service, checkpoint=True))
            durations.append(shop.deploy_seconds)
        name = f"large database, new {title}"
        added = Result(f"{name}: the checkpoint adds", median(saved) - median(plain), "s")
        if limit := _CHECKPOINT.get(shop.place.storage):
            added = at_most(added.name, added.value, "s", limit)
        results += [
            Result(f"{name}: pause without a checkpoint", median(plain), "s"),
            Result(f"{name}: pause with a checkpoint", median(saved), "s"),
            added,
            Result(f"{name}: the whole deploy with a checkpoint", median(durations), "s"),
        ]
    return results


def _measure_failures(shop: H9sShop) -> list[Result]:
    results = []
    for name, attempt in (
        ("a wrong tag", shop.try_wrong_tag),
        ("a failed rehearsal", shop.try_broken_release),
    ):
        refusal = attempt()
        results += [
            at_most(f"{name}: failed requests", refusal.failed_requests, "requests", 0),
            Result(f"{name}: confirmed requests", refusal.confirmed_requests, "requests"),
            Result(f"{name}: longest pause", refusal.pause, "s"),
            Result(f"{name}: until the deploy is refused", refusal.seconds, "s"),
        ]
    return results


def _measure_rollbacks(shop: H9sShop, rounds: int) -> list[Result]:
    seconds = [shop.break_and_roll_back() for _ in range(rounds)]
    limit = _ROLLBACK[shop.place.storage]
    return [
        at_most("large database: rollback with data, until the site answers", median(seconds), "s", limit)
    ]
