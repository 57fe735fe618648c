"""The howbelet's gRPC server: logs, exec, attach and port-forward for apiservers and administrators.

It only knows the pods of this node. The apiserver knows which node a pod is on, and authorizes users;
callers here must be an apiserver or an administrator of the same cluster.
"""

from __future__ import annotations

import asyncio
import gzip
import os
import posixpath
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, aclosing

import grpc
import grpc.aio
from prometheus_client import generate_latest

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2, host_folders_pb2_grpc
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import IMAGE_ID_PATH
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client.connection.grpc_transport import SERVER_OPTIONS
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import (
    H9sError,
    InvalidError,
    NotFoundError,
    RefusedError,
    UnavailableError,
    UsageError,
)
from h9s.kubelet.pods.desired_pods import DesiredPods
from h9s.kubelet.rpc.calls import Context, OwnGeneration, abort, require_apiserver
from h9s.kubelet.runtime.foreign import ForeignObjects
from h9s.kubelet.runtime.interface import (
    AttachOptions,
    ExecOptions,
    ExecSession,
    GoneError,
    LogOptions,
    Runtime,
)
from h9s.kubelet.runtime.observed import ObservedContainer, State
from h9s.kubelet.saved_logs.saver import LogSaver
from h9s.kubelet.server.file_reads import FileReads
from h9s.kubelet.server.host_folder_service import FoldersServer
from h9s.kubelet.server.streaming import drain_requests, relay, relay_exec, whole_input
from h9s.kubelet.stats.reports import NodeReports
from h9s.kubelet.stats.usage import UsageMeter
from h9s.kubelet.stats.usage_history import UsageHistory
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.pushes import Pushes
from h9s.monitoring.metrics import REGISTRY

#: How long calls in progress may continue when the server stops.
_STOP_GRACE_SECONDS = 0.2


class PodsServer(api_pb2_grpc.PodsServicer):
    """The Pods service of one node."""

    def __init__(
        self,
        desired: DesiredPods,
        runtime: Runtime,
        *,
        clock: Clock,
        is_secure: bool,
        reports: NodeReports | None = None,
        claim_users: ClaimUsers | None = None,
        pushes: Pushes | None = None,
        image_id: Callable[[str, str], Awaitable[str]] | None = None,
        saved_logs: LogSaver | None = None,
        file_reads: FileReads | None = None,
    ) -> None:
        """Create the service. With `is_secure`, the port has TLS, and callers need a client certificate."""
        self._desired = desired
        self._reports = reports
        self._claim_users = claim_users
        self._pushes = pushes
        self._image_id = image_id
        self._saved_logs = saved_logs
        self._file_reads = file_reads
        self._runtime = runtime
        self._clock = clock
        self._is_secure = is_secure

    async def Logs(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: api_pb2.LogsRequest, context: Context
    ) -> None:
        """Stream a container's log, of this run or the previous one."""
        try:
            self._authorize(context)
            container = await self._container_with_output(request)
            if container is None:
                saved = await self._saved_log(request)
                await context.write(api_pb2.LogsResponse(data=saved))
                return
            # The caller wants an empty response as a sign that the log was found.
            if request.confirm:
                await context.write(api_pb2.LogsResponse())
            async with aclosing(self._runtime.logs(container.id, self._options(request))) as pieces:
                async for piece in pieces:
                    await context.write(api_pb2.LogsResponse(data=piece))
        except H9sError as error:
            await abort(context, error)

    async def Exec(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.ExecRequest], context: Context
    ) -> None:
        """Run a command in a container. When the caller disconnects, its input ends, and the command too
        if the runtime can do that."""
        try:
            self._authorize(context)
            first = await anext(aiter(requests), None)
            if first is None or not first.start.command:
                raise InvalidError("the first message of an exec must have start, with a command")
            # This is no program of the container, but a request to transfer the files of its volumes.
            if first.start.command[0] == stack_volumes.ARCHIVE:
                match first.start.command[1:]:
                    case [stack_volumes.REPLACE]:
                        await self._replace(first.start, requests, context)
                    case [stack_volumes.BROWSE | stack_volumes.READ, _, _]:
                        await self._read_files(first.start, requests, context)
                    case _:
                        await self._archive(first.start, requests, context)
                return
            session = await self._start(first.start)
        except H9sError as error:
            await drain_requests(requests)
            await abort(context, error)
        await _relay_exec(session, requests, context, keep_open=first.start.keep_open)

    async def _archive(
        self, start: api_pb2.ExecRequest.Start, requests: AsyncIterator[api_pb2.ExecRequest], context: Context
    ) -> None:
        """List, pack or unpack the volumes of a container.

        This reads and writes as root. So it needs a pod that is marked for it, and not just the right to
        exec. The pods that use a claim are stopped while it is written.
        """
        pod = self._pod(start.namespace, start.pod)
        # A pod is marked for transfers in one of two ways. A helper pod exists only to mount a claim. A pod
        # that is marked as stopped has its containers stopped, and its files can be packed.
        is_stopped = pod.metadata.annotations.get(stack_volumes.TRANSFER) == stack_volumes.STOPPED
        runs = await self._runs(start.namespace, start.pod, start.container)
        if not runs:
            raise InvalidError(f"no container {start.container!r} of pod {start.pod!r} is on this node")
        options = ExecOptions(command=list(start.command[1:]), stdin=start.stdin, is_archive=True)
        async with AsyncExitStack() as held:
            match options.command:
                case [stack_volumes.LIST]:
                    pass
                case [stack_volumes.PACK, _] if stack_volumes.is_helper(pod):
                    pass
                case [stack_volumes.PACK, path] if is_stopped and not _has_other_volume_at(pod, path):
                    if runs[-1].state is State.RUNNING:
                        raise RefusedError(f"pod {start.pod!r} has not stopped yet")
                case [stack_volumes.UNPACK, _] if stack_volumes.is_helper(pod):
                    claim = start.namespace, next(storage.claim_names(pod), "")
                    if self._claim_users is not None:
                        await held.enter_async_context(self._claim_users.stopped(claim))
                case _:
                    raise RefusedError(f"pod {start.pod!r} {stack_volumes.NOT_FOR_TRANSFER}")
            await _relay_exec(
                await self._runtime.exec(runs[-1].id, options), requests, context, keep_open=False
            )
        # The wait that `_relay_exec` describes happens here, so that it does not keep pods stopped.
        if start.keep_open:
            await asyncio.Event().wait()

    async def _read_files(
        self, start: api_pb2.ExecRequest.Start, requests: AsyncIterator[api_pb2.ExecRequest], context: Context
    ) -> None:
        """List a folder of a volume, or send a file or a folder. This reads as root, so it needs a helper
        pod."""
        pod = self._pod(start.namespace, start.pod)
        if self._file_reads is None or not stack_volumes.is_helper(pod):
            raise RefusedError(f"pod {start.pod!r} {stack_volumes.NOT_FOR_TRANSFER}")
        async with self._file_reads.session(pod, start.command[1:]) as session:
            await _relay_exec(session, requests, context, keep_open=False)

    async def _replace(
        self, start: api_pb2.ExecRequest.Start, requests: AsyncIterator[api_pb2.ExecRequest], context: Context
    ) -> None:
        """Replace the content of a claim with the caller's archive. The call names a helper pod of the
        transfer. That pod proves that the caller may write to the whole claim, and it keeps the claim's
        volume on this node."""
        pod = self._pod(start.namespace, start.pod)
        claim = next(storage.claim_names(pod), "")
        runs = await self._runs(start.namespace, start.pod, start.container)
        is_transfer_pod = bool(runs and claim and stack_volumes.is_helper(pod))
        if self._pushes is None or not is_transfer_pod:
            raise RefusedError(f"pod {start.pod!r} {stack_volumes.NOT_FOR_TRANSFER}")
        # The caller waits for this first output before it sends the archive.
        await context.write(api_pb2.ExecResponse(stdout=b"\n"))
        try:
            await self._pushes.replace((start.namespace, claim), whole_input(requests))
        except (H9sError, OSError) as error:
            # The error is sent as output, because a call that is aborted while its caller still writes would
            # only show as a broken connection.
            await context.write(api_pb2.ExecResponse(stderr=str(error).encode(errors="replace")))
            await context.write(api_pb2.ExecResponse(exit_code=1))
        else:
            await context.write(api_pb2.ExecResponse(exit_code=0))
        if start.keep_open:
            await asyncio.Event().wait()

    async def Attach(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.ExecRequest], context: Context
    ) -> None:
        """Attach to a container's own program, which continues when the caller disconnects."""
        try:
            self._authorize(context)
            first = await anext(aiter(requests), None)
            if first is None or not first.HasField("start"):
                raise InvalidError("the first message of an attach must have start")
            session = await self._join(first.start)
        except H9sError as error:
            await drain_requests(requests)
            await abort(context, error)
        await _relay_exec(session, requests, context, keep_open=first.start.keep_open)

    async def _join(self, start: api_pb2.ExecRequest.Start) -> ExecSession:
        runs = await self._runs(start.namespace, start.pod, start.container)
        wanted = [run for run in runs if run.state is State.RUNNING or (start.logs and run.started_at)]
        if not wanted:
            raise InvalidError(f"no container {start.container!r} of pod {start.pod!r} runs on this node")
        options = AttachOptions(
            stdin=start.stdin, logs=start.logs, columns=start.size.columns, rows=start.size.rows
        )
        return await self._runtime.attach(wanted[-1].id, options)

    async def PortForward(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.PortForwardRequest], context: Context
    ) -> None:
        """Forward one TCP connection to a pod."""
        try:
            self._authorize(context)
            first = await anext(aiter(requests), None)
            if first is None or not first.HasField("start"):
                raise InvalidError("the first message of a port-forward must have start")
            connection = await self._connect(first.start)
            try:
                await relay(connection, requests, context.write)
            except OSError as error:
                where = _port_text(first.start)
                raise UnavailableError(f"the connection to {where} broke: {_reason(error)}") from error
        except H9sError as error:
            await abort(context, error)

    async def InspectNode(
        self, request: api_pb2.InspectNodeRequest, context: Context
    ) -> api_pb2.InspectNodeResponse:
        """Return this process's metrics, the pods that it knows, and what collectors ask for."""
        response = api_pb2.InspectNodeResponse()
        try:
            self._authorize(context)
            if request.path.startswith(IMAGE_ID_PATH) and self._image_id is not None:
                namespace, _, rest = request.path.removeprefix(IMAGE_ID_PATH).partition("/")
                name, _, container = rest.partition("/")
                uid = self._pod(namespace, name).metadata.uid
                response.gzipped_body = gzip.compress((await self._image_id(uid, container)).encode())
            elif request.path and self._reports is not None:
                response.gzipped_body = await self._reports.gzipped(request.path)
        except H9sError as error:
            await abort(context, error)
        if request.metrics:
            more = await self._reports.kubelet_metrics() if self._reports is not None else ""
            response.metrics = generate_latest(REGISTRY).decode() + more
        if request.pods:
            for pod in filter(None, map(self._desired.get, sorted(self._desired.uids()))):
                response.pods.add().Pack(pod)
        return response

    async def _connect(self, start: api_pb2.PortForwardRequest.Start) -> socket.socket:
        observed = await self._runtime.observe(self._pod(start.namespace, start.pod).metadata.uid)
        if observed.sandbox is None or not observed.running:
            raise RefusedError(f"pod {start.pod!r} does not run")
        try:
            return await self._runtime.connect(observed.sandbox.id, start.port)
        except GoneError as error:
            raise RefusedError(f"pod {start.pod!r} does not run") from error
        except TimeoutError as error:
            raise RefusedError(f"{_port_text(start)} does not answer") from error
        except OSError as error:
            raise RefusedError(f"{_port_text(start)} takes no connection: {_reason(error)}") from error

    async def _start(self, start: api_pb2.ExecRequest.Start) -> ExecSession:
        # In a frozen pod, Docker would refuse the command. As a plain process it would run, and could write
        # to the volume that is being copied.
        if self._claim_users is not None:
            await self._claim_users.wait_until_thawed(self._pod(start.namespace, start.pod))
        runs = await self._runs(start.namespace, start.pod, start.container)
        running = [run for run in runs if run.state is State.RUNNING]
        if not running:
            raise InvalidError(f"no container {start.container!r} of pod {start.pod!r} runs on this node")
        options = ExecOptions(
            command=list(start.command),
            stdin=start.stdin,
            tty=start.tty,
            columns=start.size.columns,
            rows=start.size.rows,
        )
        return await self._runtime.exec(running[-1].id, options)

    def _options(self, request: api_pb2.LogsRequest) -> LogOptions:
        since = self._clock.wall() - request.since_seconds if request.HasField("since_seconds") else None
        return LogOptions(
            follow=request.follow and not request.previous,
            timestamps=request.timestamps,
            tail_lines=max(request.tail_lines, 0) if request.HasField("tail_lines") else None,
            since=request.since_ms / 1000 if request.HasField("since_ms") else since,
        )

    async def _container_with_output(self, request: api_pb2.LogsRequest) -> ObservedContainer | None:
        """Return the run whose log is requested, or None if all runs were removed, as after an eviction."""
        runs = await self._runs(request.namespace, request.pod, request.container)
        started = [run for run in runs if run.state is not State.CREATED]
        if not started:
            return None
        if not request.previous:
            return started[-1]
        if len(started) == 1:
            raise _no_log(request)
        return started[-2]

    async def _saved_log(self, request: api_pb2.LogsRequest) -> bytes:
        pod = self._pod(request.namespace, request.pod)
        options = self._options(request)
        if self._saved_logs is not None:
            container = _choose(pod, request.container)
            text = await self._saved_logs.of_pod(pod, container, options, previous=request.previous)
            if text is not None:
                return text
        raise _no_log(request)

    async def _runs(self, namespace: str, name: str, container: str) -> list[ObservedContainer]:
        """Return all runs of a container that still exist, the oldest first. Raises NotFoundError,
        InvalidError, and UnavailableError until the pods of this node are known."""
        pod = self._pod(namespace, name)
        wanted = _choose(pod, container)
        observed = await self._runtime.observe(pod.metadata.uid)
        runs = [run for run in observed.containers if run.name == wanted]
        return sorted(runs, key=lambda run: run.attempt)

    def _pod(self, namespace: str, name: str) -> core_pb2.Pod:
        """Return the pod with this name. Raises NotFoundError, or UnavailableError until the pods of this
        node are known."""
        pod = self._desired.find(namespace, name)
        if pod is None and not self._desired.complete:
            raise UnavailableError("this node has just started and does not know its pods yet")
        if pod is None:
            raise NotFoundError(f"pod {namespace}/{name} is not on this node")
        return pod

    def _authorize(self, context: Context) -> None:
        if self._is_secure:
            require_apiserver(context)


class MetricsServer(api_pb2_grpc.MetricsServicer):
    """The Metrics service of one node."""

    def __init__(self, meter: UsageMeter, history: UsageHistory, *, is_secure: bool) -> None:
        """Create the service. `is_secure` is as in `PodsServer`."""
        self._meter = meter
        self._history = history
        self._is_secure = is_secure

    async def Usage(self, request: api_pb2.UsageRequest, context: Context) -> api_pb2.UsageResponse:
        """Return the usage of this node and its containers."""
        try:
            if self._is_secure:
                require_apiserver(context)
            return await self._meter.usage(request.namespace)
        except H9sError as error:
            return await abort(context, error)

    async def UsageHistory(
        self, request: api_pb2.UsageHistoryRequest, context: Context
    ) -> api_pb2.UsageHistoryResponse:
        """Return the last hour's usage of this node, or of pods on it."""
        try:
            if self._is_secure:
                require_apiserver(context)
            return await self._history.read(request)
        except H9sError as error:
            return await abort(context, error)


def _has_other_volume_at(pod: core_pb2.Pod, path: str) -> bool:
    """Return whether one of the pod's containers mounts a volume at this path that is not an emptyDir. Unlike
    an emptyDir or an image's VOLUME, such a volume may hold the data of others."""
    empty_dirs = {each.name for each in pod.spec.volumes if each.HasField("empty_dir")}
    mounts = (mount for each in pods.all_containers(pod) for mount in each.volume_mounts)
    return any(
        posixpath.normpath(f"/{m.mount_path.lstrip('/')}") == path for m in mounts if m.name not in empty_dirs
    )


def _no_log(request: api_pb2.LogsRequest) -> InvalidError:
    subject = f"container {request.container!r} of pod {request.pod!r}"
    if request.previous:
        return InvalidError(f"{subject} has no previous run on this node")
    return InvalidError(f"{subject} was removed, and its node has no saved log of it")


def _port_text(start: api_pb2.PortForwardRequest.Start) -> str:
    return f"port {start.port} of pod {start.pod!r}"


def _reason(error: OSError) -> str:
    return os.strerror(error.errno).lower() if error.errno else str(error)


def _choose(pod: core_pb2.Pod, container: str) -> str:
    """Return the name of the container that a request means, which may be left out if the pod has only one.
    Raises InvalidError."""
    names = [one.name for one in pods.all_containers(pod)]
    if not container and len(pod.spec.containers) == 1:
        return pod.spec.containers[0].name
    if container not in names:
        raise InvalidError(
            f"pod {pod.metadata.name!r} has no container {container!r}; it has: {', '.join(names)}"
        )
    return container


async def _relay_exec(
    session: ExecSession, requests: AsyncIterator[api_pb2.ExecRequest], context: Context, *, keep_open: bool
) -> None:
    """Relay the session's streams, and close it. With `keep_open`, then wait until the caller ends the call.

    A caller asks for `keep_open` if it may still be writing when the session ends. If it wrote to a call that
    has ended, gRPC would drop the responses that it has not read yet.
    """
    try:
        await relay_exec(session, requests, context)
    except H9sError as error:
        await abort(context, error)
    finally:
        await session.close()
    if keep_open:
        await asyncio.Event().wait()


async def serve(
    service: PodsServer,
    metrics: MetricsServer,
    *,
    address: str,
    config: Callable[[], ClientConfig],
    others: Iterable[Callable[[grpc.aio.Server], None]] = (),
    foreign: ForeignObjects | None = None,
) -> grpc.aio.Server:
    """Start the server on "host:port"; stop it with `stop`. Raises UsageError if it cannot listen there.

    `config` returns the node's current certificate, and is called for every new connection. Each of
    `others` adds a further service to the server. `foreign` is given if the runtime is Docker.
    """

    current = config()

    def changed() -> grpc.ServerCertificateConfiguration | None:
        """Return new certificates for a connection, or None if they are unchanged: gRPC sets up everything
        again for any other answer."""
        nonlocal current
        now = config()
        if now is current:
            return None
        current = now
        return _certificates(now)

    server = grpc.aio.server(options=SERVER_OPTIONS, interceptors=[OwnGeneration(config)])
    api_pb2_grpc.add_PodsServicer_to_server(service, server)
    api_pb2_grpc.add_MetricsServicer_to_server(metrics, server)
    host_folders_pb2_grpc.add_LocalFoldersServicer_to_server(
        FoldersServer(is_secure=bool(current.ca), foreign=foreign), server
    )
    for add_service in others:
        add_service(server)
    try:
        if config().ca:
            first = _certificates(current)
            # `True` means that clients must show a certificate.
            credentials = grpc.dynamic_ssl_server_credentials(first, changed, True)  # type: ignore[arg-type]  # or None
            server.add_secure_port(address, credentials)
        else:
            server.add_insecure_port(address)
    except RuntimeError as error:
        raise UsageError(f"cannot serve logs and exec on {address}: {error}") from error
    await server.start()
    return server


def _certificates(config: ClientConfig) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration([(config.key, config.certificate)], config.ca)


async def stop(server: grpc.aio.Server) -> None:
    """Stop the server; calls in progress end after a short time."""
    await server.stop(_STOP_GRACE_SECONDS)
