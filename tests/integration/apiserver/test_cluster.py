"""Heartbeats, cluster status, joining, health and reflection over real gRPC."""

import asyncio
import dataclasses
import random
import socket
from contextlib import asynccontextmanager

import grpc
import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, cluster_pb2, cluster_pb2_grpc, core_pb2, log_pb2, meta_pb2
from h9s.api import conditions
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels, HowbeletProbe
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.client import join
from h9s.client.connection.grpc_errors import error_of_call
from h9s.client.connection.grpc_transport import open_channel
from h9s.client.machines.worker_join_token import JoinToken
from h9s.config import ClientConfig
from h9s.errors import (
    AlreadyExistsError,
    ForbiddenError,
    InvalidError,
    NotFoundError,
    UnauthenticatedError,
)
from h9s.kubelet.nodes.heartbeats import Heartbeats
from tests.builders.nodes import node
from tests.integration.apiserver.serving import CA, CLOCK, PATIENT, Serving, serving
from tests.unit.apiserver.support import NODE_1
from tests.waiting import until


async def unary(call):
    """The answer, or the server's own error."""
    try:
        return await call
    except grpc.aio.AioRpcError as error:
        raise error_of_call(error, "server") from None


async def test_a_node_is_ready_while_it_beats():
    async with (
        serving(node_grace_period_ms=400, node_heartbeat_ms=100) as api,
        api.client("n1", pki.ROLE_NODE) as client,
        api.channel("n1", pki.ROLE_NODE) as channel,
    ):
        stub = api_pb2_grpc.NodesStub(channel)
        request = api_pb2.HeartbeatRequest(node_name="n1")
        with pytest.raises(NotFoundError):
            await unary(stub.Heartbeat(request))
        await client.create(node("n1"))
        answer = await unary(stub.Heartbeat(request))
        assert (answer.grace_period_ms, answer.interval_ms) == (400, 100)
        async with beating(stub):
            await until(lambda: ready(api) == "True")
        await until(lambda: ready(api) == "Unknown")
        with pytest.raises(ForbiddenError):
            await unary(stub.Heartbeat(api_pb2.HeartbeatRequest(node_name="n2")))


async def test_a_node_is_ready_while_its_howbelet_holds_a_stream():
    async with serving(node_grace_period_ms=1000) as api, api.client("n1", pki.ROLE_NODE) as client:
        missing = asyncio.Event()
        heartbeats = Heartbeats(client, "n1", clock=CLOCK, is_healthy=lambda: True, on_missing=missing.set)
        beats = asyncio.create_task(heartbeats.run())
        await missing.wait()
        await client.create(node("n1"))
        await until(lambda: ready(api) == "True")
        await asyncio.sleep(3)
        assert (ready(api), reason(api)) == ("True", "HowbeletReady")
        beats.cancel()
        await asyncio.gather(beats, return_exceptions=True)
        await until(lambda: reason(api) == "HowbeletRestarting")
        # Nobody answers where it served: it never said where that is.
        await until(lambda: ready(api) == "Unknown")


async def test_a_node_streams_for_itself_alone():
    async with serving() as api, api.client("n1", pki.ROLE_NODE) as client:
        other = Heartbeats(client, "n2", clock=CLOCK, is_healthy=lambda: True, on_missing=lambda: None)
        with pytest.raises(ForbiddenError):
            await other.run()
        async with api.channel("n1", pki.ROLE_NODE) as channel:
            with pytest.raises(ForbiddenError):
                await unary(api_pb2_grpc.NodesStub(channel).ReportHeartbeats(api_pb2.HeartbeatReport()))


async def test_the_probe_tells_a_stopped_howbelet_from_a_lost_machine():
    """A port that is closed, one where a process listens and answers nothing, and one that serves."""
    credential = pki.issue(CA, common_name="r1", organization=pki.ROLE_REPLICA)
    probe = HowbeletProbe(HowbeletChannels(ca=CA.certificate, credential=credential))
    howbelet = pki.issue(
        CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    server = grpc.aio.server()
    credentials = grpc.ssl_server_credentials([(howbelet.key, howbelet.certificate)], CA.certificate, True)
    serving_port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    with socket.create_server(("127.0.0.1", 0)) as listening:
        silent_port = listening.getsockname()[1]
        assert await probe.probe(at_port(serving_port)) is ProbeResult.HEALTHY
        assert await probe.probe(at_port(silent_port)) is ProbeResult.NO_ANSWER
    assert await probe.probe(at_port(silent_port)) is ProbeResult.REFUSED
    assert await probe.probe(node("n1")) is ProbeResult.NO_ANSWER
    await server.stop(None)


def at_port(port: int) -> core_pb2.Node:
    found = node("n1")
    found.status.addresses.add(type="InternalIP", address="127.0.0.1")
    found.status.daemon_endpoints.kubelet_endpoint.port = port
    return found


@asynccontextmanager
async def beating(stub):
    """A node that shows that it is there while the block runs: a pause may be longer than its grace."""

    async def beat():
        while True:
            await unary(stub.Heartbeat(api_pb2.HeartbeatRequest(node_name="n1")))
            await asyncio.sleep(0.02)

    task = asyncio.create_task(beat())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def ready_condition(api: Serving) -> meta_pb2.Condition:
    found = api.store.view().get("/core/Node//n1")
    assert found is not None
    condition = conditions.get(core_pb2.Node.FromString(found.value).status.conditions, "Ready")
    return condition or meta_pb2.Condition()


def ready(api: Serving) -> str:
    return ready_condition(api).status


def reason(api: Serving) -> str:
    return ready_condition(api).reason


async def test_status_tells_what_the_replica_knows():
    async with serving() as api, api.channel() as channel:
        status = await cluster_pb2_grpc.ClusterStub(channel).Status(cluster_pb2.ClusterStatusRequest())
        assert (status.cluster_id, status.replica_id, status.role) == ("test", "r1", "leader")
        assert status.revision == api.store.revision
        assert status.version


class TestJoining:
    async def token(self, api, **fields):
        async with api.channel() as channel:
            request = cluster_pb2.CreateJoinTokenRequest(**fields)
            response = await unary(cluster_pb2_grpc.ClusterStub(channel).CreateJoinToken(request))
        assert list(response.join_addresses) == ["127.0.0.1:3"]
        return JoinToken.parse(response.token)

    async def join(self, api, token, name="n1", *, csr=None):
        key, request = pki.make_csr("whatever")
        response = await join(
            api.join_address,
            token,
            node_name=name,
            certificate_signing_request=csr or request,
            clock=CLOCK,
            rng=random.Random(),
            retry=PATIENT,
        )
        return key, response

    async def test_a_token_is_traded_for_a_certificate_that_works(self):
        async with serving() as api:
            token = await self.token(api)
            assert token.ca.strip() == CA.certificate.strip()
            key, response = await self.join(api, token)
            assert pki.Identity.of_certificate(response.certificate_pem) == NODE_1
            assert list(response.api_addresses) == ["127.0.0.1:1"]
            config = ClientConfig(
                servers=(api.address,), ca=response.ca_pem, certificate=response.certificate_pem, key=key
            )
            async with open_channel(api.address, config) as channel:
                request = api_pb2.GetRequest(key=api_pb2.ObjectKey(kind="Namespace", name="default"))
                await api_pb2_grpc.ObjectsStub(channel).Get(request)

    async def test_a_wrong_secret_is_refused(self):
        async with serving() as api:
            token = await self.token(api)
            with pytest.raises(UnauthenticatedError, match="is unknown"):
                await self.join(api, dataclasses.replace(token, secret="0" * 40))

    async def test_an_expired_token_is_refused_and_removed_by_the_next(self):
        async with serving() as api:
            token = await self.token(api)
            key = f"/h9s.io/JoinToken//{token.id}"
            found = api.store.view().get(key)
            assert found is not None
            stored = cluster_pb2.JoinToken.FromString(found.value)
            stored.spec.expires_at.seconds = int(CLOCK.wall()) - 1
            mutation = log_pb2.Mutation(key=key, value=stored.SerializeToString())
            await api.store.apply(log_pb2.Transaction(mutations=[mutation]))
            with pytest.raises(UnauthenticatedError, match="expired"):
                await self.join(api, token)
            # Made while the leader's clock was a year ahead.
            stored.spec.expires_at.seconds = int(CLOCK.wall()) + 365 * 86_400
            mutation = log_pb2.Mutation(key=key, value=stored.SerializeToString())
            await api.store.apply(log_pb2.Transaction(mutations=[mutation]))
            with pytest.raises(UnauthenticatedError, match="expired"):
                await self.join(api, token)
            await self.token(api)
            assert api.store.view().get(key) is None

    async def test_the_secret_is_not_stored(self):
        async with serving() as api:
            token = await self.token(api)
            stored = api.store.view().get(f"/h9s.io/JoinToken//{token.id}")
            assert stored is not None
            assert token.secret.encode() not in stored.value

    async def test_bad_requests_are_named(self):
        async with serving() as api:
            token = await self.token(api)
            with pytest.raises(InvalidError, match=r"metadata\.name"):
                await self.join(api, token, "Bad_Name")
            with pytest.raises(InvalidError, match="certificate signing request"):
                await self.join(api, token, csr=b"nonsense")
            with pytest.raises(InvalidError, match="ttlSeconds"):
                await self.token(api, ttl_seconds=-1)

    async def test_a_machine_may_join_again_once_its_node_is_silent(self):
        async with (
            serving(node_grace_period_ms=1000) as api,
            api.client() as client,
            api.channel() as channel,
        ):
            token = await self.token(api)
            await client.create(node("n1"))
            async with beating(api_pb2_grpc.NodesStub(channel)):
                await until(lambda: ready(api) == "True")
                with pytest.raises(AlreadyExistsError, match="ready"):
                    await self.join(api, token)
            await until(lambda: ready(api) == "Unknown")
            await self.join(api, token)

    async def test_only_an_admin_makes_tokens(self):
        async with serving() as api, api.channel("c", pki.ROLE_COMPONENT) as channel:
            with pytest.raises(ForbiddenError):
                await unary(
                    cluster_pb2_grpc.ClusterStub(channel).CreateJoinToken(
                        cluster_pb2.CreateJoinTokenRequest()
                    )
                )

    async def test_the_join_port_serves_nothing_else(self):
        async with serving() as api:
            config = ClientConfig(servers=(), ca=CA.certificate, certificate=b"", key=b"")
            async with open_channel(api.join_address, config) as channel:
                with pytest.raises(grpc.aio.AioRpcError) as caught:
                    await api_pb2_grpc.ObjectsStub(channel).Get(api_pb2.GetRequest(), timeout=scaled(30))
                assert caught.value.code() is grpc.StatusCode.UNIMPLEMENTED


async def test_health_is_told():
    async with serving() as api, api.channel() as channel:
        stub = health_pb2_grpc.HealthStub(channel)
        for service in ("", "h9s.v1.Objects"):
            answer = await stub.Check(health_pb2.HealthCheckRequest(service=service))
            assert answer.status == health_pb2.HealthCheckResponse.SERVING


async def test_services_can_be_listed_by_reflection():
    async with serving() as api, api.channel() as channel:
        stub = reflection_pb2_grpc.ServerReflectionStub(channel)
        call = stub.ServerReflectionInfo(iter([reflection_pb2.ServerReflectionRequest(list_services="")]))
        answer = await call.read()
        names = {service.name for service in answer.list_services_response.service}
        assert {"h9s.v1.Objects", "h9s.v1.Nodes", "h9s.v1.Pods", "h9s.v1.Cluster"} <= names
        call.cancel()
