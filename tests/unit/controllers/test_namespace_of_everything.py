"""A namespace takes along whatever kind of object is in it."""

from __future__ import annotations

from typing import Any, cast

from h9s._pb import core_pb2, log_pb2
from h9s.api.kinds import KINDS, ApiObject
from h9s.api.objects import collection_prefix, decode, encode, object_key
from h9s.client.operations import delete
from h9s.controllers import namespace as controller
from tests.builders.metadata import namespace
from tests.unit.apiserver.support import CommitPath

NAMESPACED = [kind for kind in KINDS if kind.namespaced]


def content(world: CommitPath) -> list[ApiObject]:
    view = world.machine.view()
    return [
        decode(kind, found.value, found.mod_revision)
        for kind in NAMESPACED
        for found in view.scan(collection_prefix(kind, "shop"))
    ]


def test_objects_of_every_kind_are_deleted_before_their_namespace():
    world = CommitPath("default", "shop")
    transaction = log_pb2.Transaction()
    for kind in NAMESPACED:
        made = cast(Any, kind.message())
        made.metadata.name, made.metadata.namespace, made.metadata.uid = "thing", "shop", f"uid-{kind.kind}"
        transaction.mutations.add(key=object_key(kind, "shop", "thing"), value=encode(made))
    assert world.apply(transaction).failure is None
    world.commit(delete(namespace("shop")))
    assert len(content(world)) == len(NAMESPACED) + 1
    for _ in range(5):
        found = world.get(core_pb2.Namespace, "shop", "")
        if found is None:
            break
        decision = controller.decide(found, content(world), now=1)
        if decision.operations:
            world.commit(*decision.operations)
    assert world.get(core_pb2.Namespace, "shop", "") is None
    assert content(world) == []
