"""The promise: no update costs data, and a bad one is found before it runs, even if a machine loses its power
in the middle.

The tests share one cluster. Each begins and ends with a shop that is up, so each can also run alone.
"""

from __future__ import annotations

import json
import time

import pytest

from cluster.lab.bare.volume_cluster import CLIENT
from cluster.shop import releases
from cluster.shop.releases import CLAIM, STACK
from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import updates
from h9s.api.volumes import replication, snapshot_groups
from h9s.api.volumes.snapshots import FAILED, READY
from tests.lab.machines.support import print_journals
from tests.lab.updates.site import Site, prepared_site
from tests.lab.volumes.support import WAIT_LIMIT, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

#: A sync tries an ordinary failure again at each of the first three polls.
POLLS = 3
#: What the report of a failure shows.
STATE = "namespaces,pods,pvc,replicatedvolumes,imagepulls,snapshotgroups,grouprestores,stackupdates"


@pytest.fixture(scope="module")
def site(request, tmp_path_factory):
    failed = request.session.testsfailed
    with prepared_site(tmp_path_factory.mktemp("updates")) as made:
        made.open()
        yield made
        if request.session.testsfailed > failed:
            print_journals(made.cluster.lab)
            script = f"set +e; howbectl get {STATE} -A -o wide; howbectl sync ls; howbectl why -A; true"
            print(made.cluster.shell(CLIENT, script))


def test_a_wrong_tag_stops_nothing_although_the_server_that_syncs_is_lost(site):
    lost, wrong = site.syncing_server(), f"{site.web}-mistyped"
    # The registry does not answer until the power is cut, so that happens during the pull.
    site.registry.switch("silent")
    commit = site.commit(web=wrong)
    site.await_object(ImagePull, lambda pull: wrong in str(pull.spec))
    site.cut_power(lost)
    site.registry.switch("on")
    site.bring_back(lost)

    check_it_is_refused(site, commit, updates.IMAGES, "web", wrong)
    check_the_shop_is_up_with_all_writes(site)


def test_a_migration_that_fails_is_found_although_the_machine_of_the_database_is_lost(site):
    lost = site.volume().status.primary
    commit = site.commit(web=releases.publish_application(site.registry, site.version, broken=True))
    site.await_object(Pod, lambda pod: site.is_rehearsal(pod) and pod.status.phase == "Running")
    site.cut_power(lost)
    site.bring_back(lost)

    check_it_is_refused(site, commit, updates.REHEARSAL, "web", *releases.MIGRATION_ERRORS)
    check_the_shop_is_up_with_all_writes(site)
    check_it_is_not_rehearsed_again(site)


def test_a_database_that_refuses_the_files_is_found_although_the_second_copy_is_lost(site):
    volume = site.volume()
    (lost,) = set(replication.current_nodes(volume)) - {volume.status.primary}
    earlier = {each.metadata.uid for each in site.objects(SnapshotGroup)}
    commit = site.commit(db=releases.publish_next_major_database(site.registry))
    site.await_object(SnapshotGroup, lambda group: group.metadata.uid not in earlier)
    site.cut_power(lost)
    site.bring_back(lost)

    check_it_is_refused(site, commit, updates.REHEARSAL, "db", releases.VERSION_ERROR)
    check_the_shop_is_up_with_all_writes(site)
    check_it_is_not_rehearsed_again(site)


def test_a_good_update_arrives_although_the_machine_of_the_database_is_lost_during_its_checkpoint(site):
    lost, earlier = site.volume().status.primary, {each.metadata.uid for each in site.objects(SnapshotGroup)}
    site.version += 1
    site.web = releases.publish_application(site.registry, site.version)
    commit = site.commit(web=site.web)
    site.await_object(SnapshotGroup, lambda group: group.metadata.uid not in earlier and is_begun(group))
    site.cut_power(lost)
    site.bring_back(lost)

    site.await_folder("Synced", commit)
    eventually(lambda: site.images() == {site.web, site.db})
    check_the_shop_is_up_with_all_writes(site)
    assert not site.stack_update().spec.HasField("refusal")
    assert commit in site.howbectl(f"stack history {STACK}").splitlines()[-1]
    check_the_checkpoint_is_whole_or_reported(site, earlier)


def test_a_rollback_with_data_brings_the_checkpoint_back_and_keeps_what_it_replaces(site):
    earlier = {each.metadata.uid for each in site.objects(SnapshotGroup)}
    before = {each.row for each in site.writer.commits}
    orders_before = {each.row for each in site.customer.commits}
    site.commit(web=releases.publish_application(site.registry, site.version, broken=True), rehearse=False)
    site.await_object(
        SnapshotGroup, lambda group: group.metadata.uid not in earlier and group.status.phase == READY
    )
    # The row that is being written right now may be in the checkpoint.
    site.writer.await_commits()
    taken = time.monotonic()
    renamed = "SELECT count(*) FROM information_schema.columns WHERE column_name = 'serial'"
    eventually(lambda: sql(site, "deployment/db", renamed) == ["1"])
    site.writer.await_commits(5)

    # Nobody has asked for it yet, so the data has not gone back.
    assert site.writer.missing_rows() == []
    after = {each.row for each in site.writer.commits if each.confirmed > taken}
    site.note(site.howbectl(f"stack rollback {STACK} --with-data --yes"))
    site.await_writes()
    site.await_folder("RolledBack")
    assert (site.customer.version, site.images()) == (str(site.version), {site.web, site.db})
    assert sql(site, "deployment/db", renamed) == ["0"]

    missing, missing_orders = set(site.writer.missing_rows()), set(site.customer.missing_rows())
    assert after <= missing
    assert not before & missing
    assert not orders_before & missing_orders
    rows, orders = read_the_kept_claim(site)
    assert before | missing <= rows
    assert orders_before | missing_orders <= orders

    site.stop_clients()
    site.start_clients()
    site.await_whole()


def is_begun(group: SnapshotGroup) -> bool:
    """Return whether the group is the checkpoint of an update that has been committed."""
    return snapshot_groups.is_checkpoint(group) and not group.spec.paused


def check_it_is_refused(site: Site, commit: str, step: str, service: str, *causes: str) -> None:
    """The power cut can end an attempt for another reason. In the end, `why` has one of the true causes."""

    def is_refused() -> bool:
        spec = site.stack_update().spec
        is_this_commit = spec.git.commit.startswith(commit)
        return is_this_commit and (spec.refusal.step, spec.refusal.service) == (step, service)

    eventually(is_refused)
    assert service in site.await_folder("Failed", commit)["message"]
    # Until its machine has caught up, `why` is mainly about the volume.
    site.await_whole()
    site.note(said := site.why())
    assert commit[:7] in said
    assert service in said
    assert any(cause in said for cause in causes)


def check_the_shop_is_up_with_all_writes(site: Site) -> None:
    site.await_whole()
    assert (site.customer.version, site.images()) == (str(site.version), {site.web, site.db})
    assert (site.customer.missing_rows(), site.writer.missing_rows()) == ([], [])


def check_it_is_not_rehearsed_again(site: Site) -> None:
    update, namespaces = site.stack_update(), site.namespaces()
    site.await_polls(POLLS)
    assert (site.stack_update().spec, site.namespaces()) == (update.spec, namespaces)


def check_the_checkpoint_is_whole_or_reported(site: Site, earlier: set[str]) -> None:
    """An update goes on if its checkpoint is lost with a machine, but the stack then has to say so."""

    def finished() -> SnapshotGroup | None:
        new = [each for each in site.objects(SnapshotGroup) if each.metadata.uid not in earlier]
        return next((each for each in new if is_begun(each) and each.status.phase in (READY, FAILED)), None)

    group = eventually(finished)
    site.note(site.howbectl(f"stack checkpoints {STACK}"))
    if group.status.phase != READY or any(snapshot_groups.faults(group)):
        site.note(said := site.why())
        assert "checkpoint" in said.lower()


def read_the_kept_claim(site: Site) -> tuple[set[int], set[int]]:
    """Start a second PostgreSQL on the claim. Return the writer's rows and the customer's orders in it."""
    claims = site.objects(PersistentVolumeClaim, STACK)
    (kept,) = [each for each in claims if snapshot_groups.KEPT_FOR in each.metadata.labels]
    assert kept.metadata.annotations[snapshot_groups.KEPT_FROM] == CLAIM
    container = {
        "name": "db",
        "image": site.db,
        "volumeMounts": [{"name": "data", "mountPath": "/var/lib/postgresql/data"}],
        "readinessProbe": {"exec": {"command": ["pg_isready"]}, "periodSeconds": 2, "timeoutSeconds": 10},
    }
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": kept.metadata.name}}
    spec = {"containers": [container], "volumes": [volume]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "kept"}, "spec": spec}
    site.cluster.howbectl("apply", "-n", STACK, "-f", "-", text=json.dumps(pod))
    site.howbectl(f"wait -n {STACK} pod/kept --for=condition=Ready {WAIT_LIMIT}")
    rows = sql(site, "kept", f"SELECT id FROM {site.writer.table}")
    orders = sql(site, "kept", f"SELECT serial FROM shop_order WHERE customer = '{site.customer.table}'")
    site.howbectl(f"delete -n {STACK} pod/kept")
    return set(map(int, rows)), set(map(int, orders))


def sql(site: Site, pod: str, statement: str) -> list[str]:
    return site.cluster.howbectl("exec", "-n", STACK, pod, "--", "psql", "-Atc", statement).split()
