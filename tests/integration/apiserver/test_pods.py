"""Logs, exec and connections, forwarded to a howbelet over real gRPC."""

import asyncio
import socket
from contextlib import closing, suppress

import grpc
import grpc.aio
import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, core_pb2
from h9s.client.connection.grpc_errors import error_of_call
from h9s.client.connection.hangs import Patience
from h9s.errors import ForbiddenError, InvalidError, NotFoundError, RefusedError, UnavailableError
from tests.builders.pods import pod
from tests.integration.apiserver.fake_howbelet import with_howbelet
from tests.waiting import until


def logs(name="web", container="main", **fields):
    return api_pb2.LogsRequest(namespace="default", pod=name, container=container, **fields)


async def collect(call):
    """All answers, or the server's own error."""
    try:
        return [answer async for answer in call]
    except grpc.aio.AioRpcError as error:
        raise error_of_call(error, "server") from None


async def test_logs_come_from_the_howbelet_that_runs_the_pod():
    async with with_howbelet() as (howbelet, stub, _):
        answers = await collect(stub.Logs(logs(tail_lines=5)))
        assert b"".join(answer.data for answer in answers) == b"one\ntwo\n"
        assert howbelet.requests[0].tail_lines == 5
        assert howbelet.callers == [pki.Identity("r1", pki.ROLE_REPLICA)]


async def test_a_reader_that_leaves_is_noticed():
    async with with_howbelet() as (howbelet, stub, _):
        call = stub.Logs(logs(follow=True))
        await call.read()
        call.cancel()
        await until(lambda: howbelet.cancelled)


async def test_a_quiet_stream_lasts_until_its_howbelet_hangs(monkeypatch):
    monkeypatch.setattr("h9s.apiserver.rpc.pods.PINNED", Patience(0.1, scaled(1), can_move=False))
    async with with_howbelet() as (howbelet, stub, _):
        following = asyncio.create_task(collect(stub.Logs(logs(follow=True))))
        await until(lambda: howbelet.methods.count("Check") >= 3)
        assert not following.done()
        howbelet.hangs = True
        await until(following.done)
        howbelet.hangs = False
        with pytest.raises(UnavailableError, match="the howbelet of node 'n1' has stopped answering"):
            following.result()
        await until(lambda: howbelet.cancelled)


async def test_exec_passes_both_ways():
    async with with_howbelet() as (_, stub, _):
        start = api_pb2.ExecRequest.Start(
            namespace="default", pod="web", container="side", command=["cat", "-"], stdin=True
        )

        async def requests():
            yield api_pb2.ExecRequest(start=start)
            yield api_pb2.ExecRequest(stdin=b"hello")
            yield api_pb2.ExecRequest(stdin_eof=True)

        answers = await collect(stub.Exec(requests()))
        assert [answer.WhichOneof("message") for answer in answers] == ["stderr", "stdout", "exit_code"]
        assert (answers[0].stderr, answers[1].stdout, answers[2].exit_code) == (b"cat -", b"HELLO", 3)


def forward(pod="web", port=80):
    start = api_pb2.PortForwardRequest.Start(namespace="default", pod=pod, port=port)
    return api_pb2.PortForwardRequest(start=start)


async def test_a_dry_run_does_not_reach_the_howbelet():
    async with with_howbelet() as (howbelet, stub, _):
        request = forward(port=0)
        request.start.dry_run = True
        assert await collect(stub.PortForward(iter([request]))) == []
        assert howbelet.requests == []


async def test_a_node_is_inspected_by_asking_its_howbelet():
    async with with_howbelet() as (_, _, api), api.client() as client:
        assert (await client.inspect_node("n1", metrics=True)).metrics == "up 1"
        with pytest.raises(NotFoundError):
            await client.inspect_node("n2")


async def test_a_connection_passes_both_ways():
    async with with_howbelet() as (howbelet, stub, _):
        requests = [forward(), api_pb2.PortForwardRequest(data=b"hello")]
        answers = await collect(stub.PortForward(iter(requests)))
        assert answers == [
            api_pb2.PortForwardResponse(connected=True),
            api_pb2.PortForwardResponse(data=b"HELLO"),
            api_pb2.PortForwardResponse(eof=True),
        ]
        assert howbelet.requests == [requests[0].start]


@pytest.mark.parametrize(
    ("first", "error", "message"),
    [
        (forward("nobody"), NotFoundError, 'Pod "nobody" in namespace "default" not found'),
        (forward("free"), InvalidError, "waiting for a node"),
        (forward("done"), RefusedError, r"pod 'done' has ended \(Succeeded\)"),
        (forward(port=0), InvalidError, "0 is not a valid port"),
        (forward(port=65536), InvalidError, "65536 is not a valid port"),
        (api_pb2.PortForwardRequest(data=b"x"), InvalidError, "must have start"),
    ],
)
async def test_a_connection_that_cannot_be_is_told(first, error, message):
    async with with_howbelet() as (_, stub, api):
        async with api.client() as client:
            done = await client.create(pod("done", node="n1"))
            done.status.phase = "Succeeded"
            await client.update_status(done)
        with pytest.raises(error, match=message):
            await collect(stub.PortForward(iter([first])))


def joined(pod="web", container="side", **fields):
    start = api_pb2.ExecRequest.Start(namespace="default", pod=pod, container=container, **fields)
    return api_pb2.ExecRequest(start=start)


async def test_attach_passes_both_ways():
    async with with_howbelet() as (howbelet, stub, _):
        requests = [joined(stdin=True), api_pb2.ExecRequest(stdin=b"hello")]
        answers = await collect(stub.Attach(iter(requests)))
        assert [answer.stdout for answer in answers] == [b"$ ", b"HELLO", b""]
        assert answers[-1].exit_code == 4
        assert howbelet.requests == [requests[0].start]


@pytest.mark.parametrize(
    ("first", "error", "message"),
    [
        (joined("nobody"), NotFoundError, 'Pod "nobody" in namespace "default" not found'),
        (joined("new", "main"), InvalidError, "ErrImagePull"),
        (joined("new", "main", logs=True), InvalidError, "ErrImagePull"),
        (joined(command=["ls"]), InvalidError, "without a command"),
    ],
)
async def test_what_cannot_be_attached_to_is_told(first, error, message):
    async with with_howbelet() as (_, stub, _):
        with pytest.raises(error, match=message):
            await collect(stub.Attach(iter([first])))


async def test_the_howbelets_errors_arrive_as_they_are():
    async with with_howbelet() as (_, stub, _):
        with pytest.raises(NotFoundError, match="there was no previous run"):
            await collect(stub.Logs(logs(previous=True)))


@pytest.mark.parametrize(
    ("request_", "error", "message"),
    [
        (logs("nobody"), NotFoundError, 'Pod "nobody" in namespace "default" not found'),
        (logs(container=""), InvalidError, "several containers; specify one: main, side"),
        (logs(container="x"), InvalidError, "no container 'x'"),
        (logs("free"), InvalidError, "waiting for a node"),
        (logs("new"), InvalidError, "ErrImagePull"),
    ],
)
async def test_what_cannot_be_is_said(request_, error, message):
    async with with_howbelet() as (_, stub, _):
        with pytest.raises(error, match=message):
            await collect(stub.Logs(request_))
        start = api_pb2.ExecRequest.Start(
            namespace="default", pod=request_.pod, container=request_.container, command=["ls"]
        )
        with pytest.raises(error, match=message):
            await collect(stub.Exec(iter([api_pb2.ExecRequest(start=start)])))


async def test_an_exec_starts_with_its_start():
    async with with_howbelet() as (_, stub, _):
        with pytest.raises(InvalidError, match="must have start"):
            await collect(stub.Exec(iter([api_pb2.ExecRequest(stdin=b"x")])))


async def test_much_input_waits_for_a_machine_that_takes_nothing_for_two_seconds():
    async def pump(reader, writer, stalls_after=None):
        count = 0
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(4096):
                writer.write(data)
                count += len(data)
                if stalls_after is not None and count > stalls_after:
                    stalls_after = None
                    await asyncio.sleep(2.0)

    async def relay(reader, writer):
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        pumps.create_task(pump(reader, far_writer, 100_000))
        pumps.create_task(pump(far_reader, writer))

    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
    async with (
        asyncio.TaskGroup() as pumps,
        await asyncio.start_server(relay, sock=listener, limit=4096),
        with_howbelet() as (_, stub, api),
        api.client() as client,
    ):
        place = await client.get(core_pb2.Node, "n1")
        endpoint = place.status.daemon_endpoints.kubelet_endpoint
        port, endpoint.port = endpoint.port, listener.getsockname()[1]
        place.metadata.resource_version = ""
        await client.update_status(place)
        start = api_pb2.ExecRequest.Start(namespace="default", pod="web", container="main", command=["cat"])
        pieces = [api_pb2.ExecRequest(stdin=b"x" * 50_000)] * 10
        answers = await collect(stub.Exec(iter([api_pb2.ExecRequest(start=start), *pieces])))
        assert b"".join(each.stdout for each in answers) == b"X" * 500_000


async def test_an_unreachable_howbelet_is_named():
    async with with_howbelet(listening=False) as (_, stub, _):
        with pytest.raises(
            UnavailableError, match=r"howbelet of node 'n1' at 127\.0\.0\.1:\d+ cannot be reached"
        ):
            await collect(stub.Logs(logs()))


async def test_nodes_may_not_look_into_pods():
    async with with_howbelet() as (_, _, api), api.channel("n1", pki.ROLE_NODE) as channel:
        with pytest.raises(ForbiddenError):
            await collect(api_pb2_grpc.PodsStub(channel).Logs(logs()))
        with pytest.raises(ForbiddenError):
            await collect(api_pb2_grpc.PodsStub(channel).PortForward(iter([forward()])))
