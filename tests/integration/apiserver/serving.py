"""A real apiserver on loopback over a store in memory, and everybody's certificates."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc.aio

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import access_pb2, network_pb2
from h9s.apiserver.auth.server_certificate import Pki, ServerIdentity
from h9s.apiserver.secret_encryption import SecretKey
from h9s.apiserver.server import ApiServer
from h9s.apiserver.settings import (
    AuditSettings,
    PkiSettings,
    ReplicaSettings,
    Settings,
    Timings,
    default_network,
)
from h9s.client import Client, RetryPolicy
from h9s.client.connection.grpc_transport import open_channel
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.testing.memory_store import MemoryStore
from tests.waiting import TIMEOUT_SECONDS, until

CA = pki.create_ca("test")
CLOCK = SystemClock()
#: Client and server share one process here, and that the machine with other tests.
PATIENT = RetryPolicy(attempt_timeout=scaled(8), attempt_timeout_maximum=scaled(8), deadline=TIMEOUT_SECONDS)


class Serving:
    """The running server and ways to call it."""

    def __init__(self, server: ApiServer, store: MemoryStore) -> None:
        self.server = server
        self.store = store

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.server.api_port}"

    @property
    def join_address(self) -> str:
        return f"127.0.0.1:{self.server.join_port}"

    def config(
        self, name: str = "root", role: str = pki.ROLE_ADMIN, *, ca: pki.Credential = CA
    ) -> ClientConfig:
        credential = pki.issue(ca, common_name=name, organization=role)
        return ClientConfig(
            servers=(self.address,), ca=CA.certificate, certificate=credential.certificate, key=credential.key
        )

    def client(self, name: str = "root", role: str = pki.ROLE_ADMIN, *, cls: type[Any] = Client) -> Any:
        config = self.config(name, role)
        return cls(config, clock=CLOCK, rng=random.Random(), retry=PATIENT, name="test")

    async def user(self, admin: Client, name: str, *groups: str) -> Client:
        """Create a User; returns a client with its certificate."""
        user = access_pb2.User(spec=access_pb2.UserSpec(groups=groups))
        user.metadata.name = name
        await admin.create(user)
        key, request = pki.make_csr(name)
        issued = await admin.access.issue_certificate(name, request)
        config = ClientConfig((self.address,), CA.certificate, issued.certificate_pem, key)
        return Client(config, clock=CLOCK, rng=random.Random(), retry=PATIENT, name="test")

    def channel(self, name: str = "root", role: str = pki.ROLE_ADMIN) -> grpc.aio.Channel:
        return open_channel(self.address, self.config(name, role))


def settings(network: network_pb2.ClusterNetwork | None = None, **timings: Any) -> Settings:
    nowhere = Path("/nowhere")
    return Settings(
        cluster_id="test",
        replica_id="r1",
        data_dir=nowhere,
        api_address="127.0.0.1:0",
        peer_address="127.0.0.1:0",
        metrics_address="",
        join_address="127.0.0.1:0",
        # Nobody listens at these. They are on this machine, because a client may try what the server reports.
        replicas=(ReplicaSettings("r1", "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"),),
        pki=PkiSettings(nowhere, nowhere, nowhere, nowhere),
        timings=Timings(**timings),
        network=network or default_network(),
    )


@asynccontextmanager
async def serving(
    administration: Any = None,
    network: network_pb2.ClusterNetwork | None = None,
    identity: ServerIdentity | None = None,
    audit: Path | None = None,
    has_secret_key: bool = True,
    **timings: Any,
) -> AsyncIterator[Serving]:
    """Serve until the block ends."""
    store = MemoryStore(clock=CLOCK)
    credential = pki.issue(
        CA, common_name="r1", organization=pki.ROLE_REPLICA, dns_names=[pki.APISERVER_NAME], server=True
    )
    server = ApiServer(
        store,
        settings=replace(settings(network, **timings), audit=None if audit is None else AuditSettings(audit)),
        identity=identity or ServerIdentity(Pki(ca=CA, credential=credential), settings=None, clock=CLOCK),
        clock=CLOCK,
        rng=random.Random(),
        secret_keys=[SecretKey("test", bytes(32))] if has_secret_key else [],
        administration=administration,
    )
    started = asyncio.Event()
    running = asyncio.create_task(server.run(on_started=started.set))
    try:
        await _first(started.wait(), running)
        # The last thing that a new cluster gets.
        await until(lambda: store.view().get("/core/Service/kube-system/kube-dns") is not None)
        yield Serving(server, store)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def _first(event: Any, running: asyncio.Task[None]) -> None:
    waiting = asyncio.create_task(event)
    await asyncio.wait({waiting, running}, return_when=asyncio.FIRST_COMPLETED)
    if running.done():
        waiting.cancel()
        running.result()
