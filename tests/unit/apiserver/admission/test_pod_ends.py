"""Who may say that a pod has ended, and which deletions wait for that."""

from __future__ import annotations

import pytest

from h9s.api.workloads.single_pods import POD_NAME_LABEL, WRITER_LABEL
from h9s.client.operations import create, delete, evict, update_status
from h9s.errors import RefusedError
from h9s.kubelet.containers.container_config import grace_seconds
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.unit.apiserver.support import ADMIN, NODE_1, CommitPath

SINGLE = [{POD_NAME_LABEL: "web"}, {f"{WRITER_LABEL}data": "only"}]


@pytest.fixture
def world():
    world, machine = CommitPath(), node()
    machine.status.node_info.kubelet_version = "v1"
    world.commit(create(machine))
    return world


def report(world, phase, caller):
    found = world.get(pod())
    found.status.phase = phase
    world.commit(update_status(found), caller=caller)


@pytest.mark.parametrize("labels", SINGLE)
def test_only_its_node_ends_a_pod_that_runs_once_and_nobody_revives_it(world, labels):
    world.commit(create(pod(node="n1", labels=labels)))
    report(world, "Running", ADMIN)
    for phase in ("Failed", "Succeeded"):
        with pytest.raises(RefusedError, match="only node n1 can report that it has terminated"):
            report(world, phase, ADMIN)
    report(world, "Failed", NODE_1)
    for caller in (ADMIN, NODE_1):
        with pytest.raises(RefusedError, match="its phase is final"):
            report(world, "Running", caller)


def test_the_phase_of_other_pods_stays_free(world):
    world.commit(create(pod(node="n1")))
    report(world, "Failed", ADMIN)
    assert world.get(pod()).status.phase == "Failed"


@pytest.mark.parametrize("labels", SINGLE)
@pytest.mark.parametrize(
    ("own", "asked", "killed_after"), [(0, None, 0), (0, 0, 0), (30, 0, 1), (-5, None, 1)]
)
def test_a_period_of_zero_waits_for_the_node_unless_a_deletion_asks_for_it(
    world, labels, own, asked, killed_after
):
    made = world.commit_one(create(pod(node="n1", grace=own, labels=labels)))
    world.commit(evict(made, grace_period_seconds=asked), delete(made))
    assert grace_seconds(world.get(made)) == killed_after
    world.commit(delete(made, grace_period_seconds=0))
    assert world.get(made) is None


def test_a_pod_that_nothing_replaces_goes_at_once_as_in_kubernetes(world):
    made = world.commit_one(create(pod(node="n1", grace=0)))
    world.commit(delete(made))
    assert world.get(made) is None
