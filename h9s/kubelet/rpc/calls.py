"""What the howbelet's services share: who calls, and how errors are answered."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, NoReturn

import grpc
import grpc.aio

from h9s._pb import api_pb2
from h9s.api.backups import generations
from h9s.client.connection.grpc_errors import TRAILER
from h9s.config import ClientConfig
from h9s.errors import ForbiddenError, H9sError, UnauthenticatedError
from h9s.pki import ROLE_ADMIN, ROLE_NODE, ROLE_REPLICA, Identity

Context = grpc.aio.ServicerContext[Any, Any]

_GENERATION = ContextVar("generation", default=0)


class OwnGeneration(grpc.aio.ServerInterceptor):
    """Tells `require_apiserver` in all services of a server which generation of the cluster the node belongs
    to. A new generation begins each time that the cluster is restored from a backup."""

    def __init__(self, config: Callable[[], ClientConfig]) -> None:
        self._config = config

    async def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        """Note the node's generation for one call. This runs in the task of the call."""
        _GENERATION.set(generations.of_certificate(self._config().certificate))
        return await continuation(handler_call_details)


def require_apiserver(context: Context, action: str = "access containers") -> None:
    """Raise ForbiddenError unless the caller is an apiserver or an administrator of this node's cluster."""
    certificate = _certificate(context)
    caller = Identity.of_certificate(certificate)
    if caller.role not in (ROLE_REPLICA, ROLE_ADMIN):
        raise ForbiddenError(f"{caller.role} {caller.name} may not {action}")
    if generations.of_certificate(certificate) != _GENERATION.get():
        raise ForbiddenError(
            f"{caller.role} {caller.name} may not {action}: since a backup was restored, this node belongs "
            "to another cluster. Run `h9s status` on both machines"
        )


def calling_node(context: Context) -> str:
    """Return the name of the node that calls. Raises ForbiddenError if the caller is no node."""
    caller = Identity.of_certificate(_certificate(context))
    if caller.role != ROLE_NODE:
        raise ForbiddenError(f"{caller.role} {caller.name} is no node")
    return caller.name


def _certificate(context: Context) -> bytes:
    certificate = next(iter(context.auth_context().get("x509_pem_cert", ())), None)
    if certificate is None:
        raise UnauthenticatedError("the call came without a client certificate")
    return certificate


async def abort(context: Context, error: H9sError) -> NoReturn:
    """End the call, so that the caller gets the same error."""
    detail = api_pb2.ErrorDetail(
        reason=error.reason, message=error.message, details=error.details, details_are_complete=True
    )
    code = grpc.StatusCode[error.grpc_code]
    await context.abort(code, error.message, ((TRAILER, detail.SerializeToString()),))
    raise AssertionError("abort returned")
