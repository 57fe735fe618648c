"""The Members service: changes the replicas of the cluster. For admins, on the leader."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol

from h9s._pb import cluster_pb2, cluster_pb2_grpc
from h9s.apiserver.auth.authorization import authorize_members
from h9s.apiserver.auth.methods import METHODS
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.errors import H9sError, InvalidError, NotLeaderError, UnsupportedError
from h9s.pki import Identity


class MemberAdministration(Protocol):
    """Changes the members of the Raft cluster."""

    async def add(
        self, replica_id: str, *, api_address: str, peer_address: str, promote: bool = False, timeout: float
    ) -> None:
        """Add a replica as a learner; with `promote` it becomes a voter once it has caught up."""
        ...

    async def promote(self, replica_id: str, *, timeout: float) -> None:
        """Make a learner a voter."""
        ...

    async def remove(self, replica_id: str, *, timeout: float) -> None:
        """Remove a replica."""
        ...

    def announce(self, replica_id: str, peer_address: str) -> None:
        """Let this replica also try to reach a member at this address."""
        ...

    async def transfer(self, replica_id: str = "") -> None:
        """Transfer the leadership to that replica, or to any other if `replica_id` is ""."""
        ...


@dataclass(kw_only=True, eq=False)
class MembersService(Service, cluster_pb2_grpc.MembersServicer):
    """Adds, promotes and removes replicas. Without `administration`, as for a store in memory, every change
    raises UnsupportedError."""

    administration: MemberAdministration | None

    @grpc_method
    async def AddReplica(
        self, request: cluster_pb2.AddReplicaRequest, caller: Identity, context: ServicerContext
    ) -> cluster_pb2.MembersResponse:
        _require_address("apiAddress", request.api_address)
        _require_address("peerAddress", request.peer_address)
        with self._audited_change(caller, "AddReplica", request.id) as administration:
            await administration.add(
                _require_id(request.id),
                api_address=request.api_address,
                peer_address=request.peer_address,
                promote=request.promote,
                timeout=self.timeout(context),
            )
        return self._members()

    @grpc_method
    async def PromoteReplica(
        self, request: cluster_pb2.PromoteReplicaRequest, caller: Identity, context: ServicerContext
    ) -> cluster_pb2.MembersResponse:
        with self._audited_change(caller, "PromoteReplica", request.id) as administration:
            await administration.promote(_require_id(request.id), timeout=self.timeout(context))
        return self._members()

    @grpc_method
    async def AnnounceReplica(
        self, request: cluster_pb2.AnnounceReplicaRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.MembersResponse:
        with self._audited_change(caller, "AnnounceReplica", request.id) as administration:
            _require_address("peerAddress", request.peer_address)
            administration.announce(_require_id(request.id), request.peer_address)
        return self._members()

    @grpc_method
    async def RemoveReplica(
        self, request: cluster_pb2.RemoveReplicaRequest, caller: Identity, context: ServicerContext
    ) -> cluster_pb2.MembersResponse:
        with self._audited_change(caller, "RemoveReplica", request.id) as administration:
            await administration.remove(_require_id(request.id), timeout=self.timeout(context))
        return self._members()

    @grpc_method
    async def TransferLeadership(
        self, request: cluster_pb2.TransferLeadershipRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.TransferLeadershipResponse:
        with self._audited_change(caller, "TransferLeadership", request.id) as administration:
            await administration.transfer(request.id)
        return cluster_pb2.TransferLeadershipResponse()

    @grpc_method
    async def AuthorizeKill(
        self, request: cluster_pb2.AuthorizeKillRequest, caller: Identity, _context: ServicerContext
    ) -> cluster_pb2.AuthorizeKillResponse:
        """Check that the caller may kill a replica, and write that to the audit log. This kills nothing."""
        authorize_members(caller)
        if not request.dry_run:
            permission = METHODS["AuthorizeKill"].permission
            self.audit.record(caller, permission, method="AuthorizeKill", name=_require_id(request.id))
        return cluster_pb2.AuthorizeKillResponse()

    @contextmanager
    def _audited_change(
        self, caller: Identity, method: str, replica_id: str
    ) -> Iterator[MemberAdministration]:
        """Authorize a change, yield the administration that makes it, and write the outcome to the audit
        log."""
        authorize_members(caller)
        if self.administration is None:
            raise UnsupportedError("this apiserver's store has no other members")
        try:
            yield self.administration
        # Nothing was done, and the caller asks the leader next. So this is not logged.
        except NotLeaderError:
            raise
        except H9sError as error:
            self.audit.record(caller, METHODS[method].permission, error, method=method, name=replica_id)
            raise
        self.audit.record(caller, METHODS[method].permission, method=method, name=replica_id)

    def _members(self) -> cluster_pb2.MembersResponse:
        return cluster_pb2.MembersResponse(replicas=self.store.status().replicas)


def _require_address(field: str, address: str) -> None:
    host, _, port = address.rpartition(":")
    if not (host and port.isdecimal() and 0 < int(port) < 65536):
        raise InvalidError(f"{field}: {address!r} is not of the form host:port")


def _require_id(replica_id: str) -> str:
    if not replica_id:
        raise InvalidError("id: is missing")
    return replica_id
