"""A loaded image runs on every host without a registry. A host that was away gets what was loaded meanwhile,
and drops what was removed."""

from __future__ import annotations

import asyncio
import gzip
import json
import platform
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api.workloads.pods import is_ready
from h9s.kubelet.docker import pause_image
from tests.builders.images import Image, docker_archive, oci_files, tar
from tests.e2e.support import until
from tests.lab.outage import Outage

NAMESPACE = "loaded"
#: No registry has such a name.
SHOP, OLD = "loaded.invalid/shop:latest", "loaded.invalid/old:1"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
ONE = Image([SHOP], [pause_image.archive(ARCHITECTURE), tar({"version": b"1"})], ARCHITECTURE, ["/pause"])
TWO = replace(ONE, layers=[ONE.layers[0], tar({"version": b"2"})])


async def _load(outage: Outage, archive: bytes) -> str:
    path = outage.lab.layout.state_dir / "loaded.tar"
    await asyncio.to_thread(path.write_bytes, archive)
    return await outage.howbectl.ok("image", "load", str(path))


async def _runs(outage: Outage, name: str, host: str, image: Image) -> None:
    spec = {
        "nodeName": host,
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "shop", "image": SHOP}],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    await outage.howbectl.ok("apply", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(pod))

    async def missing() -> str:
        found = await outage.client.get(core_pb2.Pod, name, NAMESPACE)
        is_right = is_ready(found) and found.status.container_statuses[0].image_id.endswith(image.id)
        return "" if is_right else str(found.status)

    await until(missing, f"pod {name} to run")


async def _has(outage: Outage, host: str, *names: str) -> None:
    async def missing() -> str:
        words = ("docker", "images", "--format={{.Repository}}:{{.Tag}}", "loaded.invalid/*")
        found = (await asyncio.to_thread(outage.lab.run, host, *words)).split()
        return "" if found == [*names] else f"it has {found}"

    await until(missing, f"{host} to have {names}", interval=0.5)


async def scenario(outage: Outage) -> None:
    howbectl, far = outage.howbectl, outage.survivors[-1]
    await howbectl.ok("create", "namespace", NAMESPACE)
    loaded = await _load(outage, docker_archive(replace(ONE, names=[SHOP, OLD])))
    assert loaded == f"{OLD} loaded on 4 nodes\n{SHOP} loaded on 4 nodes\n"
    await _runs(outage, "first", far, ONE)

    await outage.lost()
    oci = gzip.compress(tar(oci_files({"io.containerd.image.name": SHOP}, TWO)))
    assert await _load(outage, oci) == f"{SHOP} loaded on 3 nodes\n"
    await howbectl.ok("image", "rm", OLD)
    await _has(outage, far, SHOP)

    await outage.over()
    await _runs(outage, "second", outage.victim, TWO)
    await _has(outage, outage.victim, SHOP)
    await howbectl.ok("image", "rm", "--force", SHOP)
    await _has(outage, outage.victim)
    await howbectl.ok("delete", "namespace", NAMESPACE, "--wait=false")
