"""Traefik runs in a pod, serves the Gateway API and Ingresses, and loses no request to a rolling restart."""

from __future__ import annotations

import json
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from string import Template

import pytest

from cluster.images.published import own_name
from cluster.slowness import scaled
from tests.conda_forge import conda_forge_program
from tests.kubernetes import tools
from tests.kubernetes.programs import Kubectl
from tests.waiting import block_until, expiring

pytestmark = pytest.mark.slow

GROUP = "gateway.networking.k8s.io"
#: Traefik waits until it can list all of them.
KINDS = {
    "gatewayclasses": "GatewayClass",
    "gateways": "Gateway",
    "httproutes": "HTTPRoute",
    "grpcroutes": "GRPCRoute",
    "tlsroutes": "TLSRoute",
    "referencegrants": "ReferenceGrant",
    "backendtlspolicies": "BackendTLSPolicy",
}
HOSTS = ("route.test", "ingress.test")


def definition(plural: str, kind: str) -> str:
    """Without the schema of the published one, which no package registry has."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"served": True, "schema": schema, "subresources": {"status": {}}}
    annotations = {"api-approved.kubernetes.io": "unapproved, for a test"}
    return json.dumps(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{GROUP}", "annotations": annotations},
            "spec": {
                "group": GROUP,
                "names": {"plural": plural, "kind": kind},
                "scope": "Cluster" if kind == "GatewayClass" else "Namespaced",
                "versions": [
                    {"name": name, "storage": name == "v1", **version} for name in ("v1", "v1beta1")
                ],
            },
        }
    )


@pytest.fixture
def kubectl(kubeconfig: Path, namespace: str, tmp_path: Path) -> Iterator[Kubectl]:
    kubectl = Kubectl(tools.kubectl(), tmp_path, kubeconfig, namespace)
    definitions = "\n---\n".join(definition(*names) for names in KINDS.items())
    objects = Template(Path(__file__).with_name("traefik.yaml").read_text()).substitute(
        namespace=namespace, image=own_name("python:latest"), program=conda_forge_program("traefik", "3.7")
    )
    kubectl("apply -f -", definitions)
    try:
        kubectl("wait --for=condition=Established -f -", definitions)
        kubectl("apply -f -", objects)
        yield kubectl
        print(kubectl("logs traefik"))
    finally:
        kubectl("delete --ignore-not-found -f -", objects)
        kubectl("delete -f -", definitions)


def ask(address: str, host: str) -> str:
    """The pod that answers, or else the status."""
    with closing(HTTPConnection(address, 8000, timeout=scaled(10))) as connection:
        try:
            connection.request("GET", "/", headers={"Host": host})
            response = connection.getresponse()
        except TimeoutError:
            return "no answer"
        return response.read().decode().strip() if response.status == 200 else str(response.status)


def test_a_rolling_restart_behind_traefik_loses_no_request(kubectl: Kubectl):
    kubectl(f"wait --for=condition=Ready pod/traefik --timeout={scaled(120):.0f}s")
    kubectl("rollout status deployment/web")
    address, old = kubectl.field("pod traefik", ".status.podIP"), {*kubectl.names("pods -l app=web")}

    def are_serving(pods: set[str]) -> bool:
        return all({ask(address, host) for _ in range(4)} == pods for host in HOSTS)

    block_until(lambda: are_serving(old))
    kubectl("wait --for=condition=Accepted gatewayclass/traefik")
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
