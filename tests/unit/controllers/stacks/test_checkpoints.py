"""When an update counts as up or as failed, when its data goes back, and when its checkpoint expires."""

from __future__ import annotations

from dataclasses import replace

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.api_pb2 import Operation
from h9s._pb.apps_pb2 import Deployment
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.objects import from_any
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.controllers.stacks.checkpoints import CheckpointState, decide
from h9s.controllers.stacks.update_outcomes import UpdatedStack
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.builders.workloads import deployment, replica_set_of

TAKEN, DAY = 1_000_000, 24 * 3600


def checkpoint(revision=2, outcome="", *, rolls_back_data=True):
    group = SnapshotGroup(metadata=meta(f"shop-{revision}", uid=str(revision)))
    group.spec.claims.add(name="db", policy="IfCheap")
    group.spec.checkpoint.stack, group.spec.checkpoint.revision = "shop", revision
    group.spec.checkpoint.services.append("web")
    group.spec.checkpoint.rolls_back_data = rolls_back_data
    group.status.phase, group.status.taken_time.seconds = "Ready", TAKEN
    group.status.volumes.add(claim_name="db", state="Saved")
    group.status.checkpoint.outcome, group.status.checkpoint.outcome_time.seconds = outcome, TAKEN
    group.status.checkpoint.previous_replica_sets["web"] = "web-r1"
    return group


def running(service, *, since=TAKEN):
    made = pod(service, node="n1", phase="Running", ready=True, labels={SERVICE_LABEL: service})
    for condition in made.status.conditions:
        condition.last_transition_time.seconds = since
    del made.status.container_statuses[:]
    made.status.container_statuses.add(name="main").state.running.started_at.seconds = since
    return made


def crashing(service, *, at=TAKEN + 20, restarts=2):
    made = pod(service, node="n1", phase="Running", ready=False, labels={SERVICE_LABEL: service})
    del made.status.container_statuses[:]
    status = made.status.container_statuses.add(name="main", restart_count=restarts)
    status.state.waiting.reason = "CrashLoopBackOff"
    status.last_state.terminated.exit_code, status.last_state.terminated.started_at.seconds = 1, at
    return made


def state(pods, *checkpoints, after=25, users=()):
    web = deployment("web", image="web:2", replicas=1)
    web.metadata.labels[SERVICE_LABEL] = "web"
    return CheckpointState(
        checkpoints or [checkpoint()],
        UpdatedStack({"web"}, [web], [], [], pods),
        {"web-r1": replica_set_of(web, revision=1, image="web:1")},
        {},
        Timestamp(seconds=TAKEN + after),
        lambda _claims: users,
    )


def written(observed, cls):
    objects = (from_any(each.object) for each in decide(observed).operations if each.HasField("object"))
    return [each for each in objects if isinstance(each, cls)]


def deleted(observed):
    return [each.key.name for each in decide(observed).operations if each.verb == Operation.DELETE]


def test_an_update_is_up_when_its_containers_have_run_for_a_while():
    assert decide(state([running("web")], after=25)).requeue_after == 5
    [group] = written(state([running("web"), crashing("unrelated")], after=30), SnapshotGroup)
    assert group.status.checkpoint.outcome == "Up"


def test_repeated_crashes_bring_back_template_and_data_in_one_commit():
    observed = state([crashing("web"), running("db")])

    [restore], [web] = written(observed, GroupRestore), written(observed, Deployment)

    assert (restore.spec.group_name, restore.spec.stack, restore.spec.paused) == ("shop-2", "shop", False)
    assert web.spec.template.spec.containers[0].image == "web:1"


@pytest.mark.parametrize(
    "pods",
    [
        [crashing("web", restarts=1), running("db")],
        [crashing("web"), pod("db", node="n2", ready=False, labels={SERVICE_LABEL: "db"})],
        [crashing("web", at=TAKEN + 10), running("db", since=TAKEN + 15)],
    ],
    ids=["too few crashes", "its database is down", "its database was down when it crashed"],
)
def test_crashes_that_may_have_another_cause_are_no_failure(pods):
    assert not decide(state(pods)).operations


@pytest.mark.parametrize(
    "observed",
    [
        state([crashing("web")], checkpoint(rolls_back_data=False)),
        state([crashing("web")], checkpoint(outcome="Up")),
        state([crashing("web")], checkpoint(outcome="NotUp")),
        state([crashing("web")], checkpoint(outcome="Unknown")),
        state([crashing("web")], after=3601),
        state([crashing("web")], users=["stack wiki names service db"]),
        replace(state([crashing("web")]), replica_sets={}),
    ],
    ids=["no key", "it was up", "judged before", "unknown", "too late", "shared", "no earlier version"],
)
def test_data_never_goes_back_in_these_cases(observed):
    assert not written(observed, GroupRestore)
    assert not written(observed, Deployment)


@pytest.mark.parametrize("pods", [[crashing("web")], [running("web")], []])
@pytest.mark.parametrize("outcome", ["", "NotUp"])
def test_what_a_later_change_does_says_nothing_about_the_update(pods, outcome):
    group = checkpoint(outcome=outcome)
    group.status.checkpoint.template_hashes["web"] = "another"
    observed = state(pods, group, after=60)

    assert not written(observed, GroupRestore)
    outcomes = [each.status.checkpoint.outcome for each in written(observed, SnapshotGroup)]
    assert outcomes == ([] if outcome else ["Unknown"])


def test_a_checkpoint_that_holds_its_update_is_taken_again_a_few_times():
    group = checkpoint()
    group.status.Clear()
    group.status.phase, group.status.phase_time.seconds = "Failed", TAKEN
    assert decide(state([], group, after=20)).requeue_after == 40

    [again] = written(state([], group, after=60), SnapshotGroup)

    assert (again.metadata.name, again.spec.checkpoint.first_name) == ("shop-2-retry-1", "shop-2")
    assert deleted(state([], group, after=60)) == ["shop-2"]
    group.spec.checkpoint.retries = 3
    assert not decide(state([], group, after=DAY)).operations


def test_an_incomplete_checkpoint_is_not_restored_and_the_status_says_why():
    group = checkpoint()
    group.spec.claims.add(name="files", policy="IfCheap")
    group.status.volumes.add(claim_name="files", state="Failed")
    observed = state([crashing("web")], group)

    assert not written(observed, GroupRestore)
    assert (
        "the checkpoint lacks volume files" in written(observed, SnapshotGroup)[0].status.checkpoint.message
    )


@pytest.mark.parametrize(("attempts", "is_repeated"), [(1, True), (7, True), (8, False)])
def test_a_restore_that_has_failed_is_tried_a_few_times(attempts, is_repeated):
    group = checkpoint(outcome="NotUp")
    group.status.checkpoint.restores = attempts
    failed = GroupRestore(metadata=meta(f"shop-2-restore-{attempts}"))
    failed.status.phase = "Failed"
    observed = replace(state([], group), restores={failed.metadata.name: failed})

    assert bool(written(observed, GroupRestore)) == bool(deleted(observed)) == is_repeated


def test_only_checkpoints_of_updates_that_are_up_expire_by_age_and_number():
    failed = checkpoint(2, "NotUp")
    up = [checkpoint(number, "Up") for number in (3, 4, 5, 6)]

    assert deleted(state([], failed, *up, after=DAY)) == ["shop-3"]
    assert decide(state([], failed, *up[1:], after=DAY)).requeue_after == 6 * DAY
    assert deleted(state([], failed, *up, after=7 * DAY)) == ["shop-3", "shop-4", "shop-5", "shop-6"]
    assert deleted(state([], failed, checkpoint(12, "Up"))) == ["shop-2"]
