"""Five stacks with 20 volumes while each machine loses its power, and then reboots."""

from __future__ import annotations

import asyncio
from collections import defaultdict

from benchmarks.report import Result, at_most
from benchmarks.volumes.faults import REST_SECONDS, results_of
from cluster.lab.bare.five_stacks.trial import five_stacks
from cluster.lab.bare.volume_cluster import VolumeCluster
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_FIRST = "five stacks: power cut, until the first database of that machine confirms a write"
_LAST = "five stacks: power cut, until its last database does"
_ALL = "five stacks: power cut, until every stack answers"
_REBOOT = "five stacks: shutdown, until every stack answers"


async def measure_stacks(cluster: VolumeCluster) -> list[Result]:
    """Take each machine away twice. Two of the three power cuts also hit Raft's leader."""
    seconds, begin = defaultdict(list), _CLOCK.monotonic()
    first, second, third = cluster.guests
    async with five_stacks(cluster) as installation:
        deployed = _CLOCK.monotonic() - begin
        for name, leader in ((first, first), (second, third), (third, third)):
            await installation.make_leader(leader)
            await asyncio.sleep(REST_SECONDS)
            outage = await installation.cut_power(name)
            seconds[_ALL].append(max(outage.recovery.values()))
            if databases := [outage.recovery[each] for each in outage.moved if each.is_database]:
                seconds[_FIRST].append(min(databases))
                seconds[_LAST].append(max(databases))
        for name in cluster.guests:
            seconds[_REBOOT].append(max((await installation.reboot(name)).recovery.values()))
        harm = await installation.harm()
    confirmed = sum(len(each.commits) for each in installation.recorders.values())
    return [
        Result("five stacks: publishing, deploying and adopting", deployed, "s"),
        *results_of(seconds, {_FIRST: 12.0, _ALL: 30.0}),
        Result("five stacks: confirmed writes", confirmed, "rows"),
        at_most("five stacks: confirmed writes lost", len(harm.lost_writes), "rows", 0),
        at_most("five stacks: other versions", len(harm.other_versions), "pods", 0),
        at_most("five stacks: pods run twice", len(harm.ran_twice), "pods", 0),
        at_most("five stacks: healthy nodes NotReady", len(harm.healthy_nodes_not_ready), "times", 0),
    ]
