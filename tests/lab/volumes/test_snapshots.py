"""Moves, snapshots, copies, backups and stacks with replicated volumes, on real DRBD."""

from __future__ import annotations

import asyncio
import gzip
import json
from functools import partial

import pytest

from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster
from tests.lab.volumes.snapshots import MANIFEST, await_output
from tests.lab.volumes.support import WAIT_LIMIT, Howbectl
from tests.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

COMPOSE = """
x-service: &service {image: busybox, pull_policy: never, command: sleep 1d, stop_grace_period: 1s}
services:
  db: {<<: *service, volumes: ["shared:/home", "./files:/files"]}
  other: {<<: *service, volumes: ["shared:/home"]}
volumes: {shared: }
"""


def nodes_of_pods(howbectl: Howbectl) -> set[str]:
    return {pod["spec"].get("nodeName", "") for pod in json.loads(howbectl("get pods -o json"))["items"]}


def await_two_copies(howbectl: Howbectl) -> None:
    howbectl("wait pvc --all --for condition=Replicated", WAIT_LIMIT)


def test_a_volume_moves_between_classes_and_nodes_with_every_write(
    cluster: VolumeCluster, howbectl: Howbectl
):
    apply = partial(howbectl, "apply -f -", text=MANIFEST % "local-path")
    apply()
    await_output(cluster, "yes | head -c 35000000 >/data/large; cat /data/log", "start")
    steps = [("replicated", "g1"), ("replicated", "g2"), ("local-path", "g1")]
    for count, (name, node) in enumerate(steps, 1):
        howbectl(f"volume move data --class {name} --node {node}")
        await_output(cluster, "wc -c </data/large; cat /data/log", "35000000 start" + " stop start" * count)
        assert "configured" not in apply()
        assert name in howbectl("get pvc data").split()
        assert nodes_of_pods(howbectl) == {node}
    assert "Replicated" not in howbectl("get pvc data -o jsonpath={.status}")


def test_a_volume_that_is_more_than_half_full_is_restored_and_copied(
    cluster: VolumeCluster, howbectl: Howbectl
):
    howbectl("apply -f -", text=MANIFEST % "replicated")
    await_output(cluster, "yes | head -c 18000000 >/data/large; cat /data/log", "start")
    howbectl("volume snapshot data s")
    for options in ("", "--node g2"):
        howbectl("exec db-0 -- rm /data/log")
        howbectl(f"volume restore s {options}")
        await_output(cluster, "wc -c </data/large; cat /data/log", "18000000 start start")
    assert nodes_of_pods(howbectl) == {"g2"}
    howbectl("volume copy data second")
    await_two_copies(howbectl)
    howbectl("volume pull second /tmp/moves")
    assert cluster.shell(SERVER, "cat /tmp/moves/log").split() == ["start", "start"]

    howbectl("annotate pvc second h9s.io/auto-grow=true")
    cluster.shell(SERVER, "yes | head -c 40000000 >/tmp/moves/large")
    howbectl("volume push second /tmp/moves")

    cluster.shell(SERVER, "rm /tmp/moves/large; echo pushed >/tmp/moves/log")
    howbectl("volume push --replace data /tmp/moves")
    await_output(cluster, "ls -A /data; cat /data/log", "log pushed start")


def test_the_services_of_a_stack_fail_over_together(cluster: VolumeCluster, howbectl: Howbectl):
    default = "annotate --overwrite storageclass {} storageclass.kubernetes.io/is-default-class={}".format
    cluster.shell(
        SERVER, "mkdir -p /tmp/moves/files; cd /tmp/moves; echo a >files/a; cat >c.yaml", text=COMPOSE
    )
    howbectl(default("replicated", "true"))
    howbectl(default("local-path", "false"))
    try:
        howbectl("stack deploy -c /tmp/moves/c.yaml moves")
    finally:
        howbectl(default("replicated", "false"))
        howbectl(default("local-path", "true"))
    await_two_copies(howbectl)
    howbectl("exec deploy/other -- sh -c", "echo b >/home/b; sync")
    (first,) = nodes_of_pods(howbectl)
    cluster.lab.cut(first)
    try:
        block_until(lambda: nodes_of_pods(howbectl) == set(cluster.guests) - {first})
        await_output(cluster, "cat /files/a /home/b", "a b", "deploy/db")
    finally:
        cluster.lab.mend(first)
    await_two_copies(howbectl)


@pytest.mark.usefixtures("rest_target")
def test_a_backup_of_a_larger_replicated_volume_reads_and_writes_no_more(cluster, howbectl):
    """So the time for which its pod is frozen does not grow with its size. Both volumes are nearly empty."""

    def sectors_moved() -> int:
        count = "cat /sys/block/loop*/stat | awk '{n += $3 + $7} END {print n}'"
        return sum(int(cluster.shell(name, count)) for name in cluster.guests)

    def back_up(backup: str) -> tuple[int, float]:
        howbectl("exec db-0 -- sh -c", "head -c 10000000 /dev/urandom >/data/large; sync")
        before = sectors_moved()
        howbectl(f"backup create {backup}")
        (part,) = json.loads(howbectl(f"get clusterbackup {backup} -o json"))["status"]["parts"]
        return sectors_moved() - before, int(part["frozenMilliseconds"]) / 1000

    sectors = {}
    for size in (1, 10):
        howbectl("apply -f -", text=(MANIFEST % "replicated").replace("32Mi", f"{size}G"))
        await_output(cluster, f"set -- $(df -m /data | tail -n 1); echo $(($2 > {size * 850}))", "1")
        await_two_copies(howbectl)
        sectors[size], frozen = zip(*(back_up(f"size-{size}-{number}") for number in range(3)), strict=True)
        print(f"{size} GB: {sectors[size]} sectors, frozen for {frozen} s")
        assert min(frozen) > 0
    assert 0 < min(sectors[10]) < 2 * min(sectors[1])


@pytest.mark.usefixtures("rest_target")
def test_a_claim_that_requests_more_than_fits_is_restored_and_measured(cluster, howbectl):
    async def metrics_of(node: str) -> str:
        async with cluster.open_client() as client:
            return gzip.decompress((await client.inspect_node(node, path="metrics")).gzipped_body).decode()

    def is_measured() -> bool:
        (node,) = nodes_of_pods(howbectl)
        return 'persistentvolumeclaim="data"' in asyncio.run(metrics_of(node))

    howbectl("apply -f -", text=MANIFEST % "replicated")
    await_output(cluster, "echo kept >/data/file; cat /data/file", "kept")
    await_two_copies(howbectl)
    howbectl("patch pvc data -p", "spec: {resources: {requests: {storage: 500Gi}}}")
    block_until(
        lambda: "lower the request" in cluster.shell(SERVER, "howbectl why -n moves pvc/data || true")
    )
    howbectl("volume snapshot data greedy")
    howbectl("backup create greedy")
    block_until(is_measured)
    for damage, restore in (
        ("exec db-0 -- rm /data/file", "volume restore greedy"),
        ("exec db-0 -- rm /data/file", "backup restore greedy --replace --yes"),
        ("delete statefulset/db pvc/data", "backup restore greedy --replace --yes"),
    ):
        howbectl(damage)
        howbectl(restore)
        await_output(cluster, "cat /data/file", "kept")
        await_two_copies(howbectl)
        block_until(is_measured)
        assert howbectl("get pvc data -o jsonpath={.status.capacity.storage}").strip() == "32Mi"
    howbectl("patch pvc data -p", "spec: {resources: {requests: {storage: 64Mi}}}")
    howbectl("wait pvc/data --for jsonpath={.status.capacity.storage}=64Mi", WAIT_LIMIT)
