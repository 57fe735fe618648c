"""Prometheus metrics and health checks over HTTP, and the metric of long event loop turns.

Components declare their metrics in their own modules, with `prometheus_client`'s types on `REGISTRY`.
Beside `/metrics` there are Kubernetes' paths: `/livez` tells whether the process works at all, `/readyz`
and `/healthz` whether it can serve; `?verbose` lists the checks.
"""

from __future__ import annotations

import asyncio
import gzip
import io
import logging
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextvars import ContextVar, copy_context
from functools import partial
from ipaddress import ip_address
from typing import Any, Generic, NamedTuple, NoReturn, TypeVar
from urllib.parse import parse_qs
from wsgiref.simple_server import make_server

from prometheus_client import (
    CollectorRegistry,
    GCCollector,
    Histogram,
    Metric,
    PlatformCollector,
    ProcessCollector,
    generate_latest,
    make_wsgi_app,
)
from prometheus_client.exposition import ThreadingWSGIServer, _SilentHandler, gzip_accepted
from prometheus_client.metrics import MetricWrapperBase
from prometheus_client.registry import Collector

from h9s.clock import Clock, thread_seconds
from h9s.concurrency.periods import until_next
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, UsageError
from h9s.monitoring.exposition import CONTENT_TYPE

logger = logging.getLogger(__name__)

M = TypeVar("M", bound=MetricWrapperBase)


class Scope(NamedTuple):
    """The component whose metrics a task counts and serves.

    `component` is empty if it has the process to itself. Metrics whose names begin with one of `hidden`
    belong to other components.
    """

    component: str = ""
    hidden: tuple[str, ...] = ()


_WHOLE_PROCESS = Scope()
SCOPE = ContextVar("scope", default=_WHOLE_PROCESS)


class _Registry(CollectorRegistry):
    """A registry that leaves out the metrics which the current Scope hides."""

    def collect(self) -> Iterable[Metric]:
        return (metric for metric in super().collect() if not metric.name.startswith(SCOPE.get().hidden))


REGISTRY = _Registry()
ProcessCollector(registry=REGISTRY)
PlatformCollector(registry=REGISTRY)
GCCollector(registry=REGISTRY)


class PerComponent(Collector, Generic[M]):
    """A metric of code that several components use.

    Where they share a process, each has its own values, so that Prometheus does not collect the same ones
    from several ports.
    """

    def __init__(self, cls: type[M], *arguments: Any, **options: Any) -> None:
        """Register a metric of the class `cls`. The other arguments are passed to that class."""
        options["registry"] = None
        self._create = partial(cls, *arguments, **options)
        self._metrics: dict[str, M] = {}
        REGISTRY.register(self)

    @property
    def own(self) -> M:
        """The metric of the component that is running."""
        component = SCOPE.get().component
        return self._metrics.get(component) or self._metrics.setdefault(component, self._create())

    def labels(self, *values: str) -> M:
        """Return the running component's series with these labels."""
        return self.own.labels(*values)

    def collect(self) -> Iterable[Metric]:
        """Return the samples of the component whose port is read."""
        return self.own.collect()

    def describe(self) -> Iterable[Metric]:
        """Return the names by which a scrape can select this metric."""
        return self.own.describe()


#: Bucket bounds, in seconds, for operations that should take milliseconds.
LATENCY_BUCKETS = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0)

#: How long a process may take to answer before it counts as stuck, in seconds.
_TIMEOUT = 5.0
#: How long a scrape may wait for earlier ones, in seconds. It then has the same time again for its own work.
_SCRAPE_TIMEOUT = 30.0
_BLOCK_BYTES = 256 * 1024

#: Raises where something is wrong.
Check = Callable[[], Awaitable[None]]
#: Computes further metrics on the event loop, and returns them as pieces of text in Prometheus' format. Its
#: argument says whether the client is on this machine.
More = Callable[[bool], Coroutine[None, None, list[bytearray]]]
_Wsgi = Callable[[dict[str, Any], Any], Iterable[bytes]]


def serve_metrics(address: str, *, ready: Check | None = None, more: More | None = None) -> None:
    """Serve `REGISTRY` and the state of this process on "host:port", from a daemon thread.

    Call this on the event loop whose life `/livez` tells. `ready` has the checks that must pass for the
    process to serve; without it, being alive is enough. What `more` computes is added to `/metrics`. Raises
    UsageError if it cannot listen.
    """
    host, _, port = address.rpartition(":")
    checks: dict[str, Check] = {"event-loop": _turn}
    if ready is not None:
        checks["ready"] = ready
    application = _application(asyncio.get_running_loop(), checks, more)
    try:
        addresses = socket.getaddrinfo(host.strip("[]") or None, int(port), type=socket.SOCK_STREAM)
        family, *_, target = addresses[0]

        class Server(ThreadingWSGIServer):
            address_family = family

        server = make_server(str(target[0]), int(port), application, Server, handler_class=_Handler)
    except (OSError, ValueError, OverflowError) as error:
        raise UsageError(f"cannot serve metrics on {address!r}: {error}") from error
    # By default the server wakes twice a second to check for a shutdown, which is never requested here.
    serve = partial(server.serve_forever, poll_interval=3600.0)
    threading.Thread(target=serve, name="metrics", daemon=True).start()


def try_to_serve_metrics(address: str) -> None:
    """Serve metrics as `serve_metrics` does, but only warn if the port cannot be opened.

    This is for a port that an upgrade has added: nobody checked that it was free when the machine was
    installed.
    """
    try:
        serve_metrics(address)
    except UsageError as error:
        logger.warning("%s; running without metrics until the next restart", error.message)


class _Handler(_SilentHandler):
    """A request handler that tells the application at which address it was reached."""

    def get_environ(self) -> dict[str, Any]:
        """Return the request's environment, with the address that the client has connected to."""
        return {**super().get_environ(), "SERVER_ADDR": self.connection.getsockname()[0]}


def is_local(client: str, server: str) -> bool:
    """Return whether a connection between these addresses comes from this machine's own network namespace."""
    return client == server or ip_address(client.removeprefix("::ffff:")).is_loopback


async def _turn() -> None:
    """Do nothing. That this runs shows that the event loop does."""


def _application(loop: asyncio.AbstractEventLoop, checks: dict[str, Check], more: More | None) -> _Wsgi:
    metrics: _Wsgi = make_wsgi_app(REGISTRY)
    if more is not None:
        metrics = _with_more(metrics, loop, more)
    alive = {"event-loop": checks["event-loop"]}
    by_path = {"/livez": alive, "/readyz": checks, "/healthz": checks}
    # Requests run in other threads, which need the caller's `SCOPE` to serve its metrics.
    context = copy_context()

    def application(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        path = environ["PATH_INFO"].rstrip("/")
        if path == "/metrics":
            return context.copy().run(metrics, environ, start_response)
        if path in by_path:
            problems = {name: _problem(loop, check) for name, check in by_path[path].items()}
            status, text = _report(path, problems, verbose="verbose" in environ.get("QUERY_STRING", ""))
        else:
            status, text = "404 Not Found", f"there are /metrics, {', '.join(by_path)}\n"
        body = text.encode()
        headers = [("Content-Type", "text/plain; charset=utf-8"), ("Content-Length", str(len(body)))]
        start_response(status, [*headers, ("Cache-Control", "no-cache, private")])
        return [b"" if environ["REQUEST_METHOD"] == "HEAD" else body]

    return application


def _with_more(plain: _Wsgi, loop: asyncio.AbstractEventLoop, more: More) -> _Wsgi:
    """Return an application that adds the text of `more` to the metrics.

    The text may have tens of megabytes. So one scrape at a time computes it, and a client that reads slowly
    holds only its compressed form. `?states=false` leaves `more` out, and `?states=only` leaves out the
    metrics of `REGISTRY`.
    """
    one_at_a_time = threading.Lock()

    async def compute(is_from_here: bool) -> list[bytearray]:
        async with time_limit(_SCRAPE_TIMEOUT):
            return await more(is_from_here)

    def compressed(environ: dict[str, Any], *, with_own: bool) -> bytes:
        if not one_at_a_time.acquire(timeout=_SCRAPE_TIMEOUT):
            raise TimeoutError
        try:
            computing = compute(is_local(environ["REMOTE_ADDR"], environ["SERVER_ADDR"]))
            future = asyncio.run_coroutine_threadsafe(computing, loop)
            pieces = future.result(timeout=_SCRAPE_TIMEOUT + _TIMEOUT)
            body = io.BytesIO()
            with gzip.GzipFile(fileobj=body, mode="wb", compresslevel=1) as file:
                file.write(generate_latest(REGISTRY) if with_own else b"")
                while pieces:
                    file.write(pieces.pop())
            return body.getvalue()
        finally:
            one_at_a_time.release()

    def application(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        query = parse_qs(environ.get("QUERY_STRING", ""))
        # `name[]` selects metrics by name, which only the plain application can do.
        if environ["REQUEST_METHOD"] != "GET" or "name[]" in query or query.get("states") == ["false"]:
            return plain(environ, start_response)
        with_own = query.get("states") != ["only"]
        # The process's own metrics are needed most when its event loop is stuck.
        if with_own and _problem(loop, _turn):
            return plain(environ, start_response)
        try:
            body = compressed(environ, with_own=with_own)
        except TimeoutError:
            start_response("503 Service Unavailable", [("Content-Type", "text/plain; charset=utf-8")])
            return [f"the metrics were not ready within {_SCRAPE_TIMEOUT:g} s\n".encode()]
        if gzip_accepted(environ.get("HTTP_ACCEPT_ENCODING", "")):
            start_response("200 OK", [("Content-Type", CONTENT_TYPE), ("Content-Encoding", "gzip")])
            return [body]
        start_response("200 OK", [("Content-Type", CONTENT_TYPE)])
        return iter(partial(gzip.GzipFile(fileobj=io.BytesIO(body)).read, _BLOCK_BYTES), b"")

    return application


def _problem(loop: asyncio.AbstractEventLoop, check: Check) -> str:
    """Run a check on the event loop, from a thread of the server, and return what is wrong, or ""."""

    async def run() -> None:
        await check()

    running = run()
    try:
        future = asyncio.run_coroutine_threadsafe(running, loop)
    except RuntimeError:
        running.close()
        return "the process is shutting down"
    try:
        future.result(timeout=_TIMEOUT)
    except TimeoutError:
        future.cancel()
        return f"no answer within {_TIMEOUT:g} s"
    except H9sError as error:
        return error.message
    return ""


def _report(path: str, problems: dict[str, str], *, verbose: bool) -> tuple[str, str]:
    """Return the status and text of a health check as Kubernetes has them.

    A failure has the status 503, as in etcd.
    """
    failed = any(problems.values())
    if not failed and not verbose:
        return "200 OK", "ok"
    lines = [
        f"[-]{name} failed: {problem}" if problem else f"[+]{name} ok" for name, problem in problems.items()
    ]
    lines.append(f"{path.strip('/')} check {'failed' if failed else 'passed'}\n")
    return "503 Service Unavailable" if failed else "200 OK", "\n".join(lines)


#: `measure_turns` finds long turns of the event loop by how late its own timer fires. This is the timer's
#: interval on a busy loop, in seconds. Shorter turns are not counted, and a longer one may be overestimated
#: by this much.
INTERVAL_SECONDS = 0.01
#: The interval for a loop that has had little to do for `_CALM_SECONDS`. With the short interval, the timer
#: would wake an idle process more often than all its work does. Such a loop's next long turn is missed if it
#: ends before the timer is due.
_CALM_INTERVAL_SECONDS = 0.25
_CALM_SECONDS = 1.0
#: The interval for a loop that has had little to do for `_IDLE_SECONDS`.
_IDLE_INTERVAL_SECONDS = 1.0
_IDLE_SECONDS = 20.0
#: The share of a processor from which a loop has more than little to do.
_BUSY_SHARE = 0.1

TURN_SECONDS = PerComponent(
    Histogram,
    "h9s_event_loop_turn_seconds",
    "CPU time of event loop iterations that took 10 ms or more.",
    buckets=(0.02, 0.03, 0.05, 0.075, 0.1, 0.2, 0.5, 1.0, 2.0),
)


def _observe_turn(seconds: float) -> None:
    TURN_SECONDS.own.observe(seconds)


async def measure_turns(
    clock: Clock,
    *,
    processor_seconds: Callable[[], float] = thread_seconds,
    observe: Callable[[float], None] = _observe_turn,
) -> NoReturn:
    """Observe the long turns of the running loop until cancelled.

    They are measured in processor time: otherwise a turn that waits for a processor would look long.
    """
    used, interval = processor_seconds(), INTERVAL_SECONDS
    busy_at = clock.monotonic()
    while True:
        due = clock.monotonic() + interval
        await asyncio.sleep(interval)
        now = clock.monotonic()
        late = now - due
        before, used = used, processor_seconds()
        if used - before >= max(INTERVAL_SECONDS, _BUSY_SHARE * interval):
            busy_at = now
        if late >= INTERVAL_SECONDS and used - before >= INTERVAL_SECONDS:
            # The long turn began at some time in the interval, so it lasted at most `late + interval`. It
            # also cannot have used more processor time than the thread has used since the last measurement.
            observe(min(used - before, late + interval))
        if now - busy_at < _CALM_SECONDS:
            interval = INTERVAL_SECONDS
        else:
            period = _CALM_INTERVAL_SECONDS if now - busy_at < _IDLE_SECONDS else _IDLE_INTERVAL_SECONDS
            interval = until_next(period, now=asyncio.get_running_loop().time())
