"""Pods of a version that made sandboxes before their pods came, on a real engine."""

import docker
import pytest

from h9s.kubelet.docker import labels, pause_image
from h9s.kubelet.runtime.observed import State
from tests.integration.kubelet.drivers import IMAGE, Bench, Driver

pytestmark = pytest.mark.docker


@pytest.fixture
def engine():
    client = docker.APIClient()
    yield client
    client.close()


def make(engine, name, body):
    made = engine.create_container_from_config(body, name)["Id"]
    engine.start(made)
    return made


async def test_they_run_on_with_what_belongs_to_them_and_spare_sandboxes_go(tmp_path, engine):
    driver = Driver("docker", tmp_path)
    async with driver.opened() as runtime:
        pod = Bench(runtime).pod
        of_node = {labels.CLUSTER: driver.cluster, labels.NODE: "n1"}
        spare = {
            "Image": pause_image.IMAGE,
            "Hostname": "H9S-0a1b2c3d4e5f",
            "Labels": {**of_node, labels.ROLE: "spare-sandbox"},
            "HostConfig": {"NetworkMode": "bridge", "IpcMode": "shareable"},
        }
        taken = make(engine, labels.sandbox_name(pod, 0), spare)
        make(engine, "h9s_SPARE_H9S-0a1b2c3d4e5f", spare)
        main = {
            "Image": IMAGE,
            "Cmd": ["sleep", "1000"],
            "Labels": {
                **of_node,
                labels.ROLE: labels.CONTAINER_ROLE,
                labels.POD_UID: pod.uid,
                labels.POD_NAMESPACE: pod.namespace,
                labels.POD_NAME: pod.name,
                labels.CONTAINER: "main",
                labels.ATTEMPT: "0",
                labels.SANDBOX_ID: taken,
                "h9s.hostname": pod.name,
            },
            "HostConfig": {"NetworkMode": f"container:{taken}"},
        }
        running = make(engine, labels.container_name(pod, "main", 0), main)
        async with driver.opened() as successor:
            (seen,) = (await successor.observe_all()).values()
            assert seen.identity == pod
            assert [(box.id, box.is_outdated) for box in seen.sandboxes] == [(taken, True)]
            assert seen.sandboxes[0].address
            assert [(one.id, one.state) for one in seen.containers] == [(running, State.RUNNING)]
            wanted = {"label": [f"{labels.CLUSTER}={driver.cluster}"]}
            there = {entry["Id"] for entry in engine.containers(all=True, filters=wanted)}
            assert there == {taken, running}
