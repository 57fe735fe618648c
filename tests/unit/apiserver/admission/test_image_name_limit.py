"""The name of an image has a limit, which spares the objects that earlier versions have stored."""

from __future__ import annotations

import pytest

from h9s.client import operations
from h9s.errors import InvalidError
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.support import CommitPath

LONGEST = "a" * 4096


def test_a_longer_name_is_refused_in_pods_templates_and_updates():
    world = CommitPath()
    fitting, with_init, workload = pod(), pod("other"), replica_set()
    fitting.spec.containers[0].image = LONGEST
    changed = world.commit_one(operations.create(fitting))
    changed.spec.containers[0].image += "a"
    with_init.spec.init_containers.add(name="init", image=LONGEST + "a")
    workload.spec.template.spec.containers[0].image = LONGEST + "a"
    for operation in (operations.update(changed), operations.create(with_init), operations.create(workload)):
        with pytest.raises(InvalidError, match="image: too long: must have at most 4,096 characters"):
            world.commit(operation)


def test_a_stored_workload_with_a_longer_name_can_still_be_scaled(monkeypatch):
    world, workload = CommitPath(), replica_set()
    workload.spec.template.spec.containers[0].image = LONGEST + "a"
    with monkeypatch.context() as earlier:
        earlier.setattr("h9s.api.rules.containers.MAX_NAME_LENGTH", 10_000)
        stored = world.commit_one(operations.create(workload))
    stored.spec.replicas = 0
    assert world.commit_one(operations.update(stored)).spec.replicas == 0
