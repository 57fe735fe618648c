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
from h9s.kubelet.docker_view.server import serve
from h9s.kubelet.docker_view.sockets import DockerSockets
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


@pytest.fixture
def api():
    made = DockerApi(SystemClock())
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


async def test_all_else_is_refused_in_dockers_form(call):
    for status, text, name, *arguments in (
        (403, "read-only", "create_container", "busybox"),
        (403, "read-only", "put_archive", "shop-web-1", "/", bytes(2**20)),
        (403, "read-only", "remove_container", "shop-web-1"),
        (501, "only lists", "secrets"),
        (501, "only lists", "top", "shop-web-1"),
        (404, "No such container: other", "inspect_container", "other"),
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
    first, second, third = (ViewFollower(context, Pod(), tmp_path / "view") for _ in range(3))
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
