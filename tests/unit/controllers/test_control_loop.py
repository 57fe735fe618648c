"""The harness: one key at a time, on a state that has seen the key's own last commit."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.api.objects import from_object
from h9s.client import EventRecorder, operations
from h9s.client.caches.cache import Cache
from h9s.client.informer import Collection
from h9s.controllers.controller import (
    CONFLICT_SECONDS,
    REPORTED_CONFLICTS,
    RESUME_SECONDS,
    Controller,
    ControlLoop,
    Watch,
    keys_of_old_and_new,
)
from h9s.controllers.decision import Decision, EventNote
from h9s.errors import ForbiddenError, H9sError, InvalidError
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import new_client, until, virtual


class Toy(Controller[str]):
    """Keys are names of pods; what to do about them the test says."""

    name = "toy"

    def __init__(self, pods: Collection[core_pb2.Pod], step: Callable[[str, core_pb2.Pod | None], Decision]):
        self.pods = pods
        self.step = step
        self.decided: list[str] = []
        self.under_way: set[str] = set()

    def watches(self) -> Sequence[Watch[str]]:
        return (Watch(self.pods, keys_of_old_and_new(lambda obj: (obj.metadata.name,))),)

    async def decide(self, key: str) -> Decision:
        assert key not in self.under_way, "two workers on one key"
        self.under_way.add(key)
        await asyncio.sleep(0.001)
        self.under_way.discard(key)
        self.decided.append(key)
        return self.step(key, self.pods.get("default", key))

    def event_object(self, key: str) -> ApiObject | None:
        return self.pods.get("default", key)


class Running:
    """A control loop at work."""

    def __init__(self, api: FakeApi, toy: Toy, loop: ControlLoop[str]) -> None:
        self.api = api
        self.toy = toy
        self.loop = loop

    def put(self, *objects: core_pb2.Pod) -> None:
        for obj in objects:
            self.api.objects.put(obj)
        self.api.notify()

    def events(self) -> list[tuple[str, str]]:
        found = (from_object(stored) for stored in self.api.objects.objects.values())
        return [(e.reason, e.message) for e in found if isinstance(e, core_pb2.Event)]

    def labels(self, name: str) -> dict[str, str]:
        stored = from_object(self.api.objects.objects["", "Pod", "default", name])
        return dict(stored.metadata.labels)


@contextlib.asynccontextmanager
async def running(
    step: Callable[[str, core_pb2.Pod | None], Decision],
    *pods: core_pb2.Pod,
    toy_class: type[Toy] = Toy,
    leads: bool = True,
) -> AsyncIterator[Running]:
    api = FakeApi()
    for obj in pods:
        api.objects.put(obj)
    async with new_client(api) as client:
        cache = Cache(client, (core_pb2.Pod,))
        recorder = EventRecorder(client, "test")
        toy = toy_class(cache.of(core_pb2.Pod), step)
        loop = ControlLoop(toy, client=client, cache=cache, recorder=recorder)
        tasks = [asyncio.create_task(main) for main in (cache.run(), recorder.run())]
        await cache.synced.wait()
        if leads:
            tasks.append(asyncio.create_task(loop.run()))
        try:
            yield Running(api, toy, loop)
            for task in tasks:
                assert not task.done()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


async def stopped(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def labelled(obj: core_pb2.Pod, **labels: str) -> core_pb2.Pod:
    changed = core_pb2.Pod()
    changed.CopyFrom(obj)
    changed.metadata.labels.update(labels)
    return changed


def count_up(_key: str, obj: core_pb2.Pod | None) -> Decision:
    """Five commits, one after the other."""
    count = int(obj.metadata.labels["n"] or 0) if obj is not None else 5
    if obj is None or count == 5:
        return Decision()
    return Decision((operations.update(labelled(obj, n=str(count + 1))),))


@virtual
async def test_every_decision_sees_the_last_commit_of_its_key():
    async with running(count_up, pod("a", labels={"n": "0"})) as it:
        await until(lambda: it.labels("a")["n"] == "5")
        await asyncio.sleep(1)
        # Five commits and a look that finds nothing left to do: none was made on an old state.
        assert it.toy.decided == ["a"] * 6
        assert it.api.objects.revision == 6


@virtual
async def test_all_existing_objects_are_reconciled_first():
    async with running(lambda key, obj: Decision(), pod("a"), pod("b")) as it:
        await until(lambda: sorted(it.toy.decided) == ["a", "b"])


@virtual
async def test_changes_enqueue_only_their_keys():
    async with running(lambda key, obj: Decision(), pod("a"), pod("b")) as it:
        await until(lambda: len(it.toy.decided) == 2)
        it.put(pod("b", labels={"changed": "yes"}))
        await until(lambda: len(it.toy.decided) == 3)
        await asyncio.sleep(10)
        assert it.toy.decided[2:] == ["b"]


@virtual
async def test_a_key_is_reconciled_again_after_requeue_after():
    times: list[float] = []

    def wait(_key: str, _obj: core_pb2.Pod | None) -> Decision:
        times.append(asyncio.get_running_loop().time())
        return Decision(requeue_after=7.0) if len(times) == 1 else Decision()

    async with running(wait, pod("a")):
        await until(lambda: len(times) == 2)
        await asyncio.sleep(20)
    assert len(times) == 2
    assert 7 <= times[1] - times[0] < 7.1


@virtual
async def test_after_a_conflict_the_controller_decides_again():
    api_changed = False

    def label(_key: str, obj: core_pb2.Pod | None) -> Decision:
        nonlocal api_changed
        if obj is None or "done" in obj.metadata.labels:
            return Decision()
        if not api_changed:
            api_changed = True
            it.put(pod("a", labels={"user": "was here"}))
        return Decision((operations.update(labelled(obj, done="yes")),))

    async with running(label, pod("a")) as it:
        await until(lambda: "done" in it.labels("a"))
    assert it.labels("a") == {"user": "was here", "done": "yes"}


@virtual
async def test_a_success_resets_the_count_of_conflicts():
    looks: list[float] = []

    def step(_key: str, obj: core_pb2.Pod | None) -> Decision:
        assert obj is not None
        looks.append(asyncio.get_running_loop().time())
        is_late = len(looks) % 2 == 1
        return Decision((operations.check(obj, mod_revision=999),) if is_late else ())

    async def looked(times: int) -> None:
        await until(lambda: len(looks) == times)

    async with running(step, pod("a")) as it:
        for number in range(1, 8):
            await looked(2 * number)
            it.put(pod("a", labels={"n": str(number)}))
        await looked(16)
    waits = [again - first for first, again in zip(looks[::2], looks[1::2], strict=True)]
    assert max(waits) < 2 * CONFLICT_SECONDS


@virtual
async def test_an_event_reports_a_name_that_stays_taken():
    def make(key: str, obj: core_pb2.Pod | None) -> Decision:
        if key != "a" or obj is None or it.toy.pods.get("default", "made") is not None:
            return Decision()
        return Decision((operations.create(pod("made" if free else "taken")),))

    free = False
    async with running(make, pod("a"), pod("taken")) as it:
        await until(lambda: bool(it.events()))
        assert len(it.toy.decided) > REPORTED_CONFLICTS
        free = True
        await until(lambda: it.toy.pods.get("default", "made") is not None)
    ((reason, message),) = it.events()
    assert reason == "ReconcileFailed"
    assert "taken" in message
    assert "already exists" in message


@virtual
async def test_no_event_reports_a_name_that_was_taken_briefly():
    tries = 0

    def make(key: str, obj: core_pb2.Pod | None) -> Decision:
        nonlocal tries
        if key != "a" or obj is None or it.toy.pods.get("default", "made") is not None:
            return Decision()
        tries += 1
        return Decision((operations.create(pod("made" if tries > REPORTED_CONFLICTS // 2 else "taken")),))

    async with running(make, pod("a"), pod("taken")) as it:
        await until(lambda: it.toy.pods.get("default", "made") is not None)
        await asyncio.sleep(60)
    assert it.events() == []


@virtual
async def test_a_refused_commit_is_reported_and_retried():
    refusals = 2

    def refuse(_server: str, method: str, request: object) -> None:
        nonlocal refusals
        if method == "Commit" and refusals and b"event" not in str(request).encode().lower():
            refusals -= 1
            raise InvalidError("there is something wrong with it")

    async with running(count_up, pod("a", labels={"n": "4"})) as it:
        it.api.intercept = refuse
        await until(lambda: it.labels("a")["n"] == "5")
        await until(lambda: bool(it.events()))
    assert it.events() == [("ReconcileFailed", "there is something wrong with it")]


@virtual
async def test_a_refused_commit_is_replaced_by_a_smaller_one_and_retried_later():
    def refuse(_server: str, method: str, request: object) -> None:
        if method == "Commit" and b"greedy" in str(request).encode():
            raise ForbiddenError("exceeded quota")

    def step(_key: str, obj: core_pb2.Pod | None) -> Decision:
        assert obj is not None
        modest = operations.update(labelled(obj, n="modest"))

        def less(error: H9sError) -> Decision:
            note = EventNote(obj, "Warning", "FailedCreate", error.message)
            done = obj.metadata.labels["n"] == "modest"
            return Decision(() if done else (modest,), (note,), failure=error)

        return Decision((operations.update(labelled(obj, n="greedy")),), if_refused=less)

    async with running(step, pod("a", labels={"n": "0"})) as it:
        it.api.intercept = refuse
        await until(lambda: it.labels("a")["n"] == "modest")
        await until(lambda: bool(it.events()))
        looks = len(it.toy.decided)
        await asyncio.sleep(100)
        # Ever later: not the thousands that there would be without back-off.
        assert looks < len(it.toy.decided) < 30
    assert it.events() == [("FailedCreate", "exceeded quota")]


@virtual
async def test_an_unavailable_apiserver_causes_retries_but_no_events():
    async with running(count_up, pod("a", labels={"n": "4"})) as it:
        for server in it.api.servers:
            it.api.kill(server)
        await asyncio.sleep(100)
        for server in it.api.servers:
            it.api.restart(server)
        await until(lambda: it.labels("a")["n"] == "5", seconds=60)
        await asyncio.sleep(5)
        assert it.events() == []


@virtual
async def test_events_contain_the_names_of_created_objects():
    def create_two(key: str, obj: core_pb2.Pod | None) -> Decision:
        if key != "a" or obj is None or obj.metadata.labels["n"] == "1":
            return Decision()
        ops = (
            operations.update(labelled(obj, n="1")),
            operations.create(pod("b")),
            operations.create(pod("c")),
        )
        return Decision(ops, (EventNote(obj, "Normal", "Created", "Created pod", range(1, 3)),))

    async with running(create_two, pod("a", labels={"n": "0"})) as it:
        await until(lambda: bool(it.events()))
    assert it.events() == [("Created", "Created pods: b, c")]


@virtual
async def test_a_note_without_a_commit_is_recorded_too():
    def tell(_key: str, obj: core_pb2.Pod | None) -> Decision:
        return (
            Decision(event_notes=(EventNote(obj, "Normal", "Seen", "hello"),))
            if obj is not None
            else Decision()
        )

    async with running(tell, pod("a")) as it:
        await until(lambda: it.events() == [("Seen", "hello")])


@virtual
async def test_an_interrupted_key_is_reconciled_when_the_loop_resumes():
    class Slow(Toy):
        async def decide(self, key: str) -> Decision:
            await asyncio.sleep(1.0)
            return await super().decide(key)

    nothing = lambda key, obj: Decision()  # noqa: E731
    async with running(nothing, pod("a"), pod("b"), toy_class=Slow, leads=False) as it:
        leading = asyncio.create_task(it.loop.run())
        await asyncio.sleep(0.5)
        await stopped(leading)
        assert not it.toy.decided
        leading = asyncio.create_task(it.loop.run())
        await until(lambda: sorted(it.toy.decided) == ["a", "b"])
        await stopped(leading)


@virtual
async def test_a_standby_does_not_queue_keys():
    async with running(lambda key, obj: Decision(), pod("a"), leads=False) as it:
        for number in range(100):
            it.put(pod(f"b{number}"))
            it.api.objects.remove(pod(f"b{number}"))
        it.put(pod("last"))
        await until(lambda: it.toy.pods.get("default", "last") is not None)
        again = asyncio.create_task(it.loop.run())
        await until(lambda: len(it.toy.decided) >= 2)
        await asyncio.sleep(1)
        assert sorted(it.toy.decided) == ["a", "last"]
        again.cancel()
        await asyncio.gather(again, return_exceptions=True)


@virtual
async def test_a_lost_response_causes_no_second_change():
    async with running(count_up, pod("a", labels={"n": "0"})) as it:
        it.api.lost_answers = 3
        await until(lambda: it.labels("a")["n"] == "5")
        await asyncio.sleep(1)
        assert it.api.objects.revision == 6


@virtual
async def test_an_error_in_one_decision_does_not_stop_other_keys():
    def step(key: str, obj: core_pb2.Pod | None) -> Decision:
        if key == "bad":
            raise ZeroDivisionError
        return count_up(key, obj)

    async with running(step, pod("bad"), pod("good", labels={"n": "0"})) as it:
        await until(lambda: it.labels("good")["n"] == "5")


@virtual
async def test_an_error_in_finding_keys_does_not_stop_other_objects():
    class Choosy(Toy):
        def watches(self) -> Sequence[Watch[str]]:
            return (Watch(self.pods, keys_of_old_and_new(self.keys_of)),)

        def keys_of(self, obj: core_pb2.Pod) -> Sequence[str]:
            if not obj.metadata.labels:
                raise ZeroDivisionError
            return (obj.metadata.name,)

    async with running(count_up, pod("bad"), pod("good", labels={"n": "0"}), toy_class=Choosy) as it:
        await until(lambda: it.labels("good")["n"] == "5")
        assert "bad" not in it.toy.decided


@virtual
async def test_a_loop_that_regains_its_lease_soon_resumes():
    def step(_key: str, _obj: core_pb2.Pod | None) -> Decision:
        return Decision()

    async with running(step, pod("a"), pod("b"), pod("c"), leads=False) as it:
        leading = asyncio.create_task(it.loop.run())
        await until(lambda: len(it.toy.decided) == 3)
        await stopped(leading)
        it.toy.decided.clear()
        it.put(pod("b", labels={"changed": "meanwhile"}))
        await asyncio.sleep(RESUME_SECONDS / 2)
        leading = asyncio.create_task(it.loop.run())
        await asyncio.sleep(1.0)
        assert it.toy.decided == ["b"]
        await stopped(leading)
        # Long after, nobody knows any more what has changed.
        await asyncio.sleep(RESUME_SECONDS * 2)
        it.toy.decided.clear()
        leading = asyncio.create_task(it.loop.run())
        await until(lambda: sorted(it.toy.decided) == ["a", "b", "c"])
        await stopped(leading)
