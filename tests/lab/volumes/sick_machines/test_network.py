"""One of three machines has a bad network. The stack answers while that lasts, and h9s names the cause."""

from __future__ import annotations

import pytest

from cluster.lab.bare.sick_machines import events
from h9s.api.volumes import replication
from tests.lab.volumes.sick_machines import support
from tests.lab.volumes.sick_machines.support import await_words, commit_for_a_while, follow_advice, pod_names

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

CLUSTER = support.CLUSTER


@pytest.mark.parametrize("event", [events.wrong_mtu_at_controllers, events.wrong_mtu_at_primary])
def test_a_machine_that_drops_large_frames_loses_the_database_and_all_its_roles(shop, event):
    with event(shop) as harm:
        shop.await_service_without(harm.machine)
        assert shop.controllers() != harm.machine
        assert shop.volume().status.phase != replication.REPLICATED
        await_words(shop.why, f"{harm.machine}.*MTU")
        await_words(lambda: shop.doctor(harm.machine), "MTU")


def test_a_second_copy_that_drops_large_frames_is_left_behind_and_can_be_drained(shop):
    with events.wrong_mtu_at_second_copy(shop) as harm:
        shop.until("one copy", lambda: replication.current_nodes(shop.volume()) == [harm.places.primary])
        shop.await_answers()
        await_words(lambda: shop.doctor(harm.machine), "MTU")
        follow_advice(shop, await_words(shop.why, "MTU"), f"howbectl drain {harm.machine}")
        shop.await_service_without(harm.machine)
    shop.howbectl(f"uncordon {harm.machine}")


def test_heavy_loss_is_named_and_the_database_leaves(shop):
    with events.heavy_loss(shop) as harm:
        shop.await_service_without(harm.machine)
        said = await_words(shop.why, f"{harm.machine}.*Packet loss")
        assert "firewall" not in shop.doctor(harm.places.third)
        follow_advice(shop, said, f"howbectl drain {harm.machine}")
        shop.await_answers()
    shop.howbectl(f"uncordon {harm.machine}")


def test_a_deaf_machine_loses_the_database_and_does_not_blame_the_others(shop):
    with events.deafness(shop) as harm:
        shop.await_service_without(harm.machine)
        await_words(lambda: shop.doctor(harm.machine), "this machine is cut off")


@pytest.mark.parametrize("event", [events.slight_loss, events.delay])
def test_a_slightly_bad_network_moves_nothing(shop, event):
    with event(shop):
        before = pod_names(shop)
        commit_for_a_while(shop)
        assert pod_names(shop) == before


def test_the_database_leaves_a_flapping_link_once(shop):
    with events.flapping_link(shop) as harm:
        shop.await_service_without(harm.machine)
        (before,) = shop.ready_pods("db")
        commit_for_a_while(shop)
    assert [pod.metadata.uid for pod in shop.ready_pods("db")] == [before.metadata.uid]
