"""Servers without a leader exchange their new addresses."""

from typing import Any

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s.errors import UnavailableError
from h9s.machine.controller.server_search import ServerSearch

NAMES = "abcde"


def replica(name, age):
    return Replica(id=name, api_address=f"{age}-{name}:7400", peer_address=f"{age}-{name}:7401")


class MovedServers:
    """Stands in for a client. All servers answer at new addresses, and list the old ones."""

    def __init__(self):
        listed = [replica(name, "old") for name in NAMES]
        self.at = {
            f"new-{name}:7400": ClusterStatusResponse(replica_id=name, replicas=listed) for name in NAMES
        }
        self.members = self
        self.announcements = 0

    async def cluster_status(self, server, **_):
        if server not in self.at:
            raise UnavailableError("no answer")
        return self.at[server]

    async def announce(self, name, address, *, server, **_):
        self.announcements += 1
        self.at[server].replicas[NAMES.index(name)].announced_address = address

    async def search(self, name):
        client: Any = self
        return await ServerSearch(client, replica(name, "new"), seeds=lambda: ["new-c:7400"]).search()


async def test_one_address_brings_all_servers_together_and_nothing_is_said_twice():
    servers = MovedServers()
    for name in 3 * NAMES:
        assert not await servers.search(name)
    for status in servers.at.values():
        assert [each.announced_address for each in status.replicas] == [f"new-{name}:7401" for name in NAMES]
    assert servers.announcements == len(NAMES) ** 2


async def test_a_server_with_a_leader_announces_nothing():
    servers = MovedServers()
    servers.at["new-a:7400"].leader_id = "b"
    assert await servers.search("a")
    assert not servers.announcements


async def test_a_second_claimant_does_not_redirect_a_connected_member():
    servers = MovedServers()
    original = servers.at["new-c:7400"].replicas[0]
    original.connected = True
    await servers.search("a")
    assert not original.announced_address
