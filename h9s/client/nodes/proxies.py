"""Proxies report which changes of EndpointSlices they have applied, and howbelets wait for that.

Before a howbelet stops a pod's containers, no proxy may send new connections to the pod any more.
"""

from __future__ import annotations

import asyncio
from typing import NoReturn, TypeAlias

from h9s._pb import network_pb2
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls
from h9s.client.connection.hangs import MOVABLE
from h9s.client.connection.transport import Duplex
from h9s.client.retry import is_retriable, run_group
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import H9sError, TimeoutExpiredError, UnavailableError

#: How often a proxy repeats its report although nothing has changed, in seconds: howbelets wait only for
#: proxies that report.
REPORT_SECONDS = 1.0
#: A call that has lasted longer than this before it fails is assumed to have reached the leader.
_CONNECTED_SECONDS = 0.2

_Stream: TypeAlias = Duplex[network_pb2.ProxyReport, network_pb2.ProxyReportResponse]


class Proxies:
    """The calls of the Proxies service."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def reporter(self, name: str) -> ProxyReporter:
        """Return a reporter for the proxy with this name, which must be unique."""
        return ProxyReporter(self._calls, name)

    async def await_withdrawal(
        self, namespace: str, pod: str, uid: str, *, timeout: float, away: float
    ) -> network_pb2.AwaitWithdrawalResponse:
        """Wait until no proxy that reports sends new connections to the pod.

        All times are in seconds. `away` is for how long the leader may be out of reach; after that, this
        raises UnavailableError. It also raises TimeoutExpiredError after `timeout`, and errors that a retry
        would not fix.
        """
        request = network_pb2.AwaitWithdrawalRequest(namespace=namespace, pod=pod, uid=uid)
        calls, method = self._calls, methods.AWAIT_WITHDRAWAL
        clock, servers = calls.clock, calls.servers
        now = last_connected = clock.monotonic()
        deadline = now + timeout
        backoff = calls.backoff()
        tried: set[str] = set()
        while (now := clock.monotonic()) < deadline:
            server = servers.for_writing(tried)
            if server is None:
                await asyncio.sleep(backoff.next())
                tried.clear()
                continue
            try:
                answer = await calls.slow_call(server, method, request, timeout=deadline - now)
            except TimeoutExpiredError:
                raise
            except H9sError as error:
                ended = clock.monotonic()
                if ended - now > _CONNECTED_SECONDS:
                    last_connected = ended
                if not is_retriable(error):
                    raise
                if ended - last_connected > away:
                    raise UnavailableError(
                        f"no leader has answered {method.name}: {error.message}"
                    ) from error
                calls.record_failure(server, error, started=now)
                tried.add(server)
            else:
                servers.record_leader(server)
                return answer
        raise TimeoutExpiredError(f"no answer to {method.name} in {timeout:g} s")


class ProxyReporter:
    """The stream that reports one proxy's progress to the leader, as long as `run` runs."""

    def __init__(self, calls: Calls, name: str) -> None:
        self._calls = calls
        self._report = network_pb2.ProxyReport(name=name)
        self._changed = asyncio.Event()

    def applied(self, revision: int) -> None:
        """Report that all changes of EndpointSlices up to `revision` are applied."""
        if revision != self._report.applied_revision:
            self._report.applied_revision = revision
            self._changed.set()

    def set_problem(self, problem: str) -> None:
        """Report why the proxy does not serve as it should, for the condition of its node, or "" if it
        does."""
        self._report.fault = problem

    def set_ignores_policies(self, ignores: bool) -> None:
        """Report whether the proxy leaves NetworkPolicies unenforced, for the condition of its node."""
        self._report.ignores_policies = ignores

    async def run(self) -> NoReturn:
        """Run until cancelled, however long the apiservers are unavailable. Raises errors that a retry would
        not fix."""
        calls = self._calls
        backoff = calls.backoff()
        tried: set[str] = set()
        while True:
            server = calls.servers.for_writing(tried)
            if server is None:
                tried.clear()
                await asyncio.sleep(backoff.next())
                continue
            started = calls.clock.monotonic()
            try:
                await run_group(self._run_stream(server))
            except H9sError as error:
                if not is_retriable(error):
                    raise
                calls.observer.retried(methods.REPORT.name, error.reason)
                if calls.clock.monotonic() - started > _CONNECTED_SECONDS:
                    backoff.reset()
                    tried.clear()
                calls.record_failure(server, error, started=started)
                tried.add(server)

    async def _run_stream(self, server: str) -> NoReturn:
        stream = self._calls.duplex(server, methods.REPORT, MOVABLE)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._send(stream))
                group.create_task(_await_end(stream, server))
        except* H9sError as errors:
            failure = errors.exceptions[0]
        finally:
            stream.cancel()
        raise failure

    async def _send(self, stream: _Stream) -> None:
        while True:
            self._changed.clear()
            sent = network_pb2.ProxyReport()
            sent.CopyFrom(self._report)
            try:
                await stream.write(sent)
            except UnavailableError:
                # The call has ended; reading from it raises the reason.
                return
            await is_set_within(self._changed, until_beat(REPORT_SECONDS, now=self._calls.clock.wall()))


async def _await_end(stream: _Stream, server: str) -> NoReturn:
    """Wait for the call to end, and raise the error that ended it."""
    await stream.read()
    raise UnavailableError(f"{server} ended the call")
