"""The control plane as a client sees it: which apiservers there are, changes of them, and certificates.

Replicas are replaced over time, so one day a configuration may name none that still exists. A client
therefore asks for the current members regularly. It stores their addresses in a file beside its
configuration, so that the next process finds the cluster too.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from google.protobuf.message import Message

from h9s._pb import cluster_pb2
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls
from h9s.client.connection.transport import Method
from h9s.config import ClientConfig, is_address
from h9s.errors import H9sError
from h9s.files.durable import ORDINARY, replacing

logger = logging.getLogger(__name__)

Q = TypeVar("Q", bound=Message)

#: The delay from a client's first answer to its first query of the members. Short commands end before that.
_FIRST_SECONDS = 2.0
#: The interval between two queries of the members.
_INTERVAL_SECONDS = 60.0
#: The interval if there is a sign of a change, such as a server that has failed.
_URGENT_SECONDS = 1.0
#: How long a server may take to answer, in seconds.
_TIMEOUT_SECONDS = 5.0


class MemberDiscovery:
    """Keeps one client's list of apiservers current. `config` returns the client's present configuration."""

    def __init__(self, calls: Calls, config: Callable[[], ClientConfig]) -> None:
        self._calls = calls
        self._config = config
        self._members = load_members(config())
        #: What the file was last written for: the configured servers, and the stored addresses. It is None
        #: until the first write.
        self._written: tuple[Sequence[str], Sequence[str]] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._query: asyncio.Task[None] | None = None
        self._is_closed = False
        calls.servers.on_answer = self.schedule_query
        calls.servers.stored_members = lambda: load_members(config())
        calls.servers.set_members(self._members)

    def update(self, answer: cluster_pb2.ClusterStatusResponse | cluster_pb2.MembersResponse) -> None:
        """Use the members that an apiserver has named from now on, and store them."""
        if isinstance(answer, cluster_pb2.ClusterStatusResponse) and not answer.leader_id:
            # A replica without a leader may have been cut off for long: its list may be outdated.
            return
        addresses = tuple(sorted(replica.api_address for replica in answer.replicas if replica.api_address))
        if not addresses:
            return
        if addresses != self._members:
            logger.info("the cluster's apiservers are %s", ", ".join(addresses))
        self._members = addresses
        self._calls.servers.set_members(addresses)
        # Store `known` instead of `addresses`. It also has the configured addresses that are needed to reach
        # the members from this machine, for example through a NAT.
        self._save(self._calls.servers.known)

    def _save(self, addresses: tuple[str, ...]) -> None:
        config = self._config()
        if (config.servers, addresses) != self._written:
            self._written = (config.servers, addresses)
            store_members(config, addresses)

    async def close(self) -> None:
        """Stop asking for the members.

        Even a short-lived client stores the address of a leader that it did not know before.
        """
        self._is_closed = True
        known = self._calls.servers.known
        if not {*known} <= {*self._members, *self._config().servers}:
            self._save(known)
        if self._timer is not None:
            self._timer.cancel()
        if self._query is not None:
            self._query.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._query

    def schedule_query(self, is_urgent: bool) -> None:
        """Make sure that the members are asked for regularly, and within seconds if that is urgent."""
        if self._is_closed or (self._query is not None and not self._query.done()):
            return
        if self._timer is None:
            self._query_in(_FIRST_SECONDS)
        elif is_urgent and self._timer.when() > asyncio.get_running_loop().time() + 2 * _URGENT_SECONDS:
            # The factor 2 exceeds the jitter, so a query that is already urgent is never put off again.
            self._timer.cancel()
            self._query_in(_URGENT_SECONDS)

    def _query_in(self, seconds: float) -> None:
        # With jitter: clients that were started together must not all ask together.
        seconds *= self._calls.rng.uniform(0.5, 1.5)
        self._timer = asyncio.get_running_loop().call_later(seconds, self._start_query)

    def _start_query(self) -> None:
        self._query = asyncio.get_running_loop().create_task(self._query_members())

    async def _query_members(self) -> None:
        try:
            request = cluster_pb2.ClusterStatusRequest()
            answer = await self._calls.call_any(methods.STATUS, request, timeout=_TIMEOUT_SECONDS)
            self.update(answer)
        except H9sError as error:
            logger.debug("cannot get the list of apiservers: %s", error.message)
        self._query_in(_INTERVAL_SECONDS)


def members_file(path: Path) -> Path:
    """Return the file that stores the members learned with the client configuration `path`."""
    return path.with_name(f"{path.name}.members")


def load_members(config: ClientConfig) -> tuple[str, ...]:
    """Return the stored addresses of the apiservers; none if nothing is stored, or if the configuration names
    other servers than at that time."""
    if config.path is None:
        return ()
    try:
        header, *addresses = members_file(config.path).read_text(encoding="utf-8").splitlines() or [""]
    except (OSError, UnicodeDecodeError):
        return ()
    is_valid = header == _header(config) and all(map(is_address, addresses))
    return tuple(addresses) if is_valid else ()


def _header(config: ClientConfig) -> str:
    """Return the line that identifies the configuration to which a file of members belongs."""
    return "# of " + hashlib.sha256("\n".join(config.servers).encode()).hexdigest()[:16]


def store_members(config: ClientConfig, addresses: Sequence[str]) -> None:
    """Store the addresses for `load_members`, if that is possible.

    Other processes with the same configuration may do so at the same time.
    """
    if config.path is None:
        return
    try:
        with replacing(members_file(config.path), sync="nothing", mode=ORDINARY, is_shared=True) as file:
            file.write("\n".join((_header(config), *addresses, "")).encode())
    except OSError as error:
        logger.debug("cannot store the apiservers' addresses: %s", error)


class Members:
    """The calls that add, promote and remove replicas of the control plane, through the leader.

    Every request is safe to repeat, and is repeated until it is answered or time is up.
    """

    def __init__(self, calls: Calls, discovery: MemberDiscovery) -> None:
        self._calls = calls
        self._discovery = discovery

    def refresh_soon(self) -> None:
        """Have the client ask for the members within seconds, because they may have changed."""
        self._discovery.schedule_query(is_urgent=True)

    async def add(
        self, replica_id: str, *, api_address: str, peer_address: str, promote: bool = False
    ) -> Sequence[cluster_pb2.Replica]:
        """Add a replica that was prepared with `init --join` as a learner.

        With `promote` it becomes a voter once it has caught up. Returns all members.
        """
        request = cluster_pb2.AddReplicaRequest(
            id=replica_id, api_address=api_address, peer_address=peer_address, promote=promote
        )
        return await self._change(methods.ADD_REPLICA, request)

    async def promote(self, replica_id: str) -> Sequence[cluster_pb2.Replica]:
        """Make a learner a voter. Raises RefusedError if it has not caught up."""
        request = cluster_pb2.PromoteReplicaRequest(id=replica_id)
        return await self._change(methods.PROMOTE_REPLICA, request)

    async def remove(self, replica_id: str) -> Sequence[cluster_pb2.Replica]:
        """Remove a replica. Raises RefusedError if too few reachable replicas would be left."""
        request = cluster_pb2.RemoveReplicaRequest(id=replica_id)
        return await self._change(methods.REMOVE_REPLICA, request)

    async def _change(
        self, method: Method[Q, cluster_pb2.MembersResponse], request: Q
    ) -> Sequence[cluster_pb2.Replica]:
        answer = await self._calls.call_leader(method, request)
        self._discovery.update(answer)
        return answer.replicas

    async def transfer_leadership(self, replica_id: str = "") -> None:
        """Make the named replica the leader, or without a name any other that is up to date."""
        request = cluster_pb2.TransferLeadershipRequest(id=replica_id)
        await self._calls.call_leader(methods.TRANSFER_LEADERSHIP, request)

    async def announce(self, replica_id: str, peer_address: str, *, server: str, timeout: float) -> None:
        """Tell the replica at `server` where it can reach a member.

        The call needs no leader, and is made once.
        """
        request = cluster_pb2.AnnounceReplicaRequest(id=replica_id, peer_address=peer_address)
        await self._calls.transport.unary(server, methods.ANNOUNCE_REPLICA, request, timeout=timeout)

    async def authorize_kill(self, replica_id: str, *, server: str, dry_run: bool, timeout: float) -> None:
        """Raise ForbiddenError unless this client may kill that replica's process.

        The replica at `server` is asked once, and records the kill in its audit log, except in a dry run.
        """
        request = cluster_pb2.AuthorizeKillRequest(id=replica_id, dry_run=dry_run)
        await self._calls.transport.unary(server, methods.AUTHORIZE_KILL, request, timeout=timeout)


class Certificates:
    """The calls that list and renew certificates."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def known_by(self, server: str, *, timeout: float) -> cluster_pb2.CertificatesResponse:
        """Return the authorities that the replica at `server` trusts and, for admins, the certificates it has
        seen.

        The replica is asked once.
        """
        request = cluster_pb2.CertificatesRequest()
        return await self._calls.transport.unary(server, methods.CERTIFICATES, request, timeout=timeout)

    async def renew(self, request_pem: bytes) -> cluster_pb2.RenewCertificateResponse:
        """Return a certificate for the key of the signing request, with the names and usages of the client's
        present certificate."""
        request = cluster_pb2.RenewCertificateRequest(certificate_signing_request_pem=request_pem)
        return await self._calls.call_any(methods.RENEW_CERTIFICATE, request)
