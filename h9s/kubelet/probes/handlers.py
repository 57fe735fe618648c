"""Runs a single probe or hook: a command in the container, HTTP, a TCP connection, gRPC's health check."""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from dataclasses import dataclass

import grpc
import grpc.aio
from grpc_health.v1 import health_pb2

from h9s._pb import core_pb2, meta_pb2, probes_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.probes.http import HttpAnswer, HttpRequest, ProbeError, connection_error, get
from h9s.kubelet.runtime.interface import (
    ExecOptions,
    ExecSession,
    GoneError,
    Runtime,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from h9s.syntax.addresses import format_address

logger = logging.getLogger(__name__)

#: How much of a command's output is in an event.
_OUTPUT_BYTES = 10 * 1024
#: How long the runtime may take to start a probe's command. This does not count towards the probe's timeout.
_START_SECONDS = 10.0
#: A runtime that needs longer to kill a command was stalled. It may then have delayed the command's answer
#: too, so the timeout does not count as a failure.
_KILL_SECONDS = 3.0
#: Raised by system calls for an invalid host, port or command.
_INVALID_ARGUMENT_ERRORS = (ValueError, OverflowError)
#: Probes never use the host's HTTP proxy settings.
_CHANNEL_OPTIONS = (("grpc.enable_http_proxy", 0),)
_HEALTH_CHECK = "/grpc.health.v1.Health/Check"


class ProbeTimeoutError(ProbeError):
    """The probe's time has run out."""


@dataclass(frozen=True)
class ProbedContainer:
    """A running container, and the address of its pod."""

    container: core_pb2.Container
    container_id: str
    address: str


async def run_probe(
    runtime: Runtime, target: ProbedContainer, probe: probes_pb2.Probe, *, timeout_seconds: float
) -> None:
    """Run a probe once, and return if it succeeds in time. For a command, the timeout counts from when it
    really starts.

    Raises ProbeError if the probe fails, and GoneError or RuntimeUnavailableError if it could not run.
    """
    try:
        if probe.HasField("exec"):
            await run_command(runtime, target, probe.exec, timeout_seconds=timeout_seconds)
        else:
            async with time_limit(timeout_seconds):
                await _probe_once(target, probe)
    except TimeoutError:
        raise ProbeTimeoutError(f"no answer within {timeout_seconds:g}s") from None
    except _INVALID_ARGUMENT_ERRORS as error:
        raise ProbeError(f"cannot run the probe: {error}") from error


async def _probe_once(target: ProbedContainer, probe: probes_pb2.Probe) -> None:
    if probe.HasField("http_get"):
        answer = await http_get(target, probe.http_get)
        if not 200 <= answer.status < 400:
            raise ProbeError(f"HTTP status {answer.status}: {answer.text}".rstrip(": \n"))
    elif probe.HasField("tcp_socket"):
        await connect(target, probe.tcp_socket)
    elif probe.HasField("grpc"):
        await check_grpc(target, probe.grpc)


async def run_hook(runtime: Runtime, target: ProbedContainer, handler: probes_pb2.LifecycleHandler) -> None:
    """Run a lifecycle hook. Any HTTP answer counts as success. Raises ProbeError if it fails, and
    RuntimeUnavailableError if its outcome is unknown."""
    try:
        if handler.HasField("exec"):
            await run_command(runtime, target, handler.exec)
        elif handler.HasField("http_get"):
            await http_get(target, handler.http_get)
        elif handler.HasField("tcp_socket"):
            await connect(target, handler.tcp_socket)
        elif handler.HasField("sleep"):
            await asyncio.sleep(handler.sleep.seconds)
    except RuntimeUnavailableError:
        raise
    except RuntimeFailureError as error:
        raise ProbeError(error.message) from error
    except _INVALID_ARGUMENT_ERRORS as error:
        raise ProbeError(f"cannot run the hook: {error}") from error


async def run_command(
    runtime: Runtime,
    target: ProbedContainer,
    action: probes_pb2.ExecAction,
    *,
    timeout_seconds: float | None = None,
) -> None:
    """Run a command in the container. Raises ProbeError unless it exits with 0, and TimeoutError if it
    runs too long. Raises GoneError or RuntimeUnavailableError if it could not run, also if a command with
    a time limit does not start soon. A command that has not ended by then is killed."""
    code, was_stalled = None, False
    try:
        session = await _begin(runtime, target, action, is_bounded=timeout_seconds is not None)
        try:
            output = await _output(session, timeout_seconds)
            code = await session.exit_code()
        finally:
            try:
                if code is None:
                    # The command has timed out. If it stayed, every probe would add another one.
                    was_stalled = await _kill(session)
            finally:
                await session.close()
    except TimeoutError:
        if was_stalled:
            raise RuntimeUnavailableError("the runtime was held up while a command ran") from None
        raise
    except (GoneError, RuntimeUnavailableError):
        raise
    except RuntimeFailureError as error:
        raise ProbeError(error.message) from error
    if code:
        text = output.decode(errors="replace").strip()
        raise ProbeError(f"exit code {code}: {text}" if text else f"exit code {code}")


async def _begin(
    runtime: Runtime, target: ProbedContainer, action: probes_pb2.ExecAction, *, is_bounded: bool
) -> ExecSession:
    try:
        async with time_limit(_START_SECONDS if is_bounded else None):
            return await runtime.exec(target.container_id, ExecOptions(list(action.command)))
    except TimeoutError:
        raise _not_started() from None


async def _output(session: ExecSession, timeout_seconds: float | None) -> bytes:
    reading = asyncio.create_task(_read(session))
    try:
        if timeout_seconds is not None:
            await _wait_for_start(session, reading)
        async with time_limit(timeout_seconds):
            return await reading
    finally:
        reading.cancel()
        await asyncio.wait([reading])


async def _read(session: ExecSession) -> bytes:
    output = b""
    async with aclosing(session.output()) as pieces:
        async for piece in pieces:
            output += piece.data[: _OUTPUT_BYTES - len(output)]
    return output


async def _wait_for_start(session: ExecSession, reading: asyncio.Task[bytes]) -> None:
    starting = asyncio.create_task(session.started())
    try:
        await asyncio.wait([starting, reading], timeout=_START_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        if starting.done():
            starting.result()
        elif not reading.done():
            raise _not_started()
    finally:
        starting.cancel()
        await asyncio.wait([starting])


def _not_started() -> RuntimeUnavailableError:
    return RuntimeUnavailableError(f"the runtime has not started a command within {_START_SECONDS:g}s")


async def _kill(session: ExecSession) -> bool:
    """Kill a command, and return whether the runtime was stalled, which means that the kill took longer than
    `_KILL_SECONDS`. If the kill fails, return False."""
    now = asyncio.get_running_loop().time
    began = now()
    try:
        await session.kill()
    except RuntimeFailureError as error:
        logger.warning("cannot kill a probe's command: %s", error.message)
        return False
    return now() - began > _KILL_SECONDS


async def http_get(target: ProbedContainer, action: probes_pb2.HTTPGetAction) -> HttpAnswer:
    """Send the action's request, and return the answer, whatever its status. Raises ProbeError if there is
    none."""
    return await get(
        HttpRequest(
            host=action.host or target.address,
            port=port_number(target.container, action.port),
            path=action.path or "/",
            is_secure=action.scheme.upper() == "HTTPS",
            headers=[(header.name, header.value) for header in action.http_headers],
        )
    )


async def connect(target: ProbedContainer, action: probes_pb2.TCPSocketAction) -> None:
    """Open a TCP connection, and close it again. Raises ProbeError."""
    host = action.host or target.address
    port = port_number(target.container, action.port)
    try:
        _, writer = await asyncio.open_connection(host, port)
    except OSError as error:
        is_refused = isinstance(error, ConnectionRefusedError)
        raise connection_error(f"connect to {host}:{port}: {error}", port, is_refused=is_refused) from error
    writer.close()


async def check_grpc(target: ProbedContainer, action: probes_pb2.GRPCAction) -> None:
    """Call the standard health service. Raises ProbeError unless it is SERVING."""
    address = format_address(target.address, action.port)
    async with grpc.aio.insecure_channel(address, options=_CHANNEL_OPTIONS) as channel:
        check = channel.unary_unary(
            _HEALTH_CHECK,
            request_serializer=health_pb2.HealthCheckRequest.SerializeToString,
            response_deserializer=health_pb2.HealthCheckResponse.FromString,
        )
        try:
            answer = await check(health_pb2.HealthCheckRequest(service=action.service))
        except grpc.aio.AioRpcError as error:
            message = f"gRPC {error.code().name}: {error.details()}"
            is_refused = "connection refused" in (error.details() or "").lower()
            raise connection_error(message, action.port, is_refused=is_refused) from error
    if answer.status != health_pb2.HealthCheckResponse.SERVING:
        name = health_pb2.HealthCheckResponse.ServingStatus.Name(answer.status)
        raise ProbeError(f"the service {action.service!r} is {name}")


def port_number(container: core_pb2.Container, port: meta_pb2.IntOrString) -> int:
    """Return the number of a port, also of a named one. Raises ProbeError if the container has no such
    port."""
    if port.WhichOneof("value") != "string_value":
        return port.int_value
    for declared in container.ports:
        if declared.name == port.string_value:
            return declared.container_port
    if port.string_value.isdecimal():
        return int(port.string_value)
    raise ProbeError(f"container {container.name} has no port named {port.string_value!r}")
