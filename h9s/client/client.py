"""The client of the API: typed reads, writes that go to the leader, watches that survive a failover."""

from __future__ import annotations

import copy
import random
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from types import TracebackType
from typing import TYPE_CHECKING, Self

from h9s._pb import (
    access_pb2,
    api_pb2,
    cluster_pb2,
    core_pb2,
    docker_view_pb2,
    extensions_pb2,
    host_folders_pb2,
    images_pb2,
    plans_pb2,
    saved_logs_pb2,
)
from h9s.api.cluster.full_size import PADDING
from h9s.api.kinds import ALL_KINDS_LEVEL, ApiObject, ClassOrKind, M, class_of, kind_of
from h9s.client import operations as ops
from h9s.client.access.access_calls import Access
from h9s.client.access.sessions import Sessions
from h9s.client.cluster.control_plane import Certificates, MemberDiscovery, Members
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls, WriteAttempts, watch
from h9s.client.connection.delegation import DelegatingTransport
from h9s.client.connection.grpc_transport import GrpcTransport
from h9s.client.connection.hangs import PINNED, TRANSFER
from h9s.client.connection.servers import Servers
from h9s.client.connection.transport import CallObserver, Duplex, Q, R, Transport
from h9s.client.nodes.heartbeats import HeartbeatStreams
from h9s.client.nodes.proxies import Proxies
from h9s.client.objects.history import History
from h9s.client.objects.stored_objects import StoredObjects
from h9s.client.results import Listing, WatchBatch, decode_batch, decode_mixed_batch, decode_object
from h9s.client.retry import DEFAULT_POLICY, OutcomeForgottenError, RequestIds, RetryPolicy
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import InvalidError, NotFoundError, RequestExpiredError

if TYPE_CHECKING:
    # `h9s.pki` imports cryptography, which would slow down the start of commands.
    from h9s.pki import Identity

#: How many objects one page of a list has.
PAGE_SIZE = 500
#: The timeout of `convert`. A conversion webhook may take 30 s.
_CONVERT_SECONDS = 40.0
#: The timeout of `plan`. It is longer than the apiserver's own limit for a plan.
_PLAN_SECONDS = 90.0
#: The timeout of `find_folders` and `find_in_docker`. A node may have to wait for a disk to spin up.
_FIND_SECONDS = 60.0


class Client:
    """An asynchronous client; use it as `async with Client(...) as client`.

    Reads go to any replica and stay there; writes and heartbeats go to the leader. Servers that are down,
    that hang or that are not the leader cause only a short delay. All calls raise the server's own error (see
    `h9s.errors`) if a retry would not help, and TimeoutExpiredError after the policy's deadline.
    """

    def __init__(
        self,
        config: ClientConfig,
        *,
        clock: Clock,
        rng: random.Random,
        retry: RetryPolicy = DEFAULT_POLICY,
        name: str = "client",
        transport: Transport | None = None,
        observer: CallObserver | None = None,
    ) -> None:
        self.config = config
        self.clock = clock
        self.rng = rng
        self.name = name
        self._transport = transport or GrpcTransport(config)
        #: Clients that act on behalf of users have transports of their own, but share these connections.
        #: It is None if the transport is not gRPC, as in tests.
        self._connections = self._transport if isinstance(self._transport, GrpcTransport) else None
        self._request_ids = RequestIds(clock=clock, rng=rng)
        servers = Servers(config.servers, clock=clock, rng=rng)
        self._calls = Calls(
            self._transport, servers, policy=retry, clock=clock, rng=rng, name=name, observer=observer
        )
        self._calls.generation = config.generation
        self._discovery = MemberDiscovery(self._calls, lambda: self.config)
        self._add_services()

    def _add_services(self) -> None:
        #: Past revisions; `get` and `list` read single ones with their argument `revision`.
        self.history = History(self._calls)
        #: Reads that leave objects undecoded.
        self.stored = StoredObjects(self._calls)
        #: The replicas of the control plane.
        self.members = Members(self._calls, self._discovery)
        #: Heartbeats of nodes.
        self.heartbeat_streams = HeartbeatStreams(self._calls)
        #: Which changes of endpoints the cluster's proxies have applied.
        self.proxies = Proxies(self._calls)
        #: The certificates that replicas know of, and new ones.
        self.certificates = Certificates(self._calls)
        #: Credentials of users, tokens, and questions about permissions.
        self.access = Access(self._calls)
        #: Sign-in links for the web page.
        self.sessions = Sessions(self._calls)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections."""
        await self._discovery.close()
        self._calls.hangs.close()
        await self._transport.close()

    def use(self, config: ClientConfig) -> None:
        """Use another certificate, or other CAs, from now on. Calls in progress continue."""
        self.config, self._calls.generation = config, config.generation
        if isinstance(self._transport, GrpcTransport):
            self._transport.use(config)

    def is_connected(self, server: str) -> bool:
        """Return whether this client has a connection to a server. That also holds if the server hangs."""
        return self._connections is not None and self._connections.is_connected(server)

    def on_behalf_of(self, user: Identity) -> Client:
        """Return a client that acts for the owner of a certificate. See `delegated`."""
        return self.delegated(access_pb2.Delegation(name=user.name, role=user.role, uid=user.uid))

    def delegated(self, delegation: access_pb2.Delegation) -> Client:
        """Return a client whose calls are authorized and recorded as those of another user.

        Every client may ask for an impersonation. Only a gateway may use the other forms of delegation, and
        only for a person or a program. Otherwise the calls raise ForbiddenError.

        The new client uses this client's connections and present certificate. It is cheap enough to make one
        for each request, and need not be closed.
        """
        if not isinstance(self._transport, GrpcTransport):
            raise TypeError("only a client with gRPC channels of its own can act on behalf of a user")
        return _DelegatingClient(self, DelegatingTransport(self._transport, delegation))

    @property
    def servers(self) -> tuple[str, ...]:
        """The addresses of all known apiservers."""
        return self._calls.servers.known

    # -- reads

    async def get(
        self,
        cls: ClassOrKind[M],
        name: str,
        namespace: str = "",
        *,
        stale_ok: bool = False,
        revision: int = 0,
        metadata_only: bool = False,
    ) -> M:
        """Return one object, now or as it was at `revision`. An empty namespace means the configuration's.

        Reads are linearizable; with `stale_ok` the replica answers from its present state. Raises
        NotFoundError.
        """
        key = ops.key_of(cls, name, namespace or self.config.namespace)
        request = api_pb2.GetRequest(
            key=key, stale_ok=stale_ok, revision=revision, metadata_only=metadata_only
        )
        response = await self._calls.call_any(methods.GET, request)
        return decode_object(cls, response.object)

    async def look_up(self, cls: ClassOrKind[M], name: str, namespace: str = "") -> tuple[M | None, int]:
        """Return one object as it is now, or None, and the revision after which a watch for its changes may
        start.

        The revision is 0 if it is unknown, as for an object that does not exist.
        """
        key = ops.key_of(cls, name, namespace)
        try:
            response = await self._calls.call_any(methods.GET, api_pb2.GetRequest(key=key))
        except NotFoundError:
            return None, 0
        return decode_object(cls, response.object), response.revision

    async def list(
        self,
        cls: ClassOrKind[M],
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        stale_ok: bool = False,
        revision: int = 0,
        metadata_only: bool = False,
    ) -> Listing[M]:
        """Return all objects of a kind, at one revision, read page by page. An empty namespace means all."""
        request = api_pb2.ListRequest(
            key=ops.key_of(cls, "", namespace),
            label_selector=label_selector,
            field_selector=field_selector,
            limit=PAGE_SIZE,
            stale_ok=stale_ok,
            revision=revision,
            metadata_only=metadata_only,
        )
        items: list[M] = []
        while True:
            response = await self._calls.call_any(methods.LIST, request)
            items.extend(decode_object(cls, stored) for stored in response.objects)
            if not response.continue_token:
                return Listing(items=items, revision=response.revision)
            request.continue_token = response.continue_token

    async def watch(
        self,
        cls: ClassOrKind[M],
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        name: str = "",
        after_revision: int | None = None,
        previous: bool = False,
        metadata_only: bool = False,
        rare_bookmarks: bool = False,
    ) -> AsyncGenerator[WatchBatch[M], None]:
        """Yield the changes after a revision, by default after now, for as long as the caller iterates.

        Each change comes once, in order; the changes of one transaction come in one batch. A batch without
        events is a bookmark. After a CompactedError, list again. Close the generator (`contextlib.aclosing`)
        to stop.

        With `rare_bookmarks`, bookmarks may be half a minute apart, which saves processor time. That is for
        callers that take each batch at once.
        """
        key = ops.key_of(cls, name, namespace)
        if after_revision is None:
            # This is imported late, so that commands start faster.
            from h9s.api.fields import FieldRequirement

            first = api_pb2.ListRequest(
                key=ops.key_of(cls, "", namespace), limit=1, metadata_only=metadata_only
            )
            # The list only fetches the current revision. It selects the name too, because the user may have
            # permission for that one object only.
            first.field_selector = (
                str(FieldRequirement("metadata.name", True, name)) if name else field_selector
            )
            now = await self._calls.call_any(methods.LIST, first)
            after_revision = now.revision
        request = api_pb2.WatchRequest(
            key=key,
            label_selector=label_selector,
            field_selector=field_selector,
            after_revision=after_revision,
            previous=previous,
            metadata_only=metadata_only,
        )
        async with aclosing(watch(self._calls, request, rare_bookmarks=rare_bookmarks)) as responses:
            async for response in responses:
                yield decode_batch(cls, response)

    async def watch_kinds(
        self, classes: Iterable[ClassOrKind[ApiObject]], *, after_revision: int, custom_objects: bool = False
    ) -> AsyncGenerator[WatchBatch[ApiObject], None]:
        """Yield the changes of several kinds, in all namespaces, in one sequence.

        The changes of one transaction come in one batch, whatever their kinds. With `custom_objects`, those
        of all custom kinds are included. Everything else is as in `watch`.
        """
        kinds = {kind_of(cls) for cls in classes}
        # A key without a kind selects all kinds. The level leaves out those that this version cannot read.
        every_kind = api_pb2.ObjectKey(feature_level=ALL_KINDS_LEVEL)
        async with aclosing(
            watch(self._calls, api_pb2.WatchRequest(key=every_kind, after_revision=after_revision))
        ) as responses:
            async for response in responses:
                yield decode_mixed_batch(kinds, response, custom_objects=custom_objects)

    async def convert(
        self, objects: Iterable[extensions_pb2.CustomObject], api_version: str
    ) -> Sequence[extensions_pb2.CustomObject]:
        """Return custom objects of one kind in another of its versions. Reads return them as they are
        stored."""
        request = extensions_pb2.ConvertRequest(objects=objects, api_version=api_version)
        # With `patient`, a slow answer causes no retry: only a broken connection or a hanging server does.
        return (
            await self._calls.call_any(methods.CONVERT, request, timeout=_CONVERT_SECONDS, patient=True)
        ).objects

    # -- writes

    async def create(self, obj: M, *, timeout: float | None = None) -> M:
        """Create an object and return it as stored. Raises AlreadyExistsError, InvalidError."""
        return await self._write(obj, ops.create(obj), timeout)

    async def update(self, obj: M, *, timeout: float | None = None) -> M:
        """Replace everything but the status. Raises ConflictError if `obj` has a resourceVersion that is not
        the current one, NotFoundError, InvalidError."""
        return await self._write(obj, ops.update(obj), timeout)

    async def renew(self, lease: M, *, timeout: float | None = None) -> M:
        """Update a Lease, as `update` does. The call may wait a moment, to share its revision with other
        renewals. It is padded, so it succeeds only if large packets arrive."""
        operation = ops.update(lease)
        operation.renewal, operation.padding = True, PADDING
        return await self._write(lease, operation, timeout)

    async def acquire(self, lease: M, *, timeout: float | None = None) -> M:
        """Update a Lease, or create it if it has no resourceVersion. The call is padded like `renew`, but it
        does not wait."""
        operation = ops.update(lease) if lease.metadata.resource_version else ops.create(lease)
        operation.padding = PADDING
        return await self._write(lease, operation, timeout)

    async def update_status(self, obj: M, *, timeout: float | None = None) -> M:
        """Replace only the status. Raises as `update` does."""
        return await self._write(obj, ops.update_status(obj), timeout)

    async def delete(
        self,
        cls: ClassOrKind[M],
        name: str,
        namespace: str = "",
        *,
        uid: str = "",
        mod_revision: int | None = None,
        grace_period_seconds: int | None = None,
        propagation_policy: str = "",
    ) -> M:
        """Delete an object; an empty namespace means the configuration's.

        Returns its last state if it is gone, else the object with its deletionTimestamp.
        Raises NotFoundError, ConflictError if `uid` or `mod_revision` do not match.
        """
        operation = ops.delete(
            cls,
            name,
            namespace or self.config.namespace,
            uid=uid,
            mod_revision=mod_revision,
            grace_period_seconds=grace_period_seconds,
            propagation_policy=propagation_policy,
        )
        response = await self.commit([operation])
        stored = response.objects[0]
        if stored.HasField("value"):
            return decode_object(cls, stored)
        # The commit was retried, and the revision that it wrote has been compacted since. The server no
        # longer has the object, so only its name can be returned.
        gone = class_of(cls)()
        gone.metadata.name, gone.metadata.namespace = name, operation.key.namespace
        return gone

    async def commit(
        self,
        operations: Sequence[api_pb2.Operation],
        *,
        dry_run: bool = False,
        strict: bool = False,
        timeout: float | None = None,
    ) -> api_pb2.CommitResponse:
        """Execute an atomic transaction: all operations at one revision or none, exactly once.

        With `strict`, fields without effect are refused; otherwise the answer has a warning.

        All attempts have the same request id, through any number of failovers. Raises the error of the first
        operation that failed (`error.operation` is its index). Only after TimeoutExpiredError is it unknown
        whether the transaction was executed. `timeout` is in seconds, and defaults to the policy's deadline.
        """
        request = api_pb2.CommitRequest(operations=operations, dry_run=dry_run, strict=strict)
        attempts = WriteAttempts()
        has_new_id = False
        while True:
            request.request_id.CopyFrom(self._request_ids.new())
            try:
                return await self._calls.call_leader(
                    methods.COMMIT, request, timeout=timeout, attempts=attempts
                )
            except RequestExpiredError as error:
                # This machine's clock may be wrong, so try once more with an id that has the server's time.
                # That is safe only if no attempt was executed, because a new id makes it a new write.
                if error.server_time_ms:
                    self._request_ids.correct(error.server_time_ms)
                if attempts.maybe_executed:
                    raise OutcomeForgottenError.after(error) from error
                if has_new_id or not error.server_time_ms:
                    raise
                has_new_id = True

    async def _write(self, obj: M, operation: api_pb2.Operation, timeout: float | None) -> M:
        response = await self.commit([operation], timeout=timeout)
        stored = response.objects[0]
        if stored.HasField("value"):
            return decode_object(type(obj), stored)
        # The commit was retried, and the revision that it wrote has been compacted since. The answer then has
        # only that revision, so return the object as it was sent.
        written = copy.deepcopy(obj)
        written.metadata.resource_version = str(stored.mod_revision)
        return written

    # -- nodes, pods, the cluster

    async def heartbeat(
        self, node_name: str, *, shutting_down: bool = False, timeout: float | None = None
    ) -> api_pb2.HeartbeatResponse:
        """Tell the leader that the node is alive, or that its machine shuts down."""
        request = api_pb2.HeartbeatRequest(node_name=node_name, shutting_down=shutting_down)
        return await self._calls.call_leader(methods.HEARTBEAT, request, timeout=timeout)

    async def usage(self, namespace: str = "", *, node_name: str = "") -> api_pb2.UsageResponse:
        """Return what nodes and containers use now, through any replica; `missing` in the answer names the
        nodes that did not answer."""
        request = api_pb2.UsageRequest(namespace=namespace, node_name=node_name)
        return await self._calls.call_any(methods.USAGE, request)

    async def usage_history(
        self, node_name: str, namespace: str = "", *, pod_uids: Sequence[str] = ()
    ) -> api_pb2.UsageHistoryResponse:
        """Return what these pods of a node have used in the last hour; without any, the node itself.
        `missing` in the answer says why the node did not answer."""
        request = api_pb2.UsageHistoryRequest(node_name=node_name, namespace=namespace, pod_uids=pod_uids)
        return await self._calls.call_any(methods.USAGE_HISTORY, request)

    async def inspect_node(
        self, name: str, *, metrics: bool = False, pods: bool = False, path: str = ""
    ) -> api_pb2.InspectNodeResponse:
        """Return what a node's howbelet says about itself. Raises RefusedError if it does not answer."""
        request = api_pb2.InspectNodeRequest(node_name=name, metrics=metrics, pods=pods, path=path)
        # Measuring may take seconds, and asking another apiserver would only begin it again.
        return await self._calls.call_any(methods.INSPECT_NODE, request, patient=metrics or bool(path))

    async def logs(self, request: api_pb2.LogsRequest) -> AsyncGenerator[api_pb2.LogsResponse, None]:
        """Yield a container's output, through any replica. Ends if the connection breaks or the replica
        hangs."""
        stream = self._calls.stream(await self._live_server(), methods.LOGS, request, PINNED)
        async with aclosing(stream):
            async for response in stream:
                yield response

    async def find_saved_logs(
        self, request: saved_logs_pb2.FindSavedLogsRequest
    ) -> saved_logs_pb2.FindSavedLogsResponse:
        """Search all nodes for the logs of removed containers."""
        return await self._calls.call_any(methods.FIND_SAVED_LOGS, request, patient=True)

    async def read_saved_log(
        self, request: saved_logs_pb2.ReadSavedLogRequest
    ) -> saved_logs_pb2.ReadSavedLogResponse:
        """Return the lines of a removed container's log. Raises NotFoundError, and RefusedError if its node
        does not answer."""
        return await self._calls.call_any(methods.READ_SAVED_LOG, request, patient=True)

    async def exec(
        self, start: api_pb2.ExecRequest.Start
    ) -> Duplex[api_pb2.ExecRequest, api_pb2.ExecResponse]:
        """Start a command in a container, through any replica; the start message is already sent.

        Write its input and read its output until the exit code; `cancel()` to stop earlier.
        """
        if not start.command:
            raise InvalidError("exec needs a command")
        return await self._open(methods.EXEC, api_pb2.ExecRequest(start=start))

    async def attach(
        self, start: api_pb2.ExecRequest.Start
    ) -> Duplex[api_pb2.ExecRequest, api_pb2.ExecResponse]:
        """Connect to a container's main process, as `exec` does to the command that it starts."""
        return await self._open(methods.ATTACH, api_pb2.ExecRequest(start=start))

    async def port_forward(
        self, start: api_pb2.PortForwardRequest.Start
    ) -> Duplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse]:
        """Open one TCP connection to a pod's port, through any replica; the start message is already sent.

        The first answer means that the pod has accepted the connection. Otherwise reading raises RefusedError
        (nothing listens there, or the pod does not run) or NotFoundError. Call `cancel()` to stop earlier.
        """
        return await self._open(methods.PORT_FORWARD, api_pb2.PortForwardRequest(start=start))

    async def upload_image(self) -> Duplex[images_pb2.UploadImageRequest, images_pb2.UploadImageResponse]:
        """Begin the upload of an image archive, through any replica. See `images.load_archive`."""
        return self._calls.duplex(await self._live_server(), methods.UPLOAD_IMAGE, TRANSFER)

    async def cluster_status(
        self, server: str = "", *, timeout: float | None = None, recent_seconds: int = 0
    ) -> cluster_pb2.ClusterStatusResponse:
        """Return the state of any replica, or of the one at `server`, which is asked only once. With
        `recent_seconds` it has the latencies of that time, and the last failovers."""
        request = cluster_pb2.ClusterStatusRequest(recent_seconds=recent_seconds)
        if not server:
            answer = await self._calls.call_any(methods.STATUS, request, timeout=timeout)
            self._discovery.update(answer)
            return answer
        limit = self._calls.policy.next_timeout(1) if timeout is None else timeout
        return await self._transport.unary(server, methods.STATUS, request, timeout=limit)

    async def plan(
        self,
        operations: Iterable[api_pb2.Operation] = (),
        *,
        without_nodes: Iterable[str] = (),
        any_node: bool = False,
    ) -> plans_pb2.PlanResponse:
        """Return what would happen after the operations, and then without these machines or any one."""
        request = plans_pb2.PlanRequest(operations=operations, without_nodes=without_nodes, any_node=any_node)
        # Send an empty request first. If there is no leader, that fails after the normal timeout instead of
        # the long one.
        empty_plan = await self._calls.call_leader(methods.PLAN, plans_pb2.PlanRequest())
        if not request.ByteSize():
            return empty_plan
        return await self._calls.call_leader(methods.PLAN, request, timeout=_PLAN_SECONDS, patient=True)

    async def find_folders(
        self, namespace: str, pods: Iterable[core_pb2.Pod]
    ) -> host_folders_pb2.FindFoldersResponse:
        """Return what each node has at the hostPaths of these pods. Raises what creating them would raise."""
        request = host_folders_pb2.FindFoldersRequest(namespace=namespace, pods=pods)
        return await self._calls.call_leader(
            methods.FIND_FOLDERS, request, timeout=_FIND_SECONDS, patient=True
        )

    async def find_in_docker(
        self, request: host_folders_pb2.FindInDockerRequest
    ) -> host_folders_pb2.FindInDockerResponse:
        """Return a project's volumes in the Docker of each node, and the foreign containers on its folders.
        Raises UnsupportedError while the leader is of the previous release."""
        return await self._calls.call_leader(
            methods.FIND_IN_DOCKER, request, timeout=_FIND_SECONDS, patient=True
        )

    async def find_proxies(self, namespace: str, stack: str) -> docker_view_pb2.FindProxiesResponse:
        """Return the options that a stack's last deploy stored, and the reverse proxies of other stacks."""
        request = docker_view_pb2.FindProxiesRequest(namespace=namespace, stack=stack)
        return await self._calls.call_any(methods.FIND_PROXIES, request)

    async def docker_view(self, request: docker_view_pb2.ReadDockerViewRequest) -> docker_view_pb2.DockerView:
        """Return what the docker.sock of a pod shows. Raises RefusedError if the pod may not read it."""
        return await self._calls.call_any(methods.READ_DOCKER_VIEW, request)

    async def announce_gateway(
        self, address: str, *, stopping: bool = False, proxied: Iterable[str] = (), timeout: float
    ) -> None:
        """Tell the leader that this gateway serves at "host:port", or that it stops.

        `proxied` has the namespaces in which the gateway's clients watch endpoints.
        """
        request = cluster_pb2.AnnounceGatewayRequest(
            address=address, stopping=stopping, proxied_namespaces=proxied
        )
        await self._calls.call_leader(methods.ANNOUNCE_GATEWAY, request, timeout=timeout)

    async def keep_alive(self, lease: str) -> bool:
        """Tell the leader that the holder of this identity lease runs. Returns False if the Lease has to be
        written again."""
        request = cluster_pb2.KeepAliveRequest(lease=lease)
        return (await self._calls.call_leader(methods.KEEP_ALIVE, request)).held

    async def review_self(
        self, accesses: Iterable[cluster_pb2.ResourceAccess] = ()
    ) -> cluster_pb2.ReviewSelfResponse:
        """Return the identity of this client, and which of these accesses the apiservers deny it."""
        request = cluster_pb2.ReviewSelfRequest(accesses=accesses)
        return await self._calls.call_any(methods.REVIEW_SELF, request)

    async def create_join_token(self, ttl_seconds: int = 0) -> cluster_pb2.CreateJoinTokenResponse:
        """Return a token that lets machines join. If `ttl_seconds` is 0, it is valid for an hour."""
        request = cluster_pb2.CreateJoinTokenRequest(ttl_seconds=ttl_seconds)
        return await self._calls.call_leader(methods.CREATE_JOIN_TOKEN, request)

    async def backup(self, *, revision: int = 0, stale_ok: bool = False) -> AsyncGenerator[bytes, None]:
        """Yield a state snapshot's records (see `h9s.files.state_snapshot`), from any replica. Ends if the
        connection breaks or the replica hangs."""
        request = cluster_pb2.BackupRequest(revision=revision, stale_ok=stale_ok)
        stream = self._calls.stream(await self._live_server(), methods.BACKUP, request, TRANSFER)
        async with aclosing(stream):
            async for chunk in stream:
                yield chunk.record

    async def _open(self, method: methods.Method[Q, R], first: Q) -> Duplex[Q, R]:
        call = self._calls.duplex(await self._live_server(), method, PINNED)
        await call.write(first)
        return call

    async def _live_server(self) -> str:
        return await self._calls.live_server(methods.STATUS, cluster_pb2.ClusterStatusRequest())


class _DelegatingClient(Client):
    """A client that shares everything with another client but the transport."""

    def __init__(self, shared: Client, transport: Transport) -> None:
        vars(self).update(vars(shared))
        self._transport, self._calls = transport, shared._calls.over(transport)
        self._add_services()

    async def close(self) -> None:
        """Do nothing, because the connections belong to the other client."""
