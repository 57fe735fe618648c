"""When the pods of a stack may be scheduled."""

from __future__ import annotations

import pytest

from h9s._pb import apps_pb2, batch_pb2, core_pb2
from h9s.api.objects import from_any
from h9s.api.stacks.stack_labels import COMPLETED, DEPENDS_ON, HEALTHY, SERVICE_LABEL, STARTED
from h9s.controllers.stacks.depends_on import ObservedStack, decide
from tests.builders.pods import pod


def service_pod(service: str, state: str = "", *, waits: str = "", owner: str = "") -> core_pb2.Pod:
    name = f"{service}-{state}"
    made = pod(name, "", containers=(), uid=name, labels={SERVICE_LABEL: service})
    made.metadata.owner_references.add(uid=owner or service, controller=True)
    if waits:
        made.metadata.annotations[DEPENDS_ON] = waits
        made.spec.scheduling_gates.add(name=DEPENDS_ON)
    if state in ("running", "ready", "leaving"):
        made.status.container_statuses.add().state.running.SetInParent()
        made.status.conditions.add(type="Ready", status=str(state != "running"))
    if state == "leaving":
        made.metadata.deletion_timestamp.seconds = 1
    return made


def job(condition: str, created: int = 0) -> batch_pb2.Job:
    made = batch_pb2.Job()
    made.metadata.name = "db-1"
    made.metadata.labels[SERVICE_LABEL] = "db"
    made.metadata.creation_timestamp.seconds = created
    made.status.conditions.add(type=condition, status="True")
    return made


def starts(*pods: core_pb2.Pod, deployments=(), jobs=()) -> bool:
    return bool(decide(ObservedStack(pods, deployments, jobs, {})).operations)


@pytest.mark.parametrize(
    ("state", "met"),
    [("pending", []), ("running", [STARTED]), ("ready", [STARTED, HEALTHY]), ("leaving", [])],
)
def test_each_condition_waits_for_its_state(state, met):
    conditions = (STARTED, HEALTHY, COMPLETED)
    assert [
        c for c in conditions if starts(service_pod("web", waits=f"db={c}"), service_pod("db", state))
    ] == met


def test_all_dependencies_must_be_met():
    web = service_pod("web", waits=f"cache={STARTED},db={HEALTHY}")
    assert not starts(web, service_pod("db", "ready"))
    assert starts(web, service_pod("db", "ready"), service_pod("cache", "running"))


def test_only_the_newest_job_counts():
    web = service_pod("web", waits=f"db={COMPLETED}")
    assert starts(web, jobs=[job("Failed"), job("Complete", 5)])
    assert not starts(web, jobs=[job("Complete"), job("Running", 5)])


def test_old_pods_do_not_stand_in_for_an_update_that_has_not_begun():
    pods = service_pod("web", waits=f"db={HEALTHY}"), service_pod("db", "ready")
    db = apps_pb2.Deployment()
    db.metadata.labels[SERVICE_LABEL] = "db"
    db.metadata.generation, db.status.observed_generation, db.status.updated_replicas = 2, 1, 1
    assert not starts(*pods, deployments=[db])
    db.status.observed_generation = 2
    assert starts(*pods, deployments=[db])


def test_a_replacement_does_not_wait_but_a_new_revision_does():
    lost = service_pod("web", "leaving")
    assert starts(lost, service_pod("web", waits=f"db={HEALTHY}"))
    assert not starts(lost, service_pod("web", waits=f"db={HEALTHY}", owner="next"))


def test_other_gates_stay():
    web = service_pod("web", waits=f"db={STARTED}")
    web.spec.scheduling_gates.add(name="example.com/other")
    (operation,) = decide(ObservedStack([web, service_pod("db", "running")], (), (), {})).operations
    written = from_any(operation.object)
    assert isinstance(written, core_pb2.Pod)
    assert [gate.name for gate in written.spec.scheduling_gates] == ["example.com/other"]


def test_a_pod_is_told_once_why_it_waits():
    web = service_pod("web", waits=f"db={COMPLETED}")
    (note,) = decide(ObservedStack([web], (), [job("Failed")], {})).event_notes
    assert note.message == "waits until the service db has completed, but its Job db-1 has failed"
    assert not decide(ObservedStack([web], (), [job("Failed")], {web.metadata.uid: note.message})).event_notes
