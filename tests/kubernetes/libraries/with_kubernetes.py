"""Everyday work with the official Python client."""

import asyncio
from typing import Any

import pytest
import urllib3
from kubernetes import client, config, dynamic, stream, watch

from tests.kubernetes.libraries.commands import (
    COMMAND,
    FINAL_DATA,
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
    def __init__(self):
        api = config.new_client_from_config()
        self.core: Any = client.CoreV1Api(api)
        self.apps: Any = client.AppsV1Api(api)
        self.discovered = dynamic.DynamicClient(api).resources.get(api_version="v1", kind="ConfigMap")

    async def objects(self):
        core = self.core
        made = core.create_namespaced_config_map(NAMESPACE, config_map(first="1"))
        made.data["first"] = "ü"
        core.replace_namespaced_config_map(NAME, NAMESPACE, made)
        with pytest.raises(client.ApiException, match="Conflict"):
            core.replace_namespaced_config_map(NAME, NAMESPACE, made)
        core.patch_namespaced_config_map(NAME, NAMESPACE, {"data": {"merged": "2"}})
        core.patch_namespaced_config_map(NAME, NAMESPACE, JSON_PATCH)
        self.discovered.server_side_apply(body=config_map(applied="4"), field_manager=NAME)
        (listed,) = core.list_namespaced_config_map(NAMESPACE, label_selector=f"owner={NAME}").items
        assert listed.data == FINAL_DATA
        core.delete_namespaced_config_map(NAME, NAMESPACE)
        with pytest.raises(client.ApiException, match="NotFound"):
            core.read_namespaced_config_map(NAME, NAMESPACE)
        for replicas in (1, 0):
            self.apps.patch_namespaced_deployment_scale(NAME, NAMESPACE, {"spec": {"replicas": replicas}})
            assert self.apps.read_namespaced_deployment(NAME, NAMESPACE).spec.replicas == replicas
        # The models refuse an object that lacks a required field.
        for api in (core, self.apps):
            for method in dir(api):
                if method.startswith("list_namespaced_") and "_with" not in method:
                    getattr(api, method)(NAMESPACE, limit=20)
        assert core.list_node().items

    async def streams(self):
        core = self.core
        assert core.read_namespaced_pod_log("web", NAMESPACE) == "serving\n"
        options = {"command": COMMAND, "stdout": True, "stderr": True, "_preload_content": False}
        run = stream.stream(core.connect_get_namespaced_pod_exec, "web", NAMESPACE, **options)
        run.run_forever()
        assert (run.read_stdout(), run.read_stderr(), run.returncode) == ("out\n", "err\n", 3)
        forward = stream.portforward(
            core.connect_get_namespaced_pod_portforward, "web", NAMESPACE, ports=str(PORT)
        )
        connection = forward.socket(PORT)
        connection.sendall(REQUEST)
        assert connection.makefile("rb").read().endswith(b"page\n")
        assert forward.error(PORT) is None

    async def large(self):
        core = self.core
        assert core.read_namespaced_pod_log("loud", NAMESPACE) == LARGE
        options = {"command": LARGE_COMMAND, "stdout": True, "_preload_content": False}
        run = stream.stream(core.connect_get_namespaced_pod_exec, "loud", NAMESPACE, **options)
        run.run_forever()
        assert run.read_stdout() == LARGE
        forward = stream.portforward(
            core.connect_get_namespaced_pod_portforward, "loud", NAMESPACE, ports=str(PORT)
        )
        connection = forward.socket(PORT)
        connection.sendall(REQUEST)
        assert connection.makefile("rb").read().decode().endswith(LARGE)

    async def watch(self, version):
        options = {"label_selector": WATCHED, "resource_version": version}
        for event in watch.Watch().stream(self.core.list_namespaced_config_map, NAMESPACE, **options):
            metadata = event["object"].metadata
            yield event["type"], metadata.name, metadata.resource_version


asyncio.run(serve(Work(), urllib3.exceptions.HTTPError))
