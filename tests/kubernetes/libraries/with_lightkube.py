"""Everyday work with lightkube. It has no port-forward."""

import asyncio
import threading
from typing import Any

import httpx2
import pytest
from lightkube import ApiError, Client
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import ConfigMap, Node, Pod
from lightkube.types import PatchType

from tests.kubernetes.libraries.commands import (
    COMMAND,
    FINAL_DATA,
    JSON_PATCH,
    LARGE,
    LARGE_COMMAND,
    NAME,
    NAMESPACE,
    config_map,
    serve,
)


class Work:
    def __init__(self):
        # Without `lazy`, the models refuse an object that lacks a required field.
        self.client: Any = Client(
            namespace=NAMESPACE, field_manager=NAME, lazy=False, timeout=httpx2.Timeout(60)
        )

    async def objects(self):
        client = self.client
        made = client.create(ConfigMap.from_dict(config_map(first="1")))
        made.data["first"] = "ü"
        client.replace(made)
        client.patch(ConfigMap, NAME, {"data": {"merged": "2"}})
        client.patch(ConfigMap, NAME, JSON_PATCH, patch_type=PatchType.JSON)
        client.apply(ConfigMap.from_dict(config_map(applied="4")))
        with pytest.raises(ApiError, match="conflict"):
            client.apply(ConfigMap.from_dict(config_map(applied="5")), field_manager="another")
        (listed,) = client.list(ConfigMap, labels={"owner": NAME})
        assert listed.data == FINAL_DATA
        client.delete(ConfigMap, NAME)
        with pytest.raises(ApiError, match="not found"):
            client.get(ConfigMap, NAME)
        for replicas in (1, 0):
            client.patch(Deployment.Scale, NAME, {"spec": {"replicas": replicas}})
            assert client.get(Deployment, NAME).spec.replicas == replicas
        assert len(list(client.list(Node, chunk_size=1))) > 1

    async def streams(self):
        self.client.wait(Pod, "web", for_conditions=["Ready"])
        assert list(self.client.log("web")) == ["serving\n"]
        run = self.exec(command=COMMAND, stdout=True, stderr=True)
        assert (run.stdout, run.stderr, run.exit_code) == ("out\n", "err\n", 3)
        assert self.exec(command=["cat"], stdin="in", stdout=True).stdout == "in"

    def exec(self, pod="web", **options):
        """Run a command in the pod, and wait until the threads of its WebSocket have ended.

        httpx2 closes the socket while one of them may still read from it. The next connection gets the same
        file descriptor, and would lose bytes of its TLS handshake to that thread, whatever the server is.
        """
        before = set(threading.enumerate())
        result = self.client.exec(pod, **options)
        for thread in set(threading.enumerate()) - before:
            thread.join()
        return result

    async def large(self):
        assert "".join(self.client.log("loud")) == LARGE
        assert self.exec("loud", command=LARGE_COMMAND, stdout=True).stdout == LARGE

    async def watch(self, version):
        for kind, changed in self.client.watch(
            ConfigMap, labels={"watched": "yes"}, resource_version=version
        ):
            yield kind, changed.metadata.name, changed.metadata.resourceVersion


asyncio.run(serve(Work(), httpx2.TransportError))
