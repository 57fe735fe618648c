"""Namespaces, old events, pods that have ended."""

from __future__ import annotations

import pytest

from h9s._pb import api_pb2, config_pb2, core_pb2, meta_pb2
from h9s.controllers import event_ttl, namespace, pod_gc, resource_quota, service_account
from h9s.controllers.decision import BATCH_SIZE, Decision
from h9s.controllers.manager import parse_seconds
from tests.builders.pods import pod

Op = api_pb2.Operation
NOW = 1_700_000_000


def deleted(decision: Decision) -> list[str]:
    return [op.key.name for op in decision.operations if op.verb == Op.DELETE]


def make_namespace() -> core_pb2.Namespace:
    found = core_pb2.Namespace(
        metadata=meta_pb2.ObjectMeta(name="shop"), spec=core_pb2.NamespaceSpec(finalizers=["kubernetes"])
    )
    found.metadata.deletion_timestamp.seconds = NOW
    return found


def shop_pod(name: str, *, created: int = 0, going: bool = False) -> core_pb2.Pod:
    return pod(name, "shop", uid=f"uid-{name}", created=created, deleted=NOW if going else None)


def test_the_content_of_a_namespace_is_deleted_first():
    decision = namespace.decide(make_namespace(), [shop_pod("a"), shop_pod("b", going=True)], now=NOW)
    assert deleted(decision) == ["a"]
    assert decision.requeue_after == 1.0


def test_a_namespace_waits_for_what_is_still_going():
    held = shop_pod("b", going=True)
    held.metadata.finalizers.append("example.org/hold")
    (operation,) = namespace.decide(make_namespace(), [held], now=NOW).operations
    told = core_pb2.Namespace.FromString(operation.object.value)
    assert [(each.type, each.status, each.message.partition(": ")[2]) for each in told.status.conditions] == [
        ("NamespaceContentRemaining", "True", "pods. has 1 resource instances"),
        ("NamespaceFinalizersRemaining", "True", "example.org/hold in 1 resource instances"),
    ]
    decision = namespace.decide(told, [held], now=NOW)
    assert decision == Decision(requeue_after=1.0)


def test_an_empty_namespace_loses_its_finalizer():
    (operation,) = namespace.decide(make_namespace(), [], now=NOW).operations
    assert operation.verb == Op.UPDATE
    assert not core_pb2.Namespace.FromString(operation.object.value).spec.finalizers


def test_a_namespace_without_the_finalizer_is_left_to_others():
    found = make_namespace()
    del found.spec.finalizers[:]
    assert namespace.decide(found, [], now=NOW) == Decision()


def test_commits_about_large_pods_stay_within_what_a_commit_may_take():
    large = [shop_pod(str(i)) for i in range(BATCH_SIZE)]
    for each in large:
        each.metadata.annotations["event_notes"] = "x" * 20_000
    decision = namespace.decide(make_namespace(), large, now=NOW)
    assert 10 < len(deleted(decision)) < 1_500_000 // 20_000
    assert decision.requeue_after == 0.0


def test_a_large_namespace_is_emptied_in_several_commits():
    decision = namespace.decide(make_namespace(), [shop_pod(str(i)) for i in range(BATCH_SIZE + 1)], now=NOW)
    assert len(deleted(decision)) == BATCH_SIZE
    assert decision.requeue_after == 0.0


def make_event(name: str, *, age: int) -> core_pb2.Event:
    event = core_pb2.Event(metadata=meta_pb2.ObjectMeta(name=name, namespace="shop", resource_version="7"))
    event.metadata.creation_timestamp.seconds = NOW - 1_000_000
    event.last_timestamp.seconds = NOW - age
    return event


def test_events_go_when_they_last_happened_too_long_ago():
    events = [make_event("old", age=61), make_event("young", age=59), make_event("ahead", age=-61)]
    decision = event_ttl.decide(events, now=NOW, ttl_seconds=60, requeue_after=9.0)
    assert deleted(decision) == ["old", "ahead"]
    assert decision.operations[0].preconditions.mod_revision == 7
    assert decision.requeue_after == 9.0


def test_an_event_without_a_last_time_counts_from_its_creation():
    event = make_event("old", age=0)
    event.ClearField("last_timestamp")
    assert deleted(event_ttl.decide([event], now=NOW, ttl_seconds=60, requeue_after=9.0)) == ["old"]


def test_very_many_old_events_are_looked_at_again_at_once():
    events = [make_event(str(index), age=99) for index in range(501)]
    decision = event_ttl.decide(events, now=NOW, ttl_seconds=60, requeue_after=9.0)
    assert len(deleted(decision)) == 500
    assert decision.requeue_after == 0.0
    assert decision.then is not None
    assert deleted(decision.then(())) == ["500"]


def test_events_are_not_listed_again_before_one_is_old():
    assert (
        event_ttl.decide([make_event("a", age=20)], now=NOW, ttl_seconds=60, requeue_after=9.0).requeue_after
        == 40
    )


def test_the_oldest_terminated_pods_are_deleted():
    ended = [shop_pod("c", created=3), shop_pod("a", created=1), shop_pod("b", created=2)]
    assert deleted(pod_gc.decide(ended, 1)) == ["a", "b"]
    assert deleted(pod_gc.decide(ended, 3)) == []


@pytest.mark.parametrize(
    ("text", "seconds"), [("5s", 5), ("500ms", 0.5), ("1.5m", 90), ("24h", 86400), ("7", 7)]
)
def test_durations_are_read_with_their_unit(text, seconds):
    assert parse_seconds(text) == seconds


@pytest.mark.parametrize("text", ["", "s", "5 parsecs", "-1s", "5s5"])
def test_what_is_no_duration_is_refused(text):
    with pytest.raises(ValueError, match="is not a duration"):
        parse_seconds(text)


class TestServiceAccounts:
    def test_a_namespace_without_the_default_account_gets_it(self):
        (operation,) = service_account.decide(core_pb2.Namespace(), None, name="shop").operations
        made = config_pb2.ServiceAccount.FromString(operation.object.value)
        assert operation.verb == Op.CREATE
        assert (made.metadata.namespace, made.metadata.name) == ("shop", "default")

    def test_a_namespace_with_the_account_or_being_deleted_gets_none(self):
        account = config_pb2.ServiceAccount()
        assert not service_account.decide(core_pb2.Namespace(), account, name="shop").operations
        assert not service_account.decide(make_namespace(), None, name="shop").operations
        assert not service_account.decide(None, None, name="shop").operations


class TestResourceQuotas:
    def quota(self) -> config_pb2.ResourceQuota:
        found = config_pb2.ResourceQuota(metadata=meta_pb2.ObjectMeta(name="q", namespace="shop"))
        found.spec.hard["pods"] = "1"
        return found

    def test_a_new_quota_is_counted(self):
        (operation,) = resource_quota.decide(self.quota(), due=False).operations
        assert operation.verb == Op.UPDATE_STATUS

    def test_a_counted_quota_is_recounted_only_when_due(self):
        found = self.quota()
        found.status.hard["pods"], found.status.used["pods"] = "1", "0"
        assert resource_quota.decide(found, due=False) == Decision(requeue_after=60.0)
        assert resource_quota.decide(found, due=True).operations

    def test_a_quota_with_new_limits_is_recounted(self):
        found = self.quota()
        found.status.hard["pods"], found.status.used["pods"] = "2", "0"
        assert resource_quota.decide(found, due=False).operations

    def test_a_quota_that_is_being_deleted_is_not_counted(self):
        found = self.quota()
        found.metadata.deletion_timestamp.seconds = NOW
        assert resource_quota.decide(found, due=True) == Decision()
