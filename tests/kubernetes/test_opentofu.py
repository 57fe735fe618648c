"""OpenTofu finds every object as it has written it, also after a change and after the controllers' work."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.core_pb2 import Namespace
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.services_pb2 import Service
from h9s.api.network import cluster_network
from h9s.api.workloads.config_changes import CONFIG_VERSIONS
from h9s.client import Client
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.temporary import temporary_cluster
from tests.conda_forge import conda_forge_program
from tests.waiting import until

pytestmark = pytest.mark.slow

PROVIDER = "registry.terraform.io/hashicorp/kubernetes/3.1.0/linux_amd64"
ADDRESS = "198.51.100.1"


class OpenTofu:
    """Runs `tofu` on a copy of the configuration in `opentofu/`."""

    def __init__(self, folder: Path, kubeconfig: Path) -> None:
        self._program = conda_forge_program("tofu", "1.11", package="opentofu")
        provider = conda_forge_program(
            "terraform-provider-kubernetes_v3.1.0",
            "3.1.0",
            package="terraform-provider-kubernetes",
            directory=f"plugins/{PROVIDER}",
        )
        self._folder = shutil.copytree(Path(__file__).with_name("opentofu"), folder)
        (folder / "plugins" / PROVIDER).mkdir(parents=True)
        shutil.copy(provider, folder / "plugins" / PROVIDER)
        self._environment = {
            "HOME": str(folder),
            "KUBE_CONFIG_PATH": str(kubeconfig),
            "TF_VAR_address": ADDRESS,
        }

    async def __call__(self, arguments: str) -> str:
        """The output of a run that must succeed."""
        return await asyncio.to_thread(self._run, arguments)

    def _run(self, arguments: str) -> str:
        done = subprocess.run(
            [self._program, *arguments.split(), "-no-color", "-input=false"],
            cwd=self._folder,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=scaled(300),
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


async def controllers_have_acted(client: Client) -> bool:
    catalog = await client.get(Deployment, "catalog", "library")
    index = await client.get(StatefulSet, "index", "library")
    for workload in (catalog, index):
        is_seen = workload.status.observed_generation == workload.metadata.generation
        if not is_seen or CONFIG_VERSIONS not in workload.metadata.annotations:
            return False
    return all((await addresses(client)).values())


async def addresses(client: Client) -> dict[str, list[str]]:
    found = {}
    for name in ("asking", "chosen", "search"):
        service = await client.get(Service, name, "library")
        found[name] = [each.ip for each in service.status.load_balancer.ingress]
    return found


async def test_the_plan_is_empty_after_each_apply(tmp_path):
    async with (
        temporary_cluster(tmp_path / "state", workers=1, gateways=True) as running,
        open_client(running.cluster.layout) as client,
    ):
        network = await client.get(ClusterNetwork, cluster_network.NAME)
        network.spec.load_balancer_addresses.append(f"{ADDRESS}-198.51.100.200")
        network.metadata.resource_version = ""
        await client.update(network)
        tofu = OpenTofu(tmp_path / "project", running.cluster.layout.kubeconfig)
        await tofu("init -plugin-dir=plugins")

        assert "12 added, 0 changed, 0 destroyed" in await tofu("apply -auto-approve -var edition=1")
        await until(lambda: controllers_have_acted(client))
        assert "No changes." in await tofu("plan -detailed-exitcode -var edition=1")
        first_addresses = await addresses(client)
        assert first_addresses["asking"] == [ADDRESS]

        assert "0 added, 11 changed, 0 destroyed" in await tofu("apply -auto-approve -var edition=2")
        await until(lambda: controllers_have_acted(client))
        assert "No changes." in await tofu("plan -detailed-exitcode -var edition=2")
        assert await addresses(client) == first_addresses

        assert "12 destroyed" in await tofu("destroy -auto-approve -var edition=2")
        assert "library" not in [each.metadata.name for each in (await client.list(Namespace)).items]
