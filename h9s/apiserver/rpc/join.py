"""The Join service: a machine exchanges a join token for a node certificate, on a separate port.

The caller has no certificate yet, so TLS authenticates only the server, and the token authenticates the
caller. The name of a node that is ready is refused: two howbelets with the same name would compete for the
same pods. A node that is not ready may join again and gets a new certificate.

There are two sorts of tokens. Those of `howbectl worker join` are in the store, and expire. The cluster's own
two tokens are in a file: one for servers, one for workers (`h9s.client.machines.join_tokens`). Whoever has
the one for servers gets the CA's key.
"""

from __future__ import annotations

import hashlib
import hmac
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from h9s._pb import cluster_pb2, cluster_pb2_grpc, core_pb2
from h9s.api import conditions, validation
from h9s.api.backups import generations
from h9s.api.cluster.components import HOWBELET_RESTARTING, READY
from h9s.apiserver import errors
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authentication import address_of_peer
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.commit import object_metadata
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.rpc.join_token_file import JoinTokenFile
from h9s.apiserver.stored_objects import find
from h9s.client.machines.join_tokens import ROLES, SERVER, WORKER
from h9s.clock import wall_ms
from h9s.errors import AlreadyExistsError, InvalidError, RefusedError, UnauthenticatedError
from h9s.pki import HOWBELET_NAME, ROLE_NODE, Identity, sign_csr
from h9s.store.protocol import View

logger = logging.getLogger(__name__)

MAX_TTL_SECONDS = 7 * 24 * 3600
#: The difference between the replicas' clocks that is tolerated.
_CLOCK_SKEW_SECONDS = 600

_SHORTEST_NONCE = 16

_ANONYMOUS = Identity(name="", role="h9s:joining")


class AnonymousAuthenticator:
    """The authenticator for callers without a certificate. All of them get the same identity, which has no
    rights."""

    async def authenticate(self, _context: ServicerContext) -> Identity:
        """Return the anonymous identity."""
        return _ANONYMOUS

    def origin(self, _context: ServicerContext) -> None:
        return None

    async def renewed(self, caller: Identity) -> Identity:
        """Return the caller as it is, because the anonymous identity never changes."""
        return caller

    async def confirm(self, _caller: Identity) -> None:
        """Do nothing, because the anonymous identity never ends."""

    def require_valid(self, _caller: Identity) -> None:
        """Do nothing, because the anonymous identity never ends."""


@dataclass(kw_only=True, eq=False)
class JoinService(Service, cluster_pb2_grpc.JoinServicer):
    """Checks tokens and signs requests, on every replica."""

    identity: ServerIdentity
    api_addresses: Sequence[str]
    cluster_id: str
    #: The file of the cluster's own join tokens, if it has one.
    token_file: JoinTokenFile | None
    #: The file of the keys that encrypt Secrets, if there is one.
    secret_keys: Path | None

    @grpc_method
    async def Introduce(
        self, request: cluster_pb2.IntroduceRequest, _caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.IntroduceResponse:
        """Return the trusted CAs, with a proof for each of the cluster's own tokens.

        A proof is an HMAC with a key derived from the token. With it, a caller that has the token can check
        that these CAs are the cluster's.
        """
        if len(request.nonce) < _SHORTEST_NONCE:
            raise InvalidError(f"nonce: expected at least {_SHORTEST_NONCE} bytes")
        tokens, ca = self._require_tokens(), self.identity.current.ca.certificate
        return cluster_pb2.IntroduceResponse(
            cluster_id=self.cluster_id,
            trusted_ca_pem=ca,
            server_proof=await tokens.prove(SERVER, nonce=request.nonce, ca=ca),
            worker_proof=await tokens.prove(WORKER, nonce=request.nonce, ca=ca),
            wall_time_ms=wall_ms(self.clock),
        )

    @grpc_method
    async def JoinServer(
        self, request: cluster_pb2.JoinServerRequest, _caller: Identity, context: ServicerContext
    ) -> cluster_pb2.JoinServerResponse:
        """Return the cluster's keys and members, for a new replica with this name.

        Raises UnauthenticatedError unless the token is that for servers, InvalidError for a bad name,
        AlreadyExistsError if another machine with this name is connected.
        """
        tokens = self._require_tokens()
        tokens.require(SERVER, request.token)
        await self.store.read_barrier(timeout=self.timeout(context))
        _require_valid_name(request.name)
        replicas = self.store.status().replicas
        if any(replica.id == request.name and replica.connected for replica in replicas):
            raise AlreadyExistsError(
                f"replica {request.name!r} exists and is connected: choose another name, or stop it first"
            )
        require_not_ready(self.store.view(), request.name)
        pki = self.identity.current
        logger.info("server %s joins", request.name)
        self._record("JoinServer", request.name, context)
        return cluster_pb2.JoinServerResponse(
            cluster_id=self.cluster_id,
            trusted_ca_pem=pki.ca.certificate,
            ca_key_pem=pki.ca.key,
            secret_keys=self.secret_keys.read_bytes() if self.secret_keys else b"",
            join_tokens=tokens.path.read_bytes(),
            replicas=replicas,
        )

    @grpc_method
    async def Join(
        self, request: cluster_pb2.JoinRequest, _caller: Identity, context: ServicerContext
    ) -> cluster_pb2.JoinResponse:
        """Return a certificate for node `node_name`.

        Raises UnauthenticatedError for an unknown or expired token, InvalidError for a bad name or request,
        AlreadyExistsError for the name of a node that is ready.
        """
        await self.store.read_barrier(timeout=self.timeout(context))
        view = self.store.view()
        # The cluster's own tokens have "server" or "worker" as their id. All others are in the store.
        if request.token_id in ROLES:
            self._require_tokens().require(request.token_id, request.token_secret)
        else:
            check_token(view, request.token_id, request.token_secret, now=self.clock.wall())
        _require_valid_name(request.node_name)
        require_not_ready(view, request.node_name)
        pki = self.identity.current
        certificate = sign_csr(
            pki.ca,
            request.certificate_signing_request_pem,
            common_name=request.node_name,
            organization=ROLE_NODE,
            dns_names=[HOWBELET_NAME, *generations.certificate_names(self.cluster_id)],
            client=True,
            server=True,
            clock=self.clock,
        )
        logger.info("node %s joins with token %s", request.node_name, request.token_id)
        self._record("Join", request.node_name, context, joinToken=request.token_id)
        return cluster_pb2.JoinResponse(
            certificate_pem=certificate,
            ca_pem=pki.authority,
            trusted_ca_pem=pki.ca.certificate,
            api_addresses=self._current_api_addresses(),
            cluster_id=self.cluster_id,
        )

    def _record(self, method: str, name: str, context: ServicerContext, **details: str) -> None:
        issued = Attributes("create", OWN_GROUP, "certificates", name=name)
        self.audit.record(
            None, issued, None, method=method, source=address_of_peer(context.peer()), **details
        )

    def _require_tokens(self) -> JoinTokenFile:
        if self.token_file is None:
            raise RefusedError(
                "this cluster has no join tokens of its own (joinTokens in the apiservers' configuration): "
                "`howbectl worker join` prints one for a worker"
            )
        return self.token_file

    def _current_api_addresses(self) -> Sequence[str]:
        """Return the members' current addresses, or those of the configuration if there are none."""
        members = [replica.api_address for replica in self.store.status().replicas if replica.api_address]
        return members or self.api_addresses


def _require_valid_name(name: str) -> None:
    if problems := validation.validate_name(object_metadata.NODE, name):
        raise errors.invalid(object_metadata.NODE, name, problems)


def is_expired(token: cluster_pb2.JoinToken, now: float) -> bool:
    """Return whether the token is expired. One that is valid for longer than any may be was created by a fast
    clock, and counts as expired too."""
    expires_at = token.spec.expires_at.seconds
    return expires_at <= now or expires_at > now + MAX_TTL_SECONDS + _CLOCK_SKEW_SECONDS


def check_token(view: View, token_id: str, secret: str, *, now: float) -> None:
    """Raise UnauthenticatedError unless the token exists and is valid."""
    expected = find(view, cluster_pb2.JoinToken, "", token_id) or cluster_pb2.JoinToken()
    given = hashlib.sha256(secret.encode()).hexdigest()
    if not hmac.compare_digest(given, expected.spec.secret_sha256):
        raise UnauthenticatedError("the join token is unknown: create one with `howbectl worker join`")
    if is_expired(expected, now):
        raise UnauthenticatedError("the join token has expired: create a new one with `howbectl worker join`")


def require_not_ready(view: View, node_name: str) -> None:
    """Raise AlreadyExistsError if a node of this name is ready.

    A node stays ready for a while when its howbelet does not report but its machine answers. Such a node has
    the reason HOWBELET_RESTARTING, and its name is not refused.
    """
    node = find(view, core_pb2.Node, "", node_name) or core_pb2.Node()
    ready = conditions.get(node.status.conditions, READY)
    if ready is not None and ready.status == "True" and ready.reason != HOWBELET_RESTARTING:
        raise AlreadyExistsError(
            f"node {node_name!r} exists and is ready: choose another name, or stop its howbelet first"
        )
