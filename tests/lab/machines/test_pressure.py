"""Pods that take all memory, disk or pids of a server: each goes, and nothing else does."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from cluster.lab.bare.four_machines import open_client
from cluster.lab.bare.laboratory import BareLaboratory
from tests.lab.machines.objects import wait_for
from tests.lab.machines.support import installed_laboratory
from tests.waiting import TIMEOUT_SECONDS

#: Has more memory than `cat`, so the kernel would prefer it; and its shell ends if it cannot fork.
BYSTANDER = "dd if=/dev/zero bs=4M count=1 | sleep 999 & while echo >/memory/file; do sleep 0.2; done"
SLOW_HEAP = "while :; do dd if=/dev/zero bs=20M count=1 | sleep 999 & sleep 0.1; done"
FORKS = "(while :; do sleep 999 & done); exec sleep 999"


@pytest.fixture(scope="module")
def lab() -> Iterator[BareLaboratory]:
    with installed_laboratory(hosts=1, disks={"h1": 3072}) as lab:
        lab.limit("h1", memory_mib=1200, processes=1600)
        lab.run("h1", "h9s", "server", "--install", timeout=TIMEOUT_SECONDS)
        start(lab, "bystander", BYSTANDER)
        wait_for(lab, "h1", "condition=Ready", "pod/bystander")
        yield lab


def start(lab: BareLaboratory, name: str, script: str, **container: Any) -> None:
    """It tolerates the pressure that the hog before it has left."""
    spec = {
        "restartPolicy": "Never",
        "tolerations": [{"operator": "Exists"}],
        "volumes": [{"name": "memory", "emptyDir": {"medium": "Memory"}}, {"name": "disk", "emptyDir": {}}],
        "containers": [
            {
                "name": "main",
                "image": "busybox:latest",
                "imagePullPolicy": "Never",
                "command": ["sh", "-c", script],
                "volumeMounts": [{"name": each, "mountPath": f"/{each}"} for each in ("memory", "disk")],
                **container,
            }
        ],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    lab.run("h1", "howbectl", "apply", "-f", "-", text=json.dumps(pod))


def get(lab: BareLaboratory, *words: str) -> Any:
    return json.loads(lab.run("h1", "howbectl", "get", *words, "-o", "json"))


async def untouched(lab: BareLaboratory) -> object:
    """What changes if anything but the hog suffers."""
    async with open_client(lab) as client:
        term = (await client.cluster_status()).term
    supervisor = lab.run("h1", "systemctl", "show", "--property=MainPID", "--value", "h9s").strip()
    components = lab.run("h1", "cat", f"/proc/{supervisor}/task/{supervisor}/children").split()
    status = get(lab, "pod", "bystander")["status"]
    assert (status["phase"], len(components) > 5) == ("Running", True)
    return term, supervisor, components, status


def end_of(lab: BareLaboratory, name: str) -> Any:
    wait_for(lab, "h1", "jsonpath={.status.phase}=Failed", f"pod/{name}")
    return get(lab, "pod", name)["status"]


@pytest.mark.parametrize(
    ("name", "script", "signal", "taint"),
    [
        ("heap", SLOW_HEAP, "memory.available", "memory-pressure"),
        ("tmpfs", "cat /dev/zero >/memory/file; sleep 999", "memory.available", "memory-pressure"),
        ("layer", "cat /dev/zero >/file; sleep 999", "nodefs.available", "disk-pressure"),
        ("forks", FORKS, "pid.available", "pid-pressure"),
    ],
    ids=["heap", "tmpfs", "layer", "forks"],
)
async def test_a_hog_is_evicted(lab, name, script, signal, taint):
    before = await untouched(lab)
    start(lab, name, script)
    status = end_of(lab, name)
    assert status["reason"] == "Evicted"
    assert f"{signal} was " in status["message"]
    assert f"node.kubernetes.io/{taint}" in [each["key"] for each in get(lab, "node", "h1")["spec"]["taints"]]
    assert await untouched(lab) == before


async def test_a_hog_that_outruns_eviction_meets_the_limit_of_all_pods(lab):
    before = await untouched(lab)
    start(lab, "sudden", "exec dd if=/dev/zero of=/dev/null bs=2000M")
    status = end_of(lab, "sudden")
    assert status["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 137
    assert await untouched(lab) == before
    limit = lab.run(
        "h1", "sh", "-c", "cd /sys/fs/cgroup; cat h9spods*/memory.max memory/h9spods*/*y.limit_in_* || :"
    )
    assert int(limit) == (1200 - 640 - 8) << 20


async def test_a_pod_goes_for_its_own_limit_but_not_for_the_files_of_others(lab):
    before = await untouched(lab)
    lab.run("h1", "sh", "-c", "fallocate -l $(($(df -m --output=avail / | tail -1) - 400))M /root/file")
    limits = {"limits": {"ephemeral-storage": "1Mi"}}
    start(lab, "limited", "head -c 2000000 /dev/zero >/disk/file; sleep 999", resources=limits)
    assert "more than its limit of 1Mi" in end_of(lab, "limited")["message"]
    assert await untouched(lab) == before
