import asyncio
import contextlib
from functools import partial
from unittest.mock import patch

from h9s._pb import core_pb2
from h9s.errors import AdmissionError, InvalidError
from h9s.kubelet.status.status_manager import StatusManager
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_batching_client, until, virtual
from tests.unit.kubelet.world import assigned_pod


@contextlib.asynccontextmanager
async def managing(api):
    async with new_batching_client(api) as client:
        manager = StatusManager(client)
        task = asyncio.create_task(manager.run())
        try:
            yield manager
        finally:
            task.cancel()
            await asyncio.wait([task])


def stored(api, name="web"):
    found = api.objects.objects.get(("", "Pod", "default", name))
    return core_pb2.Pod.FromString(found.value.value) if found else None


def put(api, pod):
    api.objects.put(pod)
    pod.metadata.resource_version = str(api.objects.revision)
    return pod


def has_phase(api, phase):
    return stored(api).status.phase == phase


def status(phase):
    return core_pb2.PodStatus(phase=phase)


@virtual
async def test_a_status_is_written_at_once_and_only_when_it_differs():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        manager.report(pod, status("Running"))
        await until(lambda: stored(api).status.phase == "Running", seconds=1)
        revision = api.objects.revision
        assert manager.latest(pod) == status("Running")
        manager.report(pod, status("Running"))
        await asyncio.sleep(1)
        assert api.objects.revision == revision


@virtual
async def test_statuses_that_others_wrote_are_corrected():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        manager.report(pod, status("Running"))
        await until(lambda: stored(api).status.phase == "Running", seconds=1)
        overwritten = assigned_pod()
        overwritten.status.phase = "Unknown"
        pod = put(api, overwritten)
        manager.report(pod, status("Running"))
        await until(lambda: stored(api).status.phase == "Running", seconds=1)


@virtual
async def test_while_the_apiservers_are_away_the_newest_is_kept_and_then_sent():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        for server in api.servers:
            api.kill(server)
        for phase in ("Pending", "Running", "Failed"):
            manager.report(pod, status(phase))
            await asyncio.sleep(20)
        assert manager.latest(pod) == status("Failed")
        before = api.objects.revision
        for server in api.servers:
            api.restart(server)
        await until(lambda: stored(api).status.phase == "Failed", seconds=10)
        assert api.objects.revision - before <= 2


@virtual
async def test_a_status_that_returns_while_it_is_being_written_is_the_last_one():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        for server in api.servers:
            api.kill(server)
        manager.report(pod, status("Running"))
        await asyncio.sleep(1)
        for phase in ("Unknown", "Running"):
            manager.report(pod, status(phase))
        assert manager.latest(pod) == status("Running")
        for server in api.servers:
            api.restart(server)
        await until(lambda: stored(api).status.phase == "Running", seconds=10)


@virtual
async def test_another_pod_of_the_same_name_is_not_written_to():
    api = FakeApi()
    pod = put(api, assigned_pod(uid="uid-1"))
    put(api, assigned_pod(uid="uid-2"))
    async with managing(api) as manager:
        manager.report(pod, status("Running"))
        manager.finish(pod)
        await asyncio.sleep(5)
        assert stored(api).metadata.uid == "uid-2"
        assert stored(api).status.phase == ""


@virtual
async def test_a_finished_pod_is_deleted_even_after_a_failover():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        api.lost_answers = 1
        manager.finish(pod)
        await until(lambda: stored(api) is None, seconds=5)


@virtual
async def test_a_refused_status_does_not_delay_others():
    api = FakeApi()
    bad, good = (
        put(api, assigned_pod(uid="uid-1", name="bad")),
        put(api, assigned_pod(uid="uid-2", name="good")),
    )

    def refuse(server, method, request):
        if b"uid-1" in request.SerializeToString():
            raise InvalidError("status.phase: no such phase")

    api.intercept = refuse
    async with managing(api) as manager:
        manager.report(bad, status("Nonsense"))
        manager.report(good, status("Running"))
        await until(lambda: stored(api, "good").status.phase == "Running", seconds=1)


@virtual
async def test_conditions_that_others_set_meanwhile_are_kept():
    api = FakeApi()
    pod = put(api, assigned_pod())
    changed = assigned_pod()
    changed.status.conditions.add(type="DisruptionTarget", status="True")
    changed.status.conditions.add(type="Ready", status="Unknown")
    put(api, changed)
    async with managing(api) as manager:
        # It was made from the pod as it was before.
        told = status("Running")
        told.conditions.add(type="Ready", status="True")
        manager.report(pod, told)
        await until(lambda: stored(api).status.phase == "Running", seconds=1)
        conditions = {one.type: one.status for one in stored(api).status.conditions}
        assert conditions == {"Ready": "True", "DisruptionTarget": "True"}


@virtual
async def test_a_condition_that_others_removed_stays_removed():
    api = FakeApi()
    before = assigned_pod()
    before.status.conditions.add(type="example.com/gate", status="True")
    pod = put(api, before)
    put(api, assigned_pod())
    async with managing(api) as manager:
        told = status("Running")
        told.conditions.add(type="example.com/gate", status="True")
        manager.report(pod, told)
        await until(lambda: stored(api).status.phase == "Running", seconds=1)
        assert list(stored(api).status.conditions) == []


@virtual
async def test_one_status_after_the_other_needs_no_further_reading():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        for phase in ("Pending", "Running", "Succeeded"):
            manager.report(pod, status(phase))
            await until(partial(has_phase, api, phase), seconds=1)
    assert not [method for _, method in api.requests if "Get" in method]


@virtual
async def test_the_final_status_is_written_before_the_pod_is_removed():
    api = FakeApi()
    pod = put(api, assigned_pod())
    seen = []

    def note(server, method, request):
        seen.append(stored(api).status.phase)

    api.intercept = note
    async with managing(api) as manager:
        manager.report(pod, status("Failed"))
        manager.finish(pod)
        manager.finish(pod)
        await until(lambda: stored(api) is None, seconds=5)
    assert seen[-1] == "Failed"


def put_many(api, count):
    return [put(api, assigned_pod(uid=f"uid-{number}", name=f"web-{number}")) for number in range(count)]


async def all_have(api, pods, phase):
    names = [pod.metadata.name for pod in pods]
    await until(lambda: all(stored(api, name).status.phase == phase for name in names), seconds=5)


@virtual
async def test_statuses_of_the_same_moment_are_one_commit():
    api = FakeApi()
    pods = put_many(api, 10)
    async with managing(api) as manager:
        before = api.objects.revision
        for phase in ("Pending", "Running"):
            for pod in pods:
                manager.report(pod, status(phase))
            await all_have(api, pods, phase)
        assert [manager.latest(pod) for pod in pods] == [status("Running")] * 10
    assert api.objects.revision == before + 2


@virtual
async def test_a_removed_or_changed_pod_does_not_delay_the_others_in_its_batch():
    api = FakeApi()
    pods = put_many(api, 4)
    api.objects.remove(pods[1])
    changed = assigned_pod(uid="uid-2", name="web-2")
    changed.status.conditions.add(type="DisruptionTarget", status="True")
    put(api, changed)
    async with managing(api) as manager:
        for pod in pods:
            manager.report(pod, status("Running"))
        await all_have(api, [pods[0], *pods[2:]], "Running")
        assert [one.type for one in stored(api, "web-2").status.conditions] == ["DisruptionTarget"]
        assert stored(api, "web-1") is None


@virtual
async def test_what_is_reported_while_others_are_sent_is_sent_next():
    api = FakeApi()
    pods = put_many(api, 3)
    async with managing(api) as manager:
        for pod in pods:
            manager.report(pod, status("Pending"))
        await asyncio.sleep(0)
        manager.report(pods[0], status("Running"))
        await all_have(api, pods[:1], "Running")
        await all_have(api, pods[1:], "Pending")


@virtual
async def test_all_statuses_are_written_after_an_outage():
    api = FakeApi()
    pods = put_many(api, 40)
    async with managing(api) as manager:
        for server in api.servers:
            api.kill(server)
        for pod in pods:
            manager.report(pod, status("Pending"))
        await asyncio.sleep(100)
        for pod in pods:
            manager.report(pod, status("Failed"))
        for server in api.servers:
            api.restart(server)
        await until(
            lambda: all(stored(api, pod.metadata.name).status.phase == "Failed" for pod in pods), seconds=30
        )


@virtual
async def test_it_knows_its_own_statuses_but_not_what_others_added():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        assert not manager.is_reported(pod)
        manager.report(pod, status("Running"))
        await until(lambda: has_phase(api, "Running"), seconds=1)
        assert manager.is_reported(stored(api))
        gated = stored(api)
        gated.status.conditions.add(type="example.com/gate", status="True")
        put(api, gated)
        assert not manager.is_reported(stored(api))
        # Written of the pod as it was before, and so together with the gate.
        manager.report(pod, status("Failed"))
        await until(lambda: has_phase(api, "Failed"), seconds=1)
        assert len(stored(api).status.conditions) == 1
        assert not manager.is_reported(stored(api))


@virtual
async def test_a_status_and_a_deletion_that_a_webhook_has_refused_are_sent_again():
    api = FakeApi()
    pod = put(api, assigned_pod())
    async with managing(api) as manager:
        with patch.object(api, "commit", side_effect=AdmissionError("the webhook is down")):
            manager.report(pod, status("Running"))
            await asyncio.sleep(1)
        await until(lambda: has_phase(api, "Running"))
        with patch.object(api, "commit", side_effect=AdmissionError("the webhook is down")):
            manager.finish(pod)
            await asyncio.sleep(1)
        await until(lambda: stored(api) is None)
