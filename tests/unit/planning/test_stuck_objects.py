"""No single object makes a plan fail."""

from __future__ import annotations

import pytest

from h9s.api import defaults
from h9s.controllers.deployment.controller import DeploymentController
from h9s.controllers.disruption import DisruptionController
from h9s.controllers.volumes.classes import local_path_class
from h9s.errors import ForbiddenError
from h9s.presentation.plans import sentence
from tests.sim.planning import budget, make, said, workload
from tests.unit.planning.three_servers import plan, server_node

STORAGE = "local-path.storageclass.storage.k8s.io/requests.storage"
HARD = f"hard: {{{STORAGE}: 1Mi}}"
QUOTA = make("v1 ResourceQuota", "small", f"spec: {{{HARD}}}, status: {{{HARD}, used: {{{STORAGE}: '0'}}}}")
CLAIM = make(
    "v1 PersistentVolumeClaim",
    "big",
    "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
)


def stored(*objects):
    found = [
        server_node(1),
        server_node(2),
        server_node(3),
        local_path_class(),
        *(type(it).FromString(it.SerializeToString()) for it in objects),
    ]
    for number, each in enumerate(found):
        each.metadata.uid = f"uid-{number}"
        defaults.set_defaults(each)
    return found


def stuck_beside_a_new_workload(*objects):
    found = plan(stored(*objects), workload("web", 3))
    assert [each.fate for each in found.change.pods] == ["Starts"] * 3
    assert len(found.losses) == 3
    assert not any("web" in said(each) for each in found.losses)
    return sorted(map(sentence, found.stuck))


def test_a_new_claim_gets_the_default_class_and_meets_its_quota():
    with pytest.raises(
        ForbiddenError, match='PersistentVolumeClaim "big" is forbidden: resource quota "small"'
    ):
        plan(stored(QUOTA), CLAIM)


def test_an_older_claim_over_that_quota_is_named_with_its_pod():
    pod = workload("big", kind="Pod", pod="volumes: [{name: v, persistentVolumeClaim: {claimName: big}}]")
    assert [
        each.partition(" would be exceeded")[0] for each in stuck_beside_a_new_workload(QUOTA, CLAIM, pod)
    ] == [
        f'{kind}/big in default stays as it is: resource quota "small"'
        for kind in ("persistentvolumeclaim", "pod")
    ]


def test_a_workload_of_a_million_pods_is_not_played_to_its_end():
    (named,) = stuck_beside_a_new_workload(workload("huge", 1_000_000, "9", kind="ReplicaSet"))
    assert named.startswith("replicaset/huge in default stays as it is: it requests 1,000,000 pods")


@pytest.mark.parametrize(
    ("controller", "obj"),
    [(DeploymentController, workload("odd")), (DisruptionController, budget("odd", "minAvailable: 1"))],
)
def test_an_object_that_its_controller_fails_on_is_named(monkeypatch, controller, obj):
    real = controller.decide

    async def decide(self, key):
        if key[1] == "odd":
            raise ValueError("too odd")
        return await real(self, key)

    monkeypatch.setattr(controller, "decide", decide)
    (named,) = stuck_beside_a_new_workload(obj)
    assert named.endswith("/odd in default stays as it is: ValueError('too odd')")
