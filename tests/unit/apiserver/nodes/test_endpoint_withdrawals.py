"""A pod is told to stop once nobody leads traffic to it any more."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import services_pb2
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, SERVICE_PROXY_READY
from h9s.apiserver.nodes.endpoint_withdrawals import EndpointWithdrawals
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor
from h9s.client.operations import create, delete, update, update_status
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import NotLeaderError
from h9s.monitoring.metrics import REGISTRY
from h9s.store.protocol import Leadership
from h9s.testing.virtual_loop import run_virtual
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.unit.apiserver.support import Cluster

LEADER = Leadership("r1", "leader", "r1", "10.0.0.1:7400", 3, ready=True)
FOLLOWER = Leadership("r1", "follower", "r2", "10.0.0.2:7400", 2, ready=False)


def slice_of(ready=(), unready=(), terminating=(), *, name="web-1") -> services_pb2.EndpointSlice:
    made = services_pb2.EndpointSlice(metadata=meta(name, "default"), address_type="IPv4")
    for uids, conditions in (
        (ready, {"ready": True}),
        (unready, {"ready": False}),
        (terminating, {"ready": True, "terminating": True}),
    ):
        for uid in uids:
            endpoint = made.endpoints.add(addresses=["10.0.0.1"])
            endpoint.target_ref.uid = uid
            for condition, value in conditions.items():
                setattr(endpoint.conditions, condition, value)
    return made


def is_withdrawn(tracker: EndpointWithdrawals, uid: str, *, now: float = 10.0) -> bool:
    return uid in tracker.withdrawn([uid], now=now)


class TestWithdrawals:
    def test_a_pod_that_no_slice_has_is_withdrawn_at_once(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.reset_proxies(now=0)
        tracker.report("n1", 0, now=0)
        assert tracker.withdrawn(["a"], now=0) == {"a": 0}

    def test_a_pod_that_is_ready_somewhere_is_not(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.update_slice("s1", slice_of(ready=["a"]), 1)
        tracker.update_slice("s2", slice_of(ready=["a"]), 2)
        tracker.update_slice("s1", slice_of(unready=["a"]), 3)
        assert not is_withdrawn(tracker, "a")
        tracker.update_slice("s2", None, 4)
        assert tracker.withdrawn(["a"], now=10) == {"a": 4}

    def test_every_proxy_has_to_have_applied_it(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.update_slice("s1", slice_of(ready=["a"]), 1)
        tracker.update_slice("s1", slice_of(unready=["a"]), 5)
        tracker.report("n1", 5, now=10)
        tracker.report("n2", 4, now=10)
        assert not is_withdrawn(tracker, "a")
        tracker.report("n2", 6, now=10.1)
        assert is_withdrawn(tracker, "a", now=10.1)

    def test_later_changes_of_its_slice_do_not_hold_it_up(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.update_slice("s1", slice_of(ready=["a", "b"]), 1)
        tracker.update_slice("s1", slice_of(ready=["b"], unready=["a"]), 5)
        tracker.update_slice("s1", slice_of(unready=["a", "b"]), 9)
        tracker.report("n1", 6, now=10)
        assert tracker.withdrawn(["a", "b"], now=10) == {"a": 5}

    def test_a_silent_proxy_counts_for_a_while_only(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.update_slice("s1", slice_of(ready=["a"]), 1)
        tracker.update_slice("s1", slice_of(), 5)
        tracker.report("n1", 4, now=10)
        assert not is_withdrawn(tracker, "a", now=11.9)
        assert tracker.next_change(now=11.9) == 12
        assert is_withdrawn(tracker, "a", now=12)
        assert tracker.next_change(now=12) is None

    def test_a_new_leader_waits_for_proxies_to_report(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.replace_slices([("s1", slice_of(unready=["a"]), 5)])
        tracker.reset_proxies(now=10)
        assert not is_withdrawn(tracker, "a", now=11)
        assert is_withdrawn(tracker, "other", now=11)
        assert tracker.next_change(now=11) == 12
        tracker.report("n1", 4, now=11.9)
        assert not is_withdrawn(tracker, "a", now=12)
        tracker.report("n1", 5, now=12)
        assert is_withdrawn(tracker, "a", now=12)

    def test_a_pod_is_withdrawn_where_readiness_does_not_matter(self):
        tracker = EndpointWithdrawals(silence_seconds=2)
        tracker.update_slice("s1", slice_of(ready=["a"]), 1)
        tracker.update_slice("s1", slice_of(terminating=["a"]), 2)
        assert is_withdrawn(tracker, "a")


UID = st.sampled_from("abc")
SLICE = st.tuples(st.sets(UID), st.sets(UID))
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("slice"), st.sampled_from(["s1", "s2"]), st.none() | SLICE),
        st.tuples(st.just("report"), st.sampled_from(["p1", "p2"]), st.integers(0, 4)),
        st.tuples(st.just("pass"), st.sampled_from([0.5, 3.0]), st.none()),
    ),
    max_size=30,
)


@settings(max_examples=300)
@given(STEPS)
def test_withdrawn_is_who_nobody_that_counts_may_still_lead_traffic_to(steps):
    """Against a model that keeps the whole past of the slices, and what each proxy has seen of it."""
    tracker = EndpointWithdrawals(silence_seconds=2)
    past: list[dict[str, frozenset[str]]] = [{}]
    proxies: dict[str, tuple[int, float]] = {}
    now = 0.0
    for step, name, argument in steps:
        if step == "slice":
            ready, unready = argument or (set(), set())
            current = None if argument is None else slice_of(ready, unready - ready)
            tracker.update_slice(name, current, len(past))
            past.append({**past[-1], name: frozenset(ready)})
        elif step == "report":
            applied = max(0, len(past) - 1 - argument)
            proxies[name] = (applied, now)
            tracker.report(name, applied, now=now)
        else:
            now += name
        counting = [applied for applied, heard_at in proxies.values() if now < heard_at + 2]
        expected = set()
        for uid in "abc":
            holders = [any(uid in ready for ready in state.values()) for state in past]
            last = max((at for at, held in enumerate(holders) if held), default=None)
            if last is None or (not holders[-1] and all(applied > last for applied in counting)):
                expected.add(uid)
        assert set(tracker.withdrawn("abc", now=now)) == expected


def monitored(test):
    """Run a test with a cluster of one and a monitor that runs."""

    async def run():
        cluster = await Cluster.with_default_namespace()
        monitor = ProxyMonitor(cluster.store, clock=cluster.clock, silence_seconds=2.0)
        running = asyncio.create_task(monitor.run())
        monitor.require_leader()
        await asyncio.sleep(2)
        await test(cluster, monitor)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    def run_test():
        run_virtual(run)

    run_test.__name__ = test.__name__
    return run_test


async def settled(task: asyncio.Task[int]) -> bool:
    """Whether it is done after a moment that is too short for anything to be polled."""
    await asyncio.sleep(0.001)
    return task.done()


@monitored
async def test_a_pod_without_a_slice_is_withdrawn_at_once(cluster, monitor):
    monitor.report("n1", 0)
    assert await monitor.wait_until_withdrawn("a") == cluster.store.revision


@monitored
async def test_other_proxies_count_where_they_watch_and_a_little_longer(cluster, monitor):
    def lags():
        return [monitor.lag_of_other_proxies(namespace) for namespace in ("shop", "bank")]

    assert lags() == [0, 0]
    monitor.note_other_proxies(["shop"])
    await asyncio.sleep(4)
    # Another gateway has no such watch.
    monitor.note_other_proxies([])
    assert lags() == [4, 0]
    await asyncio.sleep(2)
    assert lags() == [0, 0]
    monitor.note_other_proxies([""])
    assert lags() == [4, 4]


@monitored
async def test_the_answer_comes_with_the_last_proxy(cluster, monitor):
    await cluster.commit(create(slice_of(ready=["a"])))
    monitor.report("n1", cluster.store.revision)
    question = asyncio.create_task(monitor.wait_until_withdrawn("a"))
    assert not await settled(question)
    await cluster.commit(update(slice_of(unready=["a"])))
    revision = cluster.store.revision
    await cluster.commit(create(lease()))
    assert not await settled(question)
    monitor.report("n1", revision)
    assert await settled(question)
    assert await question == revision


@monitored
async def test_without_proxies_the_slice_alone_counts(cluster, monitor):
    await cluster.commit(create(slice_of(ready=["a"])))
    question = asyncio.create_task(monitor.wait_until_withdrawn("a"))
    assert not await settled(question)
    await cluster.commit(delete(services_pb2.EndpointSlice, "web-1", "default"))
    assert await settled(question)


@monitored
async def test_a_proxy_that_has_died_does_not_hold_a_pod_for_long(cluster, monitor):
    await cluster.commit(create(slice_of(ready=["a"])))
    monitor.report("n1", cluster.store.revision)
    await cluster.commit(update(slice_of(unready=["a"])))
    began = cluster.clock.monotonic()
    await monitor.wait_until_withdrawn("a")
    assert cluster.clock.monotonic() - began == pytest.approx(2.0)


@monitored
async def test_the_metric_counts_who_is_heard_of(cluster, monitor):
    monitor.report("n1", 0)
    monitor.report("n2", 0)
    assert REGISTRY.get_sample_value("h9s_apiserver_proxies") == 2
    await asyncio.sleep(3)
    await cluster.commit(create(lease()))
    await asyncio.sleep(0.001)
    assert REGISTRY.get_sample_value("h9s_apiserver_proxies") == 0


@monitored
async def test_whoever_loses_the_leadership_sends_everybody_on(cluster, monitor):
    await cluster.commit(create(slice_of(ready=["a"])))
    question = asyncio.create_task(monitor.wait_until_withdrawn("a"))
    assert not await settled(question)
    cluster.store.set_leadership(FOLLOWER)
    with pytest.raises(NotLeaderError) as caught:
        await question
    assert caught.value.leader_address == "10.0.0.2:7400"
    with pytest.raises(NotLeaderError):
        monitor.report("n1", 1)
    with pytest.raises(NotLeaderError):
        await monitor.wait_until_withdrawn("a")


@monitored
async def test_whoever_begins_to_lead_gives_proxies_time_to_report(cluster, monitor):
    await cluster.commit(create(slice_of(ready=["a"])))
    await cluster.commit(update(slice_of(unready=["a"])))
    cluster.store.set_leadership(FOLLOWER)
    cluster.store.set_leadership(LEADER)
    question = asyncio.create_task(monitor.wait_until_withdrawn("a"))
    assert not await settled(question)
    monitor.report("n1", 0)
    await asyncio.sleep(1.9)
    monitor.report("n1", 0)
    await asyncio.sleep(0.2)
    assert not await settled(question)
    monitor.report("n1", cluster.store.revision)
    assert await settled(question)


@monitored
async def test_a_hundred_at_once_are_looked_at_together(cluster, monitor):
    uids = [f"u{number}" for number in range(100)]
    await cluster.commit(create(slice_of(ready=uids)))
    questions = [asyncio.create_task(monitor.wait_until_withdrawn(uid)) for uid in uids]
    await asyncio.sleep(0)
    await cluster.commit(update(slice_of(unready=uids)))
    revision = cluster.store.revision
    assert await asyncio.gather(*questions) == [revision] * 100


@monitored
async def test_a_new_leader_waits_only_until_the_proxies_of_all_nodes_have_reported(cluster, monitor):
    for name, kinds in {
        "n1": [SERVICE_PROXY_READY, INGRESS_CONTROLLER_READY],
        "n2": [SERVICE_PROXY_READY],
    }.items():
        await cluster.commit(create(node(name)))
        stored = cluster.get(node(name))
        for kind in kinds:
            stored.status.conditions.add(type=kind, status="True")
        await cluster.commit(update_status(stored))
    await cluster.commit(create(slice_of(unready=["a"])))
    # Another monitor is like that of a new leader.
    monitor = ProxyMonitor(cluster.store, clock=cluster.clock, silence_seconds=2.0)
    running = asyncio.create_task(monitor.run())
    question = asyncio.create_task(monitor.wait_until_withdrawn("a"))
    monitor.report("howbe-proxy/n1,n2", cluster.store.revision)
    assert not await settled(question)
    monitor.report("howbe-ingress/n1", cluster.store.revision)
    assert await settled(question)
    await cancel_and_wait(running)
