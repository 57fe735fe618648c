"""Whoever confines a namespace is told of everything in it that would stop working."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.docker_view_pb2 import ServiceDescription, StackOptions, StackRecord
from h9s.api.stacks import docker_view
from h9s.apiserver.commit.context import Context
from h9s.apiserver.commit.transactions import build_transaction
from h9s.client import operations
from tests.builders.metadata import meta, namespace
from tests.builders.workloads import replica_set
from tests.unit.apiserver.support import ADMIN, FIXED_ROLES, SEED, CommitPath

OF_SHOP = {"h9s.io/stack": "shop"}


def confining():
    return operations.update(namespace("default", labels={"h9s.io/confined": "true"}))


def warnings_of_confining(world: CommitPath, *, dry_run: bool = False) -> list[str]:
    context = Context(ADMIN, Timestamp(seconds=world.now), world.rng, SEED, FIXED_ROLES, dry_run=dry_run)
    decided: Any = build_transaction([confining()], world.machine.view(), context)
    return [each.message for each in decided.warnings]


def world_with(obj) -> CommitPath:
    world = CommitPath()
    world.commit(operations.create(obj))
    return world


def workload_with_host_folder():
    workload = replica_set()
    workload.spec.template.spec.volumes.add(name="data").host_path.path = "/srv/shop"
    return workload


def test_a_workload_without_pods_is_named_with_its_host_folders():
    (warning,) = warnings_of_confining(world_with(workload_with_host_folder()))
    assert warning.endswith(
        'violates h9s.io/confined: it mounts /srv/shop from the machine; hostPath volumes (volume "data")'
    )
    assert warnings_of_confining(world_with(replica_set())) == []


def test_only_a_dry_run_repeats_the_warnings_for_a_namespace_that_is_confined_already():
    world = world_with(workload_with_host_folder())
    first = warnings_of_confining(world)
    world.commit(confining())
    assert warnings_of_confining(world) == []
    assert warnings_of_confining(world, dry_run=True) == first


@pytest.mark.parametrize(
    ("routing", "origin", "is_named"),
    [("proxy", "default", True), ("ingress", "default", False), ("proxy", "original", False)],
)
def test_a_stack_that_traefik_routes_is_named(routing, origin, is_named):
    record = docker_view.to_text(StackRecord(namespace=origin, options=StackOptions(routing=routing)))
    metadata = meta(docker_view.record_name("shop"), "default", labels=OF_SHOP)
    world = world_with(ConfigMap(metadata=metadata, data={docker_view.RECORD_KEY: record}))
    warning = (
        'existing stack "shop" would get no requests from Traefik, which does not see a confined namespace'
    )
    assert warnings_of_confining(world) == ([warning] if is_named else [])


@pytest.mark.parametrize(("label", "is_named"), [("caddy", True), ("team", False)])
def test_a_stack_that_caddy_routes_is_named(label, is_named):
    description = docker_view.to_text(ServiceDescription(namespace="default", labels={label: "a.test"}))
    metadata = meta(docker_view.description_name("web"), "default", labels=OF_SHOP)
    world = world_with(Secret(metadata=metadata, data={docker_view.DESCRIPTION_KEY: description.encode()}))
    warning = (
        'existing stack "shop" would get no requests from Caddy, which does not see a confined namespace'
    )
    assert warnings_of_confining(world) == ([warning] if is_named else [])
