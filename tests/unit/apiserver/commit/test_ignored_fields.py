"""Fields without effect: warned of, told by an event, and refused where the caller is strict."""

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.apiserver.commit.context import Context, PreparedTransaction, Rejection
from h9s.apiserver.commit.transactions import build_transaction
from h9s.client.operations import create, update
from h9s.errors import InvalidError
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.support import ADMIN, FIXED_ROLES, NOW, SEED, Cluster, CommitPath, virtual


@pytest.fixture(autouse=True)
def host_users_do_nothing(monkeypatch):
    from h9s.api.manifests import unsupported_fields

    monkeypatch.setattr(
        unsupported_fields, "IGNORED", {"PodSpec.hostUsers": "why", "PodSpec.subdomain": "only one"}
    )
    monkeypatch.setattr(unsupported_fields, "HARMLESS", {})
    unsupported_fields._parts.cache_clear()
    yield
    unsupported_fields._parts.cache_clear()


def odd_pod(name="web", **metadata):
    odd = pod(name, **metadata)
    odd.spec.host_users = False
    return odd


def events(world):
    found = world.machine.view().scan("/core/Event/")
    return [core_pb2.Event.FromString(entry.value) for entry in found]


def warnings_of(decision):
    assert isinstance(decision, PreparedTransaction)
    return [(each.operation, each.path, each.message) for each in decision.warnings]


def test_a_create_is_warned_of_with_the_operation_that_it_is():
    decision = CommitPath().decide(create(pod("plain")), create(odd_pod()))
    assert warnings_of(decision) == [(1, "spec.hostUsers", "why")]


def test_the_event_counts_for_a_quota_that_need_not_have_room_for_it():
    world = CommitPath()
    limit = config_pb2.ResourceQuota(metadata=meta("quota", "default"))
    limit.spec.hard["count/events"] = "1"
    world.commit(create(limit))
    world.commit(create(odd_pod("a")))
    world.commit(create(odd_pod("b")))
    assert world.get(config_pb2.ResourceQuota, "quota").status.used["count/events"] == "2"


def test_the_event_of_an_update_is_not_beside_a_new_quota():
    world = CommitPath()
    changed = replica_set()
    world.commit(create(changed))
    changed.spec.template.spec.host_users = False
    late = world.decided(update(changed))
    limit = config_pb2.ResourceQuota(metadata=meta("quota", "default"))
    limit.spec.hard["count/events"] = "1"
    world.commit(create(limit))
    assert world.apply(late).failure is not None


def test_what_acts_is_not_warned_of():
    world = CommitPath()
    assert warnings_of(world.decide(create(pod()))) == []
    world.commit(create(pod()))
    assert events(world) == []


def test_an_event_in_the_same_transaction_tells_those_who_look_later():
    world = CommitPath()
    created = world.commit_one(create(odd_pod()))
    (event,) = events(world)
    assert (event.type, event.reason, event.count) == ("Warning", "NotActedOn", 1)
    assert event.involved_object.uid == created.metadata.uid
    assert event.metadata.namespace == "default"
    assert "spec.hostUsers: why" in event.message
    assert event.first_timestamp.seconds == NOW


def test_a_whole_kind_is_told_in_plain_words(monkeypatch):
    monkeypatch.setattr("h9s.api.manifests.unsupported_fields.IGNORED", {"Lease": "is only kept"})
    world = CommitPath()
    assert warnings_of(world.decide(create(lease()))) == [(0, "kind", "is only kept")]
    world.commit(create(lease()))
    (event,) = events(world)
    assert event.message == "Lease is only kept"
    context = Context(ADMIN, Timestamp(seconds=NOW), world.rng, SEED, FIXED_ROLES, strict=True)
    refusal = build_transaction([create(lease("other"))], world.machine.view(), context)
    assert isinstance(refusal, Rejection)
    assert refusal.error.message == "Lease 'other' is invalid: kind: a whole kind that is only kept"


def test_an_update_is_warned_of_what_is_new_in_it():
    world = CommitPath()
    created = world.commit_one(create(odd_pod(labels={"a": "1"})))
    created.metadata.labels["a"] = "2"
    assert warnings_of(world.decide(update(created))) == []
    world.commit(update(created))
    assert len(events(world)) == 1


def test_what_a_controller_makes_is_not_judged():
    owned = odd_pod()
    owned.metadata.owner_references.append(
        meta_pb2.OwnerReference(api_version="apps/v1", kind="ReplicaSet", name="w", uid="u", controller=True)
    )
    assert warnings_of(CommitPath().decide(create(owned))) == []


def test_strict_refuses_with_the_path():
    world = CommitPath()
    context = Context(ADMIN, Timestamp(seconds=NOW), world.rng, SEED, FIXED_ROLES, strict=True)
    refusal = build_transaction([create(odd_pod())], world.machine.view(), context)
    assert isinstance(refusal, Rejection)
    assert isinstance(refusal.error, InvalidError)
    assert refusal.error.field_errors[0].path == "spec.hostUsers"
    assert warnings_of(build_transaction([create(pod())], world.machine.view(), context)) == []


def test_strict_refuses_an_update_of_what_was_accepted_before():
    world = CommitPath()
    created = world.commit_one(create(odd_pod()))
    context = Context(ADMIN, Timestamp(seconds=NOW), world.rng, SEED, FIXED_ROLES, strict=True)
    assert isinstance(build_transaction([update(created)], world.machine.view(), context), Rejection)


@virtual
async def test_the_answer_of_a_commit_has_the_warnings():
    cluster = await Cluster.with_default_namespace()
    for dry_run in (True, False):
        response = await cluster.send(cluster.request(create(odd_pod()), dry_run=dry_run))
        (warning,) = response.warnings
        assert (warning.operation, warning.path, warning.message) == (0, "spec.hostUsers", "why")


@virtual
async def test_an_answer_that_is_given_again_warns_again():
    cluster = await Cluster.with_default_namespace()
    request = cluster.request(create(odd_pod()))
    first = await cluster.send(request)
    again = await cluster.send(request)
    assert again.replayed
    assert list(again.warnings) == list(first.warnings) != []
