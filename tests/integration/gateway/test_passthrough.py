from __future__ import annotations

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc
from h9s.client.grpc_transport import open_channel


async def test_a_grpc_client_reaches_an_apiserver_through_the_port_of_a_gateway(apiserver, gateway):
    # A gateway may not speak for a node, so only the node's own TLS connection can read this.
    config = apiserver.config("n1", pki.ROLE_NODE)
    async with open_channel(f"127.0.0.1:{gateway.port}", config) as channel:
        request = api_pb2.GetRequest(key=api_pb2.ObjectKey(kind="Namespace", name="default"))
        answer = await api_pb2_grpc.ObjectsStub(channel).Get(request, wait_for_ready=True, timeout=60)
    assert b"default" in answer.object.value.value
