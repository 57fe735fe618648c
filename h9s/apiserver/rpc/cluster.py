"""The Cluster service: status, state snapshots, join tokens, certificates, gateways and access reviews."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from google.protobuf.timestamp_pb2 import Timestamp

from h9s import __version__
from h9s._pb import api_pb2, backup_pb2, cluster_pb2, cluster_pb2_grpc
from h9s._pb.access_pb2 import User
from h9s.api.backups import generations
from h9s.api.kinds import kind_of
from h9s.api.machines.hangs import hang_condition
from h9s.api.objects import collection_prefix, object_key, to_any
from h9s.apiserver.auth.attributes import OWN_GROUP, Attributes
from h9s.apiserver.auth.authentication import author_of, certificate_of
from h9s.apiserver.auth.authorization import (
    authorize_announcement,
    authorize_backup,
    authorize_join_tokens,
    authorize_keep_alive,
    authorize_renewal,
    may_see_certificates,
)
from h9s.apiserver.auth.methods import METHODS
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor
from h9s.apiserver.reads.watch_hub import WatchHub
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.rpc.join import MAX_TTL_SECONDS, is_expired
from h9s.apiserver.system_objects.gateway_monitor import GatewayMonitor
from h9s.apiserver.system_objects.identity_leases import IdentityLeases
from h9s.apiserver.system_objects.services import resolve
from h9s.client.machines.worker_join_token import JoinToken
from h9s.clock import wall_ms
from h9s.config import is_address
from h9s.errors import InvalidError, NotFoundError, UnsupportedError
from h9s.files.state_snapshot import FORMAT_VERSION
from h9s.monitoring.certificates import CertificateInfo
from h9s.pki import ROLE_NODE, ROLE_USER, Identity, renew_csr
from h9s.programs.hangs.pulse import SUPERVISION
from h9s.store.protocol import Store
from h9s.store.state_snapshot import encode, state_at_revision, values_to_restore

logger = logging.getLogger(__name__)

DEFAULT_TTL_SECONDS = 3600
_MAX_ACCESSES = 2000
#: How many accesses of a review are decided between two pauses for the event loop.
_ACCESSES_AT_ONCE = 20

_TOKEN_KIND = kind_of(cluster_pb2.JoinToken)


@dataclass(kw_only=True, eq=False)
class ClusterService(Service, cluster_pb2_grpc.ClusterServicer):
    """Answers questions about the cluster as this replica knows it. Join tokens are created by the leader."""

    committer: Committer
    hub: WatchHub
    gateways: GatewayMonitor
    proxies: ProxyMonitor
    identity_leases: IdentityLeases
    cluster_id: str
    identity: ServerIdentity
    #: The newest certificate of each caller, and when it was first used.
    callers: Mapping[Identity, tuple[CertificateInfo, float]]
    join_addresses: Sequence[str]
    rng: random.Random

    @grpc_method
    async def Status(
        self, request: cluster_pb2.ClusterStatusRequest, _caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.ClusterStatusResponse:
        """Return the status as this replica knows it."""
        response = self.store.status()
        response.cluster_id = self.cluster_id
        response.looks_for_successor = self.succession.is_looking
        response.version = __version__
        response.watchers = len(self.hub)
        response.wall_time_ms = wall_ms(self.clock)
        if request.recent_seconds:
            response.recent.CopyFrom(self.store.recent_activity(request.recent_seconds))
            self._add_hangs(response)
        return response

    def _add_hangs(self, response: cluster_pb2.ClusterStatusResponse) -> None:
        """Add the hangs of this server's processes to the status. A server without pods has no Node that
        could show them."""
        supervision = SUPERVISION.get()
        if supervision is None or supervision.has_node:
            return
        hangs = supervision.records.current(self.clock.wall())
        if hangs:
            response.process_hung.CopyFrom(hang_condition(hangs))

    @grpc_method
    async def Backup(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, request: cluster_pb2.BackupRequest, caller: Identity, context: ServicerContext
    ) -> None:
        """Send a state snapshot, which has all objects at one revision, as a stream of records."""
        authorize_backup(caller)
        self.store.require_current()
        if not request.stale_ok:
            await self.store.read_barrier(timeout=self.request_timeout)
        header = backup_pb2.BackupHeader(
            cluster_id=self.cluster_id,
            replica_id=self.store.leadership().replica_id,
            version=__version__,
            made_at_ms=wall_ms(self.clock),
        )
        self.audit.record(caller, METHODS["Backup"].permission)
        async for record in _snapshot_records(self.store, header, revision=request.revision):
            await context.write(cluster_pb2.BackupChunk(record=record))

    @grpc_method
    async def CreateJoinToken(
        self, request: cluster_pb2.CreateJoinTokenRequest, caller: Identity, context: ServicerContext
    ) -> cluster_pb2.CreateJoinTokenResponse:
        """Return a new token. Only the answer contains its secret; the store has a hash. Only the leader
        serves this."""
        authorize_join_tokens(caller)
        if not self.join_addresses:
            raise UnsupportedError("no apiserver of this cluster has a joinAddress in its configuration")
        ttl_seconds = request.ttl_seconds or DEFAULT_TTL_SECONDS
        if not 0 < ttl_seconds <= MAX_TTL_SECONDS:
            raise InvalidError(f"ttlSeconds must be between 1 and {MAX_TTL_SECONDS}")
        token = JoinToken(
            id=f"{self.rng.getrandbits(40):010x}",
            secret=f"{self.rng.getrandbits(160):040x}",
            ca=self.identity.current.authority,
        )
        expires_at = Timestamp(seconds=int(self.clock.wall()) + ttl_seconds)
        await self._remove_expired(self.timeout(context))
        await self.committer.commit_own(_create(token, expires_at), timeout=self.timeout(context))
        self.audit.record(caller, METHODS["CreateJoinToken"].permission, name=token.id)
        return cluster_pb2.CreateJoinTokenResponse(
            token=token.format(), expires_at=expires_at, join_addresses=self.join_addresses
        )

    @grpc_method
    async def RenewCertificate(
        self, request: cluster_pb2.RenewCertificateRequest, caller: Identity, context: ServicerContext
    ) -> cluster_pb2.RenewCertificateResponse:
        """Return a certificate for a new key, otherwise like the one that the caller uses."""
        present = certificate_of(context)
        authorize_renewal(caller, Identity.of_certificate(present))
        pki = self.identity.current
        certificate = renew_csr(
            pki.ca,
            request.certificate_signing_request_pem,
            present=present,
            more_names=generations.certificate_names(self.cluster_id) if caller.role == ROLE_NODE else (),
            clock=self.clock,
        )
        logger.info("%s renews its certificate", author_of(caller))
        issued = Attributes("create", OWN_GROUP, "certificates", name=caller.name)
        self.audit.record(caller, issued, method="RenewCertificate")
        return cluster_pb2.RenewCertificateResponse(
            certificate_pem=certificate, trusted_ca_pem=pki.ca.certificate
        )

    @grpc_method
    async def Certificates(
        self, _request: cluster_pb2.CertificatesRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.CertificatesResponse:
        """Return the trusted CAs; for admins and notifiers also the certificates of this replica and its
        callers."""
        pki = self.identity.current
        response = cluster_pb2.CertificatesResponse(trusted_ca_pem=pki.ca.certificate)
        if may_see_certificates(caller):
            own = pki.credential.certificate
            seen = {
                **self.callers,
                Identity.of_certificate(own): (CertificateInfo.of(own), self.clock.wall()),
            }
            response.certificates.extend(
                _certificate_status(holder, *what) for holder, what in seen.items() if self._exists(holder)
            )
        return response

    @grpc_method
    async def AnnounceGateway(
        self, request: cluster_pb2.AnnounceGatewayRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.AnnounceGatewayResponse:
        """Record that a gateway serves, or stops. Only the leader serves this."""
        authorize_announcement(caller)
        host, _, port = request.address.rpartition(":")
        if not is_address(request.address) or not (address := await resolve(host)):
            raise InvalidError(f"{request.address!r} is not HOST:PORT with a host that has an IPv4 address")
        self.gateways.announce(address, int(port), stopping=request.stopping)
        self.proxies.note_other_proxies(request.proxied_namespaces)
        return cluster_pb2.AnnounceGatewayResponse()

    @grpc_method
    async def KeepAlive(
        self, request: cluster_pb2.KeepAliveRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.KeepAliveResponse:
        """Record that the holder of an identity lease still runs. Only the leader serves this."""
        authorize_keep_alive(caller, request.lease)
        return cluster_pb2.KeepAliveResponse(held=self.identity_leases.keep_alive(request.lease))

    @grpc_method
    async def ReviewSelf(
        self, request: cluster_pb2.ReviewSelfRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.ReviewSelfResponse:
        """Return who the caller is, and which of the accesses it is denied."""
        if len(request.accesses) > _MAX_ACCESSES:
            raise InvalidError(f"a review has at most {_MAX_ACCESSES} accesses")
        response = cluster_pb2.ReviewSelfResponse(name=caller.name, role=caller.role)
        for batch in range(0, len(request.accesses), _ACCESSES_AT_ONCE):
            accesses = map(_attributes, request.accesses[batch : batch + _ACCESSES_AT_ONCE])
            response.denials.extend(self.authorizer.denial(caller, access) for access in accesses)
            await asyncio.sleep(0)
        return response

    def _exists(self, holder: Identity) -> bool:
        """Return whether the holder still exists. That is known only for nodes and users."""
        if holder.role == ROLE_USER:
            found = self.store.view().get(object_key(kind_of(User), "", holder.name))
            return found is not None and User.FromString(found.value).metadata.uid == holder.uid
        if holder.role != ROLE_NODE:
            return True
        return self.store.view().get(object_key(NODE, "", holder.name)) is not None

    async def _remove_expired(self, timeout: float) -> None:
        now = int(self.clock.wall())
        for found in self.store.view().scan(collection_prefix(_TOKEN_KIND)):
            token = cluster_pb2.JoinToken.FromString(found.value)
            if is_expired(token, now):
                try:
                    await self.committer.commit_own(_delete(token.metadata.name), timeout=timeout)
                except NotFoundError:
                    # Another call has deleted it.
                    continue


def _attributes(access: cluster_pb2.ResourceAccess) -> Attributes:
    return Attributes(
        access.verb, access.group, access.resource, access.subresource, access.namespace, access.name
    )


def _certificate_status(
    holder: Identity, info: CertificateInfo, first_seen: float
) -> cluster_pb2.CertificateStatus:
    return cluster_pb2.CertificateStatus(
        holder=author_of(holder),
        not_after=Timestamp(seconds=int(info.not_after)),
        authority_key_id=info.authority_key_id,
        first_seen=Timestamp(seconds=int(first_seen)),
    )


def _create(token: JoinToken, expires_at: Timestamp) -> api_pb2.Operation:
    stored = cluster_pb2.JoinToken()
    stored.metadata.name = token.id
    stored.spec.secret_sha256 = hashlib.sha256(token.secret.encode()).hexdigest()
    stored.spec.expires_at.CopyFrom(expires_at)
    return api_pb2.Operation(verb=api_pb2.Operation.CREATE, object=to_any(stored))


def _delete(name: str) -> api_pb2.Operation:
    key = api_pb2.ObjectKey(group=_TOKEN_KIND.group, kind=_TOKEN_KIND.kind, name=name)
    return api_pb2.Operation(verb=api_pb2.Operation.DELETE, key=key)


async def _snapshot_records(
    store: Store, header: backup_pb2.BackupHeader, *, revision: int
) -> AsyncIterator[bytes]:
    """Yield the records of a state snapshot at `revision`, or at the latest if that is 0.

    The format version and the revision are filled into `header`. Raises CompactedError, HistoryNotHeldError,
    FutureRevisionError.
    """
    loop = asyncio.get_running_loop()
    snapshot = store.capture()
    if revision not in (0, snapshot.revision):
        before = await store.read_history(partial(values_to_restore, revision))
        snapshot = await loop.run_in_executor(
            None, partial(state_at_revision, snapshot, before, revision=revision)
        )
    header.format_version = FORMAT_VERSION
    header.revision = snapshot.revision
    records = encode(snapshot, header)
    while (record := await loop.run_in_executor(None, next, records, None)) is not None:
        yield record
