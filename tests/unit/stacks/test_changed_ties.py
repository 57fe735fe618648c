"""An update tells which services a host folder ties to another node. Their images are not pulled ahead."""

from __future__ import annotations

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.volumes import host_folders, storage
from h9s.stacks.members import Stack
from h9s.stacks.updating.update import Update

FOLDER = "/srv/shop"


def tie(node, apart=""):
    claim = PersistentVolumeClaim()
    claim.metadata.name = host_folders.claim_name(FOLDER)
    claim.metadata.annotations.update(
        {host_folders.FOLDER: FOLDER, storage.SELECTED_NODE: node, host_folders.APART: apart}
    )
    return claim


def app(path):
    workload = Deployment()
    workload.metadata.labels[SERVICE_LABEL] = "app"
    spec = workload.spec.template.spec
    spec.volumes.add(name="data").host_path.path = path
    spec.containers.add(name="app").volume_mounts.add(name="data", mount_path="/data")
    return workload


@pytest.mark.parametrize(
    ("step", "is_changed"),
    [
        (Step(Action.UPDATE, tie("n2"), before=tie("n1")), True),
        (Step(Action.UPDATE, tie("n1"), before=tie("n1", apart="app=n2")), True),
        (Step(Action.PRUNE, tie("n1"), before=tie("n1")), True),
        (Step(Action.UPDATE, tie("n1"), before=tie("n1", apart="other=n2")), False),
        (Step(Action.UNCHANGED, tie("n1"), before=tie("n1")), False),
        (Step(Action.CREATE, tie("n1")), False),
    ],
    ids=["moved", "joined", "ended", "another service joined", "unchanged", "new"],
)
def test_a_tie_changes_only_for_the_services_that_it_sends_elsewhere(step, is_changed):
    update = Update(Stack("shop", "shop"), [], [], [step], UpdatePolicy(), "Deploy", "alice")
    assert update.changes_tie_of(app(f"{FOLDER}/db")) == is_changed
    assert not update.changes_tie_of(app("/srv/blog"))
