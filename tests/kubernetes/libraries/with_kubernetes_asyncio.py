"""Everyday work with kubernetes_asyncio. It has no port-forward, so the page comes through the proxy."""

import asyncio
from typing import Any

import aiohttp
import pytest
from kubernetes_asyncio import client, config, stream, watch

from tests.kubernetes.libraries.commands import (
    COMMAND,
    FINAL_DATA,
    JSON_PATCH,
    LARGE,
    LARGE_COMMAND,
    NAME,
    NAMESPACE,
    PORT,
    WATCHED,
    config_map,
    serve,
)


class Work:
    def __init__(self, api, websockets):
        self.core: Any = client.CoreV1Api(api)
        self.apps: Any = client.AppsV1Api(api)
        self.websockets: Any = client.CoreV1Api(websockets)

    async def objects(self):
        core = self.core
        made = await core.create_namespaced_config_map(NAMESPACE, config_map(first="1"))
        made.data["first"] = "ü"
        await core.replace_namespaced_config_map(NAME, NAMESPACE, made)
        await core.patch_namespaced_config_map(NAME, NAMESPACE, {"data": {"merged": "2"}})
        await core.patch_namespaced_config_map(NAME, NAMESPACE, JSON_PATCH)
        apply = {"field_manager": NAME, "_content_type": "application/apply-patch+yaml"}
        await core.patch_namespaced_config_map(NAME, NAMESPACE, config_map(applied="4"), **apply)
        (listed,) = (await core.list_namespaced_config_map(NAMESPACE, label_selector=f"owner={NAME}")).items
        assert listed.data == FINAL_DATA
        await core.delete_namespaced_config_map(NAME, NAMESPACE)
        with pytest.raises(client.ApiException, match="NotFound"):
            await core.read_namespaced_config_map(NAME, NAMESPACE)
        for replicas in (1, 0):
            await self.apps.patch_namespaced_deployment_scale(
                NAME, NAMESPACE, {"spec": {"replicas": replicas}}
            )
            assert (await self.apps.read_namespaced_deployment(NAME, NAMESPACE)).spec.replicas == replicas
        assert (await core.list_node()).items
        assert (await core.list_namespaced_pod(NAMESPACE)).items

    async def streams(self):
        assert await self.core.read_namespaced_pod_log("web", NAMESPACE) == "serving\n"
        run = self.websockets.connect_get_namespaced_pod_exec
        assert await run("web", NAMESPACE, command=COMMAND, stdout=True) == "out\n"
        assert await self.core.connect_get_namespaced_pod_proxy(f"web:{PORT}", NAMESPACE) == "page\n"

    async def large(self):
        assert await self.core.read_namespaced_pod_log("loud", NAMESPACE) == LARGE
        run = self.websockets.connect_get_namespaced_pod_exec
        assert await run("loud", NAMESPACE, command=LARGE_COMMAND, stdout=True) == LARGE

    async def watch(self, version):
        options = {"label_selector": WATCHED, "resource_version": version}
        async with watch.Watch().stream(self.core.list_namespaced_config_map, NAMESPACE, **options) as events:
            async for event in events:
                metadata = event["object"].metadata
                yield event["type"], metadata.name, metadata.resource_version


async def main():
    await config.load_kube_config()
    async with client.ApiClient() as api, stream.WsApiClient() as websockets:
        await serve(Work(api, websockets), aiohttp.ClientError)


asyncio.run(main())
