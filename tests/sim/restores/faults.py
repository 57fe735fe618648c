"""What can happen to a restore at one of its moments."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from cluster.sim.whole.cluster import CONTROLLERS, HOWBELET
from h9s._pb.cluster_backups_pb2 import BackupRestore
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s.errors import NotFoundError
from tests.sim.restores.machines import COORDINATOR
from tests.sim.restores.stories import Moment, Story

PROGRAMS = {
    "controller": [("server", CONTROLLERS)],
    "howbelets": [("n1", HOWBELET), ("n2", HOWBELET)],
    "coordinator": [("server", COORDINATOR)],
}
PROGRAMS["all"] = [each for programs in PROGRAMS.values() for each in programs]


def crash(programs: list[tuple[str, str]], story: Story, _: object = None) -> None:
    """Kill them now, and start them again soon, as the supervisor does."""

    async def restart() -> None:
        await asyncio.sleep(0.5)
        for machine, _ in programs:
            await story.cluster.power_on(machine)

    for each in programs:
        story.cluster.crash(*each)
    story.faults.create_task(restart())


def cut_power(node: str, seconds: float, story: Story, _: Moment) -> None:
    async def outage() -> None:
        await story.cluster.power_off(node)
        await asyncio.sleep(seconds)
        await story.cluster.power_on(node)

    story.cluster.crash(node, HOWBELET)
    story.faults.create_task(outage())


def delete(cls: Any, story: Story, moment: Moment) -> None:
    """Delete the claim's ClaimRestore, or the whole BackupRestore."""
    name = story.history[moment.claim][-1].metadata.name if cls is ClaimRestore else "order"

    async def send() -> None:
        with suppress(NotFoundError):
            await story.cluster.admin.delete(cls, name, "default")

    story.has_deleted = True
    story.faults.create_task(send())


def delete_unseen(story: Story, moment: Moment) -> None:
    """No program sees the deletion happen, so each has to find what was left."""
    crash(PROGRAMS["all"], story)
    delete(ClaimRestore, story, moment)


FAULTS: dict[str, Callable[[Story, Moment], None]] = {
    **{name: partial(crash, programs) for name, programs in PROGRAMS.items()},
    "n1-reboots": partial(cut_power, "n1", 1),
    "n1-is-lost": partial(cut_power, "n1", 20),
    "n2-is-lost": partial(cut_power, "n2", 20),
    "deleted": partial(delete, ClaimRestore),
    "deleted-unseen": delete_unseen,
    "backuprestore-deleted": partial(delete, BackupRestore),
}
