"""What clients outside the cluster notice when a machine goes away or is half broken, and in an update."""

from __future__ import annotations

import sys
import time
from collections import Counter, defaultdict
from collections.abc import Mapping

from benchmarks.report import Result, at_most
from benchmarks.volumes.faults import REST_SECONDS, results_of
from cluster.lab.bare.sick_machines import events
from cluster.lab.bare.sick_machines.events import Event
from cluster.lab.bare.sick_machines.shop import PUBLISHED, SOLO, WEB, Shop
from cluster.lab.bare.sick_machines.visitors import OK, Visit
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_REPLACEMENTS: Mapping[str, Event] = {
    "power cut": events.power_cut,
    "shutdown": events.shutdown,
    "update": events.update,
}
_SITES = {
    WEB: "one pod with a volume",
    SOLO: "one pod",
    PUBLISHED: "one pod at a published port",
}
_FAULTS: Mapping[str, Event] = {
    "2 % of the frames are lost": events.slight_loss,
    "20 % of the frames are lost": events.heavy_loss,
    "frames take 20 ms each way": events.delay,
    "the machine hears nothing": events.deafness,
    "the link flaps": events.flapping_link,
    "large frames are dropped at the second copy": events.wrong_mtu_at_second_copy,
    "large frames are dropped at the primary": events.wrong_mtu_at_primary,
    "the same, with the leader and the controllers there": events.wrong_mtu_at_controllers,
    "a program outside h9s holds the memory": events.eaten_memory,
    "16 busy loops": events.busy_processor,
    "the leader is frozen": events.frozen_leader,
    "the leader's clock is behind": events.leaders_clock_behind,
    "the leader's clock is ahead": events.leaders_clock_ahead,
    "the primary's disk is full": events.full_disk,
    "power cut while the second disk is 90 % full": events.low_disk_then_power_cut,
    "power cut while the second disk is full": events.full_disk_then_power_cut,
}
_PROMISED_SECONDS = 30.0
#: A fault lasts longer than the promise, and then until the database answers.
_FAULT_SECONDS = _PROMISED_SECONDS + 5


def measure_visits(shop: Shop, rounds: int) -> list[Result]:
    """Replace the pods so often in each way, while each site gets three requests a second."""
    results = []
    for title, event in _REPLACEMENTS.items():
        visits: list[Visit] = []
        seconds = defaultdict(list)
        for _ in range(rounds):
            shop.gather()
            time.sleep(REST_SECONDS)
            with event(shop) as harm:
                shop.await_answers()
            visits += shop.visitors.since(harm.begin)
            seconds[f"{title}: pause of the database"].append(shop.recorder.longest_pause(harm.begin))
        results += results_of(seconds, {})
        results += results_of_visits(title, visits)
    return [*results, _lost_rows("visits", shop)]


def measure_sick_machines(shop: Shop) -> list[Result]:
    """Let each fault happen once. A pause after the fault was mended counts too.

    If a pause is longer than promised, what the cluster did in that time is printed.
    """
    results = []
    for title, event in _FAULTS.items():
        with event(shop) as harm:
            time.sleep(max(0.0, harm.begin + _FAULT_SECONDS - _CLOCK.monotonic()))
            shop.recorder.await_commits()
        pause = shop.recorder.longest_pause(harm.begin)
        if pause > _PROMISED_SECONDS:
            print(f"{title}:\n{shop.timeline.since(harm.begin)}", file=sys.stderr)
        results.append(at_most(f"{title}: longest pause of the database", pause, "s", _PROMISED_SECONDS))
    return [*results, _lost_rows("sick machines", shop)]


def results_of_visits(title: str, visits: list[Visit]) -> list[Result]:
    """Count each site's failed requests, also by their errors, and find its longest wait. Pure."""
    results = []
    for site, kind in _SITES.items():
        own = [visit for visit in visits if visit.site == site]
        failures = Counter(visit.result for visit in own if visit.result != OK)
        name = f"{title}, {kind}"
        results.append(Result(f"{name}: requests", len(own), "requests"))
        results.append(at_most(f"{name}: failed", failures.total(), "requests", 0))
        for error, count in sorted(failures.items()):
            results.append(Result(f"{name}: failed with {error}", count, "requests"))
        results.append(Result(f"{name}: longest wait", max(visit.seconds for visit in own), "s"))
    return results


def _lost_rows(part: str, shop: Shop) -> Result:
    return at_most(f"{part}: confirmed writes lost", len(shop.recorder.missing_rows()), "rows", 0)
