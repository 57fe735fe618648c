"""What collectors read on a node, before and after it loses power: links to logs, and usage."""

from __future__ import annotations

import gzip
import json
from functools import partial
from pathlib import Path

from h9s.api.manifests.codec import load_manifests
from tests.e2e.support import until
from tests.lab.outage import Outage
from tests.lab.support import run
from tests.scrapes import Scrape

NAMESPACE = "collected"
POD = """\
apiVersion: v1
kind: Pod
metadata: {{name: on-{host}, namespace: collected}}
spec:
  nodeName: {host}
  terminationGracePeriodSeconds: 0
  containers:
  - name: app
    image: "h9s-hello:1"
    command: [sh, -c, "echo collected; exec sleep 3600"]
    resources: {{limits: {{cpu: 200m, memory: 64Mi}}}}
"""


async def _links(outage: Outage, host: str) -> list[str]:
    folder = outage.lab.machine(host).path("/var/log/containers")
    return (
        [link.name for link in folder.iterdir() if f"_{NAMESPACE}_" in link.name] if folder.exists() else []
    )


async def _missing_log(outage: Outage, host: str) -> str:
    names = await _links(outage, host)
    if not names:
        return "a link"
    [name] = names
    assert name.startswith(f"on-{host}_{NAMESPACE}_app-")
    text = await run(outage.lab.command(host, ["cat", f"/var/log/containers/{name}"]))
    return "" if text and json.loads(text)["log"] == "collected\n" else "the line"


async def _left_links(outage: Outage, host: str) -> str:
    return ", ".join(await _links(outage, host))


async def _scrape(outage: Outage, host: str, path: str) -> Scrape:
    return Scrape(gzip.decompress((await outage.client.inspect_node(host, path=path)).gzipped_body))


async def _missing_states(outage: Outage) -> str:
    """Empty when exactly one machine that runs has the pod of h1."""
    found = []
    for host in outage.survivors:
        found += (await _scrape(outage, host, "metrics/state")).values("kube_pod_info", pod="on-h1")
    return "" if found == [1] else f"one series, not {found}"


async def scenario(outage: Outage) -> None:
    howbectl, hosts = outage.howbectl, ("h1", outage.victim)
    await howbectl.ok("create", "namespace", NAMESPACE)
    try:
        for host in hosts:
            await outage.client.create(load_manifests(POD.format(host=host))[0])
        for host in hosts:
            await until(partial(_missing_log, outage, host), f"the log on {host}")
        assert not list(Path("/var/log/containers").glob(f"*_{NAMESPACE}_*"))
        usage = await _scrape(outage, "h1", "metrics/cadvisor")
        assert usage.values("container_spec_memory_limit_bytes", pod="on-h1", container="app") == [64 << 20]
        assert usage.values("container_spec_cpu_quota", pod="on-h1") == [20_000]
        assert usage.values("container_network_receive_bytes_total", pod="on-h1", interface="eth0")
        await outage.lost()
        await until(partial(_missing_states, outage), "the states of objects")
        await outage.over()
    finally:
        await howbectl.ok("delete", "namespace", NAMESPACE, "--wait=false")
    for host in hosts:
        await until(partial(_left_links, outage, host), f"the links on {host} to go")
