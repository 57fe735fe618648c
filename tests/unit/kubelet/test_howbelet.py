"""A whole howbelet on virtual time, between apiservers and a runtime in memory."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import patch

import pytest
from google.protobuf.message import Message

from h9s._pb import api_pb2, core_pb2, placement_pb2
from h9s.errors import AdmissionError, InvalidError
from h9s.kubelet.runtime.interface import Image
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.volumes.volume_manager import VolumeManager
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import SETTINGS, Node
from tests.unit.kubelet.world import assigned_pod, two_containers


@virtual
async def test_a_bound_pod_runs_and_its_status_flows_back(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod(uid="uid-1", name="web"))
        await until(lambda: node.phase("web") == "Running", seconds=2)
        elsewhere = assigned_pod(uid="uid-2", name="other")
        elsewhere.spec.node_name = "n2"
        node.put(elsewhere)
        await asyncio.sleep(15)
        assert node.running() == {"main-uid-1-0"}


@pytest.mark.parametrize("how", ["killed", "removed"])
@virtual
async def test_a_lost_container_restarts_soon_and_the_api_shows_it(tmp_path, how):
    async with Node(tmp_path) as node:
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        if how == "killed":
            node.runtime.exit("main-uid-1-0", 137)
        else:
            node.runtime.lose_container("main-uid-1-0")

        def restarted():
            pod = node.pod("web")
            return pod is not None and pod.status.container_statuses[0].restart_count == 1

        await until(restarted, seconds=1)
        assert node.running() == {"main-uid-1-1"}


@virtual
async def test_a_deleted_pod_is_stopped_before_the_api_forgets_it(tmp_path):
    async with Node(tmp_path) as node:
        pod = assigned_pod()
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        node.runtime.stubborn = {"main"}
        pod.metadata.deletion_timestamp.CopyFrom(timestamp(node.clock.wall() + 5))
        pod.metadata.deletion_grace_period_seconds = 5
        node.put(pod)
        await asyncio.sleep(4)
        assert node.pod("web") is not None
        assert node.running()
        await until(lambda: node.pod("web") is None, seconds=3)
        assert not node.running()


@virtual
async def test_a_slow_pull_delays_neither_other_containers_nor_the_pods_deletion(tmp_path, monkeypatch):
    async with Node(tmp_path) as node:
        ensure_image = node.runtime.ensure_image

        async def pull(image: str, *args: Any, **options: Any) -> Image:
            if image == "side:1":
                await asyncio.Event().wait()
            return await ensure_image(image, *args, **options)

        monkeypatch.setattr(node.runtime, "ensure_image", pull)
        node.put(two_containers())

        def is_ready() -> bool:
            pod = node.pod("web")
            return pod is not None and [one.ready for one in pod.status.container_statuses] == [True, False]

        await until(is_ready, seconds=3)
        node.runtime.exit("main-uid-1-0", 1)
        await until(lambda: node.running() == {"main-uid-1-1"}, seconds=3)
        node.runtime.stubborn = {"main"}
        node.delete("web", grace=5)
        await until(lambda: node.pod("web") is None, seconds=8)
        assert not node.running()


@virtual
async def test_a_pod_deleted_by_force_is_stopped_too(tmp_path):
    async with Node(tmp_path) as node:
        pod = assigned_pod()
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        node.remove(pod)
        await until(lambda: not node.running(), seconds=2)
        assert node.runtime.everything("uid-1").is_empty


@virtual
async def test_a_new_pod_of_the_same_name_is_another_pod(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod(uid="uid-1"))
        await until(lambda: node.phase("web") == "Running", seconds=2)
        node.put(assigned_pod(uid="uid-2"))
        await until(lambda: node.running() == {"main-uid-2-0"}, seconds=2)
        pod = node.pod("web")
        assert pod is not None
        assert pod.metadata.uid == "uid-2"


@virtual
async def test_a_restarted_howbelet_touches_nothing_that_is_as_it_should_be(tmp_path):
    async with Node(tmp_path) as node:
        for number in range(3):
            node.put(assigned_pod(uid=f"uid-{number}", name=f"web-{number}"))
        await until(lambda: len(node.running()) == 3, seconds=2)
        await asyncio.sleep(1)
        before = node.api.objects.revision
        await node.stop()
        node.runtime.operations.clear()
        await node.start()
        await asyncio.sleep(25)
        assert set(node.runtime.operations) == {"prepare", "observe", "observe_all", "sample"}
        assert node.api.objects.revision == before


@virtual
async def test_pods_that_went_while_the_howbelet_was_away_are_removed(tmp_path):
    async with Node(tmp_path) as node:
        pod = assigned_pod()
        node.put(pod)
        await until(lambda: node.phase("web") == "Running", seconds=2)
        await node.stop()
        node.remove(pod)
        await node.start()
        await until(lambda: node.runtime.everything("uid-1").is_empty, seconds=5)


@virtual
async def test_pods_run_on_and_are_mended_while_the_apiservers_are_away(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        node.go_away()
        await asyncio.sleep(60)
        assert node.running() == {"main-uid-1-0"}
        node.runtime.exit("main-uid-1-0", 1)
        await until(lambda: node.running() == {"main-uid-1-1"}, seconds=2)
        node.runtime.exit("main-uid-1-1", 1)
        await until(lambda: node.running() == {"main-uid-1-2"}, seconds=12)
        node.come_back()

        def reported():
            pod = node.pod("web")
            return pod is not None and pod.status.container_statuses[0].restart_count == 2

        await until(reported, seconds=10)


@virtual
async def test_a_howbelet_that_starts_without_apiservers_runs_its_saved_pods(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod(uid="uid-1", name="kept"))
        node.put(gone := assigned_pod(uid="uid-2", name="gone"))
        await until(lambda: len(node.running()) == 2, seconds=2)
        await node.stop()
        node.go_away()
        # The machine restarts: nothing runs any more.
        for run in node.runtime.running():
            node.runtime.lose_container(run.id)
            node.runtime.lose_sandbox(run.sandbox_id)
        node.api.objects.remove(gone)
        await node.start()
        await until(lambda: len(node.running()) == 2, seconds=10)
        node.come_back()
        # It is known that there was a run before.
        await until(lambda: node.running() == {"main-uid-1-1"}, seconds=20)


@virtual
async def test_after_a_power_cut_only_pods_that_were_not_replaced_start_again(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod(uid="uid-1", name="kept"))
        node.put(assigned_pod(uid="uid-2", name="replaced"))
        await until(lambda: len(node.running()) == 2, seconds=2)
        await node.stop()
        for run in node.runtime.running():
            node.runtime.exit(run.id, 255)
            node.runtime.lose_sandbox(run.sandbox_id)
        node.delete("replaced", grace=30)
        node.runtime.operations.clear()
        await node.start()
        await until(lambda: node.running() == {"main-uid-1-1"}, seconds=1)
        await until(lambda: node.pod("replaced") is None, seconds=1)
        assert node.runtime.operations.count("start_container") == 1


@virtual
async def test_nothing_is_removed_before_the_api_has_said_what_there_is(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        await node.stop()
        for file in (tmp_path / "pods").iterdir():
            file.unlink()
        node.go_away()
        await node.start()
        await asyncio.sleep(60)
        assert node.running() == {"main-uid-1-0"}


@virtual
async def test_missed_events_are_found_by_the_resync(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=2)
        node.runtime.is_mute = True
        node.runtime.exit("main-uid-1-0", 1)
        await until(lambda: node.running() == {"main-uid-1-1"}, seconds=11)


@virtual
async def test_the_node_registers_and_beats(tmp_path):
    async with Node(tmp_path) as node:
        await until(lambda: len(node.api.heartbeats) >= 3, seconds=4)
        found = node.node()
        assert found.metadata.labels == {
            "kubernetes.io/hostname": "n1",
            "kubernetes.io/os": "linux",
            "kubernetes.io/arch": "amd64",
            "beta.kubernetes.io/os": "linux",
            "beta.kubernetes.io/arch": "amd64",
        }
        assert found.status.capacity == {"cpu": "4", "memory": "8Gi", "pods": "110"}
        assert found.status.allocatable == {"cpu": "3900m", "memory": "7222Mi", "pods": "110"}
        assert {(a.type, a.address) for a in found.status.addresses} == {
            ("InternalIP", "192.0.2.1"),
            ("Hostname", "n1"),
        }
        assert found.status.daemon_endpoints.kubelet_endpoint.port == 7460
        assert found.status.node_info.container_runtime_version == "fake://1"


@virtual
async def test_the_node_leaves_conditions_and_further_labels_to_others(tmp_path):
    async with Node(tmp_path) as node:
        await until(lambda: len(node.api.heartbeats) >= 1, seconds=4)
        found = node.node()
        found.metadata.labels["disk"] = "ssd"
        found.metadata.labels["kubernetes.io/os"] = "plan9"
        found.status.conditions.add(type="Ready", status="True")
        found.status.capacity["cpu"] = "1"
        node.api.objects.put(found)
        await until(lambda: node.node().metadata.labels["kubernetes.io/os"] == "linux", seconds=61)
        await until(lambda: node.node().status.capacity["cpu"] == "4", seconds=1)
        assert node.node().metadata.labels["disk"] == "ssd"
        assert [condition.type for condition in node.node().status.conditions] == ["Ready"]


@virtual
async def test_a_setting_of_the_runtime_that_should_change_is_an_event_of_the_node(tmp_path):
    node = Node(tmp_path)
    await node.start(warning="turn it on")

    def events() -> list[core_pb2.Event]:
        objects = node.api.objects.objects.items()
        return [core_pb2.Event.FromString(stored.value.value) for key, stored in objects if key[1] == "Event"]

    await until(lambda: bool(events()), seconds=5)
    (event,) = events()
    assert (event.involved_object.name, event.type, event.message) == ("n1", "Warning", "turn it on")
    await node.stop()


@virtual
async def test_labels_are_set_at_each_start_and_taints_only_at_the_first(tmp_path):
    node = Node(tmp_path)
    taint = placement_pb2.Taint(key="gpu", effect="NoSchedule")
    await node.start(node_labels={"disk": "ssd", "zone": "a"}, node_taints=(taint,))
    await until(lambda: len(node.api.heartbeats) >= 1, seconds=4)
    found = node.node()
    assert (found.metadata.labels["disk"], found.metadata.labels["zone"]) == ("ssd", "a")
    assert list(found.spec.taints) == [taint]
    found.metadata.labels["disk"] = "hdd"
    del found.spec.taints[:]
    node.api.objects.put(found)
    await asyncio.sleep(SETTINGS.node_refresh_seconds + 1)
    assert node.node().metadata.labels["disk"] == "hdd"

    await node.stop()
    await node.start(node_labels={"disk": "ssd"}, node_taints=(taint,))
    await until(lambda: node.node().metadata.labels["disk"] == "ssd", seconds=4)
    # As in Kubernetes, a label stays if it is not given any more.
    assert node.node().metadata.labels["zone"] == "a"
    assert not node.node().spec.taints
    await node.lose_node()
    assert node.node().metadata.labels["disk"] == "ssd"
    assert list(node.node().spec.taints) == [taint]
    await node.stop()


@virtual
async def test_a_deleted_node_registers_again_with_its_pod_range_if_that_is_free(tmp_path):
    async with Node(tmp_path) as node:
        await until(lambda: len(node.api.heartbeats) >= 1, seconds=4)
        found = node.node()
        found.spec.pod_cidr = "10.244.3.0/24"
        node.api.objects.put(found)
        await asyncio.sleep(SETTINGS.node_refresh_seconds + 1)

        await node.lose_node()
        assert node.node().spec.pod_cidr == "10.244.3.0/24"

        def refuse(_server: str, _method: str, request: Message) -> None:
            if isinstance(request, api_pb2.CommitStreamRequest.Item):
                for operation in request.commit.operations:
                    if operation.verb == operation.CREATE and b"10.244.3.0" in operation.object.value:
                        raise InvalidError("10.244.3.0/24 is taken")

        node.api.intercept = refuse
        await node.lose_node()
        assert node.node().spec.pod_cidr == ""


@virtual
async def test_a_howbelet_that_stops_says_so(tmp_path):
    async with Node(tmp_path) as node:
        await until(lambda: len(node.api.heartbeats) >= 1, seconds=4)
    assert node.api.last_heartbeats == [("n1", "stopping")]


@virtual
async def test_heartbeats_stop_while_the_runtime_is_unavailable(tmp_path):
    async with Node(tmp_path) as node:
        await until(lambda: len(node.api.heartbeats) >= 1, seconds=4)
        node.runtime.available = False
        await asyncio.sleep(35)
        count = len(node.api.heartbeats)
        assert node.api.last_heartbeats == [("n1", "unhealthy")]
        await asyncio.sleep(10)
        assert len(node.api.heartbeats) == count
        node.runtime.available = True
        await until(lambda: len(node.api.heartbeats) > count, seconds=5)


@virtual
async def test_a_slow_disk_does_not_delay_the_resync(tmp_path, monkeypatch):
    removals: list[str] = []

    async def hang(_volumes: VolumeManager, uid: str) -> bool:
        removals.append(uid)
        await asyncio.Event().wait()
        return True

    monkeypatch.setattr(VolumeManager, "remove", hang)
    (tmp_path / "volumes" / "left-over").mkdir(parents=True)
    async with Node(tmp_path) as node:
        await until(lambda: node.runtime.operations.count("observe_all") >= 4, seconds=60.0)
        assert removals == ["left-over"]


@virtual
async def test_a_worker_wakes_for_status_changes_by_others_only(tmp_path):
    async with Node(tmp_path) as node:
        node.put(assigned_pod())
        await until(lambda: node.phase("web") == "Running", seconds=5)
        await asyncio.sleep(2)
        looks = node.runtime.operations.count("observe")
        pod = node.pod("web")
        assert pod is not None
        node.put(pod)
        await asyncio.sleep(2)
        assert node.runtime.operations.count("observe") == looks
        pod.status.conditions.add(type="example.com/gate", status="True")
        node.put(pod)
        await until(lambda: node.runtime.operations.count("observe") > looks, seconds=1)


@virtual
async def test_a_node_that_a_webhook_refuses_registers_later(tmp_path):
    node = Node(tmp_path)
    with patch.object(node.api, "commit", side_effect=AdmissionError("the webhook is down")):
        await node.start()
        await asyncio.sleep(3)
    await until(lambda: ("", "Node", "", "n1") in node.api.objects.objects)
    await node.stop()
