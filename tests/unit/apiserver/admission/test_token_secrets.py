"""Secrets that ask for a token of a ServiceAccount."""

from __future__ import annotations

import math
import random
from typing import Any

import pytest

from h9s import pki
from h9s._pb import api_pb2, meta_pb2
from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s.api.access.tokens import ACCOUNT_NAME_ANNOTATION, ACCOUNT_UID_ANNOTATION, SECRET_TYPE
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.secret_encryption import SecretEncryption, SecretKey
from h9s.client.operations import create, delete, update
from h9s.clock import SystemClock
from h9s.errors import InvalidError
from tests.builders.access import granted, rule
from tests.builders.metadata import copy_of, meta
from tests.unit.apiserver.auth.roles import ALICE
from tests.unit.apiserver.support import ADMIN, Cluster, virtual

CA = pki.create_ca("test", clock=SystemClock())
TOKENS = Tokens(lambda: CA, clock=SystemClock(), rng=random.Random(1))
ENCRYPTION = SecretEncryption([SecretKey("k1", bytes(32))], rng=random.Random(2))
ACCOUNT = ServiceAccount(metadata=meta("ci", "default"))


def secret(account: str = "ci", *, owners: Any = (), **fields: Any) -> Secret:
    metadata = meta("key", "default", annotations={ACCOUNT_NAME_ANNOTATION: account}, owner_references=owners)
    return Secret(metadata=metadata, type=SECRET_TYPE, **fields)


async def new_cluster(*objects: Any) -> Cluster:
    cluster = await Cluster.with_default_namespace()
    cluster.committer = Committer(
        cluster.store, clock=cluster.clock, rng=random.Random(3), encryption=ENCRYPTION, tokens=TOKENS
    )
    for each in objects:
        await cluster.commit(create(each))
    return cluster


async def warning_of(cluster: Cluster, operation: api_pb2.Operation, caller: pki.Identity = ADMIN) -> str:
    (warning,) = (await cluster.send(cluster.request(operation), caller=caller)).warnings
    return warning.message


def assert_filled(filled: Secret, account: ServiceAccount) -> None:
    uid = account.metadata.uid
    assert (filled.data["ca.crt"], filled.data["namespace"]) == (CA.certificate, b"default")
    assert TOKENS.verify(filled.data["token"].decode()).user.validity == pki.Validity(
        expires_at=math.inf,
        objects=(("ServiceAccount", "default", "ci", uid), ("Secret", "default", "key", filled.metadata.uid)),
    )
    assert filled.metadata.annotations[ACCOUNT_UID_ANNOTATION] == uid
    assert [(owner.kind, owner.uid) for owner in filled.metadata.owner_references] == [
        ("ServiceAccount", uid)
    ]


@virtual
async def test_it_is_filled_also_before_its_account_and_keeps_its_token():
    cluster = await new_cluster()
    filled, account = await cluster.commit(create(secret()), create(ACCOUNT))
    assert_filled(filled, account)
    assert await cluster.commit_one(update(secret())) == filled
    # Also after a manifest that has the token, but not what was filled in beside it.
    await cluster.commit(update(secret(data=filled.data)))
    assert (await cluster.commit_one(update(secret()))).data == filled.data


@virtual
async def test_it_cannot_name_another_account_than_its_token():
    cluster = await new_cluster(ACCOUNT, ServiceAccount(metadata=meta("other", "default")))
    filled = await cluster.commit_one(create(secret()))
    for data in (None, filled.data):
        with pytest.raises(InvalidError, match="the token is that of 'ci'") as refused:
            await cluster.commit(update(secret("other", data=data)), update(ACCOUNT))
        assert refused.value.operation == 0


@virtual
async def test_the_token_of_an_earlier_account_of_that_name_is_not_kept():
    cluster = await new_cluster(ACCOUNT, secret())
    _, account = await cluster.commit(delete(ACCOUNT), create(ACCOUNT))
    assert_filled(await cluster.commit_one(update(secret())), account)


@virtual
async def test_a_strict_commit_is_refused_if_it_would_stay_empty():
    cluster = await new_cluster()
    operations = create(secret()), create(ServiceAccount(metadata=meta("other", "default")))
    with pytest.raises(InvalidError, match="create the service account 'ci' first") as refused:
        await cluster.send(cluster.request(*operations, strict=True))
    assert refused.value.operation == 0
    await cluster.send(cluster.request(*operations, create(ACCOUNT), strict=True))


@virtual
async def test_a_copy_gets_its_own_token_and_owner():
    cluster = await new_cluster(ACCOUNT)
    copy = copy_of(await cluster.commit_one(create(secret())), uid="", resource_version="")
    await cluster.commit(delete(secret()), delete(ACCOUNT))
    assert_filled(*await cluster.commit(create(copy), create(ACCOUNT)))


@virtual
async def test_a_given_token_and_a_given_owner_stay():
    cluster = await new_cluster(ACCOUNT)
    assert (await cluster.commit_one(create(secret(data={"token": b"own"})))).data == {"token": b"own"}
    owner = meta_pb2.OwnerReference(api_version="v1", kind="ConfigMap", name="a", uid="u1")
    filled = await cluster.commit_one(update(secret(owners=[owner])))
    assert TOKENS.verify(filled.data["token"].decode())
    assert list(filled.metadata.owner_references) == [owner]


@virtual
async def test_a_dry_run_makes_no_token():
    cluster = await new_cluster(secret(), ACCOUNT)
    answer = await cluster.send(cluster.request(update(secret()), dry_run=True))
    assert not Secret.FromString(answer.objects[0].value.value).data
    assert not answer.warnings


@virtual
async def test_a_warning_says_why_it_stays_empty():
    cluster = await new_cluster(*granted(rule("update", "secrets")))
    advice = "create the service account 'ci' first, then delete the Secret and create it again"
    assert advice in await warning_of(cluster, create(secret()))
    await cluster.commit(create(ACCOUNT))
    assert "permission to get" in await warning_of(cluster, update(secret(immutable=True)), ALICE)
    assert "immutable" in await warning_of(cluster, update(secret(immutable=True)))
    assert not (await cluster.commit_one(update(secret(immutable=True)))).data
