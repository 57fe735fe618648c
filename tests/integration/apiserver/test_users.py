"""Users and tokens over gRPC: who gets them, and when they end."""

from __future__ import annotations

import asyncio
import time
from contextlib import aclosing

import pytest

from h9s import pki
from h9s._pb import core_pb2
from h9s._pb.access_pb2 import BoundObject, Delegation, RequestInfo, User, UserInfo, UserSpec
from h9s._pb.config_pb2 import ConfigMap, Secret, ServiceAccount
from h9s.apiserver.auth import users
from h9s.apiserver.rpc import user_streams
from h9s.errors import (
    ConflictError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
    UnauthenticatedError,
)
from h9s.monitoring.certificates import CertificateInfo
from tests.integration.apiserver.serving import CA, CLOCK, serving
from tests.integration.apiserver.users import allow, client_with, create_account, create_user, named
from tests.waiting import until

BOB = "bob@example.com"


@pytest.fixture
async def apiserver(monkeypatch):
    monkeypatch.setattr(user_streams, "_CHECK_SECONDS", 0.01)
    async with serving() as served:
        yield served


@pytest.fixture
async def admin(apiserver):
    async with apiserver.client() as made:
        yield made


@pytest.fixture
async def gateway(apiserver):
    async with apiserver.client("g1", pki.ROLE_GATEWAY) as made:
        yield made


@pytest.fixture
async def bob(admin):
    await allow(admin, "dev", "*", "configmaps", kind="Group")
    async with client_with(admin, await create_user(admin, BOB, "dev", seconds=7200)) as made:
        yield made


async def write_on_a_stream(client, prefix):
    for number in range(3):
        await client.create(ConfigMap(metadata=named(f"{prefix}{number}", "default")))


async def watch_until_it_ends(client, started):
    async with aclosing(client.watch(ConfigMap, "default", after_revision=1)) as batches:
        async for _ in batches:
            started.set()


async def open_watch(client):
    started = asyncio.Event()
    watching = asyncio.create_task(watch_until_it_ends(client, started))
    await until(lambda: started.is_set() or watching.done())
    assert not watching.done()
    return watching


async def test_revoking_ends_calls_commit_streams_watches_and_renewal(admin, bob):
    assert list((await bob.access.identify()).groups) == ["dev", "system:authenticated"]
    await write_on_a_stream(bob, "a")
    watching = await open_watch(bob)
    token = (await admin.access.create_token(BOB, "")).token
    assert (await admin.access.review_token(token)).user.username == BOB
    await admin.delete(User, BOB)
    # Another user of the same name does not bring them back.
    await create_user(admin, BOB, "dev")
    for call in (watching, bob.list(ConfigMap), write_on_a_stream(bob, "b"), bob.certificates.renew(b"")):
        with pytest.raises(UnauthenticatedError, match="has been revoked"):
            await call
    assert "has been revoked" in (await admin.access.review_token(token)).error


async def test_no_finalizer_delays_a_revocation(admin, bob):
    user = await admin.get(User, BOB)
    user.metadata.finalizers.append("example.com/hold")
    await admin.update(user)
    await admin.delete(User, BOB)
    with pytest.raises(UnauthenticatedError):
        await bob.list(ConfigMap)


async def test_a_change_of_groups_acts_on_open_streams(admin, bob):
    await write_on_a_stream(bob, "a")
    watching = await open_watch(bob)
    await admin.update(User(metadata=named(BOB)))
    for call in (write_on_a_stream(bob, "b"), watching):
        with pytest.raises(ForbiddenError):
            await call


async def test_a_certificate_expires_on_its_open_connection(bob, monkeypatch):
    await write_on_a_stream(bob, "a")
    watching = await open_watch(bob)
    monkeypatch.setattr(CLOCK, "wall", lambda: time.time() + 7201)
    for call in (watching, bob.list(ConfigMap)):
        with pytest.raises(UnauthenticatedError, match=r"certificate .* has expired"):
            await call


async def test_renewal_keeps_uid_and_lifetime(admin, bob):
    renewed = (await bob.certificates.renew(pki.make_csr("root")[1])).certificate_pem
    uid = (await admin.get(User, BOB)).metadata.uid
    assert pki.Identity.of_certificate(renewed) == pki.Identity(BOB, pki.ROLE_USER, uid)
    assert CertificateInfo.of(renewed).not_after == pytest.approx(time.time() + 7200, abs=60)


async def test_a_replica_that_is_cut_off_serves_no_user_until_it_is_back(apiserver, admin, bob, monkeypatch):
    monkeypatch.setattr(users, "_MAX_AGE_SECONDS", -1.0)
    is_back, waiting = asyncio.Event(), []

    async def barrier(*, timeout):
        waiting.append(timeout)
        await is_back.wait()

    await write_on_a_stream(admin, "a")
    async with aclosing(bob.watch(ConfigMap, "default", after_revision=1)) as batches:
        await anext(batches)
        monkeypatch.setattr(apiserver.store, "read_barrier", barrier)
        await write_on_a_stream(admin, "b")
        calls = [asyncio.ensure_future(each) for each in (anext(batches), bob.list(ConfigMap, stale_ok=True))]
        await until(lambda: len(waiting) >= 2)
        await admin.list(ConfigMap, stale_ok=True)
        assert not any(call.done() for call in calls)
        is_back.set()
        await asyncio.gather(*calls)


async def test_a_new_user_works_on_a_replica_that_is_behind(apiserver, admin, bob, monkeypatch):
    store = apiserver.store
    await bob.access.identify()
    before = store.view()
    async with client_with(admin, await create_user(admin, "eve")) as eve:

        async def catch_up(*, timeout):
            monkeypatch.delattr(store, "view")

        monkeypatch.setattr(users, "_MAX_AGE_SECONDS", 3600.0)
        monkeypatch.setitem(vars(store), "view", lambda: before)
        monkeypatch.setattr(store, "read_barrier", catch_up)
        assert (await eve.access.identify()).username == "eve"


async def test_names_and_groups_of_the_system_are_refused(admin):
    for name, groups in (
        ("system:node:n1", []),
        ("a" * 65, []),
        ("a b", []),
        ("a", ["h9s:admin"]),
        ("a", ["system:nodes"]),
        ("a", ["line\nbreak"]),
        ("a", ["dev", "dev"]),
    ):
        with pytest.raises(InvalidError):
            await admin.create(User(metadata=named(name), spec=UserSpec(groups=groups)))
    async with client_with(admin, pki.issue(CA, common_name="a", organization=pki.ROLE_USER)) as without_uid:
        await create_user(admin, "a")
        with pytest.raises(UnauthenticatedError):
            await without_uid.access.identify()


async def test_credentials_are_only_for_who_may_impersonate_the_user(admin, bob, gateway):
    await create_user(admin, "boss", "system:masters")
    await allow(admin, BOB, "*", "users/token users/certificate")
    csr = pki.make_csr("boss")[1]
    for missing, name in (("users", "boss"), ("groups", "system:masters")):
        for call in (bob.access.issue_certificate("boss", csr), bob.access.create_token("boss", "")):
            with pytest.raises(ForbiddenError, match=f'cannot impersonate resource "{missing}"'):
                await call
        await allow(admin, BOB, "impersonate", missing, name)
    await bob.access.issue_certificate("boss", csr)
    with pytest.raises(ForbiddenError, match="through a gateway"):
        await gateway.on_behalf_of(pki.Identity("root", pki.ROLE_ADMIN)).access.issue_certificate("boss", csr)
    for client in (admin, bob):
        with pytest.raises(ForbiddenError):
            await client.access.issue_front_proxy_certificate(csr)


async def test_an_impersonated_user_gets_no_credential_with_more_groups(admin, bob):
    await create_user(admin, "boss", "system:masters")
    await allow(admin, "boss", "create", "users/token", "boss")
    await allow(admin, BOB, "impersonate", "users uids")
    wanted = UserInfo(username="boss", uid=(await admin.get(User, "boss")).metadata.uid)
    with pytest.raises(ForbiddenError, match="cannot impersonate"):
        await bob.delegated(Delegation(impersonate=wanted)).access.create_token("boss", "")


async def test_the_selectors_of_a_user_are_limited(bob):
    with pytest.raises(InvalidError, match="more than 32768 bytes"):
        await bob.list(ConfigMap, label_selector=",".join(["a!=b"] * 10_000))


async def test_impersonation_needs_a_permission_for_each_part(apiserver, admin, bob):
    wanted = Delegation(impersonate=UserInfo(username="eve", groups=["ops"]))
    for resource, name in (("users", "eve"), ("groups", "ops")):
        with pytest.raises(ForbiddenError, match=f'cannot impersonate resource "{resource}"'):
            await bob.delegated(wanted).access.identify()
        await allow(admin, BOB, "impersonate", resource, name)
    assert (await bob.delegated(wanted).access.identify()).username == "eve"
    with pytest.raises(ForbiddenError, match='User "eve" cannot list'):
        await bob.delegated(wanted).list(ConfigMap)
    async with apiserver.client("n1", pki.ROLE_NODE) as node:
        with pytest.raises(ForbiddenError, match="may not impersonate"):
            await node.delegated(wanted).access.identify()
    for forged in (Delegation(name="root", role=pki.ROLE_ADMIN), Delegation(request=RequestInfo(verb="get"))):
        with pytest.raises(ForbiddenError, match="it is not a gateway"):
            await bob.delegated(forged).access.identify()


async def test_each_commit_of_a_stream_is_judged_by_its_own_request(admin, gateway):
    token = await create_account(admin, "app")
    await allow(admin, "system:serviceaccount:default:app", "create", "configmaps")

    def asking(verb):
        info = RequestInfo(verb=verb, resource="configmaps", namespace="default")
        return gateway.delegated(Delegation(token=token, request=info))

    await write_on_a_stream(asking("create"), "a")
    with pytest.raises(ForbiddenError, match="cannot patch"):
        await write_on_a_stream(asking("patch"), "b")
    await write_on_a_stream(asking("create"), "b")


async def create_pod(admin, name, *, node="n1"):
    pod = core_pb2.Pod(metadata=named(name, "default"))
    pod.spec.node_name, pod.spec.service_account_name = node, "app"
    pod.spec.containers.add(name="main", image="x")
    source = pod.spec.volumes.add(name="vault").projected.sources.add()
    source.service_account_token.audience, source.service_account_token.path = "vault", "token"
    return BoundObject(kind="Pod", name=name, uid=(await admin.create(pod)).metadata.uid)


async def test_a_token_ends_with_its_account_or_its_bound_object(admin):
    unbound = await create_account(admin, "app")
    await admin.create(Secret(metadata=named("s", "default")))
    await admin.create(core_pb2.Node(metadata=named("n1")))
    pod = await create_pod(admin, "p")
    for cls, name in ((core_pb2.Node, "n1"), (Secret, "s"), (core_pb2.Pod, "p")):
        bound = BoundObject(kind=cls.__name__, name=name)
        token = (await admin.access.create_token("app", "default", bound_object=bound)).token
        user = (await admin.access.review_token(token)).user
        assert user.username == "system:serviceaccount:default:app"
        await admin.delete(cls, name, grace_period_seconds=0)
        assert f"its {cls.__name__} '{name}' was deleted" in (await admin.access.review_token(token)).error
    assert {each.key: list(each.values) for each in user.extra}["authentication.kubernetes.io/pod-uid"] == [
        pod.uid
    ]
    await admin.delete(ServiceAccount, "app")
    await create_account(admin, "app")
    assert "deleted or replaced" in (await admin.access.review_token(unbound)).error


async def test_a_node_gets_only_the_tokens_of_its_pods(apiserver, admin):
    await create_account(admin, "app")
    await create_account(admin, "other")
    own, foreign = await create_pod(admin, "own"), await create_pod(admin, "foreign", node="n2")
    async with (
        apiserver.client("n1", pki.ROLE_NODE) as node,
        apiserver.client("x", pki.ROLE_COMPONENT) as component,
    ):
        token = (
            await node.access.create_token("app", "default", bound_object=own, audiences=["vault"])
        ).token
        assert list((await admin.access.review_token(token, ["a", "vault"])).audiences) == ["vault"]
        assert "audiences" in (await admin.access.review_token(token)).error
        for call in (
            node.access.create_token("app", "default"),
            node.access.create_token("app", "default", bound_object=foreign),
            node.access.create_token("other", "default", bound_object=own),
            node.access.create_token("app", "default", bound_object=own, audiences=["bank"]),
            node.access.review_token(token),
            component.access.create_token("app", "default"),
        ):
            with pytest.raises(ForbiddenError):
                await call
        with pytest.raises(ConflictError):
            await node.access.create_token(
                "app", "default", bound_object=BoundObject(kind="Pod", name="own", uid="x")
            )
    with pytest.raises(NotFoundError):
        await admin.access.create_token("nobody", "default")
