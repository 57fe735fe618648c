"""Thousands of histories of Jobs: they end, count exactly, and never touch what is not theirs."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import api_pb2, batch_pb2, core_pb2, meta_pb2
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.decision import Decision
from h9s.controllers.job.decide import decide
from h9s.controllers.job.job_spec import completion_index, is_finished, is_tracked
from h9s.errors import H9sError
from h9s.syntax import completion_indexes
from tests.unit.controllers.job_world import JobWorld

Op = api_pb2.Operation

EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("start"), st.integers(0, 9)),
        st.tuples(st.just("succeed"), st.integers(0, 9)),
        st.tuples(st.just("fail"), st.integers(0, 9)),
        st.tuples(st.just("disrupt"), st.integers(0, 9)),
        st.tuples(st.just("delete"), st.integers(0, 9)),
        st.tuples(st.just("stop"), st.just(0)),
        st.tuples(st.just("suspend"), st.booleans()),
        st.tuples(st.just("parallelism"), st.integers(0, 4)),
        st.tuples(st.just("wait"), st.integers(0, 60)),
        # A decision on a view that is so many revisions old.
        st.tuples(st.just("decide"), st.integers(0, 5)),
    ),
    max_size=30,
)

#: How a disrupted pod ends, and that it is not to be counted.
DISRUPTED = 77
IGNORING = batch_pb2.PodFailurePolicy(
    rules=[
        batch_pb2.PodFailurePolicyRule(
            action="Ignore",
            on_exit_codes=batch_pb2.PodFailurePolicyOnExitCodesRequirement(operator="In", values=[DISRUPTED]),
        )
    ]
)
_COMMON = {
    "pod_replacement_policy": st.sampled_from(["Failed", "TerminatingOrFailed"]),
    "active_deadline_seconds": st.integers(1, 100),
    "pod_failure_policy": st.just(IGNORING),
}
_LIMITS = {"parallelism": st.integers(1, 4), "backoff_limit": st.integers(0, 8)}
SPECS = st.one_of(
    st.fixed_dictionaries({"completions": st.integers(0, 5), **_LIMITS}, optional=_COMMON),
    st.fixed_dictionaries(_LIMITS, optional=_COMMON),
    st.fixed_dictionaries(
        {"completion_mode": st.just("Indexed"), "completions": st.integers(0, 5), **_LIMITS},
        optional={"backoff_limit_per_index": st.integers(0, 2), **_COMMON},
    ),
)


def is_ignored(world: JobWorld, pod: core_pb2.Pod) -> bool:
    codes = [status.state.terminated.exit_code for status in pod.status.container_statuses]
    return world.job.spec.HasField("pod_failure_policy") and codes == [DISRUPTED]


class History:
    """Plays events, and checks that every commit adds exactly what it counts."""

    def __init__(self, spec) -> None:
        self.world = JobWorld(**spec)
        self.world.put(
            core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="theirs", labels={"app": "other"})),
        )
        self.counted: set[str] = set()

    def play(self, events) -> None:
        for name, argument in events:
            getattr(self, name)(argument)

    def pick(self, index: int) -> core_pb2.Pod | None:
        own = [pod for pod in self.world.active() if pod.metadata.name != "theirs"]
        return own[index % len(own)] if own else None

    def start(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.start(pod)

    def succeed(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.end(pod)

    def fail(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.end(pod, code=1)

    def disrupt(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.end(pod, code=DISRUPTED)

    def delete(self, index: int) -> None:
        if pod := self.pick(index):
            self.world.commit([operations.delete(pod)])

    def stop(self, _: int) -> None:
        self.world.stop_deleted()

    def suspend(self, yes: bool) -> None:
        self.world.edit(lambda spec: setattr(spec, "suspend", yes))

    def parallelism(self, count: int) -> None:
        self.world.edit(lambda spec: setattr(spec, "parallelism", count))

    def wait(self, seconds: int) -> None:
        self.world.now += seconds

    def decide(self, age: int) -> Decision | None:
        world = self.world
        decision = decide(world.observe(at=max(1, world.revision - age)))
        before, status = {pod.metadata.uid: pod for pod in world.pods()}, world.status
        try:
            world.commit(decision.operations)
        except H9sError:
            return None
        self.check(before, status, decision)
        return decision

    def check(self, before, old: batch_pb2.JobStatus, decision: Decision) -> None:
        world, new = self.world, self.world.status
        after = {pod.metadata.uid: pod for pod in world.pods()}
        assert world.get(core_pb2.Pod, "theirs") is not None
        released = [
            pod
            for uid, pod in before.items()
            if is_tracked(pod) and (uid not in after or not is_tracked(after[uid]))
        ]
        uids = {pod.metadata.uid for pod in released}
        assert not uids & self.counted, "counted twice"
        self.counted |= uids
        succeeded = [pod for pod in released if pod.status.phase == "Succeeded"]
        given_up = [pod for pod in released if pods.is_active(pod)]
        ignored = [pod for pod in released if is_ignored(world, pod)]
        failed = len(released) - len(succeeded) - len(given_up) - len(ignored)
        if world.is_true("FailureTarget"):
            failed += len(given_up)
        assert new.failed - old.failed == failed
        if world.job.spec.completion_mode == "Indexed":
            limit = world.job.spec.completions
            known = completion_indexes.parse(new.completed_indexes, limit=limit)
            assert all((completion_index(pod) or 0) in known for pod in succeeded)
            assert new.succeeded == known.count
        else:
            assert new.succeeded - old.succeeded == len(succeeded)
        if any(operation.verb == Op.CREATE for operation in decision.operations):
            active = [pod for pod in world.active() if pod.metadata.name != "theirs"]
            assert len(active) <= world.job.spec.parallelism
            assert not world.job.spec.suspend
            indexes = [completion_index(pod) for pod in active]
            assert len(set(indexes)) == len(indexes) or indexes[0] is None


@settings(max_examples=600, deadline=None)
@given(SPECS, EVENTS, st.integers(0, 2**32))
def test_every_history_ends_and_every_pod_is_counted_once(spec, events, seed):
    history = History(spec)
    history.play(events)
    history.suspend(False)
    history.parallelism(3)
    world, rng = history.world, random.Random(seed)
    for _ in range(120):
        decision = history.decide(0)
        assert decision is not None
        if decision.operations:
            continue
        if is_finished(world.job) and not any(
            pod.metadata.HasField("deletion_timestamp") for pod in world.pods()
        ):
            break
        world.stop_deleted()
        for pod in world.active():
            if pod.metadata.name != "theirs":
                world.end(pod, code=int(rng.random() < 0.2))
        world.now += 700
    assert is_finished(world.job)
    assert not decide(world.observe()).operations
    assert (world.status.active, world.status.terminating) == (0, 0)
    assert not any(map(is_tracked, world.pods()))
    if world.is_true("Complete"):
        spec = world.job.spec
        assert world.status.succeeded >= (spec.completions if spec.HasField("completions") else 1)
    assert not (world.is_true("Complete") and world.is_true("Failed"))


@settings(max_examples=300, deadline=None)
@given(SPECS, EVENTS)
def test_a_settled_job_does_not_both_make_and_delete(spec, events):
    history = History(spec)
    history.play(events)
    seen = set()
    for _ in range(40):
        decision = history.decide(0)
        assert decision is not None
        if not decision.operations:
            break
        seen |= {op.verb for op in decision.operations if op.verb in (Op.CREATE, Op.DELETE)}
    else:
        raise AssertionError("it does not settle")
    assert len(seen) <= 1
