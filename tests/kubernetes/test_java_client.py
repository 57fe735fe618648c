"""Java's client fabric8, as Spark ships it, signs in with the kubeconfigs that h9s writes."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s._pb.config_pb2 import ConfigMap
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.temporary import temporary_cluster
from tests.e2e.support import Howbectl
from tests.kubernetes import tools
from tests.waiting import TIMEOUT_SECONDS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        not shutil.which("javac"), reason="needs a JDK 17 or later: apt-get install default-jdk"
    ),
]


def create_config_map(name: str, kubeconfig: Path) -> str:
    """The uid of the ConfigMap."""
    source = Path(__file__).parent / "libraries/WithFabric8.java"
    milliseconds = str(round(TIMEOUT_SECONDS * 1000))
    limits = {"KUBERNETES_CONNECTION_TIMEOUT": milliseconds, "KUBERNETES_REQUEST_TIMEOUT": milliseconds}
    done = subprocess.run(
        [
            str(shutil.which("java")),
            "-XX:TieredStopAtLevel=1",
            "-cp",
            f"{tools.spark_jars()}/*",
            source,
            name,
        ],
        env={"HOME": str(kubeconfig.parent), "KUBECONFIG": str(kubeconfig), **limits},
        capture_output=True,
        text=True,
        timeout=scaled(300),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.split()[-1]


async def test_it_can_use_the_printed_and_the_stored_kubeconfig(tmp_path):
    async with (
        temporary_cluster(tmp_path / "state", workers=1, gateways=True) as running,
        open_client(running.cluster.layout) as client,
    ):
        printed = tmp_path / "printed"
        printed.write_text(await Howbectl(running.cluster).ok("kubeconfig"))
        for name, kubeconfig in (("printed", printed), ("stored", running.cluster.layout.kubeconfig)):
            uid = await asyncio.to_thread(create_config_map, name, kubeconfig)
            assert (await client.get(ConfigMap, name, "default")).metadata.uid == uid
