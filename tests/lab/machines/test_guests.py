"""What only a kernel of its own can show: a server, and two guests as its workers."""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.bare.four_machines import open_client
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.volume_cluster import TIMEOUT
from cluster.lab.settings import GUEST_MEMORY_MIB
from h9s._pb import core_pb2
from h9s.client.client import Client
from tests.e2e.support import await_ready_pods, until
from tests.lab.machines.objects import create_pod, end_of, howbectl
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.lab.machines.traffic import Callers

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

GUESTS = ("g1", "g2")
MIB = 1 << 20
#: Pod traffic that travels by a direct route or through VXLAN is lost.
DROP_CLEAR_TEXT = """
table ip test {
  chain leave {
    type filter hook postrouting priority 0
    oif eth0 ip daddr 10.244.0.0/16 drop
    oif eth0 udp dport 8472 drop
  }
}
"""


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    begin, failed = time.monotonic(), request.session.testsfailed
    with installed_laboratory(hosts=1, guests=len(GUESTS), qemu=request.config.getoption("qemu")) as lab:
        print(f"the guests run after {time.monotonic() - begin:.0f} s")
        said = lab.run("h1", "h9s", "server", "--install", timeout=TIMEOUT)
        _, agent = (line.strip() for line in said.splitlines() if line.startswith("  echo "))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: lab.run(name, "sh", "-c", agent, timeout=2 * TIMEOUT), GUESTS))
        print(f"they are workers after {time.monotonic() - begin:.0f} s")
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


@pytest.fixture
async def client(cluster: BareLaboratory) -> AsyncIterator[Client]:
    async with open_client(cluster) as made:
        yield made


async def test_limits_act_and_usage_is_measured_with_control_groups_v2(
    cluster: BareLaboratory, client: Client
):
    script = "dd if=/dev/zero of=/dev/shm/held bs=1M count=20; while :; do :; done"
    create_pod(cluster, "busy", "g1", script, limits={"cpu": "100m", "memory": "64Mi"})
    await await_ready_pods(client, "app=busy", 1, timeout=TIMEOUT)
    limits = howbectl(
        cluster, "exec", "busy", "--", "cat", "/sys/fs/cgroup/cpu.max", "/sys/fs/cgroup/memory.max"
    )
    assert limits.split() == ["10000", "100000", str(64 * MIB)]

    async def missing() -> str:
        top = "howbectl top pod busy 2>&1 || true"
        said = await asyncio.to_thread(cluster.run, "h1", "sh", "-c", top)
        found = re.search(r"^busy +(\d+)m +(\d+)Mi", said, re.MULTILINE)
        return "" if found and 50 <= int(found[1]) <= 120 and 20 <= int(found[2]) < 40 else said

    await until(missing, "a tenth of a processor and 20 MiB", timeout=TIMEOUT, interval=2)
    howbectl(cluster, "delete", "pod", "busy")


async def test_only_a_container_that_the_kernel_ends_is_oom_killed(cluster: BareLaboratory, client: Client):
    limits = {"memory": "32Mi"}
    hog = "dd if=/dev/zero of=/dev/null bs=100M count=1"
    create_pod(cluster, "hog", "g1", f"exec {hog}", limits=limits)
    create_pod(cluster, "parent", "g2", f"{hog}; echo the child ended with $?; sleep 5", limits=limits)
    assert await end_of(client, "hog") == (137, "OOMKilled")
    assert await end_of(client, "parent") == (0, "Completed")
    assert "the child ended with 137" in howbectl(cluster, "logs", "parent")
    for name in GUESTS:
        assert "Memory cgroup out of memory: Killed process" in cluster.run(name, "dmesg")


async def test_pod_traffic_goes_through_the_kernels_wireguard(cluster: BareLaboratory, client: Client):
    callers = await Callers.start(cluster, client, timeout=TIMEOUT)
    await callers.await_all_paths(timeout=TIMEOUT)
    patch = json.dumps({"spec": {"transport": "wireguard"}})
    howbectl(cluster, "patch", "clusternetwork", "cluster", "--type=merge", "-p", patch)

    async def missing() -> str:
        """A device of wireguard-go would have the type tun."""
        for name, other in (GUESTS, GUESTS[::-1]):
            script = 'ip route get "$0"; ip -brief link show type wireguard'
            said = await asyncio.to_thread(
                cluster.run, name, "sh", "-c", script, callers.pods[other].status.pod_ip
            )
            route = re.search(r" dev (\S+)", said)
            if route is None or not re.search(f"^{route[1]} ", said, re.MULTILINE):
                return f"on {name}: {said}"
        return ""

    await until(missing, "routes through WireGuard", timeout=TIMEOUT, interval=2)
    for name in GUESTS:
        cluster.run(name, "nft", "-f", "-", text=DROP_CLEAR_TEXT)
    await callers.await_all_paths(timeout=TIMEOUT)


def components(lab: BareLaboratory, name: str) -> dict[str, int]:
    """The processes of h9s on a host."""
    status = json.loads(lab.run(name, "cat", "/run/h9s/supervisor.json"))
    return {one["name"]: one["pid"] for one in status["components"]}


async def test_a_pod_that_takes_all_memory_ends_alone(cluster: BareLaboratory, client: Client):
    """Stands last here, because the node may keep its taint for a while."""
    before = components(cluster, "g2")
    scores = cluster.run("g2", "cat", *(f"/proc/{pid}/oom_score_adj" for pid in before.values())).split()
    assert max(map(int, scores)) < 0
    create_pod(cluster, "modest", "g2", "sleep 3600", limits={"memory": "32Mi"})
    await await_ready_pods(client, "app=modest", 1, timeout=TIMEOUT)
    create_pod(
        cluster, "greedy", "g2", f"exec dd if=/dev/zero of=/dev/null bs={GUEST_MEMORY_MIB - 200}M count=1000"
    )
    _, reason = await end_of(client, "greedy")
    assert (
        reason == "OOMKilled"
        or (await client.get(core_pb2.Pod, "greedy", "default")).status.reason == "Evicted"
    )
    assert howbectl(cluster, "exec", "modest", "--", "echo", "alive") == "alive\n"
    assert components(cluster, "g2") == before
