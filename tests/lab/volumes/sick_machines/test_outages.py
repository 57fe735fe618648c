"""One of three machines goes away, also in the middle of an operation. Visitors wait, and get their page."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.bare.sick_machines import events, faults
from cluster.lab.bare.sick_machines.visitors import OK
from h9s.api.backups.backups import LEASE
from h9s.api.volumes import replication
from tests.lab.volumes.sick_machines import support
from tests.lab.volumes.sick_machines.support import await_words, follow_advice

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

CLUSTER = support.CLUSTER


def is_resyncing(shop):
    return any(copy.report.seconds_left for copy in shop.volume().status.copies)


@pytest.mark.parametrize("event", [events.update, events.shutdown])
def test_no_request_fails_when_pods_are_replaced_in_order(shop, event):
    with event(shop) as harm:
        shop.await_answers()
    assert [visit for visit in shop.visitors.since(harm.begin) if visit.result != OK] == []


def test_no_request_fails_that_begins_after_a_power_cut(shop):
    with events.power_cut(shop) as harm:
        cut = time.monotonic()
        shop.await_service_without(harm.machine)
    assert [visit for visit in shop.visitors.since(cut) if visit.result != OK] == []


def test_a_deploy_outlives_a_power_cut(shop):
    places = shop.gather()
    before = support.pod_names(shop)
    with ThreadPoolExecutor(1) as thread:
        deploy = thread.submit(shop.deploy)
        shop.until("the first old pod to stop", lambda: support.pod_names(shop) != before)
        with faults.without_power(shop.cluster, places.primary):
            deploy.result()
            shop.await_service_without(places.primary)


@pytest.mark.usefixtures("rest_target")
@pytest.mark.parametrize("coordinator", ["lost", "elsewhere"])
def test_a_backup_outlives_a_power_cut(shop, coordinator):
    places = shop.gather()
    shop.move_lease(LEASE, *([places.primary] if coordinator == "lost" else [places.second, places.third]))

    def backups():
        listed = json.loads(shop.howbectl("get clusterbackups -o json"))["items"]
        return [each for each in listed if each["metadata"]["name"] == coordinator]

    with ThreadPoolExecutor(1) as thread:
        backup = thread.submit(shop.howbectl, f"backup create {coordinator}")
        shop.until("the backup to begin", lambda: any(each.get("status") for each in backups()))
        with faults.without_power(shop.cluster, places.primary):
            print(backup.result())
    assert [each["status"]["phase"] for each in backups()] == ["Complete"]


def test_a_volume_that_grows_outlives_a_power_cut(shop):
    places = shop.gather()
    shop.howbectl("""patch pvc db -p '{"spec": {"resources": {"requests": {"storage": "768Mi"}}}}'""")
    with faults.without_power(shop.cluster, places.primary):
        shop.await_service_without(places.primary)
    shop.until("768Mi", lambda: shop.howbectl("get pvc db -o jsonpath={.status.capacity.storage}") == "768Mi")


@pytest.mark.parametrize("fault", [faults.without_power, faults.shut_down])
def test_the_database_waits_for_the_only_current_copy_during_a_resync(shop, fault):
    places, cluster = shop.gather(), shop.cluster
    shop.howbectl(f"annotate storageclass replicated {replication.RESYNC_RATE}=1Mi")
    with faults.dropping(cluster, places.second):
        shop.until("one copy", lambda: replication.current_nodes(shop.volume()) == [places.primary])
        big = "/var/lib/postgresql/data/big"
        shop.howbectl(
            f"exec deploy/db -- sh -c 'dd if=/dev/zero of={big} bs=1M count=60 conv=fsync; rm {big}'"
        )
    shop.until("a resync", lambda: is_resyncing(shop))
    with fault(cluster, places.primary):
        await_words(lambda: shop.howbectl("why pvc/db"), f"Unavailable.*{places.primary}")
        assert shop.volume().status.primary == places.primary
        shop.howbectl(f"annotate storageclass replicated {replication.RESYNC_RATE}-")
    shop.await_whole()
    assert shop.places().primary == places.primary


def test_after_a_blackout_why_names_the_command_that_brings_the_database_back(shop):
    with events.blackout(shop):
        # Until the servers are back, the command fails.
        said = await_words(
            lambda: shop.howbectl("why || true"), "volume promote.*refuse|refuse.*volume promote"
        )
        follow_advice(shop, said, "howbectl volume promote", "--yes")
        shop.await_answers()


def test_a_move_warns_of_its_only_copy_and_outlives_a_power_cut(shop):
    """This comes last, because the two volumes are on different machines afterwards."""
    places = shop.gather()
    assert "only one current copy" in shop.howbectl(f"volume move db --node {places.third} --dry-run")
    shop.howbectl(f"annotate storageclass replicated {replication.RESYNC_RATE}=1Mi")
    with ThreadPoolExecutor(1) as thread:
        move = thread.submit(shop.howbectl, f"volume move db --node {places.third} --yes")
        shop.until("a resync", lambda: is_resyncing(shop))
        with faults.without_power(shop.cluster, places.primary):
            await_words(lambda: shop.howbectl("why pvc/db"), f"Unavailable.*{places.primary}")
            shop.howbectl(f"annotate storageclass replicated {replication.RESYNC_RATE}-")
        move.result()
    shop.await_whole()
    assert shop.places().primary == places.third
