"""The example's Traefik serves the Gateway API and Ingresses, and loses no request to a rolling restart."""

from __future__ import annotations

import tarfile
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from cluster.images.published import own_name, with_own_names
from cluster.slowness import scaled
from h9s.local_cluster.manager import LocalCluster
from h9s.machine_parts.images.engine import open_engine
from tests.conda_forge import conda_forge_program
from tests.e2e.support import Howbectl
from tests.kubernetes import tools
from tests.kubernetes.faults import run_blocking
from tests.kubernetes.programs import Kubectl
from tests.waiting import block_until, expiring

pytestmark = pytest.mark.slow

IMAGE = "traefik:v3.7.1"
HOSTS = ("route.test", "ingress.test")


@pytest.fixture
def image(cluster: LocalCluster, tmp_path: Path) -> Iterator[str]:
    """conda-forge's build of Traefik, in place of the public image."""
    name, archive = own_name(IMAGE), tmp_path / "image.tar"
    with tarfile.open(archive, "w") as files:
        files.add(conda_forge_program("traefik", "3.7"), "traefik")
    with open_engine(timeout=round(scaled(300))) as engine:
        # The program needs the loader of the C library, which this image has.
        container = engine.containers.create(own_name("python:latest"), entrypoint=["/traefik"])
        try:
            container.put_archive("/", archive.read_bytes())
            container.commit(*name.split(":"))
        finally:
            container.remove()
        yield name
        engine.images.remove(name, force=True)


@pytest.fixture
def kubectl(cluster: LocalCluster, examples: Path, image: str, tmp_path: Path) -> Iterator[Kubectl]:
    """The example runs, by the manual's commands. Only the names of its images differ."""
    kubectl = Kubectl(tools.kubectl(), tmp_path, cluster.layout.kubeconfig, "gateway-example")
    example = examples / "gateway-api"
    for file in example.glob("*.yaml"):
        kubectl.write(f"example/{file.name}", with_own_names(file.read_text()).replace(IMAGE, image))

    def howbectl(verb: str, folder: Path) -> None:
        run_blocking(Howbectl(cluster).ok(verb, "-f", str(folder)))

    with ExitStack() as cleanup:
        for verb, folder in (("create", example / "definitions"), ("apply", tmp_path / "example")):
            howbectl(verb, folder)
            cleanup.callback(howbectl, "delete", folder)
        yield kubectl
        print(kubectl("logs deployment/traefik"))


def ask(address: str, host: str) -> str:
    """The pod that answers, or else the status or the error."""
    with closing(HTTPConnection(address, 8000, timeout=scaled(10))) as connection:
        try:
            connection.request("GET", "/", headers={"Host": host})
            response = connection.getresponse()
        except (TimeoutError, ConnectionError) as error:
            return repr(error)
        return response.read().decode().strip() if response.status == 200 else str(response.status)


def test_a_rolling_restart_behind_traefik_loses_no_request(kubectl: Kubectl):
    kubectl("create ingress classless --rule=classless.test/*=web:80")
    kubectl("rollout status deployment/traefik")
    kubectl("rollout status deployment/web")
    address = block_until(lambda: kubectl.field("gateway web", ".status.addresses[*].value").split())[0]
    assert address == "127.0.0.1"
    old = {*kubectl.names("pods -l app=web")}

    def are_serving(pods: set[str]) -> bool:
        return all({ask(address, host) for _ in range(4)} == pods for host in HOSTS)

    block_until(lambda: are_serving(old))
    kubectl("wait --for=condition=Accepted gatewayclass/gateway-example")
    kubectl("wait --for=condition=Programmed gateway/web")
    accepted = '.status.parents[0].conditions[?(@.type=="Accepted")].status'
    block_until(lambda: kubectl.field("httproute web", accepted) == "True")

    done = threading.Event()

    def keep_asking(host: str) -> Counter[str]:
        answers = Counter[str]()
        while not done.wait(expiring(0.02)):
            answers[ask(address, host)] += 1
        return answers

    with ThreadPoolExecutor() as pool:
        counted = pool.map(keep_asking, HOSTS)
        try:
            kubectl("rollout restart deployment/web")
            kubectl("rollout status deployment/web")
            block_until(lambda: not old & {*kubectl.names("pods -l app=web")})
            new = {*kubectl.names("pods -l app=web")}
            block_until(lambda: are_serving(new))
        finally:
            done.set()
    answers = sum(counted, Counter[str]())
    print(answers)
    assert answers.keys() == old | new
    assert ask(address, "classless.test") == "404"
