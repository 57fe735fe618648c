"""The channels to a howbelet whose machine loses its power, with real connections."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from typing import Any

import grpc.aio
import pytest

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.pki import Credential


async def answer(_request, _context):
    return b""


class Machine:
    """Relays connections to a port. After a power cut, it resets each earlier one when that next sends."""

    def __init__(self, port):
        self._port = port
        self.boots = self.connections = 0

    async def serve(self, reader, writer):
        self.connections += 1
        boot = self.boots
        inner_reader, inner_writer = await asyncio.open_connection("127.0.0.1", self._port)

        async def pass_answers():
            while (data := await inner_reader.read(65536)) and boot == self.boots:
                writer.write(data)

        answers = asyncio.create_task(pass_answers())
        try:
            while (data := await reader.read(65536)) and boot == self.boots:
                inner_writer.write(data)
        finally:
            answers.cancel()
            inner_writer.close()
            writer.transport.abort()


@pytest.mark.parametrize("bulk", [False, True])
async def test_the_first_call_after_a_power_cut_gets_its_answer(bulk):
    async with AsyncExitStack() as stack:
        server = grpc.aio.server()
        methods: dict[str, Any] = {"InspectNode": grpc.unary_unary_rpc_method_handler(answer)}
        service = api_pb2.DESCRIPTOR.services_by_name["Pods"].full_name
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, methods)])
        machine = Machine(server.add_insecure_port("127.0.0.1:0"))
        await server.start()
        stack.push_async_callback(server.stop, None)
        relay = await stack.enter_async_context(await asyncio.start_server(machine.serve, "127.0.0.1", 0))
        channels = HowbeletChannels(ca=b"", credential=Credential(b"", b""))
        stack.push_async_callback(channels.close)
        node = core_pb2.Node()
        node.status.addresses.add(type="InternalIP", address="127.0.0.1")
        node.status.daemon_endpoints.kubelet_endpoint.port = relay.sockets[0].getsockname()[1]
        ready = node.status.conditions.add(type="Ready", status="True")

        async def ask():
            howbelet = api_pb2_grpc.PodsStub(channels.to(node, bulk=bulk))
            await howbelet.InspectNode(api_pb2.InspectNodeRequest())

        await ask()
        await ask()
        assert machine.connections == 1

        machine.boots += 1
        ready.last_transition_time.seconds += 60
        await ask()
        await ask()
        assert machine.connections == 2
