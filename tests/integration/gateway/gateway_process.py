"""The gateway as a process of its own."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from h9s._pb import services_pb2
from h9s.api.cluster.gateways import ApiEndpoint, gateways_in
from h9s.config import ClientConfig
from tests.integration.apiserver.serving import Serving
from tests.integration.gateway.serving import Gateway
from tests.waiting import until


def endpoints(apiserver: Serving) -> list[ApiEndpoint]:
    stored = apiserver.store.view().scan("/discovery.k8s.io/EndpointSlice/")
    return gateways_in(services_pb2.EndpointSlice.FromString(each.value) for each in stored)


@asynccontextmanager
async def started(
    apiserver: Serving, config: ClientConfig, directory: Path
) -> AsyncIterator[tuple[asyncio.subprocess.Process, Gateway]]:
    config.save(directory / "gateway.yaml")
    command = ["-m", "h9s.gateway", f"--client-config={directory / 'gateway.yaml'}", "--address=127.0.0.1:0"]
    with (directory / "log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(sys.executable, *command, stderr=log)
    try:
        await until(lambda: bool(endpoints(apiserver)) or process.returncode is not None)
        assert process.returncode is None, (directory / "log").read_text()
        yield process, Gateway(endpoints(apiserver)[0].port)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
