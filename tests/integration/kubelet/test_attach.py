"""Joining containers' own programs, and `run` with input."""

from __future__ import annotations

import asyncio
import os
import pty
import sys
import termios
from contextlib import asynccontextmanager

import pytest

from h9s._pb import api_pb2, core_pb2
from h9s.errors import NotFoundError, UnsupportedError
from tests.integration.kubelet.conftest import BOTH
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import outcome, pod_on_n1
from tests.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


def shell(script, **fields):
    return core_pb2.Container(name="main", image=IMAGE, command=["sh", "-c", script], **fields)


async def attach(live, pod, *, stdin=b"", logs=False):
    """(output, errors, exit code)."""
    start = api_pb2.ExecRequest.Start(namespace="default", pod=pod, stdin=bool(stdin), logs=logs)
    call = await live.client.attach(start)
    if stdin:
        await call.write(api_pb2.ExecRequest(stdin=stdin))
        await call.write(api_pb2.ExecRequest(stdin_eof=True))
    return await outcome(call)


async def start_howbectl(live, *arguments, stdin=asyncio.subprocess.PIPE):
    live.cluster.config().save(live.folder / "howbectl.yaml")
    return await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.cli", *arguments),
        stdin=stdin,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "H9S_CONFIG": str(live.folder / "howbectl.yaml")},
    )


@asynccontextmanager
async def placing(live):
    """There is no scheduler here: whatever comes while the block runs is n1's."""
    revision = (await live.client.list(core_pb2.Pod, "default")).revision

    async def place():
        async for batch in live.client.watch(core_pb2.Pod, "default", after_revision=revision):
            for event in batch.events:
                if event.type.name == "ADDED" and not event.object.spec.node_name:
                    event.object.spec.node_name = "n1"
                    await live.client.update(event.object)

    task = asyncio.create_task(place())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_output_from_now_on_and_the_exit_code(live):
    script = "echo before; until [ -e go ]; do echo waiting; sleep 0.05; done; echo after; exit 3"
    pod = pod_on_n1("job", shell(script), restart_policy="Never")
    await live.run(pod)

    async def waits():
        return b"waiting" in await live.logs("job")

    await until(waits)
    joined = await live.client.attach(api_pb2.ExecRequest.Start(namespace="default", pod="job"))
    # Who hears it now hears it to its end.
    answer = await joined.read()
    assert answer is not None
    assert b"waiting\n" in answer.stdout
    await live.exec("job", "touch", "go")
    out, err, code = await outcome(joined)
    assert out.endswith(b"after\n")
    assert (err, code) == (b"", 3)
    await live.until_pod("job", lambda pod: pod.status.phase == "Failed")
    out, err, code = await attach(live, "job", logs=True)
    assert (out.startswith(b"before\nwaiting\n"), out.endswith(b"after\n")) == (True, True)
    assert (err, code) == (b"", 3)


async def test_input_reaches_the_program(live):
    command = ["run", "cat", f"--image={IMAGE}", "-i", "--rm", "--restart=Never", "--command", "--"]
    async with placing(live):
        process = await start_howbectl(live, *command, "sh", "-c", "cat; exit 5")
        out, err = await process.communicate(b"one\ntwo\n")
    if live.runtime == "process":
        assert b"does not support attaching to a container's input" in err
        assert process.returncode == 1
    else:
        assert out == b'one\ntwo\npod "cat" deleted\n'
        assert err == b"program terminated with exit code 5\n"
        assert process.returncode == 5
    await live.gone("cat")


@pytest.mark.parametrize("live", BOTH[1:], indirect=True)
async def test_a_shell_on_a_terminal(live):
    master, slave = pty.openpty()
    command = ["run", "shell", f"--image={IMAGE}", "-it", "--rm", "--restart=Never", "--command"]
    try:
        async with placing(live):
            process = await start_howbectl(live, *command, "--", "sh", stdin=slave)
            while termios.tcgetattr(slave)[3] & termios.ECHO:
                await asyncio.sleep(0.02)
            os.write(master, b"echo $((40 + 2)); exit 6\n")
            out, err = await process.communicate()
    finally:
        os.close(master)
        os.close(slave)
    assert b"\r\n42\r\n" in out
    prompt = b"If you don't see a command prompt, try pressing enter.\n"
    assert err == prompt + b"program terminated with exit code 6\n"
    assert process.returncode == 6


@pytest.mark.parametrize("live", BOTH[:1], indirect=True)
async def test_errors_are_typed(live):
    with pytest.raises(NotFoundError):
        await attach(live, "nobody")
    await live.run(pod_on_n1("web", shell("sleep 1000")))
    with pytest.raises(UnsupportedError):
        await attach(live, "web", stdin=b"x")
