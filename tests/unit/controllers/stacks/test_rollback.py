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
