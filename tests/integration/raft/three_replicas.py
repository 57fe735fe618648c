"""Three replicas of the store on loopback, in the test's process."""

from __future__ import annotations

import asyncio
import random
from contextlib import AsyncExitStack

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, log_pb2
from h9s.clock import SystemClock, wall_ms
from h9s.errors import H9sError
from h9s.raft.environment import Environment, ReplicaIdentity, ReplicaStorage
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import ReplicaAddress
from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.replicated_store import ReplicatedStore
from h9s.raft.settings import StoreSettings
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.transport.connections import TlsFiles, TlsPeerConnections
from tests.integration.ports import free_ports
from tests.waiting import TIMEOUT_SECONDS, until

NAMES = ("r1", "r2", "r3")


class Replicas:
    """The cluster of a test: keys and addresses, and the replicas that run."""

    def __init__(self, folder):
        self.folder = folder
        ports = free_ports(len(NAMES))
        self.addresses = {name: f"127.0.0.1:{port}" for name, port in zip(NAMES, ports, strict=True)}
        self.stores: dict[str, ReplicatedStore] = {}
        self.connections: dict[str, TlsPeerConnections] = {}
        self.fatal: list[BaseException] = []
        self.settings = StoreSettings(compaction_interval=0.1, snapshot_min_entries=20)
        self.ca = pki.create_ca("test")
        (folder / "ca.crt").write_bytes(self.ca.certificate)
        for name in NAMES:
            credential = pki.issue(
                self.ca,
                common_name=name,
                organization="h9s:replica",
                dns_names=["h9s-apiserver"],
                server=True,
            )
            credential.save(folder / f"{name}.crt", folder / f"{name}.key")

    async def start(self, name, *, cluster_id="test", tls_of=None, incarnation=0, folder="", moved_to=""):
        """Start a replica. `moved_to` is its new address, which the others have not been told."""
        tls_of = tls_of or name
        addresses = {**self.addresses, name: moved_to or self.addresses[name]}
        folder = self.folder / (folder or name)
        loop = asyncio.get_running_loop()
        tls = TlsFiles(self.folder / "ca.crt", self.folder / f"{tls_of}.crt", self.folder / f"{tls_of}.key")
        connections = TlsPeerConnections(
            cluster_id=cluster_id,
            replica_id=name,
            listen=addresses[name],
            hello=PeerHello(peer_address=addresses[name], incarnation=incarnation),
            tls=tls,
            loop=loop,
            rng=random.Random(1),
        )
        await connections.open()
        journal = Journal(FileStorage(folder), identity=f"test/{name}", segment_bytes=1 << 16)
        store = ReplicatedStore(
            ReplicaIdentity(
                cluster_id=cluster_id,
                replica_id=name,
                addresses={other: ReplicaAddress(peer, peer) for other, peer in addresses.items()},
                incarnation=incarnation,
            ),
            ReplicaStorage(
                journal=journal,
                snapshots=SnapshotFiles(FileStorage(folder / "snapshots"), identity=cluster_id),
            ),
            Environment(
                loop=loop,
                clock=SystemClock(),
                rng=random.Random(f"{name}{len(self.fatal)}"),
                connections=connections,
                on_fatal=self.fatal.append,
            ),
            settings=self.settings,
        )
        self.stores[name], self.connections[name] = store, connections
        await store.start()

    async def stop(self, name, *, transfer_leadership=True):
        await self.stores.pop(name).stop(transfer_leadership=transfer_leadership)
        await self.connections.pop(name).close()

    async def leader(self):
        return await until(
            lambda: next((n for n, store in self.stores.items() if store.leadership().ready), None)
        )


@pytest.fixture
async def replicas(tmp_path):
    cluster = Replicas(tmp_path)
    async with AsyncExitStack() as stack:
        for name in NAMES:
            await cluster.start(name)
        yield cluster
        for name in list(cluster.stores):
            # The last of them would wait for somebody to take over.
            stack.push_async_callback(cluster.stop, name, transfer_leadership=False)
    assert cluster.fatal == []


def put(key, value=b"v", *, nonce=None):
    request_id = api_pb2.RequestId(nonce=nonce or random.randbytes(16), issued_at_ms=wall_ms(SystemClock()))
    return log_pb2.Transaction(
        request_id=request_id, mutations=[log_pb2.Mutation(key=f"/sim/Item//{key}", value=value)]
    )


async def commit(cluster, transaction):
    """Propose wherever the leader is, with the same request id until it is settled."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:
            leader = await cluster.leader()
            try:
                return await cluster.stores[leader].propose(transaction, timeout=scaled(1))
            except H9sError:
                await asyncio.sleep(0.01)
