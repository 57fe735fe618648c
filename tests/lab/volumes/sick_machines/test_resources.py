"""One of three machines lacks disk space, memory, processor time or the right time."""

from __future__ import annotations

import pytest

from cluster.lab.bare.sick_machines import events
from tests.lab.volumes.sick_machines import support
from tests.lab.volumes.sick_machines.support import await_words, commit_for_a_while, pod_names

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

CLUSTER = support.CLUSTER


@pytest.mark.parametrize("event", [events.leaders_clock_behind, events.leaders_clock_ahead])
def test_a_leader_with_a_wrong_clock_blocks_no_write_and_the_advice_is_to_set_the_clock(shop, event):
    with event(shop) as harm:
        await_words(shop.why, f"(?i){harm.machine}.*clock|clock.*{harm.machine}")
        shop.howbectl(f"label node {harm.places.third} --overwrite event={event.__name__}")
        await_words(lambda: shop.doctor(harm.places.third), "clock")
        await_words(lambda: shop.doctor(harm.machine), "(?i)set .*clock|timedatectl")
        shop.await_answers()


def test_memory_that_is_used_outside_pods_is_not_blamed_on_them(shop):
    with events.eaten_memory(shop) as harm:
        await_words(shop.why, "used outside pods")
        await_words(lambda: shop.doctor(harm.machine), "hog")
        shop.await_answers()


def test_busy_loops_move_nothing(shop):
    with events.busy_processor(shop):
        before = pod_names(shop)
        commit_for_a_while(shop)
        assert pod_names(shop) == before


def test_a_frozen_leader_loses_the_database(shop):
    with events.frozen_leader(shop) as harm:
        shop.await_service_without(harm.machine)


def test_the_database_writes_on_while_its_machines_disk_is_full(shop):
    with events.full_disk(shop) as harm:
        await_words(shop.why, f"{harm.machine}.*disk")
        commit_for_a_while(shop)


@pytest.mark.parametrize("event", [events.low_disk_then_power_cut, events.full_disk_then_power_cut])
def test_the_database_fails_over_to_a_machine_that_is_short_of_disk_space(shop, event):
    with event(shop) as harm:
        shop.await_service_without(harm.machine)
        assert [pod.spec.node_name for pod in shop.ready_pods("db")] == [harm.places.second]
        await_words(shop.why, f"{harm.places.second}.*disk")
