"""Real containers run the steps of `pre_start`, and find themselves in the cluster's docker.sock."""

from __future__ import annotations

import json
import os
from contextlib import closing

import docker
import pytest

from cluster.images.published import own_name
from tests.e2e.stack_project import BUSYBOX
from tests.e2e.stack_project import project as project
from tests.waiting import until

pytestmark = pytest.mark.docker

WITH_FILES = "h9s-test.invalid/with-files:1"

#: Makes the calls with which caddy-docker-proxy finds the addresses of the sites on its own networks. It
#: takes its own id from each of the places where that program looks.
FIND_SITES = """
import http.client, json, re, socket

def get(path):
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect("/var/run/docker.sock")
    connection.request("GET", "/v1.47" + path)
    return json.load(connection.getresponse())

names = re.findall("[0-9a-f]{64}", open("/proc/self/cgroup").read())[:1]
names += re.findall("containers/([0-9a-f]{64})/", open("/proc/self/mountinfo").read())[:1]
own = [get(f"/containers/{name}/json") for name in (*names, socket.gethostname())]
sites = {}
if all(each.get("Name") == "/edge" for each in own):
    attached = own[0]["NetworkSettings"]["Networks"].values()
    networks = {get("/networks/" + each["NetworkID"])["Id"] for each in attached}
    for container in get("/containers/json"):
        for network in container["NetworkSettings"]["Networks"].values():
            if "caddy" in container["Labels"] and network["NetworkID"] in networks:
                sites.setdefault(container["Labels"]["caddy"], []).append(network["IPAddress"])
print(json.dumps(sites))
"""


@pytest.fixture
def image_with_files(docker_cluster):
    with closing(docker.from_env()) as engine:
        script = "mkdir /full /empty; echo image > /full/first"
        container = engine.containers.run(BUSYBOX, ["sh", "-c", script], network_mode="none", detach=True)
        try:
            container.wait()
            container.commit(*WITH_FILES.split(":"), changes="VOLUME /full")
            yield WITH_FILES
        finally:
            container.remove()


@pytest.mark.parametrize("volumes", ["/full, /empty", "/empty"], ids=["in the file", "in the image"])
async def test_steps_run_in_order_on_volumes_that_the_image_of_the_service_has_filled(
    project, image_with_files, volumes
):
    steps = [
        {"image": BUSYBOX, "user": "root", "command": "chown -R 1000 /full /empty"},
        {
            "user": "1000",
            "command": "sh -c 'cat /full/first > /full/second; echo $$A $$B >> /full/second'",
            "environment": {"B": "step"},
        },
    ]
    keys = f"user: '1000', volumes: [{volumes}], environment: {{A: service, B: service}}"
    await project.up(app=f"image: {image_with_files}, {keys}, pre_start: {json.dumps(steps)}")
    seen = await project.shell("app", "cat /full/second; stat -c %u /empty")
    assert seen.split() == ["image", "service", "step", "1000"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can serve the socket")
async def test_a_proxy_finds_its_own_container_and_the_sites_on_its_networks(project):
    socket = "volumes: ['/var/run/docker.sock:/var/run/docker.sock']"
    await project.up(
        "--docker-socket=cluster",
        proxy=f"image: {own_name('python:latest')}, container_name: edge, {socket}",
        site=f"image: {BUSYBOX}, labels: {{caddy: a.test}}, pre_start: [{{command: 'true'}}]",
    )
    listed = await project.howbectl.ok("get", "pods", "-n", project.name, "-o", "json")
    (site,) = (it for it in json.loads(listed)["items"] if it["metadata"]["name"].startswith("site-"))

    async def has_found_the_site():
        command = ("exec", "-n", project.name, "deployment/proxy", "--", "python3", "-c", FIND_SITES)
        return json.loads(await project.howbectl.ok(*command)) == {"a.test": [site["status"]["podIP"]]}

    await until(has_found_the_site)
