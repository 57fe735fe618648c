"""A container keeps its docker.sock while one process after another listens on it."""

from __future__ import annotations

import asyncio
import os
from contextlib import closing

import docker
import pytest
import uvloop

from cluster.images.published import own_name
from h9s.clock import SystemClock
from h9s.kubelet.docker_view import socket_file
from h9s.kubelet.docker_view.api import DockerApi
from h9s.kubelet.docker_view.server import serve
from h9s.kubelet.kernel import linux_mounts

pytestmark = [pytest.mark.docker, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")]

ASK = """
import socket
with socket.socket(socket.AF_UNIX) as connection:
    connection.connect("/run/docker.sock")
    connection.sendall(b"GET /_ping HTTP/1.0\\r\\n\\r\\n")
    print(connection.makefile().read())
"""


@pytest.fixture(params=["as the machine has it", "shared"])
def folder(request, tmp_path):
    """Its path is longer than the address of a socket can be."""
    if request.param == "shared":
        linux_mounts.share(tmp_path)
    yield tmp_path / ("x" * 120)
    for each in linux_mounts.mounts_below(tmp_path):
        linux_mounts.unmount(each)


def test_each_successor_answers_in_the_running_container(folder):
    async def answer(listener, text):
        api = DockerApi(SystemClock())
        api.forbid(text)
        with listener:
            async with asyncio.TaskGroup() as group:
                server = group.create_task(serve(listener, api))
                done = await asyncio.to_thread(container.exec_run, ["python3", "-c", ASK], user="1000")
                server.cancel()
        return str(done.output)

    for _ in range(2):
        first = socket_file.create(folder)
        mount = docker.types.Mount(
            "/run/docker.sock", str(folder / socket_file.NAME), "bind", read_only=True, propagation="rslave"
        )
        with closing(docker.from_env()) as engine:
            container = engine.containers.run(
                own_name("python:latest"),
                "sleep 999",
                mounts=[mount],
                network_mode="none",
                read_only=True,
                detach=True,
            )
            try:
                assert "first" in uvloop.run(answer(first, "first"))
                for text in ("second", "third", "fourth"):
                    assert text in uvloop.run(answer(socket_file.take_over(folder), text))
                assert len(linux_mounts.mounts_below(folder / socket_file.NAME)) == 1
            finally:
                container.remove(force=True)
