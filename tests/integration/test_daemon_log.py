"""What a daemon's log says about the calls that it serves."""

from __future__ import annotations

import subprocess
import sys

SERVER = """
import asyncio, contextlib, grpc
from h9s.programs.daemon import configure_logging

async def endless(request, context):
    while True:
        yield bytes(3_000_000)

async def broken(request, context):
    raise ValueError("a real fault")
    yield

def call(port):
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        for _ in range(100):
            stream = channel.unary_stream("/Test/endless")(b"")
            next(stream)
            stream.cancel()
        with contextlib.suppress(grpc.RpcError):
            next(channel.unary_stream("/Test/broken")(b""))

async def main():
    configure_logging("test")
    methods = {each.__name__: grpc.unary_stream_rpc_method_handler(each) for each in (endless, broken)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Test", methods)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    await asyncio.to_thread(call, port)
    await server.stop(None)

asyncio.run(main())
"""


def test_a_client_that_leaves_during_a_stream_is_no_error():
    log = subprocess.run([sys.executable, "-c", SERVER], capture_output=True, text=True, check=True).stderr
    (error,) = (line for line in log.splitlines() if " ERROR " in line)
    assert "a real fault" in error
