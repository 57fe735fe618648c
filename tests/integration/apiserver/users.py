"""Users, ServiceAccounts and their permissions, for tests."""

from __future__ import annotations

import random
from dataclasses import replace

from h9s import pki
from h9s._pb import access_pb2, config_pb2, meta_pb2, rbac_pb2
from h9s.client import Client, RetryPolicy, operations
from tests.integration.apiserver.serving import CLOCK, PATIENT


def named(name: str, namespace: str = "") -> meta_pb2.ObjectMeta:
    return meta_pb2.ObjectMeta(name=name, namespace=namespace)


async def create_user(admin: Client, name: str, *groups: str, seconds: int = 0) -> pki.Credential:
    await admin.create(access_pb2.User(metadata=named(name), spec=access_pb2.UserSpec(groups=groups)))
    key, request = pki.make_csr(name)
    issued = await admin.access.issue_certificate(name, request, expiration_seconds=seconds)
    return pki.Credential(certificate=issued.certificate_pem, key=key)


async def create_account(admin: Client, name: str) -> str:
    """A ServiceAccount in the namespace `default`. Returns a token."""
    await admin.create(config_pb2.ServiceAccount(metadata=named(name, "default")))
    return (await admin.access.create_token(name, "default")).token


def client_with(admin: Client, credential: pki.Credential, *, retry: RetryPolicy = PATIENT) -> Client:
    config = replace(admin.config, certificate=credential.certificate, key=credential.key)
    return Client(config, clock=CLOCK, rng=random.Random(), retry=retry, name="test")


async def allow(
    admin: Client, subject: str, verbs: str, resources: str, *names: str, kind: str = "User"
) -> None:
    """In all namespaces and groups. `verbs` and `resources` are separated by spaces."""
    metadata = named(f"test-{random.getrandbits(64):x}")
    rule = rbac_pb2.PolicyRule(
        verbs=verbs.split(), api_groups=["*"], resources=resources.split(), resource_names=names
    )
    binding = rbac_pb2.ClusterRoleBinding(
        metadata=metadata, subjects=[rbac_pb2.Subject(kind=kind, name=subject)]
    )
    binding.role_ref.kind, binding.role_ref.name = "ClusterRole", metadata.name
    role = rbac_pb2.ClusterRole(metadata=metadata, rules=[rule])
    await admin.commit([operations.create(role), operations.create(binding)])
