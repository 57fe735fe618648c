"""Log, exec and attach, from a client through gateway, apiserver and howbelet to a process."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import random
import termios
from datetime import datetime, timedelta
from pathlib import Path
from urllib.parse import urlencode

import aiohttp
import pytest
import pytest_asyncio

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import core_pb2
from h9s.gateway.streams.spdy_frames import FrameParser, FrameType, data_frame
from tests.integration.apiserver.serving import CA
from tests.integration.gateway.streams.clients import PODS, read_channels, upgraded
from tests.integration.kubelet.live import pod_on_n1
from tests.scrapes import Scrape
from tests.unit.gateway.streams.spdy_client import StreamOpener
from tests.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(120, func_only=True)]

NODE = "/api/v1/nodes/n1/proxy"
V5 = ["v5.channel.k8s.io"]
DIALOGUE = "read word; echo out $word; echo err >&2; exit 3"
EXIT_3 = "command terminated with non-zero exit code: 3"


def shell_pod(name, script, **spec):
    container = core_pb2.Container(name="main", image="shell", command=["sh", "-c", script])
    return pod_on_n1(name, container, **spec)


def exec_path(script, **options):
    query = {"command": ["sh", "-c", script], "stdin": 1, "stdout": 1, "stderr": 1, **options}
    return f"{PODS}/shell/exec?{urlencode(query, doseq=True)}"


async def first_output(socket):
    assert await socket.receive_bytes() == b"\1"
    return (await socket.receive_bytes())[1:]


async def until_ended(pid):
    async def has_ended():
        return not await asyncio.to_thread(Path(f"/proc/{pid}").exists)

    await until(has_ended)


@pytest_asyncio.fixture(scope="module", loop_scope="module", autouse=True)
async def pods(live):
    pending = shell_pod("pending", "true")
    pending.spec.node_name = ""
    await live.client.create(pending)
    await live.run(shell_pod("shell", "echo one; echo two; exec sleep 3600"))

    async def has_logged():
        return b"two" in await live.logs("shell")

    await until(has_logged)


@pytest.mark.parametrize(
    ("query", "log"),
    [
        ("", b"one\ntwo\n"),
        ("tailLines=1&container=main", b"two\n"),
        ("limitBytes=5&follow=true", b"one\nt"),
        ("sinceSeconds=3600", b"one\ntwo\n"),
    ],
)
async def test_options_select_a_part_of_the_log(https, query, log):
    answer = await https.get(f"{PODS}/shell/log?{query}")
    assert (answer.status, answer.body) == (200, log)


async def test_since_time_goes_by_the_timestamps_of_lines(https):
    last = (await https.get(f"{PODS}/shell/log?timestamps=true&tailLines=1")).body.decode()
    for seconds, has_line in ((-1, True), (1, False)):
        since = datetime.fromisoformat(last.split()[0]) + timedelta(seconds=seconds)
        answer = await https.get(f"{PODS}/shell/log", params={"sinceTime": since.isoformat()})
        assert (answer.status, b"two" in answer.body) == (200, has_line)


@pytest.mark.parametrize(
    ("protocol", "decode"), [("binary.k8s.io", bytes), ("base64.binary.k8s.io", base64.b64decode)]
)
async def test_a_log_over_websocket(https, protocol, decode):
    async with https.session.ws_connect(f"{PODS}/shell/log", protocols=[protocol]) as socket:
        assert b"".join([decode(message.data) async for message in socket]) == b"one\ntwo\n"


@pytest.mark.parametrize(
    ("path", "code", "cause"),
    [
        ("none/log", 404, "not found"),
        ("pending/log", 204, ""),
        ("pending/log?container=other", 400, "no container 'other'"),
        ("shell/log?previous=true&follow=true", 400, "no previous run"),
        ("shell/log?tailLines=-1", 422, "tailLines"),
        ("shell/log?limitBytes=0", 422, "limitBytes"),
        ("shell/log?sinceTime=yesterday", 400, "sinceTime"),
        ("shell/log?sinceTime=2030-01-01T00:00:00Z&sinceSeconds=1", 422, "at most one"),
        ("none/exec?command=true&stdout=1", 404, "not found"),
        ("pending/attach?stdout=1", 400, "waiting for a node"),
        ("pending/portforward", 400, "waiting for a node"),
        ("shell/exec?stdout=1", 400, "needs a command"),
        ("shell/exec?command=true", 400, "at least 1 of stdin"),
        ("shell/exec?command=true&stdout=1", 400, "Upgrade request required"),
    ],
)
async def test_a_refusal_comes_before_the_stream(https, path, code, cause):
    answer = await https.get(f"{PODS}/{path}")
    assert answer.status == code
    assert cause in answer.body.decode()


async def test_a_user_without_rights_reaches_nothing(gateway):
    paths = ("log", "exec?command=true&stdout=1", "attach?stdout=1", "portforward", "proxy/")
    async with gateway.https(pki.issue(CA, common_name="n1", organization=pki.ROLE_NODE)) as https:
        for path in (*(f"{PODS}/shell/{each}" for each in paths), f"{NODE}/pods", f"{NODE}/metrics/cadvisor"):
            assert (await https.get(path)).status == 403, path


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
async def test_collectors_get_usage_through_the_node_proxy(https, encoding):
    async def get(path):
        async with https.session.get(f"{NODE}/{path}", headers={"Accept-Encoding": encoding}) as answer:
            assert (answer.status, answer.headers.get("Content-Encoding", "identity")) == (200, encoding)
            return await answer.read()

    for path in ("metrics/cadvisor", "metrics/resource"):
        [used] = Scrape(await get(path)).values("container_memory_working_set_bytes", pod="shell")
        assert used > 0
    assert Scrape(await get("metrics/components")).values("h9s_component_up", instance="n1/howbelet") == [1]
    assert await get("metrics/state") == b""
    summary = json.loads(await get("stats/summary"))
    assert "shell" in [pod["podRef"]["name"] for pod in summary["pods"]]


async def test_the_log_of_a_process_is_linked_in_the_format_of_cri(live):
    await live.run(shell_pod("talker", "echo hello; exec sleep 600"))
    folder = live.folder / "data/log/containers"

    async def lines():
        return [link.read_text().partition(" ")[2] for link in folder.glob("talker_default_main-*.log")]

    async def is_linked():
        return await lines() == ["stdout F hello\n"]

    async def is_gone():
        return not [link for link in folder.iterdir() if link.name.startswith("talker_")]

    await until(is_linked)
    await live.client.delete(core_pb2.Pod, "talker", "default")
    await until(is_gone)


async def test_nothing_runs_if_the_upgrade_fails(https, live, tmp_path):
    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        await https.session.ws_connect(exec_path(f"touch {tmp_path}/ran"), protocols=["v9.channel.k8s.io"])
    assert await live.exec("shell", "ls", str(tmp_path)) == (b"", b"", 0)


@pytest.mark.parametrize("version", [None, "", "base64.", "v2.", "v3.", "v4.", "v4.base64.", "v5."])
async def test_exec_in_every_websocket_protocol(https, version):
    protocols = [] if version is None else ["unknown", f"{version}channel.k8s.io"]
    async with https.session.ws_connect(exec_path(DIALOGUE), protocols=protocols) as socket:
        await (socket.send_str("0aGkK") if "base64" in str(version) else socket.send_bytes(b"\0hi\n"))
        channels = await read_channels(socket)
    assert (channels[1], channels[2], socket.close_code) == (b"out hi\n", b"err\n", 1000)
    has_status = str(version).startswith(("v4", "v5"))
    assert (json.loads(channels[3])["message"] if has_status else channels[3].decode()) == EXIT_3


@pytest.mark.parametrize("version", ["", "v2.", "v3."])
async def test_exec_in_the_older_spdy_protocols(gateway, version):
    headers = ("Upgrade: SPDY/3.1", f"X-Stream-Protocol-Version: {version}channel.k8s.io")
    streams = {1: "error", 3: "stdin", 5: "stdout", 7: "stderr"}
    opener, parser, received, ended = StreamOpener(), FrameParser(), dict.fromkeys(streams, b""), 0
    async with upgraded(gateway, exec_path(DIALOGUE), *headers) as (reader, writer):
        writer.writelines([opener.open(number, streamtype=name) for number, name in streams.items()])
        writer.write(data_frame(3, b"hi", is_last=True))
        while ended < len(streams) and (data := await reader.read(4096)):
            for frame in parser.feed(data):
                received[frame.number] += frame.data
                ended += frame.is_last
    assert list(received.values()) == [EXIT_3.encode(), b"", b"out hi\n", b"err\n"]


async def test_kubectl_exec_carries_much_data_and_the_exit_code(kubectl):
    data = random.Random(1).randbytes(8_000_000)
    script = "cat; echo done >&2; exit 3"
    code, out, err = await kubectl.run("exec", "-i", "shell", "--", "sh", "-c", script, stdin=data)
    assert (code, err, out == data) == (3, b"done\ncommand terminated with exit code 3\n", True)


async def test_a_command_may_end_while_input_still_comes(kubectl):
    command = ("exec", "-i", "shell", "--", "head", "-c", "1000000")
    code, out, err = await kubectl.run(*command, stdin=bytes(30_000_000))
    assert (code, len(out)) == (0, 1_000_000), err


async def test_kubectl_exec_has_a_terminal_of_the_users_size(kubectl):
    script = 'until [ "$(stty size)" = "31 101" ]; do sleep 0.05; done; exit 4'
    outer, inner = os.openpty()
    try:
        termios.tcsetwinsize(inner, (31, 101))
        command = ("exec", "-it", "shell", "--", "sh", "-c", script)
        async with kubectl.running(*command, stdin=inner, stdout=inner) as process:
            assert await process.wait() == 4
    finally:
        os.close(outer)
        os.close(inner)


async def test_a_terminal_is_resized_while_the_command_runs(https):
    script = 'printf started; until [ "$(stty size)" = "9 70" ]; do sleep 0.05; done'
    async with https.session.ws_connect(exec_path(script, tty=1), protocols=V5) as socket:
        assert await first_output(socket) == b"started"
        await socket.send_bytes(b'\4{"Width":1,"Height":1}\n{"width":')
        await socket.send_bytes(b'\00470,"height":9}')
        assert json.loads((await read_channels(socket))[3])["status"] == "Success"


async def test_kubectl_attaches_while_an_empty_log_is_followed(kubectl, live, https, tmp_path):
    name, switch = kubectl.program.parent.name, tmp_path / "on"
    script = (
        f"until [ -e {switch} ]; do sleep 0.05; done; while [ -e {switch} ]; do echo on; sleep 0.05; done"
    )
    await live.run(shell_pod(name, f"{script}; echo off; exit 3", restart_policy="Never"))
    async with https.session.get(f"{PODS}/{name}/log?follow=true") as log:
        switch.touch()
        async with kubectl.running("attach", name) as process:
            assert await process.stdout.readline() == b"on\n"
            switch.unlink()
            assert (await process.stdout.read()).endswith(b"off\n")
            assert await process.wait() == 0
        assert (await log.read()).endswith(b"on\noff\n")


async def test_closing_delivers_the_input_and_ends_it(https, tmp_path, monkeypatch):
    monkeypatch.setattr("h9s.gateway.streams.channels._FLUSH_SECONDS", scaled(60))
    patient = aiohttp.ClientWSTimeout(ws_close=scaled(60))
    async with https.session.ws_connect(exec_path(f"wc -c > {tmp_path}/count"), timeout=patient) as socket:
        await socket.send_bytes(bytes(1 + 300_000))
    assert int((tmp_path / "count").read_text()) == 300_000


async def test_a_client_that_does_not_read_holds_up_only_its_own_command(https, tmp_path):
    # Ends once its output has been full for a second, or else after 200 MB.
    script = (
        "for i in $(seq 200); do timeout 1 head -c 1000000 /dev/zero || break; done; "
        f"echo $i > {tmp_path}/megabytes"
    )

    async def megabytes():
        async with https.session.ws_connect(exec_path(f"cat {tmp_path}/megabytes")) as other:
            return (await read_channels(other))[1]

    async with https.session.ws_connect(exec_path(script), protocols=V5) as socket:
        assert int(await until(megabytes)) < 150
        async for message in socket:
            last = message.data
        assert json.loads(last[1:])["status"] == "Success"


async def test_the_command_ends_when_kubectl_is_killed(kubectl):
    async with kubectl.running("exec", "shell", "--", "sh", "-c", "echo $$; exec sleep 3600") as process:
        pid = int(await process.stdout.readline())
    await until_ended(pid)


@pytest.mark.parametrize(
    ("version", "message", "cause"),
    [
        ("v5", b"\xff", "must name one channel"),
        ("v5", b'\4{"Width":"wide"}', "must be JSON with Width"),
        ("v5", b'\4{"Width":70000}', "at most 65535"),
        pytest.param("v5", b"\4" + b"[" * 5000, "must be JSON with Width", id="endless size"),
        ("base64", b"0???", "not base64"),
    ],
)
async def test_a_bad_message_closes_the_websocket_with_its_cause(https, version, message, cause):
    protocols = [f"{version}.channel.k8s.io"]
    async with https.session.ws_connect(exec_path("cat", tty=1), protocols=protocols) as socket:
        await socket.receive()
        await socket.send_bytes(message)
        closing = await socket.receive()
    assert closing.data == aiohttp.WSCloseCode.PROTOCOL_ERROR
    assert cause in closing.extra


async def test_broken_frames_end_only_their_own_connections(gateway, https):
    websocket = ("Upgrade: websocket", "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {'A' * 22}==")
    spdy = ("Upgrade: SPDY/3.1", "X-Stream-Protocol-Version: v4.channel.k8s.io")
    async with https.session.ws_connect(exec_path(DIALOGUE)) as other:
        async with upgraded(gateway, exec_path("cat"), *websocket) as (reader, writer):
            writer.write(b"\xf2\x80\0\0\0\0")
            assert b"reserved bits" in await reader.read()
        async with upgraded(gateway, exec_path("cat"), *spdy) as (reader, writer):
            opener = StreamOpener()
            writer.write(opener.open(1, streamtype="error") + opener.open(3, name="x" * 1_000_000))
            _, status, last = FrameParser().feed(await reader.read())
            assert "headers are larger than" in json.loads(status.data)["message"]
            assert last.type == FrameType.GOAWAY
        await other.send_bytes(b"\0still\n")
        assert (await read_channels(other))[1] == b"out still\n"


async def test_a_lost_node_does_not_look_like_a_normal_end(https, live):
    async with (
        https.session.get(f"{PODS}/shell/log?follow=true") as log,
        https.session.ws_connect(exec_path("echo started; cat"), protocols=V5) as socket,
    ):
        await first_output(socket)
        await live.kill()
        try:
            assert "n1" in json.loads((await read_channels(socket))[3])["message"]
            with pytest.raises(aiohttp.ClientPayloadError):
                await log.read()
            assert (await https.get("/api/v1/nodes/n1/proxy/healthz")).status == 503
        finally:
            await live.start()

    async def serves_again():
        return (await https.get(f"{PODS}/shell/log")).status == 200

    await until(serves_again)
