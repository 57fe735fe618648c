"""A request for each gRPC method, and for each kind of object."""

from __future__ import annotations

import asyncio
import copy
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message_factory import GetMessageClass

from h9s import pki
from h9s._pb.api_pb2 import CommitStreamRequest, ObjectKey, Operation
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.kinds import KINDS, Kind
from h9s.api.objects import to_any
from h9s.client import Client
from h9s.client.connection.grpc_errors import TRAILER, to_error
from h9s.client.machines.join_tokens import JoinTokens
from tests.integration.gateway.access.objects import FIXED_NAMES, example_among
from tests.waiting import TIMEOUT_SECONDS
from tools.reference.access import page
from tools.reference.access.cluster import NAME, NAMESPACE, NODE, definition
from tools.reference.access.entries import methods_of
from tools.reference.access.page import Call

JOIN_TOKENS = JoinTokens(
    server="server-0123456789abcdefghijklmnop", worker="worker-0123456789abcdefghijklmnop"
)

_Code = grpc.StatusCode
_REFUSALS = {_Code.PERMISSION_DENIED: page.FORBIDDEN, _Code.UNAUTHENTICATED: page.UNAUTHENTICATED}
_CSR = {"certificate_signing_request_pem": pki.make_csr(NAME)[1]}
_POD = {"namespace": NAMESPACE, "pod": NAME}
_JOIN = {"token_id": "worker", "token_secret": JOIN_TOKENS.worker, "node_name": "new", **_CSR}
_ACCESS = {"access": {"verb": "get", "resource": "pods"}}
_WIDGET = {"api_version": "example.com/v1", "kind": "Widget", "plural": "widgets", "content": b"{}"}
#: By the page's name of the call; the requests of the other methods are empty.
_FIELDS: dict[str, dict[str, Any]] = {
    "AddReplica": {"id": "r2", "api_address": "127.0.0.1:1", "peer_address": "127.0.0.1:2"},
    "AnnounceGateway": {"address": "127.0.0.1:1"},
    "Attach": {"start": _POD},
    "AuthorizeKill": {"id": "r2"},
    "AwaitWithdrawal": {**_POD, "uid": "none"},
    "Convert": {
        "objects": [{**_WIDGET, "metadata": {"namespace": NAMESPACE, "name": NAME}}],
        "api_version": "example.com/v1beta1",
    },
    "CreateToken": {"namespace": NAMESPACE, "name": NAME},
    "CreateToken, for a User": {"name": NAME},
    "Evict": _POD,
    "Exec": {"start": {**_POD, "command": ["true"]}},
    "FetchArchive": {"digest": "sha256:" + 64 * "0"},
    "Heartbeat": {"node_name": NODE},
    "ReportPaths": {"node_name": NODE},
    "HeartbeatStream": {"node_name": NODE},
    "InspectNode": {"node_name": NAME},
    "Introduce": {"nonce": bytes(32)},
    "IssueCertificate": {"user": NAME, **_CSR},
    "IssueFrontProxyCertificate": _CSR,
    "IssueMetricsCertificate": _CSR,
    "Join": _JOIN,
    "Join, with a wrong token": {**_JOIN, "token_secret": "wrong"},
    "JoinServer": {"token": JOIN_TOKENS.server, "name": "new"},
    "JoinServer, with a wrong token": {"token": JOIN_TOKENS.worker, "name": "new"},
    "FindInDocker": {"namespace": NAMESPACE},
    "FindFolders": {"namespace": NAMESPACE},
    "FindProxies": {"namespace": NAMESPACE, "stack": NAME},
    "FindSavedLogs": _POD,
    "ReadSavedLog": {**_POD, "node_name": NAME},
    "Logs": _POD,
    "Plan": {"without_nodes": [NAME]},
    "PortForward": {"start": {**_POD, "port": 80}},
    "AnnounceReplica": {"id": "r2", "peer_address": "127.0.0.1:1"},
    "PromoteReplica": {"id": "r2"},
    "ReadDockerView": {"node_name": NODE, **_POD},
    "RemoveReplica": {"id": "r2"},
    "RenewCertificate": _CSR,
    "Report": {"name": NODE},
    "ReviewAccess": _ACCESS,
    "ReviewAccess, for another user": {**_ACCESS, "user": {"username": NAME}},
    "ServerReflectionInfo": {"list_services": ""},
    "SignIn": {"attempt": bytes(16)},
    "Usage": {"namespace": NAMESPACE},
    "UsageHistory": {"node_name": NAME, "namespace": NAMESPACE, "pod_uids": ["uid"]},
}
_STREAMS = ("Logs", "Exec", "Attach", "PortForward")
#: The pod waits for a node, and its Node has no address. So these fail after they were allowed.
_FAILURES = {
    **{(page.API_PORT, name): _Code.INVALID_ARGUMENT for name in _STREAMS},
    **{(page.HOWBELET, name): _Code.NOT_FOUND for name in _STREAMS},
    (page.API_PORT, "InspectNode"): _Code.FAILED_PRECONDITION,
    (page.API_PORT, "ReadSavedLog"): _Code.FAILED_PRECONDITION,
    (page.HOWBELET, "ReadSavedLog"): _Code.NOT_FOUND,
    (page.API_PORT, "ReadDockerView"): _Code.NOT_FOUND,
    (page.API_PORT, "TryProvider"): _Code.INVALID_ARGUMENT,
    (page.HOWBELET, "FetchArchive"): _Code.NOT_FOUND,
    # Of the service Health: gRPC's library only declares it.
    (page.API_PORT, "List"): _Code.UNIMPLEMENTED,
}
_OBJECT_METHODS = {
    method.name: method
    for method in methods_of("h9s.v1.Objects", "h9s.v1.History")
    if method.name != "Resolve"
}
#: Several calls in one turn of the event loop take less time than each in its own.
_CALLS_AT_ONCE = 32

_Answer = tuple[Call, str]


class GrpcRequest(NamedTuple):
    call: Call
    method: MethodDescriptor
    #: For CommitStream, those of one Commit.
    fields: Mapping[str, Any]
    #: The code that is expected in place of a success.
    failure: grpc.StatusCode | None = None

    def message(self, *, dry_run: bool) -> Any:
        method = _OBJECT_METHODS["Commit"] if self.method.name == "CommitStream" else self.method
        message: Any = GetMessageClass(method.input_type)(**self.fields)
        if hasattr(message, "dry_run"):
            message.dry_run = dry_run
        return message

    def answered(self, code: grpc.StatusCode = _Code.OK, details: str = "") -> _Answer:
        """With the outcome as the page names it; or a description of an answer that is none of them."""
        is_allowed = code is (self.failure or _Code.OK)
        return self.call, page.YES if is_allowed else _REFUSALS.get(code, f"{code.name} {details}")

    def failed(self, error: Any) -> _Answer:
        if error.code() is _Code.UNAVAILABLE and TRAILER not in dict(tuple(error.trailing_metadata() or ())):
            return self.call, page.TLS
        return self.answered(error.code(), error.details() or "")


async def send_grpc(
    address: str,
    server_name: str,
    credentials: grpc.ChannelCredentials,
    requests: Sequence[GrpcRequest],
    *,
    dry_run: Callable[[Call], bool],
) -> list[_Answer]:
    """The outcome of each request."""
    options = [("grpc.ssl_target_name_override", server_name), ("grpc.enable_http_proxy", 0)]
    messages = [(each, each.message(dry_run=dry_run(each.call))) for each in requests]
    streams = [each for each in messages if each[0].method.client_streaming]
    commits = [each for each in streams if each[0].method.name == "CommitStream"]
    streams = [each for each in streams if each[0].method.name != "CommitStream"]
    others = (each for each in messages if not each[0].method.client_streaming)

    async def send_others(channel: grpc.aio.Channel) -> list[_Answer]:
        return [await _send(channel, *each) for each in others]

    def send_streams() -> list[_Answer]:
        # `grpc.aio` loses the status of a stream that is refused while its client writes.
        with grpc.secure_channel(address, credentials, options) as channel:
            return [*(_send_stream(channel, *each) for each in streams), *_send_commits(channel, commits)]

    async with grpc.aio.secure_channel(address, credentials, options) as channel:
        shares = await asyncio.gather(*(send_others(channel) for _ in range(_CALLS_AT_ONCE)))
    return [answer for share in (*shares, await asyncio.to_thread(send_streams)) for answer in share]


def _start(channel: Any, method: MethodDescriptor, message: Any) -> Any:
    shape = "_".join(
        "stream" if each else "unary" for each in (method.client_streaming, method.server_streaming)
    )
    call = getattr(channel, shape)(
        f"/{method.containing_service.full_name}/{method.name}",
        type(message).SerializeToString,
        GetMessageClass(method.output_type).FromString,
    )
    return call(iter([message]) if method.client_streaming else message, timeout=TIMEOUT_SECONDS)


async def _send(channel: grpc.aio.Channel, request: GrpcRequest, message: Any) -> _Answer:
    call = _start(channel, request.method, message)
    try:
        answer = await (call.read() if request.method.server_streaming else call)
    except grpc.RpcError as error:
        return request.failed(error)
    assert answer is not grpc.aio.EOF
    call.cancel()
    return request.answered()


def _send_stream(channel: grpc.Channel, request: GrpcRequest, message: Any) -> _Answer:
    try:
        answer = _start(channel, request.method, message)
        if request.method.server_streaming:
            next(answer)
            answer.cancel()
    except grpc.RpcError as error:
        return request.failed(error)
    return request.answered()


def _send_commits(channel: grpc.Channel, commits: Sequence[tuple[GrpcRequest, Any]]) -> Iterator[_Answer]:
    """In one CommitStream, which answers each by itself."""
    if not commits:
        return
    items = [CommitStreamRequest.Item(tag=tag, commit=commit) for tag, (_, commit) in enumerate(commits)]
    try:
        responses = _start(channel, _OBJECT_METHODS["CommitStream"], CommitStreamRequest(items=items))
        answers = {item.tag: item for response in responses for item in response.items}
    except grpc.RpcError as error:
        yield from (request.failed(error) for request, _ in commits)
        return
    for tag, (request, _) in enumerate(commits):
        answer = answers[tag]
        code = grpc.StatusCode[to_error(answer.error).grpc_code] if answer.HasField("error") else _Code.OK
        yield request.answered(code, answer.error.message)


def method_requests(table: str, services: list[str]) -> Iterator[GrpcRequest]:
    """For all methods of the services but those of `object_requests`."""
    for method in methods_of(*services):
        if method not in _OBJECT_METHODS.values():
            for form in (method.name, *(each for each in _FIELDS if each.startswith(f"{method.name},"))):
                fields = {"at_ms": int(time.time() * 1000)} if form == "Resolve" else _FIELDS.get(form, {})
                call = Call(table, method.containing_service.name, form)
                yield GrpcRequest(call, method, fields, _FAILURES.get((table, form)))


async def object_requests(admin: Client) -> AsyncIterator[GrpcRequest]:
    for kind in (*KINDS, kind_of_definition(definition())):
        listed = await admin.list(kind, NAMESPACE if kind.namespaced else "")
        objects = {each.metadata.name: each for each in listed.items}
        example = objects[example_among(list(objects))]
        key = ObjectKey(
            group=kind.group, kind=kind.kind, namespace=example.metadata.namespace, name=example.metadata.name
        )
        for request in (*_reads(key, listed.revision), *_writes(kind, key, example)):
            yield request
    for request in _reads(ObjectKey(), listed.revision):
        yield request


def _reads(key: ObjectKey, revision: int) -> Iterator[GrpcRequest]:
    collection = ObjectKey(group=key.group, kind=key.kind, namespace=key.namespace)
    for name, method in _OBJECT_METHODS.items():
        if not name.startswith("Commit") and (key.kind or name != "Get"):
            fields: dict[str, Any] = {"key": collection if name in ("List", "Watch") else key}
            fields |= {"from_revision": revision} if name == "Diff" else {}
            yield GrpcRequest(Call(page.OBJECTS, key.kind or "*", name), method, fields)


def _writes(kind: Kind, key: ObjectKey, example: Any) -> Iterator[GrpcRequest]:
    changed, new = copy.deepcopy(example), copy.deepcopy(example)
    changed.metadata.ClearField("resource_version")
    changed.metadata.labels["changed"] = "yes"
    new.ClearField("metadata")
    if kind.kind == "Node":
        # Its range of addresses is taken.
        new.ClearField("spec")
    has_status = kind.has_status or kind.kind == "Widget"
    new.metadata.namespace, new.metadata.name = key.namespace, key.name if kind.kind in FIXED_NAMES else "new"
    for name, verb in Operation.Verb.items()[1:]:
        if (name == "EVICT" and kind.kind != "Pod") or (name == "UPDATE_STATUS" and not has_status):
            continue
        if name in ("DELETE", "CHECK", "EVICT"):
            operation = Operation(verb=verb, key=key)
        else:
            operation = Operation(verb=verb, object=to_any(new if name == "CREATE" else changed))
        call, commit = Call(page.OBJECTS, kind.kind, name), {"operations": [operation]}
        failure = _Code.ALREADY_EXISTS if name == "CREATE" and kind.kind in FIXED_NAMES else None
        yield GrpcRequest(call, _OBJECT_METHODS["Commit"], commit, failure)
        yield GrpcRequest(call, _OBJECT_METHODS["CommitStream"], commit, failure)
