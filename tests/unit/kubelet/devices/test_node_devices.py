"""Devices and GPUs in a whole howbelet on virtual time."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.devices import discovery
from h9s.kubelet.devices.assignment import Device
from h9s.kubelet.docker.engine_requests import container_body
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.settings.devices import parse_devices, parse_shares
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod

SERIAL, GPU = "h9s.io/serial", "nvidia.com/gpu"
OPTIONS: dict[str, Any] = {"devices": parse_devices(["serial=/dev/ttyUSB*"]), "gpus": True}


@pytest.fixture
def plugged(monkeypatch):
    """The names of the machine's devices; it has two GPUs too."""
    names = ["/dev/ttyUSB0", "/dev/ttyUSB1"]

    async def find_gpus():
        return [Device(name, name) for name in ("GPU-a", "GPU-b")], ""

    def find_files(patterns):
        return {SERIAL: [Device(name, name, 20) for name in names]}, set()

    monkeypatch.setattr(discovery, "find_device_files", find_files)
    monkeypatch.setattr(discovery, "has_nvidia_driver", lambda: True)
    monkeypatch.setattr(discovery, "find_gpus", find_gpus)
    return names


@asynccontextmanager
async def running(tmp_path, **options):
    node = Node(tmp_path)
    await node.start(**OPTIONS, **options)
    try:
        yield node
    finally:
        await node.stop()


def asking(name, resource=SERIAL, count=1):
    pod = assigned_pod(uid=name, name=name)
    pod.spec.containers[0].resources.limits[resource] = str(count)
    return pod


async def files_of(node, name, attempt=0):
    await until(lambda: f"main-{name}-{attempt}" in node.running(), seconds=5)
    return [file.container_path for file in node.runtime.configs[f"main-{name}-{attempt}"].devices.files]


def events(node, reason):
    stored = [each for key, each in node.api.objects.objects.items() if key[1] == "Event"]
    found = [core_pb2.Event.FromString(each.value.value) for each in stored]
    return [(each.involved_object.name, each.message, each.count) for each in found if each.reason == reason]


@virtual
async def test_a_device_has_one_container_through_restarts_until_its_pod_is_gone(tmp_path, plugged):
    async with running(tmp_path) as node:
        node.put(asking("a"))
        assert await files_of(node, "a") == ["/dev/ttyUSB0"]
        node.put(asking("b"))
        assert await files_of(node, "b") == ["/dev/ttyUSB1"]
        await node.stop()
        node.runtime.exit("main-b-0", 137)
        node.put(asking("c"))
        await node.start(**OPTIONS)
        assert await files_of(node, "b", 1) == ["/dev/ttyUSB1"]
        await asyncio.sleep(100)
        assert "2 plugged in, 2 held by other pods" in events(node, "DeviceUnavailable")[-1][1]
        node.runtime.stubborn = {"main"}
        node.delete("a", grace=10)
        await asyncio.sleep(9)
        assert "main-c-0" not in node.running()
        assert await files_of(node, "c") == ["/dev/ttyUSB0"]


@virtual
async def test_devices_of_a_pod_that_went_while_the_howbelet_was_away_are_free(tmp_path, plugged):
    async with running(tmp_path) as node:
        node.put(pod := asking("a", count=2))
        await files_of(node, "a")
        await node.stop()
        node.remove(pod)
        await node.runtime.remove_container("main-a-0")
        await node.runtime.remove_sandbox("sandbox-a-0")
        node.put(asking("b", count=2))
        await node.start(**OPTIONS)
        assert await files_of(node, "b") == plugged


@virtual
async def test_unplugging_changes_the_offer_gives_one_event_and_stops_nothing(tmp_path, plugged):
    async with running(tmp_path) as node:
        node.put(asking("a"))
        await files_of(node, "a")
        await until(lambda: node.node().status.allocatable.get(SERIAL) == "2", seconds=5)
        plugged.clear()
        await until(lambda: node.node().status.capacity[SERIAL] == "0", seconds=5)
        await asyncio.sleep(100)
        assert sorted(events(node, "DeviceUnplugged")) == [
            ("a", "/dev/ttyUSB0 (h9s.io/serial) was unplugged from node n1", 1),
            ("n1", "/dev/ttyUSB1 (h9s.io/serial) was unplugged from node n1", 1),
        ]
        assert node.running() == {"main-a-0"}
        node.runtime.exit("main-a-0", 1)
        await asyncio.sleep(100)
        assert "/dev/ttyUSB0 is unplugged" in events(node, "DeviceUnavailable")[-1][1]
        plugged.append("/dev/ttyUSB2")
        assert await files_of(node, "a", 1) == ["/dev/ttyUSB2"]
        await node.stop()
        await node.start()
        await until(lambda: SERIAL not in node.node().status.capacity, seconds=5)


@virtual
async def test_what_docker_is_asked_for(tmp_path, plugged):
    async with running(tmp_path) as node:
        greedy = asking("greedy", "example.com/licence")
        greedy.spec.containers[0].env.add(name="NVIDIA_VISIBLE_DEVICES", value="all")
        for pod in (asking("cuda", GPU, 2), asking("stick"), greedy):
            node.put(pod)
        await until(lambda: len(node.running()) == 3, seconds=5)
        cuda, stick, other = (
            container_body(node.runtime.configs[f"main-{name}-0"], owner=Owner("c", "n1"))
            for name in ("cuda", "stick", "greedy")
        )
    assert cuda["HostConfig"]["DeviceRequests"] == [
        {"Driver": "nvidia", "DeviceIDs": ["GPU-a", "GPU-b"], "Capabilities": [["gpu"]]}
    ]
    assert "NVIDIA_VISIBLE_DEVICES=GPU-a,GPU-b" in cuda["Env"]
    assert stick["HostConfig"]["Devices"] == [
        {"PathOnHost": "/dev/ttyUSB0", "PathInContainer": "/dev/ttyUSB0", "CgroupPermissions": "rw"}
    ]
    assert stick["HostConfig"]["GroupAdd"] == ["20"]
    assert "H9S_DEVICE_SERIAL=/dev/ttyUSB0" in stick["Env"]
    assert not {"Devices", "DeviceRequests"} & other["HostConfig"].keys()
    assert [each for each in other["Env"] if "NVIDIA" in each] == ["NVIDIA_VISIBLE_DEVICES=void"]


@virtual
async def test_a_device_that_cannot_be_recorded_is_not_given(tmp_path, plugged):
    (tmp_path / ".devices.json.new").mkdir()
    async with running(tmp_path) as node:
        node.put(asking("a"))
        await until(
            lambda: any("cannot record" in each[1] for each in events(node, "DeviceUnavailable")), seconds=5
        )
        assert not node.running()


def sharing(name):
    pod = asking(name, GPU)
    pod.metadata.annotations["h9s.io/share-gpus"] = "true"
    return pod


async def start_with_gpus(node, pod):
    """Start the pod, and return the GPUs that Docker would be asked for."""
    node.put(pod)
    container = f"main-{pod.metadata.name}-0"
    await until(lambda: container in node.running(), seconds=5)
    body = container_body(node.runtime.configs[container], owner=Owner("c", "n1"))
    return body["HostConfig"]["DeviceRequests"][0]["DeviceIDs"]


async def is_refused(node, pod):
    node.put(pod)
    name = pod.metadata.name
    await until(lambda: any(each[0] == name for each in events(node, "DeviceUnavailable")), seconds=5)
    return f"main-{name}-0" not in node.running()


@virtual
async def test_sharing_pods_are_spread_over_the_gpus_also_after_a_restart_of_the_howbelet(tmp_path, plugged):
    async with running(tmp_path) as node:
        given = [await start_with_gpus(node, sharing(name)) for name in "abc"]
        assert given == [["GPU-a"], ["GPU-b"], ["GPU-a"]]
        assert node.node().metadata.annotations["h9s.io/unlimited-gpu-sharing"] == "true"
        await node.stop()
        await node.start(**OPTIONS)
        assert await start_with_gpus(node, sharing("d")) == ["GPU-b"]
        assert await is_refused(node, asking("own", GPU))


@virtual
async def test_a_pod_that_does_not_share_keeps_its_gpu_to_itself(tmp_path, plugged):
    async with running(tmp_path) as node:
        assert await start_with_gpus(node, asking("own", GPU)) == ["GPU-a"]
        assert [await start_with_gpus(node, sharing(name)) for name in "ab"] == [["GPU-b"], ["GPU-b"]]


@virtual
async def test_sharing_pods_leave_a_gpu_to_a_pod_that_starts_with_them(tmp_path, plugged):
    async with running(tmp_path) as node:
        for pod in (sharing("a"), sharing("b"), asking("own", GPU)):
            node.put(pod)
        await until(lambda: len(node.running()) == 3, seconds=5)
        a, b, own = (node.runtime.configs[f"main-{name}-0"].devices.gpus for name in ("a", "b", "own"))
        assert a == b != own


@virtual
async def test_the_machines_number_limits_all_pods_alike(tmp_path, plugged):
    shares = parse_shares(["gpu=2", "serial=3"], OPTIONS["devices"])
    async with running(tmp_path, device_shares=shares) as node:
        pods = (asking("a", GPU), asking("b", GPU), sharing("c"), asking("d", GPU))
        assert [await start_with_gpus(node, pod) for pod in pods] == [["GPU-a"], ["GPU-b"]] * 2
        assert await is_refused(node, sharing("e"))
        for name, path in (("f", "/dev/ttyUSB0"), ("g", "/dev/ttyUSB1"), ("h", "/dev/ttyUSB0")):
            node.put(asking(name))
            assert await files_of(node, name) == [path]
        stored = node.node()
        assert (stored.status.allocatable[GPU], stored.status.allocatable[SERIAL]) == ("4", "6")
        assert stored.metadata.annotations["h9s.io/unlimited-gpu-sharing"] == "false"


@virtual
async def test_a_gpu_that_an_earlier_release_gave_out_is_not_shared(tmp_path, plugged):
    async with running(tmp_path) as node:
        assert await start_with_gpus(node, sharing("old")) == ["GPU-a"]
        await node.stop()
        earlier = (
            '{"resources": ["nvidia.com/gpu"], "pods": {"old": {"nvidia.com/gpu": [["GPU-a", "GPU-a", 0]]}}}'
        )
        (tmp_path / "devices.json").write_text(earlier)
        await node.start(**OPTIONS)
        assert [await start_with_gpus(node, sharing(name)) for name in "ab"] == [["GPU-b"], ["GPU-b"]]
