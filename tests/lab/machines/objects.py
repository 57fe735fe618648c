"""Creates pods and waits for objects with the howbectl of a bare host."""

from __future__ import annotations

import json
from typing import Any

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.volume_cluster import TIMEOUT
from h9s._pb import core_pb2
from h9s.client.client import Client
from tests.e2e.support import until
from tests.waiting import TIMEOUT_SECONDS


def wait_for(lab: BareLaboratory, host: str, goal: str, *words: str) -> None:
    """Wait until objects are as `wait --for` says. `words`: the objects, and further options."""
    # The command itself says best what was still missing.
    limit = f"--timeout={TIMEOUT_SECONDS:.0f}s"
    lab.run(host, "howbectl", "wait", f"--for={goal}", *words, limit, timeout=2 * TIMEOUT_SECONDS)


def howbectl(lab: BareLaboratory, *words: str, text: str = "") -> str:
    return lab.run("h1", "howbectl", *words, text=text, timeout=TIMEOUT)


def create_pod(
    lab: BareLaboratory,
    name: str,
    node: str,
    script: str,
    *,
    limits: dict[str, str] | None = None,
    nfs: str = "",
) -> None:
    """One that runs a script once. `nfs`: a directory of g1, for /files."""
    container: dict[str, Any] = {"name": "main", "image": "busybox", "imagePullPolicy": "Never"}
    container |= {"command": ["sh", "-c", script], "resources": {"limits": limits or {}}}
    spec: dict[str, Any] = {"nodeName": node, "restartPolicy": "Never", "terminationGracePeriodSeconds": 1}
    if nfs:
        container["volumeMounts"] = [{"name": "files", "mountPath": "/files"}]
        spec["volumes"] = [{"name": "files", "nfs": {"server": lab.address("g1"), "path": nfs}}]
    metadata = {"name": name, "labels": {"app": name}}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": {**spec, "containers": [container]},
    }
    howbectl(lab, "apply", "-f", "-", text=json.dumps(pod))


async def end_of(client: Client, name: str) -> tuple[int, str]:
    """Wait until a pod has ended; return the exit code of its container, and the reason."""

    async def missing() -> str:
        phase = (await client.get(core_pb2.Pod, name, "default")).status.phase
        return "" if phase in ("Succeeded", "Failed") else f"an end, not {phase}"

    await until(missing, f"the pod {name}", timeout=TIMEOUT, interval=0.5)
    (status,) = (await client.get(core_pb2.Pod, name, "default")).status.container_statuses
    return status.state.terminated.exit_code, status.state.terminated.reason
