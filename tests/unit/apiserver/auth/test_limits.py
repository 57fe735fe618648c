"""Permissions that a direct caller must not get around, and bounds on what a user's input costs."""

from __future__ import annotations

import asyncio
import tracemalloc

import pytest

from h9s._pb import api_pb2, config_pb2, core_pb2
from h9s.api.kinds import custom_kind
from h9s.apiserver.commit.transactions import needs_pauses
from h9s.apiserver.rpc.commit_stream import CommitStreamSession
from h9s.client.operations import check, create, delete, update, update_owners
from h9s.errors import ConflictError, ForbiddenError, InvalidError, NotLeaderError
from tests.builders.access import binding, granted, role, rule
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.auth.roles import ALICE, WRITES_ROLES, asks, cluster_with
from tests.unit.apiserver.support import virtual


@virtual
async def test_an_update_of_a_pod_needs_the_subresources_that_it_changes():
    cluster, _ = await cluster_with(pod("web"), *granted(rule("update", "pods")))
    labelled = cluster.get(pod("web"))
    labelled.metadata.labels["a"] = "b"
    await cluster.commit(update(labelled), caller=ALICE)
    bound, debugged = cluster.get(pod("web")), cluster.get(pod("web"))
    bound.spec.node_name = "n1"
    debugged.spec.ephemeral_containers.add(name="shell", image="busybox")
    for changed, needed in ((bound, 'create resource "pods/binding"'), (debugged, "ephemeralcontainers")):
        with pytest.raises(ForbiddenError, match=needed):
            await cluster.commit(update(changed), caller=ALICE)
    await cluster.commit(*map(create, granted(rule("update", "pods/ephemeralcontainers"), name="more")))
    await cluster.commit(update(debugged), caller=ALICE)


@virtual
async def test_an_update_of_a_namespace_does_not_finalize_it():
    cluster, _ = await cluster_with(namespace("team"), *granted(rule("update", "namespaces"), ns=""))
    await cluster.commit(update(namespace("team")), caller=ALICE)
    await cluster.commit(delete(core_pb2.Namespace, "team"))
    ending = cluster.get(namespace("team"))
    ending.spec.ClearField("finalizers")
    with pytest.raises(ForbiddenError, match='update resource "namespaces/finalize"'):
        await cluster.commit(update(ending), caller=ALICE)


@virtual
async def test_a_binding_only_binds_a_pod_that_has_no_node():
    cluster, _ = await cluster_with(pod("web"), *granted(rule("create", "pods/binding")))

    async def bind(node_name):
        changed = cluster.get(pod("web"))
        changed.spec.node_name = changed.metadata.annotations["note"] = node_name
        operation = update(changed)
        operation.subresource = "binding"
        await cluster.commit(operation, caller=ALICE)

    with pytest.raises(InvalidError, match="gives a node to a pod that has none"):
        await bind("")
    await bind("n1")
    with pytest.raises(InvalidError, match="gives a node to a pod that has none"):
        await bind("n1")


@virtual
async def test_a_binding_of_an_old_revision_is_a_conflict():
    cluster, _ = await cluster_with(pod("web"))
    operation = update(pod("web"))
    operation.subresource, operation.preconditions.mod_revision = "binding", 1
    with pytest.raises(ConflictError):
        await cluster.commit(operation)


@virtual
async def test_a_change_of_owners_does_not_pass_for_a_subresource_with_webhooks():
    cluster, _ = await cluster_with(replica_set(), *granted(rule("patch", "replicasets", "apps")))
    changed = cluster.get(replica_set())
    changed.metadata.finalizers.append("example.com/x")
    operation = update_owners(changed)
    operation.subresource = "scale"
    with pytest.raises(InvalidError, match="cannot change other fields"):
        await cluster.commit(operation, caller=ALICE)


@virtual
async def test_a_repeated_commit_shows_nothing_of_an_earlier_namespace():
    theirs = config_pb2.ConfigMap(metadata=meta("theirs", "team"), data={"password": "hunter2"})
    cluster, _ = await cluster_with(namespace("team"), theirs, *granted(rule("create", "pods")))
    request = cluster.request(create(pod("web")))
    await cluster.send(request, caller=ALICE)
    await cluster.commit(delete(config_pb2.ConfigMap, "theirs", "team"))
    await cluster.commit(delete(config_pb2.ServiceAccount, "default", "team"))
    await cluster.commit(delete(core_pb2.Namespace, "team"))
    ending = cluster.get(namespace("team"))
    ending.spec.ClearField("finalizers")
    await cluster.commit(update(ending))
    await cluster.commit(*map(create, [namespace("team"), *granted(rule("get", "configmaps"), ns="team")]))
    request.operations[0].CopyFrom(check(config_pb2.ConfigMap, "theirs", "team"))
    replay = await cluster.send(request, caller=ALICE)
    assert replay.replayed
    assert b"hunter2" not in replay.SerializeToString()


@virtual
async def test_a_user_with_many_rules_gets_fewer_comparisons_but_can_pass_its_own_rules_on():
    held = [rule("get list", "pods", names=f"p{number}") for number in range(500)]
    narrower = [rule("get", "pods", names=f"p{number}") for number in range(500)]
    cluster, _ = await cluster_with(*granted(WRITES_ROLES, *held))
    with pytest.raises(ForbiddenError, match="more than 199 combinations"):
        await cluster.commit(create(role("all", *narrower)), caller=ALICE)
    await cluster.commit(create(role("part", *narrower[:100])), caller=ALICE)
    await cluster.commit(create(binding("bob", "granted", subject="User/bob")), caller=ALICE)


def test_a_commit_of_many_bindings_is_built_with_pauses():
    assert needs_pauses([create(binding(f"b{number}", "large")) for number in range(3)], has_calls=False)


@virtual
async def test_long_texts_of_a_user_are_not_kept():
    _, authorizer = await cluster_with(*granted(rule("get", "pods")))
    tracemalloc.start()
    try:
        for number in range(20):
            long = f"{number}.{'x' * 100_000}"
            assert not authorizer.allows(ALICE, asks("get", "pods", ns=long))
            assert not authorizer.allows(ALICE, asks("get", f"pods/{long}"))
            with pytest.raises(InvalidError, match="too long"):
                custom_kind(long, "v1", "Widget", "", True)
        kept, _peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept < 1_000_000


@virtual
async def test_a_replica_that_has_lost_the_lead_tells_a_user_at_once(monkeypatch):
    cluster, _ = await cluster_with()
    follower = cluster.store.leadership()._replace(role="follower", ready=False)
    monkeypatch.setattr(cluster.store, "leadership", lambda: follower)
    answers = []

    async def without_majority(user):
        await asyncio.sleep(5)
        return user

    async def requests():
        item = api_pb2.CommitStreamRequest.Item(tag=1, commit=cluster.request(create(pod("web"))))
        yield api_pb2.CommitStreamRequest(items=[item])

    async def write(response):
        answers.extend(response.items)

    session = CommitStreamSession(cluster.committer, ALICE, timeout=10, authenticate=without_majority)
    await asyncio.wait_for(session.run(requests(), write), 1)
    assert [each.error.reason for each in answers] == [NotLeaderError.reason]
