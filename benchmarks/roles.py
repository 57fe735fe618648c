"""A user whose writes are authorized by roles, to compare them with those of an admin."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from benchmarks.targets import NAMESPACE
from h9s import pki
from h9s._pb import access_pb2, meta_pb2, rbac_pb2
from h9s.api.kinds import RBAC_GROUP
from h9s.client import Client, operations
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.local.layout import Layout


async def create_bound_user(folder: Path, layout: Layout, *, bindings: int) -> Path:
    """Bind so many users to the role `edit`; return the client configuration of one of them."""
    config = ClientConfig.load(layout.admin_config)
    name = "user-0"
    async with Client(config, clock=SystemClock(), rng=system_random(), name="benchmark") as admin:
        await admin.commit([operations.create(_binding(f"user-{number}")) for number in range(bindings)])
        await admin.create(access_pb2.User(metadata=meta_pb2.ObjectMeta(name=name)))
        key, request = pki.make_csr(name)
        issued = await admin.access.issue_certificate(name, request)
    path = folder / "user.yaml"
    replace(config, certificate=issued.certificate_pem, key=key).save(path)
    return path


def _binding(user: str) -> rbac_pb2.RoleBinding:
    return rbac_pb2.RoleBinding(
        metadata=meta_pb2.ObjectMeta(name=user, namespace=NAMESPACE),
        subjects=[rbac_pb2.Subject(kind="User", name=user)],
        role_ref=rbac_pb2.RoleRef(api_group=RBAC_GROUP, kind="ClusterRole", name="edit"),
    )
