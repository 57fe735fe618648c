"""A cluster in memory for howbectl: the client is the real one, its transport ends here."""

from __future__ import annotations

import asyncio
import copy
import random
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass
from typing import Any

from google.protobuf.message import Message

from h9s._pb import access_pb2, api_pb2, cluster_pb2, core_pb2, docker_view_pb2, host_folders_pb2, plans_pb2
from h9s._pb.saved_logs_pb2 import (
    FindSavedLogsRequest,
    FindSavedLogsResponse,
    ReadSavedLogRequest,
    ReadSavedLogResponse,
    SavedLog,
)
from h9s.api import defaults, validation
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.objects import from_any, to_any
from h9s.client.client import Client
from h9s.client.retry import RetryPolicy
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import H9sError, InvalidError, NotFoundError, UnsupportedError
from h9s.testing.fake_api import FakeApi
from tests.builders.metadata import START
from tests.waiting import TIMEOUT_SECONDS

#: Between two steps of what happens while a watch is on: seconds, then turns of the event loop.
_PAUSE, _TURNS = 0.004, 20
_MEMBER_METHODS = frozenset({"AddReplica", "PromoteReplica", "RemoveReplica", "TransferLeadership"})


class FixedClock:
    """Wall time stands still; monotonic time is the loop's."""

    def __init__(self) -> None:
        self.now = float(START)

    def wall(self) -> float:
        return self.now

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()


class FakeCluster(FakeApi):
    """`FakeApi` with defaults, validation, logs, exec, replicas' status and join tokens."""

    def __init__(self) -> None:
        super().__init__()
        namespace = core_pb2.Namespace()
        namespace.metadata.name = "default"
        self.put(namespace)
        #: (pod, container) -> what each stream of its log sends: bytes, or an error to break with.
        self.logs: dict[tuple[str, str], list[list[bytes | H9sError]]] = {}
        self.log_requests: list[api_pb2.LogsRequest] = []
        self.saved_logs: list[tuple[SavedLog, bytes]] = []
        self.silent_nodes: dict[str, str] = {}
        self.statuses: dict[str, cluster_pb2.ClusterStatusResponse] = {}
        self.exec_call: FakeExec | None = None
        self.token_ttls: list[int] = []
        self.discoveries = 0
        #: What nodes and pods use.
        self.usage = api_pb2.UsageResponse()
        #: What was asked about the members, and what is answered.
        self.member_requests: list[Message] = []
        self.replicas: list[cluster_pb2.Replica] = []
        self._script: list[Callable[[], None]] = []
        #: Called before each Commit is carried out, as another writer who is faster.
        self.before_commit: list[Callable[[], None]] = []
        #: Else deletes only set the deletionTimestamp, as they do to pods that a howbelet has to stop.
        self.deletes_at_once = True
        self.intercept = self._run_script
        #: The answer to every request for one; None: as an apiserver from before plans.
        self.plan: plans_pb2.PlanResponse | None = plans_pb2.PlanResponse()

    def put(self, obj: ApiObject) -> None:
        """Store an object as the apiserver would."""
        defaults.set_defaults(obj)
        metadata = obj.metadata
        metadata.uid = metadata.uid or f"uid-{metadata.name}"
        if not metadata.creation_timestamp.seconds:
            metadata.creation_timestamp.seconds = START - 192
        self.objects.put(obj)
        self.notify()

    def remove(self, obj: ApiObject) -> None:
        """Delete an object."""
        self.objects.remove(obj)
        self.notify()

    def stored(self, cls: type[Any], name: str, namespace: str = "default") -> Any:
        """The object as it is, or None."""
        kind = kind_of(cls)
        found = self.objects.objects.get((kind.group, kind.kind, namespace if kind.namespaced else "", name))
        if found is None:
            return None
        message = from_any(found.value)
        message.metadata.resource_version = str(found.mod_revision)
        return message

    def while_watched(self, *steps: Callable[[], None]) -> None:
        """What happens, one after the other, once somebody watches."""
        self._script.extend(steps)

    def open(self, config: ClientConfig, *, clock: Clock, rng: random.Random, deadline: float) -> Client:
        self.notify()
        policy = RetryPolicy(deadline=deadline)
        return Client(config, clock=clock, rng=rng, retry=policy, name="howbectl", transport=self)

    def commit(self, server: str, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        """With the checks and defaults that every apiserver has."""
        if not request.operations:
            raise InvalidError("the commit has no operations")
        if self.before_commit and not request.dry_run:
            self.before_commit.pop(0)()
        if not self.deletes_at_once:
            return self._start_deleting(request)
        for index, operation in enumerate(request.operations):
            if operation.HasField("object"):
                operation.object.CopyFrom(to_any(self._prepared(operation, index)))
        warnings = self._warnings(request)
        response = super().commit(server, request)
        response.warnings.extend(warnings)
        return response

    def _warnings(self, request: api_pb2.CommitRequest) -> list[api_pb2.Warning]:
        """Of all fields without effect; unlike an apiserver's, of those that were there before, too."""
        warnings = [
            api_pb2.Warning(operation=index, path=path, message=reason)
            for index, operation in enumerate(request.operations)
            if operation.HasField("object")
            for path, reason in ignored_fields(from_any(operation.object))
        ]
        if warnings and request.strict:
            raise InvalidError(warnings[0].path, operation=warnings[0].operation)
        return warnings

    def _start_deleting(self, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        for operation in request.operations:
            leaving = self.stored(core_pb2.Pod, operation.key.name, operation.key.namespace)
            leaving.metadata.deletion_timestamp.seconds = START
            self.put(leaving)
        return api_pb2.CommitResponse(objects=[api_pb2.Object() for _ in request.operations])

    def _prepared(self, operation: api_pb2.Operation, index: int) -> ApiObject:
        message = from_any(operation.object)
        if not message.metadata.name and message.metadata.generate_name:
            message.metadata.name = f"{message.metadata.generate_name}x{self.objects.revision}"
        defaults.set_defaults(message)
        if not message.metadata.creation_timestamp.seconds:
            message.metadata.creation_timestamp.seconds = START
        checked = copy.deepcopy(message)
        if operation.verb != api_pb2.Operation.CREATE:
            checked.metadata.resource_version = ""
        problems = validation.validate_create(checked)
        if problems:
            kind = kind_of(message).kind
            listed = "; ".join(map(str, problems))
            raise InvalidError(f"{kind} {message.metadata.name!r} is invalid: {listed}", operation=index)
        return message

    async def stream(self, server: str, method: Any, request: Any) -> AsyncGenerator[Any, None]:
        """Watches, and logs."""
        if not isinstance(request, api_pb2.LogsRequest):
            async for response in super().stream(server, method, request):
                yield response
            return
        copied = api_pb2.LogsRequest()
        copied.CopyFrom(request)
        self.log_requests.append(copied)
        streams = self.logs.get((request.pod, request.container))
        if streams is None:
            raise NotFoundError(f"no log of {request.pod}/{request.container}")
        for chunk in streams.pop(0):
            if isinstance(chunk, H9sError):
                raise chunk
            yield api_pb2.LogsResponse(data=chunk)

    def duplex(self, server: str, method: Any) -> Any:
        """Exec."""
        assert self.exec_call is not None
        return self.exec_call

    def _serve(self, server: str, method: Any, request: Message) -> Message:
        if isinstance(request, cluster_pb2.ClusterStatusRequest) and server in self.statuses:
            return self.statuses[server]
        if isinstance(request, access_pb2.DiscoverRequest):
            self.discoveries += 1
            return access_pb2.DiscoverResponse()
        if isinstance(request, docker_view_pb2.FindProxiesRequest):
            return docker_view_pb2.FindProxiesResponse()
        if isinstance(request, host_folders_pb2.FindInDockerRequest):
            return host_folders_pb2.FindInDockerResponse()
        if isinstance(request, cluster_pb2.ReviewSelfRequest):
            # This cluster has no roles, and allows everything.
            return cluster_pb2.ReviewSelfResponse(name="admin", denials=[""] * len(request.accesses))
        if isinstance(request, plans_pb2.PlanRequest):
            if self.plan is None:
                raise UnsupportedError("no such method")
            return self.plan
        if isinstance(request, FindSavedLogsRequest):
            logs = [log for log, _ in self.saved_logs if request.pod in ("", log.pod)]
            logs = [
                log for log in logs if request.owner in ("", *log.owners) and log.ended_ms >= request.since_ms
            ]
            return FindSavedLogsResponse(logs=logs, missing=self.silent_nodes)
        if isinstance(request, ReadSavedLogRequest):
            return ReadSavedLogResponse(
                data=next(data for log, data in self.saved_logs if log.id == request.id)
            )
        if isinstance(request, api_pb2.UsageRequest):
            return self._usage(request)
        if isinstance(request, cluster_pb2.CreateJoinTokenRequest):
            self.token_ttls.append(request.ttl_seconds)
            return cluster_pb2.CreateJoinTokenResponse(
                token="h9s1.id.secret.ca", join_addresses=["127.0.0.1:1", "127.0.0.1:2"]
            )
        if method.name.rpartition("/")[2] in _MEMBER_METHODS:
            self.check_leader(server)
            self.member_requests.append(request)
            if isinstance(request, cluster_pb2.TransferLeadershipRequest):
                return cluster_pb2.TransferLeadershipResponse()
            return cluster_pb2.MembersResponse(replicas=self.replicas)
        return super()._serve(server, method, request)

    def _usage(self, request: api_pb2.UsageRequest) -> api_pb2.UsageResponse:
        answer = api_pb2.UsageResponse(missing=self.usage.missing)
        answer.nodes.extend(each for each in self.usage.nodes if request.node_name in ("", each.name))
        answer.pods.extend(each for each in self.usage.pods if request.namespace in ("", each.namespace))
        return answer

    def _run_script(self, _server: str, method: str, _request: Message) -> None:
        if method == "Watch" and self._script:
            steps, self._script = self._script, []
            asyncio.get_running_loop().call_later(_PAUSE, _play, steps, _TURNS)


def _play(steps: list[Callable[[], None]], turns: int) -> None:
    """Each step a while after the one before, and after whatever that one has set off: on a busy machine
    the pause alone may be over before anything else got its turn."""
    loop = asyncio.get_running_loop()
    if turns:
        loop.call_soon(_play, steps, turns - 1)
        return
    is_awaited = isinstance(steps[0], Until) and not steps[0].condition()
    if not is_awaited:
        steps[0]()
        steps = steps[1:]
    if steps:
        loop.call_later(_PAUSE, _play, steps, _TURNS)


@dataclass(frozen=True)
class Until:
    """A step that holds the later ones back until its condition is true."""

    condition: Callable[[], object]

    def __call__(self) -> None:
        pass


def interrupt() -> None:
    """The user presses Ctrl-C."""
    raise KeyboardInterrupt


class FakeExec:
    """The far side of an exec: answers as it is told, keeps what it is sent."""

    def __init__(self, *answers: api_pb2.ExecResponse, after_eof: bool = False) -> None:
        self.start: api_pb2.ExecRequest.Start | None = None
        self.stdin = b""
        self.cancelled = False
        self._answers = list(answers)
        self._eof = asyncio.Event()
        self._after_eof = after_eof

    async def write(self, request: api_pb2.ExecRequest) -> None:
        match request.WhichOneof("message"):
            case "start":
                self.start = request.start
            case "stdin":
                self.stdin += request.stdin
            case "stdin_eof":
                self._eof.set()

    async def done_writing(self) -> None:
        pass

    async def read(self) -> api_pb2.ExecResponse | None:
        if self._after_eof:
            await self._eof.wait()
        return self._answers.pop(0) if self._answers else None

    def cancel(self) -> None:
        self.cancelled = True


def with_client(cluster: FakeCluster, work: Any) -> Any:
    async def run() -> Any:
        config = ClientConfig(servers=cluster.servers, ca=b"", certificate=b"", key=b"")
        async with cluster.open(
            config, clock=FixedClock(), rng=random.Random(1), deadline=TIMEOUT_SECONDS
        ) as client:
            return await work(client)

    return asyncio.run(run())
