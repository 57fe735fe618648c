"""The decorator of all gRPC methods: checks the caller, maps errors to statuses, and measures latency.

It takes a fifth of the time of a gRPC interceptor, and gives the handlers the caller's identity as an
argument.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Concatenate, Protocol, TypedDict, TypeVar

import grpc.aio

from h9s._pb import api_pb2, cluster_pb2, images_pb2
from h9s.api.machines.machine_names import Claimant
from h9s.apiserver import metrics
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authentication import address_of_peer
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.failed_sign_ins import FailedSignIns
from h9s.apiserver.errors import as_h9s_error
from h9s.apiserver.nodes.claimants import Claimants
from h9s.apiserver.rpc.error_mapping import abort
from h9s.apiserver.rpc.user_streams import Validator, serve_while_valid
from h9s.apiserver.succession import Succession
from h9s.clock import Clock
from h9s.errors import ForbiddenError, H9sError, TooManyFailuresError, UnauthenticatedError
from h9s.pki import ROLE_USER, Identity
from h9s.store.protocol import Store, View

ServicerContext = grpc.aio.ServicerContext[Any, Any]

#: The committer writes the outcome of these methods to the audit log.
_COMMITTING = frozenset({"Commit", "Evict"})
#: These end when their user is revoked. A CommitStream authenticates each Commit instead.
_STREAMS = frozenset(
    method.name
    for file in (api_pb2, cluster_pb2, images_pb2)
    for service in file.DESCRIPTOR.services_by_name.values()
    for method in service.methods
    if method.server_streaming
) - {"CommitStream"}


class CallAuthenticator(Validator, Protocol):
    """Identifies callers."""

    async def authenticate(self, context: ServicerContext) -> Identity:
        """Return the identity for which the call is made. Raises UnauthenticatedError, ForbiddenError."""
        ...

    async def renewed(self, caller: Identity) -> Identity:
        """Return the caller of an open stream, authenticated anew. Raises as `authenticate` does."""
        ...

    def origin(self, context: ServicerContext) -> Identity | None:
        """Return where a refused call came from, if through a gateway."""
        ...


class CommonArguments(TypedDict):
    """The keyword arguments that all services take."""

    store: Store
    authenticator: CallAuthenticator
    authorizer: Authorizer
    audit: AuditLog
    failed_sign_ins: FailedSignIns
    succession: Succession
    claimants: Claimants
    clock: Clock
    request_timeout: float


@dataclass(kw_only=True, eq=False)
class Service:
    """The base of all services with decorated methods."""

    store: Store
    authenticator: CallAuthenticator
    authorizer: Authorizer
    audit: AuditLog
    failed_sign_ins: FailedSignIns
    succession: Succession
    claimants: Claimants
    clock: Clock
    #: In seconds, for calls without a deadline.
    request_timeout: float

    def timeout(self, context: ServicerContext) -> float:
        """Return how many seconds the call may take."""
        remaining = context.time_remaining()
        return self.request_timeout if remaining is None else remaining

    async def current_view(self, context: ServicerContext) -> View:
        """Wait until this replica has applied all that is committed (a read barrier), and return its state.
        A stream, which may have a long deadline, waits no longer for that than other calls."""
        await self.store.read_barrier(timeout=min(self.request_timeout, self.timeout(context)))
        return self.store.view()

    async def authorize(self, caller: Identity, attributes: Attributes, context: ServicerContext) -> None:
        """Raise ForbiddenError if the caller lacks the permission. A user is refused only after a read
        barrier, since this replica may be behind."""
        decide = functools.partial(self.authorizer.authorize, caller, attributes)
        await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))


S = TypeVar("S", bound=Service)
Request = TypeVar("Request")
Response = TypeVar("Response")

_Handler = Callable[[S, Request, Identity, ServicerContext], Awaitable[Response]]
_Served = Callable[Concatenate[S, ...], Awaitable[Response]]


def grpc_method(handler: _Handler[S, Request, Response]) -> _Served[S, Response]:
    """Make a gRPC method of a coroutine `(self, request, caller, context)` that raises H9sError.

    Streaming responses are written with `context.write`; a streaming request is an iterator.
    """
    method = handler.__name__
    observe_ok = metrics.REQUEST_SECONDS.labels(method, "OK").observe

    @functools.wraps(handler)
    async def call(self: S, request: Request, context: ServicerContext) -> Response:
        clock = self.clock
        start = clock.monotonic()
        caller, committer_audits = None, False
        try:
            caller = await self.authenticator.authenticate(context)
            # This refuses calls between a restored cluster and the one that it has replaced.
            self.succession.admit(caller, context)
            if caller.role == ROLE_USER:
                decide = functools.partial(self.authorizer.authorize_method, caller, method)
                await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))
            else:
                self.authorizer.authorize_method(caller, method)
                # A daemon names its machine in its user agent. It is refused if another machine already runs
                # under that name.
                agent = dict(context.invocation_metadata() or ()).get("user-agent", "")
                if caller.name and (claimant := Claimant.of_agent(str(agent))):
                    await self.claimants.admit(
                        claimant, timeout=min(self.request_timeout, self.timeout(context))
                    )
            # From here on, the committer writes refusals of these methods to the audit log.
            committer_audits = method in _COMMITTING
            if caller.is_revocable and method in _STREAMS:
                serve = functools.partial(handler, self)
                response = await serve_while_valid(
                    serve, request, caller, context, validator=self.authenticator
                )
            else:
                response = await handler(self, request, caller, context)
        except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
            failure = as_h9s_error(error, doing=method)
        else:
            observe_ok(clock.monotonic() - start)
            return response
        if not committer_audits and isinstance(failure, ForbiddenError | UnauthenticatedError):
            refused = caller or self.authenticator.origin(context)
            if isinstance(failure, UnauthenticatedError):
                source = (refused and refused.source) or address_of_peer(context.peer())
                failure = self.failed_sign_ins.count(source, failure)
            if not isinstance(failure, TooManyFailuresError):
                self.audit.record_refusal(refused, failure, method=method, peer=context.peer())
        _observe_failure(method, failure, clock.monotonic() - start)
        return await abort(context, failure)

    return call


def _observe_failure(method: str, failure: H9sError, seconds: float) -> None:
    metrics.REQUEST_SECONDS.labels(method, failure.grpc_code).observe(seconds)
