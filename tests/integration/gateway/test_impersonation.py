"""What apiservers let a gateway do, by itself and on behalf of users."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import grpc
import pytest
from google.protobuf import descriptor_pool

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import config_pb2
from h9s.apiserver.auth.released_clients import USER_NAME_KEY, USER_ROLE_KEY
from h9s.apiserver.rpc import objects
from h9s.apiserver.rpc.commit_stream import CommitStreamSession
from h9s.apiserver.server import SERVICES
from h9s.client.connection import grpc_transport
from h9s.client.connection.transport import STATUS
from h9s.client.operations import key_of
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.configuration import config_map
from tests.waiting import until

ALICE, ZOE = pki.Identity("alice", pki.ROLE_ADMIN), pki.Identity("Zoë", pki.ROLE_ADMIN)


@pytest.fixture
async def own(apiserver):
    """The gateway's own client."""
    async with apiserver.client("g1", pki.ROLE_GATEWAY) as made:
        yield made


@pytest.fixture
def streams(monkeypatch) -> list[str]:
    """The users of the commit streams that are open at the apiserver."""
    users: list[str] = []

    class Counted(CommitStreamSession):
        async def run(self, requests, write):
            users.append(self._caller.name)
            try:
                await super().run(requests, write)
            finally:
                users.remove(self._caller.name)

    monkeypatch.setattr(objects, "CommitStreamSession", Counted)
    return users


async def create_many(own, user: pki.Identity, prefix: str):
    return await asyncio.gather(
        *(own.on_behalf_of(user).create(config_map(f"{prefix}{n}")) for n in range(32))
    )


async def test_each_user_has_one_commit_stream_and_is_the_author(own, streams):
    await asyncio.gather(create_many(own, ALICE, "a"), create_many(own, ZOE, "z"))
    assert sorted(streams) == ["Zoë", "alice"]
    history = await own.on_behalf_of(ALICE).history.revisions(key_of(config_pb2.ConfigMap, "", "default"))
    authors = {(change.key.name[0], change.author) for change in history.changes}
    assert authors == {("a", "admin/alice"), ("z", "admin/Zoë")}


async def test_the_number_of_commit_streams_is_bounded(own, streams, monkeypatch):
    monkeypatch.setattr(grpc_transport, "MAX_COMMIT_STREAMS", 2)
    # Connect first: retries of a slow first connection would change the order of the users.
    await own.cluster_status()
    await asyncio.gather(*(create_many(own, pki.Identity(name, pki.ROLE_ADMIN), name) for name in "abcd"))
    await until(lambda: sorted(streams) == ["c", "d"])


async def test_reads_and_watches_are_the_users_and_closing_leaves_the_channels_open(own):
    async with own.on_behalf_of(ALICE) as alice:
        before = await alice.list(config_pb2.ConfigMap)
        await alice.create(config_map("a"))
    async with aclosing(
        own.on_behalf_of(ZOE).watch(config_pb2.ConfigMap, after_revision=before.revision)
    ) as watch:
        while not (await anext(watch)).events:
            pass
    with pytest.raises(ForbiddenError, match="may not read configmaps except on behalf of a user"):
        await own.get(config_pb2.ConfigMap, "a")


@pytest.mark.parametrize(
    "role",
    [pki.ROLE_REPLICA, pki.ROLE_NODE, pki.ROLE_COMPONENT, pki.ROLE_GATEWAY, "h9s:system", "system:masters"],
)
async def test_a_gateway_asks_only_for_people_and_programs(own, role):
    other = own.on_behalf_of(pki.Identity("x", role))
    calls = [other.list(config_pb2.ConfigMap), *(other.create(config_map("a")) for _ in range(3))]
    for error in await asyncio.gather(*calls, return_exceptions=True):
        assert isinstance(error, ForbiddenError)
        assert f"{role} 'x' may not use a gateway" in error.message


async def test_only_the_present_certificate_of_a_gateway_may_name_a_user(apiserver, own):
    alice = own.on_behalf_of(ALICE)
    await alice.cluster_status()
    for role in (pki.ROLE_ADMIN, pki.ROLE_REPLICA, pki.ROLE_NODE, pki.ROLE_COMPONENT):
        own.use(apiserver.config("x", role))
        with pytest.raises(ForbiddenError, match=f"{role} 'x' may not ask for others"):
            await alice.cluster_status()


async def test_by_itself_a_gateway_may_call_only_what_it_needs(apiserver):
    allowed = set()
    async with apiserver.channel("g1", pki.ROLE_GATEWAY) as channel:
        for service in SERVICES:
            for method in descriptor_pool.Default().FindServiceByName(service).methods:
                try:
                    await channel.unary_unary(f"/{service}/{method.name}")(b"", timeout=scaled(30))
                except grpc.aio.AioRpcError as error:
                    if error.code() is grpc.StatusCode.PERMISSION_DENIED:
                        continue
                allowed.add(method.name)
    assert allowed == {
        # An empty key is invalid. Gateways read only definitions and APIServices.
        "Get",
        "SignIn",
        "SignOut",
        "AskProvider",
        "Status",
        "Certificates",
        "RenewCertificate",
        "AnnounceGateway",
        "IssueFrontProxyCertificate",
    }


async def test_a_gateway_renews_only_its_own_certificate(own):
    _, request = pki.make_csr("alice")
    renewed = await own.certificates.renew(request)
    assert pki.Identity.of_certificate(renewed.certificate_pem) == pki.Identity("g1", pki.ROLE_GATEWAY)
    with pytest.raises(ForbiddenError, match="on behalf of a user"):
        await own.on_behalf_of(ALICE).certificates.renew(request)


async def test_a_user_is_named_once_and_in_full(apiserver):
    name, role = (USER_NAME_KEY, b"alice"), (USER_ROLE_KEY, b"h9s:admin")
    async with apiserver.channel("g1", pki.ROLE_GATEWAY) as channel:
        for metadata in (
            [name],
            [role],
            [name, name, role],
            [(USER_NAME_KEY, b""), role],
            [(USER_NAME_KEY, b"\xff"), role],
        ):
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await channel.unary_unary(STATUS.path)(b"", metadata=tuple(metadata))
            assert raised.value.code() is grpc.StatusCode.UNAUTHENTICATED


async def test_only_gateways_announce_themselves_and_only_with_an_address(own, client):
    for other in (client, own.on_behalf_of(ALICE)):
        with pytest.raises(ForbiddenError, match="may not announce a gateway"):
            await other.announce_gateway("127.0.0.1:6443", timeout=scaled(30))
    for address in ("", "127.0.0.1", "127.0.0.1:0", "127.0.0.1:65536", "0.0.0.0:6443"):
        with pytest.raises(InvalidError, match="is not HOST:PORT"):
            await own.announce_gateway(address, timeout=scaled(30))


@pytest.mark.parametrize("name", [pki.APISERVER_NAME, pki.HOWBELET_NAME.upper()])
def test_a_gateway_gets_no_name_of_another_server(name):
    with pytest.raises(InvalidError, match="cannot have the name"):
        pki.issue_gateway(pki.create_ca("test"), "g1", hosts=[name])
