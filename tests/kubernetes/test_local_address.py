"""The ways to the gateways of a local cluster: the kubeconfig's address, and the Service for pods."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest

from cluster.images.published import own_name
from cluster.slowness import scaled
from h9s.config import ClientConfig
from h9s.local_cluster.manager import LocalCluster
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from tests.e2e.support import Howbectl
from tests.kubernetes.faults import Faults
from tests.kubernetes.tools import kubectl
from tests.waiting import TIMEOUT_SECONDS

#: Prints what the API answers at each of its names, which its certificate must have. Takes a time-out.
ASK = """
import os, ssl, sys, urllib.request
tls = ssl.create_default_context(cadata=os.environ["CA"])
for host in os.environ["KUBERNETES_SERVICE_HOST"], "kubernetes.default.svc":
    url = f"https://{host}:{os.environ['KUBERNETES_SERVICE_PORT']}/readyz"
    print(urllib.request.urlopen(url, context=tls, timeout=float(sys.argv[1])).read().decode())
"""


def run(kubeconfig: Path, *words: str) -> str:
    command = [str(kubectl()), f"--kubeconfig={kubeconfig}", f"--cache-dir={kubeconfig.parent}/cache", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_kubectl_works_with_one_gateway_dead_and_one_frozen(
    cluster: LocalCluster, faults: Faults, tmp_path: Path
):
    printed = tmp_path / "config"
    printed.write_text(asyncio.run(Howbectl(cluster).ok("kubeconfig")))
    assert f"server: https://{cluster.layout.local_api_address}\n" in printed.read_text()
    faults.kill_gateway("g1")
    faults.freeze("g2")
    for _ in range(6):
        assert run(printed, "get", "nodes", "n1", "n2", "-o", "name").split() == ["node/n1", "node/n2"]


def test_the_context_is_still_known_after_kubectl_has_rewritten_the_file(
    cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    file = tmp_path / "config"
    monkeypatch.setenv("KUBECONFIG", str(file))
    run(file, "config", "set-context", "work", "--cluster=work")
    context = UserContext(tmp_path / "state")
    context.add(ClientConfig.load(cluster.layout.admin_config), cluster.layout.local_api_address, name="h9s")
    run(file, "config", "rename-context", "h9s", "mine")
    assert run(file, "get", "node", "n1", "-o", "name") == "node/n1\n"
    context.remove()
    assert run(file, "config", "get-contexts", "-o", "name") == "work\n"
    assert "h9s" not in file.read_text()


async def test_pods_reach_the_gateways(cluster: LocalCluster, namespace: str):
    howbectl = Howbectl(cluster)
    ca = ClientConfig.load(cluster.layout.admin_config).ca.decode()
    options = [
        f"--image={own_name('python')}",
        "--image-pull-policy=Never",
        "--restart=Never",
        f"--env=CA={ca}",
        "--command",
    ]
    await howbectl.ok("run", "asker", "-n", namespace, *options, "--", "python3", "-c", ASK, str(scaled(30)))
    await howbectl.wait_for(
        "jsonpath={.status.containerStatuses[0].state.terminated.reason}", "pod/asker", "-n", namespace
    )
    assert await howbectl.ok("logs", "asker", "-n", namespace) == "ok\nok\n"
