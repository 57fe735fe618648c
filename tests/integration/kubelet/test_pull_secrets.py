"""Images of a registry that asks for a password."""

from __future__ import annotations

import asyncio
import base64
import json

import docker
import pytest
import pytest_asyncio

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api.workloads import pods
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import living, pod_on_n1
from tests.integration.kubelet.registry import PASSWORD, USER, serving_registry
from tests.waiting import until

pytestmark = [pytest.mark.docker, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(tmp_path_factory):
    async with living("docker", tmp_path_factory.mktemp("node")) as live:
        yield live


@pytest.fixture
def registry():
    with serving_registry(IMAGE) as registry:
        yield registry


def pull_secret(registry):
    packed = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    config = json.dumps({"auths": {f"http://{registry.address}": {"auth": packed}}})
    return config_pb2.Secret(
        metadata=meta_pb2.ObjectMeta(name="pull", namespace="default"),
        type="kubernetes.io/dockerconfigjson",
        data={".dockerconfigjson": config.encode()},
    )


def refused(pod):
    waits = [status.state.waiting for status in pod.status.container_statuses]
    return any(wait.reason in ("ErrImagePull", "ImagePullBackOff") for wait in waits)


def private_pod(name, image):
    container = core_pb2.Container(
        name="main", image=image, command=["sleep", "1000"], image_pull_policy="Always"
    )
    return pod_on_n1(name, container, image_pull_secrets=[meta_pb2.LocalObjectReference(name="pull")])


async def test_an_image_is_pulled_as_the_pods_secret_says_and_not_run_once_that_is_refused(live, registry):
    image = f"{registry.address}/team/app:latest"
    await live.client.create(private_pod("private", image))
    await live.until_pod("private", refused)
    assert registry.refused

    async def told():
        events = (await live.client.list(core_pb2.Event, "default")).items
        return any(one.reason == "FailedToRetrieveImagePullSecret" for one in events)

    await until(told)
    await live.client.create(pull_secret(registry))
    try:
        await live.until_pod("private", pods.is_ready)
        # The image is on this machine now, and the registry can be reached: it has the last word.
        registry.password = "another"
        await live.client.create(private_pod("later", image))
        later = await live.until_pod("later", refused)
        assert not later.status.container_statuses[0].container_id
    finally:
        for name in ("private", "later"):
            await live.client.delete(core_pb2.Pod, name)
            await live.gone(name)
        with docker.APIClient() as client:
            await asyncio.to_thread(client.remove_image, image, force=True)
