"""Compares the writes of a user, which roles authorize, with those of an admin."""

from __future__ import annotations

import itertools
from dataclasses import replace

from benchmarks.report import Result, at_most_times, median
from benchmarks.targets import NAMESPACE, H9sWriter, close_all
from h9s import pki
from h9s._pb import access_pb2, meta_pb2, rbac_pb2
from h9s.api.kinds import RBAC_GROUP
from h9s.client import Client, operations
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.local_cluster.layout import Layout

_WARM_UP_ROUNDS = 25


async def measure_roles(
    layout: Layout, leader: str, *, bindings: int, seconds: float, payload_bytes: int
) -> Result:
    """The two take turns write by write: a machine's speed changes by more than 5 % within seconds."""
    admin_config = ClientConfig.load(layout.admin_config)
    user = H9sWriter(await _bound_user(admin_config, bindings), leader, payload_bytes)
    admin = H9sWriter(admin_config, leader, payload_bytes)
    latencies: dict[H9sWriter, list[float]] = {user: [], admin: []}
    clock, names = SystemClock(), (f"roles-{number}" for number in itertools.count())

    async def write_in_turn() -> None:
        # Each follows the other as often as itself.
        for writer in (user, admin, admin, user):
            begin = clock.monotonic()
            await writer.write(next(names))
            latencies[writer].append((clock.monotonic() - begin) * 1000)

    try:
        for _ in range(_WARM_UP_ROUNDS):
            await write_in_turn()
        latencies = {user: [], admin: []}
        end = clock.monotonic() + seconds
        while not latencies[user] or clock.monotonic() < end:
            await write_in_turn()
    finally:
        await close_all([user, admin])
    name = f"with roles ({bindings} bindings), in sequence, p50"
    return at_most_times(name, median(latencies[user]), "ms", 1.05, median(latencies[admin]), "without roles")


async def _bound_user(config: ClientConfig, bindings: int) -> ClientConfig:
    """Bind so many users to the role `edit`; return the client configuration of one of them."""
    name = "user-0"
    async with Client(config, clock=SystemClock(), rng=system_random(), name="benchmark") as admin:
        await admin.commit([operations.create(_binding(f"user-{number}")) for number in range(bindings)])
        await admin.create(access_pb2.User(metadata=meta_pb2.ObjectMeta(name=name)))
        key, request = pki.make_csr(name)
        issued = await admin.access.issue_certificate(name, request)
    return replace(config, certificate=issued.certificate_pem, key=key)


def _binding(user: str) -> rbac_pb2.RoleBinding:
    return rbac_pb2.RoleBinding(
        metadata=meta_pb2.ObjectMeta(name=user, namespace=NAMESPACE),
        subjects=[rbac_pb2.Subject(kind="User", name=user)],
        role_ref=rbac_pb2.RoleRef(api_group=RBAC_GROUP, kind="ClusterRole", name="edit"),
    )
