"""For each module: an apiserver, a gateway, and a howbelet whose containers are processes."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest
import pytest_asyncio

from h9s import pki
from h9s._pb import core_pb2
from tests.integration.apiserver.serving import CA
from tests.integration.gateway.serving import serving_gateway
from tests.integration.gateway.streams.clients import Kubectl
from tests.integration.kubelet.live import living, pod_on_n1
from tests.integration.ports import free_ports
from tests.kubernetes import tools

module_fixture = pytest_asyncio.fixture(scope="module", loop_scope="module")


@module_fixture
async def live(tmp_path_factory):
    async with living("process", tmp_path_factory.mktemp("node")) as live:
        yield live


@module_fixture
async def gateway(live):
    async with serving_gateway(live.cluster) as served:
        yield served


@module_fixture
async def https(gateway):
    async with gateway.https() as made:
        yield made


@pytest.fixture(params=[tools.kubectl, tools.old_kubectl], ids=["websocket", "spdy"])
def kubectl(request, kubeconfig, tmp_path_factory):
    home = tmp_path_factory.getbasetemp() / "kubectl"
    return Kubectl(request.param(), {"KUBECONFIG": str(kubeconfig), "HOME": str(home), "PATH": os.defpath})


@module_fixture
async def ports(live, tmp_path_factory):
    """Runs pod_server.py as the pod `web`. Nothing listens on the port `closed`."""
    ports = dict(zip(("http", "https", "echo", "closed"), free_ports(4), strict=True))
    credential = pki.issue(CA, common_name="web", organization="web", server=True)
    pem = tmp_path_factory.mktemp("web") / "tls.pem"
    pem.write_bytes(credential.certificate + credential.key)
    script = Path(__file__).with_name("pod_server.py")
    command = [sys.executable, *map(str, (script, pem, *ports.values()))]
    container = core_pb2.Container(name="main", image="python", command=command)
    for name, number in ports.items():
        container.ports.add(name=name, container_port=number)
    container.readiness_probe.tcp_socket.port.int_value = ports["echo"]
    container.readiness_probe.period_seconds = 1
    await live.run(pod_on_n1("web", container))
    return ports
