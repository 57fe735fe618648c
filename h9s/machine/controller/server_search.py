"""Finds the other servers again after addresses have changed.

Raft stores a member's new address only with a majority, and firewalls admit only known servers to its port.
The API is open to everybody, so a server without a leader exchanges addresses there: with the servers that it
knows, those of `--join`, and all that these know in turn. Replicas and firewalls then use what was announced.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import NoReturn

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s.client.client import Client
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

#: The pause between two checks while this server has a leader.
_REST_SECONDS = 10.0
#: The pause between two searches while it has none.
_SEARCH_SECONDS = 1.0
_ANSWER_SECONDS = 3.0


class ServerSearch:
    """Looks for the other servers while this one has no leader.

    `own` has this server's present addresses. `seeds` returns further API addresses at which servers may be,
    and is called for each search.
    """

    def __init__(self, client: Client, own: Replica, *, seeds: Callable[[], Iterable[str]]) -> None:
        self._client = client
        self._own = own
        self._seeds = seeds

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        while True:
            has_leader = False
            try:
                has_leader = await self.search()
            except H9sError as error:
                logger.debug("this machine's apiserver is not responding: %s", error.message)
            await asyncio.sleep(_REST_SECONDS if has_leader else _SEARCH_SECONDS)

    async def search(self) -> bool:
        """Return True if this server has a leader; otherwise ask each other one once. Raises H9sError."""
        own = self._own
        here = await self._client.cluster_status(own.api_address, timeout=_ANSWER_SECONDS)
        if here.leader_id:
            return True
        await self._tell(own.api_address, here, own.id, own.peer_address)
        await self._visit_all({*self._seeds(), *map(_api_address, here.replicas)}, here, {own.api_address})
        return False

    async def _visit_all(self, servers: set[str], here: ClusterStatusResponse, seen: set[str]) -> None:
        new = sorted(servers - seen)
        seen.update(new)
        await asyncio.gather(*(self._visit(server, here, seen) for server in new))

    async def _visit(self, server: str, here: ClusterStatusResponse, seen: set[str]) -> None:
        """Exchange addresses with one server, and then visit the servers that it knows. `here` is this
        server's status, and `seen` has the API addresses that this search has tried."""
        try:
            there = await self._client.cluster_status(server, timeout=_ANSWER_SECONDS)
            if there.cluster_id != here.cluster_id or there.replica_id == here.replica_id:
                return
            for each in there.replicas:
                # What a server knows of the others may be outdated, so they are asked themselves.
                if each.id == there.replica_id:
                    await self._tell(self._own.api_address, here, each.id, _peer_address(each))
            await self._tell(server, there, self._own.id, self._own.peer_address)
        except H9sError as error:
            logger.debug("cannot exchange addresses with %s: %s", server, error.message)
        else:
            await self._visit_all(set(map(_api_address, there.replicas)), here, seen)

    async def _tell(self, server: str, status: ClusterStatusResponse, name: str, address: str) -> None:
        """Tell `server` that the member `name` has the peer address `address`. `status` is that server's.
        Nothing is sent if it has this address already, or if the member is another replica that it is
        connected to."""
        for each in status.replicas:
            may_be_outdated = not each.connected or each.id == status.replica_id
            if each.id == name and may_be_outdated and _peer_address(each) != address:
                await self._client.members.announce(name, address, server=server, timeout=_ANSWER_SECONDS)
                logger.info("told %s that %s is at %s", status.replica_id, name, address)


def _peer_address(replica: Replica) -> str:
    return replica.announced_address or replica.peer_address


def _api_address(replica: Replica) -> str:
    """Return the replica's API address. If it has announced a new peer address, the host of that one is
    used."""
    host, _, port = replica.api_address.rpartition(":")
    return f"{replica.announced_address.rpartition(':')[0] or host}:{port}"
