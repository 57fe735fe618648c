"""A dozen volumes on real DRBD: they are created, catch up, fail over and come through a blackout."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import cycle

import pytest

from benchmarks.volumes.records import CLASS_MANIFEST, NAME, claim_manifest, is_whole, mounted_on
from cluster.lab.bare.volume_cluster import VolumeCluster
from cluster.lab.machines import MachineError
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication
from h9s.api.volumes.replication_records import waits_for
from h9s.client.client import Client
from h9s.kubelet.replication import drbd
from tests.lab.volumes.support import FOLDER, ask, deaf, eventually, is_ready

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

COUNT, SIZE_MIB, LATE_MIB = 12, 64, 512


def records(cluster: VolumeCluster) -> list[ReplicatedVolume]:
    """In the order of their claims."""
    found = ask(cluster, lambda client: client.list(ReplicatedVolume)).items
    return sorted(found, key=lambda each: int(each.spec.claim_name.rpartition("-")[2]))


def await_all(
    cluster: VolumeCluster, holds: Callable[[ReplicatedVolume], object], count: int = 0
) -> list[ReplicatedVolume]:
    def ready() -> list[ReplicatedVolume] | None:
        found = records(cluster)
        return found if len(found) >= count and all(map(holds, found)) else None

    return eventually(ready)


def is_safe(record: ReplicatedVolume) -> bool:
    return is_whole(record) and all(map(replication.is_proven, record.status.copies))


def folder(record: ReplicatedVolume) -> str:
    return f"{FOLDER}/mounts/{record.metadata.name}/data"


def write(cluster: VolumeCluster, record: ReplicatedVolume, name: str, mib: int) -> None:
    script = f"head -c {mib}M /dev/urandom >{name}; md5sum {name} >>sums; sync -f ."
    cluster.shell(record.status.primary, f"cd {folder(record)}; {script}")


def assert_intact(cluster: VolumeCluster, found: Iterable[ReplicatedVolume]) -> None:
    for each in found:
        cluster.shell(each.status.primary, f"cd {folder(each)}; [ ! -e sums ] || md5sum -c sums")


def resynced_mib(cluster: VolumeCluster, node: str) -> Counter[int]:
    """By port, since the machine has booted."""
    found = Counter[int]()
    text = cluster.shell(node, "dmesg")
    for port, kib in re.findall(r"drbd(\d+)\b.*Began resync as \w+ \(will sync (\d+) KB", text):
        found[int(port)] += int(kib) >> 10
    return found


def compare(cluster: VolumeCluster, found: Iterable[ReplicatedVolume]) -> None:
    """All at once. The command fails if the copies differ."""
    claims = " ".join(each.spec.claim_name for each in found)
    cluster.shell("h1", f"echo {claims} | xargs -n 1 -P 4 howbectl volume compare")


def place(cluster: VolumeCluster, *nodes: str) -> list[ReplicatedVolume]:
    """Deal the primaries out to these nodes."""
    wanted = dict(zip((each.metadata.name for each in records(cluster)), cycle(nodes)))

    async def ask_for_moves(client: Client) -> None:
        for name, node in wanted.items():
            record = await client.get(ReplicatedVolume, name)
            record.spec.node_name, record.metadata.resource_version = node, ""
            await client.update(record)

    ask(cluster, ask_for_moves)
    return await_all(cluster, lambda each: is_safe(each) and mounted_on(each) == wanted[each.metadata.name])


def set_rate(cluster: VolumeCluster, rate: str) -> None:
    cluster.howbectl("annotate", "--overwrite", "storageclass", NAME, f"{replication.RESYNC_RATE}={rate}")


@pytest.fixture(scope="module")
def dozen(cluster: VolumeCluster) -> None:
    claims = (claim_manifest(number, SIZE_MIB) for number in range(COUNT))
    cluster.howbectl("apply", "-f", "-", text="---\n".join((CLASS_MANIFEST, *claims)))
    cluster.howbectl("patch", "storageclass", NAME, "--type=merge", "-p", '{"allowVolumeExpansion": true}')
    await_all(cluster, is_safe, COUNT)


def test_new_volumes_are_not_copied(cluster, dozen):
    resynced = resynced_mib(cluster, cluster.guests[0])
    assert all(resynced[each.spec.port] < SIZE_MIB // 4 for each in records(cluster))


def test_resyncs_take_turns_and_say_so(cluster, dozen):
    first, second = cluster.guests
    found = records(cluster)[:4]
    set_rate(cluster, "1Mi")
    with deaf(cluster, second, f"ip saddr {cluster.lab.address(first)}"):
        for each, mib in zip(found, (40, 30, 30, 30), strict=True):
            write(cluster, each, "missed", mib)

    def states() -> Counter[str]:
        devices = drbd.parse_devices(cluster.shell(first, "cat /proc/drbd"))
        return Counter(devices[each.spec.port].connection[:4] for each in found)

    eventually(lambda: states() == {"Sync": 1, "Paus": 3})
    eventually(lambda: cluster.howbectl("volume", "ls").count("resync is queued") == 3)
    eventually(lambda: cluster.howbectl("why").count("is waiting for its turn to catch up") == 3)
    set_rate(cluster, "400Mi")
    await_all(cluster, is_safe)
    compare(cluster, found)


def test_a_comparison_makes_way_for_growth(cluster, dozen):
    def is_compared(mib: int) -> bool:
        status = records(cluster)[0].status
        return status.size_bytes == mib << 20 and any(
            each.report.connection == "VerifyS" for each in status.copies
        )

    set_rate(cluster, "1Mi")
    with pytest.raises(MachineError, match="timed out"):
        cluster.howbectl("volume", "compare", f"{NAME}-0", "--timeout=1s")
    eventually(lambda: is_compared(SIZE_MIB))
    cluster.howbectl("apply", "-f", "-", text=claim_manifest(0, 2 * SIZE_MIB))
    eventually(lambda: is_compared(2 * SIZE_MIB))
    set_rate(cluster, "400Mi")
    await_all(cluster, lambda each: not each.status.comparison.requested)
    assert not records(cluster)[0].status.comparison.differing_bytes


def test_all_fail_over_and_a_new_volume_meets_its_peer_late(cluster, dozen):
    first, second = cluster.guests
    place(cluster, first)
    cluster.cut_power(first)
    assert_intact(cluster, await_all(cluster, lambda each: mounted_on(each) == second))

    eventually(lambda: not is_ready(cluster, first))
    cluster.howbectl("apply", "-f", "-", text=claim_manifest(COUNT, LATE_MIB))
    late = await_all(cluster, mounted_on, COUNT + 1)[-1]
    write(cluster, late, "alone", 8)
    cluster.howbectl("apply", "-f", "-", text=claim_manifest(COUNT, LATE_MIB + 32))
    eventually(lambda: records(cluster)[-1].status.size_bytes > late.status.size_bytes)
    write(cluster, late, "grown", 8)
    cluster.cut_power(second)
    cluster.power_on(second)
    eventually(lambda: late.metadata.name in cluster.shell(second, "cat /proc/mounts"))
    write(cluster, late, "rebooted", 8)

    cluster.power_on(first)
    found = await_all(cluster, is_safe)
    assert 24 <= resynced_mib(cluster, first)[late.spec.port] < LATE_MIB // 3
    assert_intact(cluster, found)
    compare(cluster, (late, *found[:2]))


def test_one_command_starts_all_volumes_after_a_blackout(cluster, dozen):
    lost, survivor = cluster.guests
    found = place(cluster, lost, survivor)
    for each in found[:2]:
        write(cluster, each, "last", 1)
    # Or one of the two would take over in the moment between the cuts.
    cluster.shell("h1", "systemctl stop h9s")
    for name in cluster.guests:
        cluster.cut_power(name)
    cluster.shell("h1", "systemctl start h9s")
    cluster.power_on(survivor)

    command = f"howbectl volume promote --lost-node {lost}"
    await_all(cluster, lambda each: waits_for(each, lost, [survivor]))
    assert f"{len(found)} replicated volumes cannot start" in cluster.howbectl("why", "node", lost)
    said = cluster.howbectl(*command.split()[1:], "--yes")
    assert said.count(f"promoted on {survivor}") == len(found)
    found = await_all(cluster, lambda each: mounted_on(each) == survivor)
    for each in found[:2]:
        assert "last: OK" in cluster.shell(survivor, f"cd {folder(each)}; md5sum -c sums")
