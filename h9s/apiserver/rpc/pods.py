"""The Pods service: logs, exec and connections to ports, forwarded to the howbelet that runs the pod."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import grpc
import grpc.aio

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2
from h9s.api.nodes.node_addresses import address_of
from h9s.api.stacks.stack_labels import IMAGE_ID_PATH
from h9s.api.stacks.stack_volumes import ARCHIVE
from h9s.api.workloads import pods
from h9s.apiserver.admission.dynamic.dispatcher import DynamicAdmission
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorization import authorize_pod_access
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.stored_objects import find, require
from h9s.client.connection.grpc_errors import howbelet_error
from h9s.client.connection.hangs import PINNED
from h9s.errors import InvalidError, RefusedError, UnavailableError
from h9s.pki import ROLE_USER, Identity
from h9s.store.protocol import View

T = TypeVar("T")
_Starting = TypeVar("_Starting", api_pb2.ExecRequest, api_pb2.PortForwardRequest)

#: The highest port there is.
_MAX_PORT = 65535


@dataclass(kw_only=True, eq=False)
class PodsService(Service, api_pb2_grpc.PodsServicer):
    """Forwards streams between the caller and the howbelet."""

    channels: HowbeletChannels
    admission: DynamicAdmission

    @grpc_method
    async def Logs(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: api_pb2.LogsRequest, caller: Identity, context: ServicerContext
    ) -> None:
        """Send the logs of a container. Raises InvalidError if it has not run yet."""
        await self._authorize(caller, "log", request.namespace, request.pod, context)
        view = await self.current_view(context)
        pod = require(view, core_pb2.Pod, request.namespace, request.pod)
        container = choose_container(pod, request.container)
        require_started(pod, container)
        forwarded = api_pb2.LogsRequest()
        forwarded.CopyFrom(request)
        forwarded.container = container
        await self._forward(view, pod, context, lambda howbelet: howbelet.Logs(forwarded))

    @grpc_method
    async def Exec(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.ExecRequest], caller: Identity, context: ServicerContext
    ) -> None:
        """Run a command in a container. Raises InvalidError if it does not run."""
        first = await self._first_request(requests, caller, "exec", context)
        if first is None or not first.HasField("start"):
            raise InvalidError("the first message of an exec must have start")
        # The special command ARCHIVE copies files, and is allowed for a container that has stopped.
        is_archive = first.start.command[:1] == [ARCHIVE]
        await self._enter(caller, "exec", first, requests, context, must_run=not is_archive)

    @grpc_method
    async def Attach(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.ExecRequest], caller: Identity, context: ServicerContext
    ) -> None:
        """Attach to the main process of a container. Raises InvalidError if it does not run, or, with `logs`,
        if it has never run."""
        first = await self._first_request(requests, caller, "attach", context)
        if first is None or not first.HasField("start") or first.start.command:
            raise InvalidError("the first message of an attach must have start, without a command")
        await self._enter(caller, "attach", first, requests, context, must_run=not first.start.logs)

    @grpc_method
    async def PortForward(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self,
        requests: AsyncIterator[api_pb2.PortForwardRequest],
        caller: Identity,
        context: ServicerContext,
    ) -> None:
        """Forward one TCP connection to a port of a pod. Raises RefusedError if the pod does not run, or
        nothing listens."""
        first = await self._first_request(requests, caller, "portforward", context)
        if first is None or not first.HasField("start"):
            raise InvalidError("the first message of a port-forward must have start")
        if not (1 <= first.start.port <= _MAX_PORT or first.start.dry_run):
            raise InvalidError(
                f"{first.start.port} is not a valid port: it must be between 1 and {_MAX_PORT}"
            )
        view = await self.current_view(context)
        pod = require(view, core_pb2.Pod, first.start.namespace, first.start.pod)
        await self._admit(caller, "portforward", first.start)
        if pods.is_terminal(pod):
            raise RefusedError(f"pod {pod.metadata.name!r} has ended ({pod.status.phase})")
        if first.start.dry_run:
            _require_node(view, pod)
            return
        outgoing = _with_first(first, requests)
        await self._forward(view, pod, context, lambda howbelet: howbelet.PortForward(outgoing))

    @grpc_method
    async def InspectNode(
        self, request: api_pb2.InspectNodeRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.InspectNodeResponse:
        """Return what a howbelet says about itself. Raises RefusedError if it does not answer: callers would
        take UnavailableError for a problem of this replica."""
        if caller.role == ROLE_USER:
            await self.authorize(caller, _needed_to_inspect(request), context)
        else:
            authorize_pod_access(caller, "ask nodes about their")
        node = require(await self.current_view(context), core_pb2.Node, "", request.node_name)
        try:
            address = address_of(node)
            howbelet = api_pb2_grpc.PodsStub(self.channels.to(node))
            return await howbelet.InspectNode(request, timeout=self.timeout(context))
        except UnavailableError as error:
            raise RefusedError(error.message) from error
        except grpc.aio.AioRpcError as error:
            raise RefusedError(howbelet_error(error, node, address).message) from error

    async def _enter(
        self,
        caller: Identity,
        subresource: str,
        first: api_pb2.ExecRequest,
        others: AsyncIterator[api_pb2.ExecRequest],
        context: ServicerContext,
        *,
        must_run: bool,
    ) -> None:
        """Forward an `exec` or an `attach` to the pod's howbelet. Without `must_run`, it is enough that the
        container has run."""
        view = await self.current_view(context)
        start = first.start
        pod = require(view, core_pb2.Pod, start.namespace, start.pod)
        start.container = choose_container(pod, start.container)
        await self._admit(caller, subresource, start)
        (require_running if must_run else require_started)(pod, start.container)
        if start.dry_run:
            _require_node(view, pod)
            return
        outgoing = _with_first(first, others)
        await self._forward(
            view, pod, context, lambda stub: (stub.Exec if subresource == "exec" else stub.Attach)(outgoing)
        )

    async def _first_request(
        self, requests: AsyncIterator[_Starting], caller: Identity, subresource: str, context: ServicerContext
    ) -> _Starting | None:
        """Return the first request of the stream, once it is authorized. ForbiddenError is raised only after
        reading it, because a caller that is still writing would not get the error."""
        first = await anext(aiter(requests), None)
        start = api_pb2.ExecRequest.Start() if first is None else first.start
        allowed = await self._authorize(caller, subresource, start.namespace, start.pod, context)
        # The command is not logged, because it may have a password.
        self.audit.record(caller, allowed, dryRun=start.dry_run)
        return first

    async def _authorize(
        self, caller: Identity, subresource: str, namespace: str, name: str, context: ServicerContext
    ) -> Attributes:
        decide = partial(self.authorizer.authorize_pod_access, caller, subresource, namespace, name)
        return await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))

    async def _admit(
        self,
        caller: Identity,
        subresource: str,
        start: api_pb2.ExecRequest.Start | api_pb2.PortForwardRequest.Start,
    ) -> None:
        """Raise AdmissionError if a webhook or policy is against the connection."""
        options: dict[str, object]
        if isinstance(start, api_pb2.PortForwardRequest.Start):
            options = {"ports": [start.port] if start.port else []}
        else:
            streams = {"stdin": start.stdin, "stdout": True, "stderr": not start.tty, "tty": start.tty}
            options = {"container": start.container, "command": list(start.command), **streams}
        await self.admission.connect(
            caller, start.namespace, start.pod, subresource, options, dry_run=start.dry_run
        )

    async def _forward(
        self, view: View, pod: core_pb2.Pod, context: ServicerContext, ask: Callable[[Any], Any]
    ) -> None:
        """Pass on everything that the pod's howbelet answers, and its errors as they are. `ask` makes the
        call, on the stub that it is given. Raises UnavailableError if the howbelet hangs."""
        node = _require_node(view, pod)
        address = address_of(node)
        call = ask(api_pb2_grpc.PodsStub(self.channels.to(node, bulk=True)))
        try:
            responses = aiter(call)
            while True:
                # PINNED has the timeouts for streams that cannot be resumed.
                async with self.channels.awaiting_answer(node, PINNED):
                    response = await anext(responses, None)
                if response is None:
                    return
                await context.write(response)
        except grpc.aio.AioRpcError as error:
            raise howbelet_error(error, node, address) from error
        except grpc.aio.InternalError as error:
            # gRPC raises this if the caller leaves while a write waits for it, as in a cancelled download.
            raise UnavailableError("the stream to the caller has broken") from error
        finally:
            call.cancel()


@dataclass(kw_only=True, eq=False)
class EvictionsService(Service, api_pb2_grpc.EvictionsServicer):
    """Makes a Commit of each eviction."""

    committer: Committer

    @grpc_method
    async def Evict(
        self, request: api_pb2.EvictRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.EvictResponse:
        """Delete a pod if its PodDisruptionBudget allows it. Only the leader serves this. Raises
        TooManyDisruptionsError."""
        if not request.namespace or not request.pod:
            raise InvalidError("an eviction needs the namespace and the name of a pod")
        operation = api_pb2.Operation(
            verb=api_pb2.Operation.EVICT,
            key=api_pb2.ObjectKey(kind="Pod", namespace=request.namespace, name=request.pod),
        )
        if request.uid:
            operation.preconditions.uid = request.uid
        if request.HasField("grace_period_seconds"):
            operation.grace_period_seconds = request.grace_period_seconds
        commit = api_pb2.CommitRequest(operations=[operation], dry_run=request.dry_run)
        if request.HasField("request_id"):
            commit.request_id.CopyFrom(request.request_id)
        committed = await self.committer.commit(commit, caller, timeout=self.timeout(context))
        return api_pb2.EvictResponse(revision=committed.revision)


def _needed_to_inspect(request: api_pb2.InspectNodeRequest) -> Attributes:
    """Return the permission that the request needs.

    Asking which image a name means needs only the permission to create pods. Whoever may run pods in a
    namespace can have that image pulled, and learn the answer, anyway.
    """
    if request.path.startswith(IMAGE_ID_PATH) and not (request.metrics or request.pods):
        # The path is `image-id/NAMESPACE/POD/CONTAINER`.
        return Attributes("create", "", "pods", "", request.path.split("/")[1])
    return Attributes("get", "", "nodes", "proxy", "", request.node_name)


async def _with_first(first: T, others: AsyncIterator[T]) -> AsyncIterator[T]:
    yield first
    async for request in others:
        yield request


def _require_node(view: View, pod: core_pb2.Pod) -> core_pb2.Node:
    """Return the pod's node. Raises InvalidError if it has none yet, and UnavailableError if the node is
    gone. Dry runs call this only for these errors."""
    name = pod.spec.node_name
    if not name:
        raise InvalidError(f"pod {pod.metadata.name!r} is not running: it is waiting for a node")
    node = find(view, core_pb2.Node, "", name)
    if node is None:
        raise UnavailableError(f"node {name!r}, which pod {pod.metadata.name!r} was bound to, is gone")
    return node


def choose_container(pod: core_pb2.Pod, wanted: str) -> str:
    """Return the container that a call is for. Raises InvalidError if the pod has several and none is
    named."""
    names = [container.name for container in pod.spec.containers]
    if not wanted and len(names) > 1:
        raise InvalidError(
            f"pod {pod.metadata.name!r} has several containers; specify one: {', '.join(names)}"
        )
    known = pods.container_names(pod)
    if wanted and wanted not in known:
        raise InvalidError(
            f"pod {pod.metadata.name!r} has no container {wanted!r}; it has: {', '.join(known)}"
        )
    return wanted or names[0]


def require_running(pod: core_pb2.Pod, container: str) -> None:
    """Raise InvalidError, saying why, unless the container runs."""
    state = container_state(pod, container)
    if state is None or not state.HasField("running"):
        raise InvalidError(_not_running(pod, container, state))


def require_started(pod: core_pb2.Pod, container: str) -> None:
    """Raise InvalidError, saying why, unless the container has run at least once."""
    state = container_state(pod, container)
    started = state is not None and (state.HasField("running") or state.HasField("terminated"))
    has_run = any(
        status.restart_count or status.last_state.HasField("terminated")
        for status in pods.container_statuses(pod.status)
        if status.name == container
    )
    if not (started or has_run):
        raise InvalidError(_not_running(pod, container, state))


def container_state(pod: core_pb2.Pod, container: str) -> core_pb2.ContainerState | None:
    """Return what the pod's status says about the container."""
    for status in pods.container_statuses(pod.status):
        if status.name == container:
            return status.state
    return None


def _not_running(pod: core_pb2.Pod, container: str, state: core_pb2.ContainerState | None) -> str:
    subject = f"container {container!r} of pod {pod.metadata.name!r} is not running"
    if not pod.spec.node_name:
        return f"{subject}: the pod is waiting for a node"
    if state is None:
        return f"{subject}: its node has not reported it yet"
    if state.HasField("waiting"):
        reason = ": ".join(text for text in (state.waiting.reason, state.waiting.message) if text)
        return f"{subject}: it is waiting to start" + (f" ({reason})" if reason else "")
    return f"{subject}: it exited with code {state.terminated.exit_code}"
