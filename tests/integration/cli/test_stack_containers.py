"""`howbectl stack logs` and `stack exec` with a real apiserver and a howbelet that runs processes. There are
no controllers, so the tests make the pods from the templates that a deploy has written."""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
from asyncio.subprocess import PIPE, Process
from typing import Any

import pytest
import pytest_asyncio

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.workloads import pods
from tests.integration.kubelet.live import Live, living
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.asyncio(loop_scope="module")

SHOP = b"""\
services:
  web: {image: busybox, command: [sh, -c, "echo serving; exec sleep 1000"], environment: {WHO: web}}
  my_vpn:
    image: busybox
    command: [sh, -c, "echo tunnel; exec sleep 1000"]
    environment: {WHO: vpn}
    network_mode: service:web
  migrate: {image: busybox, command: [echo, migrated], restart: "no"}
  cache: {image: busybox, command: [sh, -c, "echo warm; exec sleep 1000"]}
  crash: {image: busybox, command: [sh, -c, "echo run $$$$; exit 1"], restart: always}
"""


async def start(live: Live, line: str, stdin: int = PIPE) -> Process:
    environment = {**os.environ, "H9S_CONFIG": str(live.folder / "howbectl.yaml"), "FROM_HERE": "local"}
    program = (sys.executable, "-m", "h9s.cli", *shlex.split(line))
    return await asyncio.create_subprocess_exec(
        *program, stdin=stdin, stdout=PIPE, stderr=PIPE, env=environment
    )


async def howbectl(live: Live, line: str, stdin: bytes = b"") -> tuple[int | None, str, str]:
    process = await start(live, line)
    stdout, stderr = await asyncio.wait_for(process.communicate(stdin), TIMEOUT_SECONDS)
    return process.returncode, stdout.decode(), stderr.decode()


async def create_pod(live: Live, name: str, cls: type[Any] = Deployment) -> None:
    selector = f"{SERVICE_LABEL}={name.partition('-')[0]}"
    template = (await live.client.list(cls, "default", label_selector=selector)).items[0].spec.template
    pod = Pod(metadata=template.metadata, spec=template.spec)
    pod.metadata.name, pod.metadata.namespace, pod.spec.node_name = name, "default", "n1"
    pod.spec.termination_grace_period_seconds = 1
    await live.client.create(pod)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(tmp_path_factory):
    async with living("process", tmp_path_factory.mktemp("node")) as live:
        live.cluster.config().save(live.folder / "howbectl.yaml")
        code, _, errors = await howbectl(live, "stack deploy -d -c - default", SHOP)
        assert code == 0, errors
        await create_pod(live, "web-a")
        await create_pod(live, "migrate-a", Job)
        await live.until_pod("web-a", pods.is_ready)
        await live.until_pod("migrate-a", pods.is_terminal)
        await until(lambda: live.logs("web-a", container="web"))
        await until(lambda: live.logs("web-a", container="my-vpn"))
        yield live


async def test_each_service_has_its_own_log(live):
    code, output, errors = await howbectl(live, "logs stack/default")
    assert (code, output) == (0, "migrate-1  | migrated\nmy_vpn-1   | tunnel\nweb-1      | serving\n")
    assert "service crash has no pods" in errors


async def test_exec_carries_out_its_options(live):
    script = """sh -c 'echo "$WHO $A $FROM_HERE $PWD"; cat; exit 7'"""
    line = f"stack exec -e 'A=a $b' -e FROM_HERE -w /usr default my_vpn {script}"
    assert await howbectl(live, line, b"input\n") == (7, "vpn a $b local /usr\ninput\n", "")


async def test_a_command_may_end_before_its_input(live):
    big = live.folder / "input"
    big.write_bytes(bytes(5_000_000))
    with big.open("rb") as stdin:
        process = await start(live, "stack exec default web echo done", stdin.fileno())
    assert await asyncio.wait_for(process.communicate(), TIMEOUT_SECONDS) == (b"done\n", b"")
    assert process.returncode == 0


async def test_a_detached_command_outlives_howbectl(live):
    pipe = live.folder / "pipe"
    os.mkfifo(pipe)
    # This command blocks until the next one reads the pipe.
    assert await howbectl(live, f"stack exec -d -e A=1 default web sh -c 'echo $A >{pipe}'") == (0, "", "")
    assert await howbectl(live, f"stack exec default web cat {pipe}") == (0, "1\n", "")
    code, _, errors = await howbectl(live, "stack exec -d default web no-such-program")
    assert code == 127
    assert "no-such-program: not found" in errors


async def test_the_rights_on_pods_are_enough(live):
    for line in (
        "create role logs --verb=list,get --resource=pods,pods/log",
        "create rolebinding logs --role=logs --user=ann",
    ):
        assert (await howbectl(live, line))[0] == 0
    assert await howbectl(live, "stack logs default my_vpn --as ann") == (0, "my_vpn-1  | tunnel\n", "")
    assert "Forbidden" in (await howbectl(live, "stack exec --as ann default web true"))[2]


async def test_a_stopped_service_has_the_log_that_its_node_has_saved(live):
    await create_pod(live, "cache-a")
    await live.until_pod("cache-a", pods.is_ready)
    await until(lambda: live.logs("cache-a"))
    assert (await howbectl(live, "stack stop -d default cache"))[0] == 0
    await live.client.delete(Pod, "cache-a", "default")
    await live.gone("cache-a")
    code, output, errors = await howbectl(live, "stack logs default cache")
    assert (code, output) == (0, "cache  | warm\n")
    assert "service cache is stopped" in errors


async def test_follow_prints_each_run_of_a_new_pod_once(live):
    process = await start(live, "stack logs default crash -f")
    assert process.stdout is not None
    assert process.stderr is not None
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert b"service crash has no pods" in await process.stderr.readline()
            await create_pod(live, "crash-a")
            lines = [await process.stdout.readline() for _ in range(3)]
    finally:
        process.terminate()
        await process.communicate()
    assert all(line.startswith(b"crash-1  | run ") for line in lines)
    assert len(set(lines)) == 3
