"""What a confined namespace may not share with others: their networks, and the cluster's docker.sock."""

from __future__ import annotations

from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.api.stacks.shared_networks import allowed_networks
from h9s.client import operations
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.metadata import namespace
from tests.builders.pods import pod
from tests.unit.apiserver.confined import LIST, confined, cron_job, deployment, member, on
from tests.unit.apiserver.support import CommitPath


def world_with(listed=None):
    world = CommitPath("bank")
    world.commit(operations.create(confined(listed)))
    return world


def warnings_of(world, operation):
    decided: Any = world.decide(operation)
    world.commit(operation)
    return [each.message for each in decided.warnings]


@pytest.mark.parametrize("joining", [member, deployment, cron_job])
def test_only_listed_networks_can_be_joined_and_the_refusal_keeps_the_list(joining):
    with pytest.raises(ForbiddenError, match="the shared network backend is not listed"):
        world_with().commit(operations.create(joining("backend")))

    world = world_with("mail, traefik_default")
    with pytest.raises(ForbiddenError) as refusal:
        world.commit(operations.create(joining("mail", "backend")))
    command = f"howbectl annotate namespace default --overwrite {LIST}=mail,traefik_default,backend"
    assert f"`{command}`" in refusal.value.message
    world.commit(operations.create(joining("mail", "traefik-default")))


def test_a_label_cannot_be_added_later():
    world = world_with()
    stored, workload = world.commit(operations.create(member()), operations.create(deployment()))
    stored.metadata.labels.update(on("backend"))
    workload.spec.template.metadata.labels.update(on("backend"))
    with_status = operations.update_status(stored)
    with_status.with_metadata = True
    for operation in (operations.update(stored), with_status, operations.update(workload)):
        with pytest.raises(ForbiddenError, match="backend is not listed"):
            world.commit(operation)


def test_a_namespace_that_is_not_confined_joins_any_network():
    world = CommitPath("bank")
    world.commit(operations.create(namespace("default", annotations={LIST: "mail"})))
    assert warnings_of(world, operations.create(member("backend"))) == []


@pytest.mark.parametrize("before", [confined("backend"), namespace("default", annotations={LIST: "backend"})])
def test_an_update_without_the_list_keeps_it_and_says_how_to_empty_it(before):
    world = CommitPath("bank")
    world.commit(operations.create(before))
    world.commit(operations.create(member("backend")))
    (warning,) = warnings_of(world, operations.update(confined()))
    assert warning.endswith(f"`howbectl annotate namespace default --overwrite {LIST}=`")
    assert world.get(core_pb2.Namespace, "default").metadata.annotations[LIST] == "backend"


def test_an_update_without_the_list_gets_no_warning_if_the_list_is_empty():
    assert warnings_of(world_with(), operations.update(confined())) == []


@pytest.mark.parametrize(
    ("before", "after"), [(namespace("default"), confined()), (confined("backend"), confined(""))]
)
def test_what_loses_its_network_is_named_and_can_still_be_changed(before, after):
    world = CommitPath("bank")
    world.commit(operations.create(before))
    old_pod, workload = world.commit(
        operations.create(member("backend")), operations.create(deployment("backend"))
    )

    warnings = warnings_of(world, operations.update(after))
    assert [each.partition(" is not listed")[0] for each in warnings] == [
        f'existing {kind} "web" violates h9s.io/confined: the shared network backend'
        for kind in ("pod", "deployment")
    ]
    assert allowed_networks(world.get(core_pb2.Namespace, "default").metadata) == frozenset()

    old_pod.metadata.labels["note"] = "old"
    workload.spec.replicas = 2
    world.commit(operations.update(old_pod))
    (warning,) = warnings_of(world, operations.update(workload))
    assert warning.startswith("would violate h9s.io/confined: the shared network backend")
    with pytest.raises(ForbiddenError):
        world.commit(operations.create(member("backend", name="replacement")))


@pytest.mark.parametrize("listed", ["*", "a;b", "shared-network.h9s.io/backend"])
def test_a_list_has_only_names(listed):
    with pytest.raises(InvalidError, match="must be names of networks"):
        world_with(listed)


@pytest.mark.parametrize("key", ["h9s.io/docker-socket", "main.container.h9s.io/docker-socket"])
def test_a_pod_cannot_ask_for_the_docker_socket_at_its_creation_or_later(key):
    world = world_with()
    later = world.commit_one(operations.create(pod("later")))
    new = pod("new")
    for each, write in ((new, operations.create), (later, operations.update)):
        each.metadata.annotations[key] = "/docker.sock"
        with pytest.raises(ForbiddenError, match=f'annotation "{key}" must not be set'):
            world.commit(write(each))
