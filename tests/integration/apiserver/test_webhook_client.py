"""How an apiserver reaches a webhook, and what it makes of servers that misbehave."""

import asyncio
import random
from contextlib import asynccontextmanager, suppress

import grpc
import grpc.aio
import pytest
from aiohttp import web

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, log_pb2, services_pb2, webhooks_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import encode, object_key
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.webhooks.client import MAX_SECONDS, WebhookClient
from h9s.apiserver.webhooks.envelope import CallError
from h9s.client.http.streams import SocketConnection
from h9s.testing.memory_store import MemoryStore
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.integration.apiserver.fake_howbelet import FakeHowbelet
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.apiserver.webhook_server import AUTHORITY, SERVICE, serving_webhooks
from tests.integration.ports import free_ports
from tests.waiting import until

REVIEW = b'{"request": {"uid": "1"}}'


class Caller:
    """A WebhookClient with the store in which it finds Services."""

    def __init__(self):
        self.store = MemoryStore(clock=CLOCK)
        own = pki.issue(CA, common_name="r1", organization=pki.ROLE_REPLICA)
        self.channels = HowbeletChannels(ca=CA.certificate, credential=own)
        self.client = WebhookClient(self.store, channels=self.channels, clock=CLOCK, rng=random.Random(1))

    async def post(self, config, *, seconds=MAX_SECONDS, name="test"):
        return await self.client.post(name, config, REVIEW, seconds=seconds)

    async def failure(self, config, *, seconds=MAX_SECONDS):
        with pytest.raises(CallError) as raised:
            await self.post(config, seconds=seconds)
        return raised.value.message

    async def put(self, *objects):
        transaction = log_pb2.Transaction()
        for obj in objects:
            key = object_key(kind_of(obj), obj.metadata.namespace, obj.metadata.name)
            transaction.mutations.add(key=key, value=encode(obj))
        await self.store.apply(transaction)


@pytest.fixture
async def hooks():
    async with serving_webhooks() as server:
        yield server


@pytest.fixture
async def caller(hooks):
    made = Caller()
    yield made
    await made.client.close()
    await made.channels.close()


class ForwardingHowbelet(FakeHowbelet):
    """Its pods listen on loopback, except the one named `dead`."""

    def __init__(self):
        super().__init__()
        self.pods = []
        self.open = 0

    async def PortForward(self, request_iterator, context):
        start = (await anext(request_iterator)).start
        self.pods.append(start.pod)
        if start.pod == "dead":
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "nothing listens")
        connection = await SocketConnection.open("127.0.0.1", start.port)

        async def send():
            async for request in request_iterator:
                await connection.write(request.data)

        sending = asyncio.create_task(send())
        self.open += 1
        try:
            yield api_pb2.PortForwardResponse(connected=True)
            while data := await connection.read():
                yield api_pb2.PortForwardResponse(data=data)
        finally:
            sending.cancel()
            connection.close()
            self.open -= 1


@asynccontextmanager
async def forwarding_howbelet(caller):
    own = pki.issue(
        CA, common_name="n1", organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    howbelet, server = ForwardingHowbelet(), grpc.aio.server()
    api_pb2_grpc.add_PodsServicer_to_server(howbelet, server)
    place = node("n1")
    place.status.addresses.add(type="InternalIP", address="127.0.0.1")
    place.status.daemon_endpoints.kubelet_endpoint.port = server.add_secure_port(
        "127.0.0.1:0", grpc.ssl_server_credentials([(own.key, own.certificate)])
    )
    await caller.put(place, *(pod(name, node="n1") for name in ("dead", "old", "new")))
    await server.start()
    try:
        yield howbelet
    finally:
        await caller.client.close()
        await until(lambda: not howbelet.open)
        await server.stop(None)


def service(name=SERVICE, **spec):
    ports = [services_pb2.ServicePort(name="https", port=443, protocol="TCP")]
    return services_pb2.Service(
        metadata=meta(name, "default"), spec=services_pb2.ServiceSpec(ports=ports, **spec)
    )


def endpoints(port, *pods, name=SERVICE):
    """A pod "" is an address without a pod."""
    made = services_pb2.Endpoints(metadata=meta(name, "default"))
    subset = made.subsets.add(ports=[{"name": "metrics", "port": 1}, {"name": "https", "port": port}])
    for each in pods:
        subset.addresses.add(ip="127.0.0.1", target_ref={"kind": "Pod", "name": each} if each else None)
    return made


def behind(name=SERVICE, port=443):
    reference = webhooks_pb2.ServiceReference(namespace="default", name=name, path="/check", port=port)
    return webhooks_pb2.WebhookClientConfig(service=reference, ca_bundle=AUTHORITY.certificate)


async def test_the_pods_of_a_service_are_reached_through_their_howbelet(hooks, caller):
    async with forwarding_howbelet(caller) as howbelet:
        await caller.put(service(), endpoints(hooks.port, "dead"))
        assert "nothing listens" in await caller.failure(behind())

        await caller.put(endpoints(hooks.port, "dead", "gone", "old"))
        for number in range(6):
            await caller.post(behind(), name=str(number))
        assert howbelet.pods.count("old") == 6
        assert howbelet.pods.count("dead") > 1

        howbelet.pods.clear()
        await caller.post(behind(), name="0")
        await caller.put(endpoints(hooks.port, "new"))
        await caller.post(behind(), name="0")
        assert howbelet.pods == ["new"]
    assert (hooks.http[0].host, hooks.http[0].path) == ("hooks.default.svc:443", "/check")


async def test_a_service_without_pods_is_reached_directly(hooks, caller):
    await caller.put(service(), endpoints(hooks.port, ""))
    await caller.post(behind())
    await caller.put(service(type="ExternalName", external_name="localhost"))
    await caller.post(behind(port=hooks.port))
    assert len(hooks.requests["check"]) == 2


async def test_a_service_that_leads_nowhere_says_why(hooks, caller):
    assert (await caller.failure(behind())).endswith('service "hooks" not found')
    await caller.put(service(), endpoints(hooks.port))
    assert (await caller.failure(behind())).endswith('no endpoints available for service "hooks"')
    assert "no service port 8443" in await caller.failure(behind(port=8443))
    await caller.put(endpoints(free_ports(1)[0], ""))
    assert (await caller.failure(behind())).endswith("connection refused")


async def test_the_certificate_must_be_from_the_bundle_and_for_the_service(hooks, caller):
    await caller.put(service("other"), endpoints(hooks.port, "", name="other"))
    assert "not valid for 'other.default.svc'" in await caller.failure(behind("other"))
    config = hooks.client_config("check")
    for bundle, cause in ((CA.certificate, "not trusted"), (b"\xffjunk", "caBundle is not")):
        config.ca_bundle = bundle
        assert cause in await caller.failure(config)
    assert not hooks.http


async def test_a_connection_that_the_server_has_closed_is_replaced(hooks, caller):
    transports = []

    def remember(_request):
        transports.append(hooks.http[-1].transport)
        return {}

    hooks.handlers["check"] = remember
    await caller.post(hooks.client_config("check"))
    transports[0].abort()
    await caller.post(hooks.client_config("check"))
    assert (len(hooks.http), len(hooks.client_ports)) == (2, 2)


async def test_errors_and_redirects_are_failures(hooks, caller):
    hooks.handlers["error"] = lambda _: web.Response(status=500, text="out of\nluck")
    hooks.handlers["moved"] = lambda _: web.Response(status=307, headers={"Location": "/check"})
    assert (await caller.failure(hooks.client_config("error"))).endswith("status 500: 'out of\\nluck'")
    assert "redirects are not followed" in await caller.failure(hooks.client_config("moved"))
    assert not hooks.requests["check"]


async def test_an_endless_answer_is_cut_off(hooks, caller):
    async def endless(_request):
        response = web.StreamResponse()
        await response.prepare(hooks.http[-1])
        with suppress(ConnectionError):
            while not hooks.released.is_set():
                await response.write(bytes(2**20))
                await asyncio.sleep(0)
        return response

    hooks.handlers["endless"] = endless
    assert (await caller.failure(hooks.client_config("endless"))).endswith("is larger than 8 MiB")


async def test_a_call_ends_at_its_timeout(hooks, caller):
    hooks.handlers["slow"] = hooks.hang
    message = await caller.failure(hooks.client_config("slow"), seconds=1)
    assert "/slow?timeout=1s" in message
    assert "context deadline exceeded" in message
