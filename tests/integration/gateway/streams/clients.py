"""Clients of streams: kubectl, and plain connections."""

from __future__ import annotations

import asyncio
import base64
from collections import defaultdict
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE

from tests.integration.gateway.serving import client_context

PODS = "/api/v1/namespaces/default/pods"


@dataclass
class Kubectl:
    program: Path
    environment: dict[str, str]

    @asynccontextmanager
    async def running(self, *arguments, **streams):
        streams = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, **streams}
        process = await asyncio.create_subprocess_exec(
            self.program, *arguments, env=self.environment, **streams
        )
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()

    async def run(self, *arguments, stdin=b""):
        """Exit code, output and errors."""
        async with self.running(*arguments) as process:
            out, err = await process.communicate(stdin)
            return process.returncode, out, err


async def read_channels(socket):
    """All that comes on each channel of a WebSocket until it closes."""
    channels: dict[int, bytes] = defaultdict(bytes)
    async for message in socket:
        if "base64" in (socket.protocol or ""):
            channels[int(message.data[0])] += base64.b64decode(message.data[1:])
        else:
            channels[message.data[0]] += message.data[1:]
    return channels


@asynccontextmanager
async def upgraded(gateway, path, *headers):
    """The reader and the writer of a connection after `101 Switching Protocols`."""
    reader, writer = await asyncio.open_connection("127.0.0.1", gateway.port, ssl=client_context())
    try:
        lines = (f"GET {path} HTTP/1.1", "Host: localhost", "Connection: Upgrade", *headers, "", "")
        writer.write("\r\n".join(lines).encode())
        head = await reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 101"), head
        yield reader, writer
    finally:
        writer.transport.abort()
