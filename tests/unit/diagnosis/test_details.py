"""What the components really raise and record reaches a diagnosis as fields."""

from contextlib import closing
from fractions import Fraction

import pytest

from h9s._pb.config_pb2 import ResourceQuota
from h9s._pb.core_pb2 import Pod
from h9s.api.details import Details, Fault
from h9s.api.stacks.stack_volumes import STOPPED, TRANSFER
from h9s.apiserver.admission.quotas import require_not_exceeded
from h9s.apiserver.rpc.error_mapping import detail_of
from h9s.client.connection.grpc_errors import to_error
from h9s.controllers.refusals import failed_create
from h9s.diagnosis.rules import diagnose
from h9s.errors import ForbiddenError
from h9s.kubelet.docker.engine_answers import start_error
from tests.unit.diagnosis.cases import DB
from tests.unit.diagnosis.objects import event, made, reword, snapshot_of
from tests.unit.kubelet.world import NodeWithPod


@pytest.mark.parametrize(
    ("container", "volumes", "missing"),
    [
        ({"envFrom": [{"secretRef": {"name": "db"}}]}, [], "Secret"),
        ({}, [{"name": "v", "configMap": {"name": "db"}}], "ConfigMap"),
        ({}, [{"name": "v", "persistentVolumeClaim": {"claimName": "db"}}], "PersistentVolumeClaim"),
    ],
)
def test_a_howbelet_names_the_object_that_a_pod_lacks(container, volumes, missing):
    mounts = [{"name": each["name"], "mountPath": "/v"} for each in volumes]
    app = {"name": "app", "image": "shop:2", "volumeMounts": mounts, **container}
    stuck = made(Pod, "a", spec={"nodeName": "n1", "containers": [app], "volumes": volumes})
    with closing(NodeWithPod(stuck)) as world:
        world.settle()
        stuck.status.CopyFrom(world.status)
    reword(stuck, "no", {})
    recorded = event("a", "no", **world.recorder.details[-1]._asdict())
    assert diagnose(stuck, snapshot_of([stuck, recorded])).cause == f"the {missing} “db” does not exist"


def test_the_name_of_a_quota_travels_from_the_apiserver_through_a_controller():
    quota = made(ResourceQuota, "small", spec={"hard": {"pods": "1"}}, status={"used": {"pods": "2"}})
    with pytest.raises(ForbiddenError) as raised:
        require_not_exceeded(quota, {"pods": Fraction(1)})
    note = failed_create(DB, to_error(detail_of(raised.value)), "no")
    verdict = diagnose(
        DB, snapshot_of([DB, event("db", note.message, note.reason, **note.details._asdict())])
    )
    assert verdict.cause == "its pods cannot be created: the quota “small” allows only pods=1"


def test_dockers_words_for_a_missing_command_are_classified():
    details = Details.of_error(start_error('runc: exec: "srve": executable file not found in $PATH: unknown'))
    assert (details.fault, details.value) == (Fault.COMMAND_NOT_FOUND, "srve")
    assert not Details.of_error(start_error('runc: exec: "/srv": permission denied')).fault


@pytest.mark.parametrize(("age", "is_unwell"), [(0, False), (30, True)])
def test_a_stop_for_a_restore_is_no_crash_and_excuses_no_later_one(age, is_unwell):
    pod = made(Pod, "a", spec={"nodeName": "n1", "containers": [{"name": "app", "image": "shop:2"}]})
    with closing(NodeWithPod(pod)) as world:
        for hold in (STOPPED, "", STOPPED, ""):
            world.settle_for(5)
            world.change(lambda it, hold=hold: it.metadata.annotations.update({TRANSFER: hold}))
        world.settle()
        pod.status.CopyFrom(world.status)
    (status,) = pod.status.container_statuses
    assert status.restart_count == 2
    details = next(each for each in world.recorder.details if each.container)
    stop = event("a", "no", "Killing", "Normal", **details._asdict())
    stop.last_timestamp.seconds = status.last_state.terminated.finished_at.seconds - age
    assert diagnose(pod, snapshot_of([pod, stop], now=world.clock.now)).is_unwell == is_unwell


def test_a_pod_is_not_unwell_at_any_step_of_a_stop_for_a_restore():
    pod = made(Pod, "a", spec={"nodeName": "n1", "containers": [{"name": "app", "image": "shop:2"}]})
    verdicts = {}
    with closing(NodeWithPod(pod)) as world:
        world.settle_for(5)
        stopped_at = int(world.clock.now)
        for hold in (STOPPED, ""):
            world.change(lambda it, hold=hold: it.metadata.annotations.update({TRANSFER: hold}))
            for _ in range(6):
                world.reconcile()
                pod.status.CopyFrom(world.status)
                details = next(each for each in world.recorder.details if each.container)
                stop = event("a", "no", "Killing", "Normal", **details._asdict())
                stop.last_timestamp.seconds = stopped_at
                verdict = diagnose(pod, snapshot_of([pod, stop], now=world.clock.now))
                assert not verdict.is_unwell, verdict
                state = pod.status.container_statuses[0].state
                verdicts[state.waiting.reason or state.terminated.exit_code] = verdict.label
                if state.HasField("terminated"):
                    # The stop of an earlier run is no excuse.
                    stop.last_timestamp.seconds = state.terminated.started_at.seconds - 1
                    assert diagnose(pod, snapshot_of([pod, stop], now=world.clock.now)).label == "Crashing"
    assert (verdicts["RestoringVolume"], verdicts[143], verdict.label) == ("Starting", "Starting", "Running")


def test_a_pod_whose_sandbox_keeps_dying_is_unwell():
    pod = made(Pod, "a", spec={"nodeName": "n1", "containers": [{"name": "app", "image": "shop:2"}]})
    with closing(NodeWithPod(pod)) as world:
        world.settle()
        for _ in range(2):
            world.runtime.lose_sandbox(world.runtime.running()[0].sandbox_id)
            world.settle_for(15)
        pod.status.CopyFrom(world.status)
    (status,) = pod.status.container_statuses
    assert (status.restart_count, status.ready) == (2, True)
    details = next(each for each in world.recorder.details if each.container)
    stop = event("a", "no", "Killing", "Normal", **details._asdict())
    stop.last_timestamp.CopyFrom(status.last_state.terminated.finished_at)
    assert diagnose(pod, snapshot_of([pod, stop], now=world.clock.now)).is_unwell
