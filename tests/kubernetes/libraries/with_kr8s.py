"""Everyday work with kr8s. It has no update and no apply."""

import asyncio
from contextlib import closing

import httpx
import kr8s.asyncio
from kr8s.asyncio.objects import ConfigMap, Deployment, Pod

from h9s.clock import system_random
from h9s.local_cluster.ports import find_base_port
from tests.kubernetes.libraries.commands import (
    COMMAND,
    JSON_PATCH,
    LARGE,
    LARGE_COMMAND,
    NAME,
    NAMESPACE,
    PORT,
    REQUEST,
    WATCHED,
    config_map,
    serve,
)


class Work:
    def __init__(self, api):
        self.api = api

    async def objects(self):
        made = await ConfigMap(config_map(first="ü"))
        await made.create()
        await made.patch({"data": {"merged": "2"}})
        await made.patch(JSON_PATCH, type="json")
        (listed,) = [
            each async for each in self.api.get("cm", namespace=NAMESPACE, label_selector={"owner": NAME})
        ]
        assert listed.data == {"first": "ü", "merged": "2", "patched": "3"}
        await made.delete()
        assert not await made.exists()
        deployment = await Deployment.get(NAME, namespace=NAMESPACE)
        for replicas in (1, 0):
            await deployment.scale(replicas)
            assert deployment.replicas == replicas

    async def streams(self):
        pod = await Pod.get("web", namespace=NAMESPACE)
        assert [line async for line in pod.logs()] == ["serving"]
        run = await pod.exec(COMMAND, check=False)
        assert (run.stdout, run.stderr, run.returncode) == (b"out\n", b"err\n", 3)
        # Left to itself, kr8s may pick a port that an outgoing connection holds.
        async with pod.portforward(PORT, local_port=find_base_port(workers=0, rng=system_random())) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(REQUEST)
                assert (await reader.read()).endswith(b"page\n")

    async def large(self):
        pod = await Pod.get("loud", namespace=NAMESPACE)
        assert [line async for line in pod.logs()] == LARGE.split()
        assert (await pod.exec(LARGE_COMMAND)).stdout.decode() == LARGE
        async with pod.portforward(PORT, local_port=find_base_port(workers=0, rng=system_random())) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(REQUEST)
                assert (await reader.read()).decode().endswith(LARGE)

    async def watch(self, version):
        async for kind, changed in self.api.watch("configmaps", NAMESPACE, WATCHED, since=version):
            yield kind, changed.name, changed.metadata.resourceVersion


async def main():
    await serve(Work(await kr8s.asyncio.api()), httpx.TransportError)


asyncio.run(main())
