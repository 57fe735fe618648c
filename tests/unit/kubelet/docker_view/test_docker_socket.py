"""The cluster's docker.sock, as Docker's library for Python sees it."""

from __future__ import annotations

import asyncio
import socket
import tempfile
from contextlib import closing
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import docker
import pytest

from h9s._pb.core_pb2 import Pod
from h9s._pb.docker_view_pb2 import DockerView
from h9s.clock import SystemClock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import RefusedError, UnavailableError
from h9s.kubelet.docker_view import socket_file
from h9s.kubelet.docker_view.api import CallError, DockerApi
from h9s.kubelet.docker_view.follower import ViewFollower
from h9s.kubelet.docker_view.reader import Reader
from h9s.kubelet.docker_view.server import serve
from h9s.kubelet.docker_view.sockets import DockerSockets
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from tests.waiting import TIMEOUT_SECONDS


def view(*containers, team="a"):
    found = DockerView()
    part = found.parts.add(digest=repr((containers, team)))
    part.nodes.add(name="n1", address="192.0.2.1")
    service = part.services.add(stack="shop", replicas=2)
    service.description.name, service.description.labels["team"] = "web", team
    service.description.networks.append("proxy")
    service.description.ports.add(target=443, protocol="tcp", published=8443)
    for number, keys in enumerate(containers):
        usual = {
            "state": "running",
            "node_name": "n1",
            "address": f"10.0.0.{number}",
            "exposed_ports": ["80/tcp"],
        }
        service.containers.add(pod_uid=str(number), **usual | keys)
    return found


SANDBOX_ID, CONTAINER_ID = "a" * 64, "b" * 64


@pytest.fixture
async def api():
    """Its reader is the second container."""
    pod = Pod()
    pod.metadata.uid, pod.spec.hostname = "1", "caddy"
    pod.status.container_statuses.add(name="web", container_id=f"docker://{CONTAINER_ID}")
    observed = SimpleNamespace(sandboxes=[SimpleNamespace(id=SANDBOX_ID)])
    context: Any = SimpleNamespace(
        desired={"1": pod}, runtime=SimpleNamespace(observe=AsyncMock(return_value=observed))
    )
    reader = Reader(context, pod, "web")
    await reader.find_sandbox()
    made = DockerApi(SystemClock(), reader)
    made.show(view({}, {"health": "starting"}, {"state": "exited", "address": ""}))
    return made


@pytest.fixture
async def call(api):
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{folder}/s")
        listener.listen()
        server = asyncio.create_task(serve(listener, api))
        with closing(await asyncio.to_thread(docker.APIClient, f"unix://{folder}/s", "auto")) as client:
            yield lambda name, *args, **options: asyncio.to_thread(getattr(client, name), *args, **options)
        await cancel_and_wait(server)


@pytest.mark.parametrize(
    ("options", "numbers"),
    [
        ({}, "12"),
        ({"all": True}, "123"),
        ({"filters": {"status": "exited"}}, "3"),
        ({"filters": {"label": ["team", "com.docker.compose.project=shop"], "health": "none"}}, "1"),
        ({"filters": {"label": ["team", "team=b"]}}, ""),
        ({"filters": {"name": ["^/shop.*2$", "none"], "network": "proxy"}}, "2"),
    ],
)
async def test_filters(call, options, numbers):
    assert [each["Names"] for each in await call("containers", **options)] == [
        [f"/shop-web-{it}"] for it in numbers
    ]


async def test_a_container_has_the_ports_of_its_image_and_a_task_runs_once_it_is_healthy(call):
    settings = (await call("inspect_container", "shop-web-1"))["NetworkSettings"]
    assert settings["Ports"] == {"80/tcp": None, "443/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8443"}]}
    (service,) = await call("services")
    tasks = await call("tasks", {"service": service["ID"], "desired-state": "running"})
    assert [each["Status"]["State"] for each in tasks] == ["running", "starting"]
    assert (await call("inspect_node", tasks[0]["NodeID"]))["Status"]["Addr"] == "192.0.2.1"


@pytest.mark.parametrize("own_name", [SANDBOX_ID, CONTAINER_ID, "caddy"])
async def test_the_reader_finds_its_own_networks_by_the_ids_that_it_can_know(call, own_name):
    own = await call("inspect_container", own_name)
    assert own["Name"] == "/shop-web-2"
    (attached,) = own["NetworkSettings"]["Networks"].values()
    network = await call("inspect_network", attached["NetworkID"])
    assert (network["Id"], network["Name"]) == (attached["NetworkID"], "proxy")


async def test_the_view_is_a_swarm_whose_services_and_tasks_can_be_inspected(call):
    information = await call("info")
    assert information["Swarm"]["LocalNodeState"] == "active"
    assert (information["Containers"], information["ContainersRunning"]) == (3, 2)
    assert await call("configs") == []
    assert (await call("inspect_service", "shop_web"))["Spec"]["Mode"] == {"Replicated": {"Replicas": 2}}
    first, *_ = await call("tasks", {"service": "shop_web"})
    assert await call("inspect_task", first["ID"]) == first
    assert [each["Status"] for each in await call("containers")] == ["Up", "Up (health: starting)"]


async def test_a_service_has_an_event_when_its_labels_or_its_running_tasks_change(api, call):
    api.show(view({"health": "starting"}))
    filters = {"scope": ["swarm", "local"], "type": ["service", "config", "network"]}
    events = await call("events", decode=True, filters=filters)
    api.show(view({"health": "starting"}, {"health": "starting"}))
    api.show(view({"health": "healthy"}))
    api.show(view({"health": "healthy"}, team="b"))
    api.show(DockerView())
    api.show(view())
    expected = ["update", "update", "remove", "create"]
    found = [await asyncio.to_thread(next, events) for _ in expected]
    assert [each["Action"] for each in found] == expected
    assert {each["Actor"]["Attributes"]["name"] for each in found} == {"shop_web"}
    api.forbid("no more")
    assert await asyncio.to_thread(list, events) == []


async def test_all_else_is_refused_in_dockers_form(call):
    for status, text, name, *arguments in (
        (403, "read-only", "create_container", "busybox"),
        (403, "read-only", "put_archive", "shop-web-1", "/", bytes(2**20)),
        (403, "read-only", "remove_container", "shop-web-1"),
        (501, "only lists", "secrets"),
        (501, "only lists", "top", "shop-web-1"),
        (404, "No such container: other", "inspect_container", "other"),
        (404, "No such container", "inspect_container", "c" * 64),
        (404, "No such service: other", "inspect_service", "other"),
        (400, "invalid filter 'colour'", "tasks", {"colour": "red"}),
        (400, "invalid filter 'name'", "networks", ["("]),
    ):
        with pytest.raises(docker.errors.APIError, match=text) as raised:
            await call(name, *arguments)
        assert raised.value.status_code == status


async def test_events_include_those_since_the_list_and_end_with_the_right_to_read(api, call):
    api.show(view({}))
    await call("containers")
    api.show(view({}, {"health": "starting"}))
    events = await call("events", decode=True, filters={"type": "container"})
    api.show(view({}, {"health": "healthy"}))
    api.show(view({}))
    api.show(view({}, team="b"))
    expected = ["create", "start", "health_status: healthy", "die", "destroy", "die", "start"]
    assert [(await asyncio.to_thread(next, events))["Action"] for _ in expected] == expected
    api.forbid("no more")
    assert await asyncio.to_thread(list, events) == []


async def test_the_last_view_outlasts_the_apiservers_and_a_restart_but_not_a_refusal(tmp_path):
    answers = AsyncMock(side_effect=[view({}), UnavailableError("no leader"), RefusedError("no right")])
    context: Any = SimpleNamespace(
        clock=SystemClock(),
        client=SimpleNamespace(docker_view=answers),
        settings=SimpleNamespace(node_name="n1"),
    )
    first, second, third = (ViewFollower(context, Pod(), "web", tmp_path / "view") for _ in range(3))
    with pytest.raises(CallError, match="no apiserver"):
        first.api.answer("GET", "/containers/json")
    await first.update()
    assert await second.restore()
    with pytest.raises(UnavailableError):
        await second.update()
    assert second.api.answer("GET", "/containers/json") == first.api.answer("GET", "/containers/json") != []
    with pytest.raises(RefusedError):
        await second.update()
    with pytest.raises(CallError, match="no right"):
        second.api.answer("GET", "/containers/json")
    assert not await third.restore()


@pytest.mark.parametrize(
    ("answer", "status"), [(RefusedError("confined"), b"403"), (UnavailableError("no leader"), b"200")]
)
async def test_a_restarted_howbelet_asks_before_it_serves_the_view_on_disk(
    tmp_path, monkeypatch, answer, status
):
    pod = Pod()
    pod.spec.containers.add(name="main")
    pod.metadata.annotations["h9s.io/docker-socket"] = "/docker.sock"
    folder, on_disk = tmp_path / "socket", tmp_path / "socket.view-v1"
    folder.mkdir()
    (folder / socket_file.NAME).touch()
    on_disk.write_bytes(view({}).SerializeToString())
    listener = socket.create_server(str(tmp_path / "s"), family=socket.AF_UNIX)
    listener.setblocking(False)
    monkeypatch.setattr(socket_file, "take_over", lambda _: listener)
    # The request is already waiting when the howbelet starts.
    reader, writer = await asyncio.open_unix_connection(listener.getsockname())
    writer.write(b"GET /containers/json HTTP/1.1\r\nHost: docker\r\n\r\n")

    async def answer_after_the_socket_had_its_turn(_):
        for _ in range(50):
            await asyncio.sleep(0)
        raise answer

    context: Any = SimpleNamespace(
        clock=SystemClock(),
        client=SimpleNamespace(docker_view=answer_after_the_socket_had_its_turn),
        settings=SimpleNamespace(node_name="n1"),
        desired=SimpleNamespace(uids=lambda: [""], get=lambda _: pod),
        recorder=Mock(),
        runtime=SimpleNamespace(observe=AsyncMock(side_effect=RuntimeUnavailableError("no engine"))),
    )
    volumes: Any = SimpleNamespace(file=lambda *_: folder)
    sockets = DockerSockets(context, volumes)
    async with asyncio.TaskGroup() as group:
        await sockets.resume(group)
        first_line = await asyncio.wait_for(reader.readline(), TIMEOUT_SECONDS)
        await sockets.release("")
    writer.close()
    assert first_line.split()[1] == status
    assert on_disk.exists() == (status == b"200")
