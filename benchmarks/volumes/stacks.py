"""Five stacks with 20 volumes while each machine shuts down in order, and then loses its power."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence

from benchmarks.report import Result, at_most, at_most_times, median
from benchmarks.volumes.faults import REST_SECONDS, results_of
from cluster.lab.bare.five_stacks.trial import Outage, five_stacks
from cluster.lab.bare.volume_cluster import VolumeCluster
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_FIRST = "five stacks: power cut, until the first database of that machine confirms a write"
_LAST = "five stacks: power cut, until its last database does"
_ALL = "five stacks: power cut, until every stack answers"
_REBOOT = "five stacks: shutdown, until every stack answers"


async def measure_stacks(cluster: VolumeCluster) -> list[Result]:
    """Take each machine away twice, with the same services on it. Two of the machines also lead Raft then.

    All services of that machine have the same successor. On a computer with two cores, the successor can then
    have a core to itself in both events, while the machine that shuts down shares one with the third guest.
    """
    begin = _CLOCK.monotonic()
    first, second, third = cluster.guests
    rounds = ((first, second, first), (second, third, first), (third, first, third))
    shutdowns: list[Outage] = []
    cuts: list[Outage] = []
    async with five_stacks(cluster) as installation:
        deployed = _CLOCK.monotonic() - begin
        for name, successor, leader in rounds:
            for outages, take_away in ((shutdowns, installation.reboot), (cuts, installation.cut_power)):
                await installation.gather(name, successor)
                await installation.make_leader(leader)
                await asyncio.sleep(REST_SECONDS)
                outages.append(await take_away(name))
        harm = await installation.harm()
    confirmed = sum(len(each.commits) for each in installation.recorders.values())
    return [
        Result("five stacks: publishing, deploying and adopting", deployed, "s"),
        *results_of(_recoveries(shutdowns, cuts), {_FIRST: 12.0, _ALL: 30.0}),
        *pauses_of_stacks(shutdowns, cuts),
        Result("five stacks: confirmed writes", confirmed, "rows"),
        at_most("five stacks: confirmed writes lost", len(harm.lost_writes), "rows", 0),
        at_most("five stacks: other versions", len(harm.other_versions), "pods", 0),
        at_most("five stacks: pods run twice", len(harm.ran_twice), "pods", 0),
        at_most("five stacks: healthy nodes NotReady", len(harm.healthy_nodes_not_ready), "times", 0),
    ]


def pauses_of_stacks(shutdowns: Sequence[Outage], cuts: Sequence[Outage]) -> list[Result]:
    """Compare each stack's pause in a shutdown with that in a power cut, if it ran there. Pure."""
    in_shutdowns, in_cuts = _pauses_by_stack(shutdowns), _pauses_by_stack(cuts)
    results = []
    for stack in sorted(in_shutdowns):
        name = f"five stacks: pause of {stack} in a shutdown"
        in_a_shutdown, in_a_cut = median(in_shutdowns[stack]), median(in_cuts[stack])
        results.append(at_most_times(name, in_a_shutdown, "s", 0.5, in_a_cut, "in a power cut"))
    return results


def _pauses_by_stack(outages: Sequence[Outage]) -> dict[str, list[float]]:
    """A stack's pause is the longest one of its services, also of those that ran on other machines."""
    pauses = defaultdict(list)
    for outage in outages:
        for stack in {endpoint.stack for endpoint in outage.moved}:
            own = [seconds for endpoint, seconds in outage.pauses.items() if endpoint.stack == stack]
            pauses[stack].append(max(own))
    return pauses


def _recoveries(shutdowns: Sequence[Outage], cuts: Sequence[Outage]) -> dict[str, list[float]]:
    seconds = defaultdict(list)
    for outage in cuts:
        seconds[_ALL].append(max(outage.recovery.values()))
        if databases := [outage.recovery[each] for each in outage.moved if each.is_database]:
            seconds[_FIRST].append(min(databases))
            seconds[_LAST].append(max(databases))
    for outage in shutdowns:
        seconds[_REBOOT].append(max(outage.recovery.values()))
    return seconds
