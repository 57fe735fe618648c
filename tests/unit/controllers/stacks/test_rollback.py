"""An update that fails is taken back, once."""

from __future__ import annotations

import pytest

from h9s._pb import apps_pb2, core_pb2
from h9s.api.objects import new_controller_ref
from h9s.controllers.deployment import revisions
from h9s.controllers.stacks.rollback import decide

MESSAGES = {
    "ReplicaSetUpdated": 'ReplicaSet "{}" is progressing.',
    "NewReplicaSetAvailable": 'ReplicaSet "{}" has successfully progressed.',
    "ProgressDeadlineExceeded": 'ReplicaSet "{}" has timed out progressing.',
}


@pytest.mark.parametrize(
    ("reason", "crashes", "cause"),
    [
        ("ReplicaSetUpdated", True, "container web exited with code 3"),
        ("ProgressDeadlineExceeded", False, "its pods did not become ready in time"),
        ("ReplicaSetUpdated", False, ""),
        ("NewReplicaSetAvailable", True, ""),
    ],
)
def test_only_a_failure_during_the_update_restores_the_template(reason, crashes, cause):
    web, replica_sets = apps_pb2.Deployment(), []
    container = web.spec.template.spec.containers.add(name="web")
    for image in ("web:1", "web:2"):
        container.image = image
        replica_sets.append(revisions.new_replica_set(web))
        replica_sets[-1].metadata.uid = image
    message = MESSAGES[reason].format(replica_sets[1].metadata.name)
    web.status.conditions.add(type="Progressing", reason=reason, message=message)
    pod = core_pb2.Pod()
    pod.metadata.owner_references.append(new_controller_ref(replica_sets[1]))
    if crashes:
        pod.status.container_statuses.add(name="web").last_state.terminated.exit_code = 3
    written = [
        apps_pb2.Deployment.FromString(each.object.value)
        for each in decide(web, replica_sets, [pod]).operations
    ]
    assert [
        (each.spec.template.spec.containers[0].image, each.metadata.annotations["h9s.io/rollback"])
        for each in written
    ] == ([("web:1", f"done: {cause}")] if cause else [])


def failing_rollout(web, replica_sets):
    """Do what the Deployment controller does for the present template, and let its pod crash. Return the
    Deployment as the rollback leaves it."""
    new = revisions.find_new(web, replica_sets)
    if new is None:
        replica_sets.append(new := revisions.new_replica_set(web))
        new.metadata.uid = new.metadata.name
    if revisions.revision_of(new) != (last := max(map(revisions.revision_of, replica_sets))) or not last:
        new.metadata.annotations[revisions.REVISION_ANNOTATION] = str(last + 1)
    web.metadata.annotations[revisions.REVISION_ANNOTATION] = str(revisions.revision_of(new))
    del web.status.conditions[:]
    message = MESSAGES["ReplicaSetUpdated"].format(new.metadata.name)
    web.status.conditions.add(type="Progressing", reason="ReplicaSetUpdated", message=message)
    pod = core_pb2.Pod()
    pod.metadata.owner_references.append(new_controller_ref(new))
    pod.status.container_statuses.add(name="web").last_state.terminated.exit_code = 3
    for operation in decide(web, replica_sets, [pod]).operations:
        return apps_pb2.Deployment.FromString(operation.object.value)
    return web


def test_no_rollback_returns_to_a_version_that_was_rolled_back():
    replica_sets: list[apps_pb2.ReplicaSet] = []
    web, outcomes = apps_pb2.Deployment(), []
    web.spec.template.spec.containers.add(name="web")
    # The good version crashes too, on the data that the bad one has left.
    for image in ("web:good", "web:bad", "web:good", "web:worse", "web:good", "web:bad"):
        web.spec.template.spec.containers[0].image = image
        web = failing_rollout(web, replica_sets)
        outcomes.append(web.spec.template.spec.containers[0].image)
    assert outcomes == ["web:good"] * 6
