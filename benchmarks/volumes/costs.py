"""What replicated volumes cost while nothing fails: speed, memory and processor time."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import tempfile
from collections import defaultdict
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from benchmarks.report import Result, at_least_times, at_most, compare
from benchmarks.volumes.by_hand import DEVICE, Options, Side, begin, resource_by_hand
from benchmarks.volumes.records import NAME, applied, await_objects, claim_manifest, is_whole
from cluster.lab.bare.postgres import postgres_manifest
from cluster.lab.bare.volume_cluster import TIMEOUT, VolumeCluster
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.clock import SystemClock
from h9s.errors import H9sError
from h9s.kubelet.replication import block_devices, files
from h9s.kubelet.replication.drbd import run
from h9s.kubelet.replication.initialization import BUSY_WRITES, Initializer

_SIZE_MIB = 128
_LOCAL, _BY_HAND = "a plain folder", "DRBD by hand"
#: The operands of dd; how much that is, and the unit; what the aim refers to, and its factor.
_LOADS = {
    "sequential writes": (
        "if=/dev/zero of={} bs=1M count=32 oflag=direct conv=notrunc,fsync",
        32,
        "MiB/s",
        _BY_HAND,
        0.95,
    ),
    "synced writes of 4 KiB": (
        "if=/dev/zero of={} bs=4k count=100 oflag=direct,dsync conv=notrunc",
        100,
        "/s",
        _BY_HAND,
        0.95,
    ),
    "sequential reads": ("if={} of=/dev/null bs=1M count=32 iflag=direct", 32, "MiB/s", _LOCAL, 0.9),
    "reads of 4 KiB": ("if={} of=/dev/null bs=4k count=500 iflag=direct", 500, "/s", _LOCAL, 0.9),
}
#: The options of fio.
_WRITES = {
    "a log of synced 8 KiB writes": "--rw=write --bs=8k --size=16M --fdatasync=1",
    "scattered 8 KiB writes, then one sync": "--rw=randwrite --bs=8k --size=400M --io_size=40M",
}
_NEW, _INITIALIZED = "a new copy", "an initialized copy"
_WRITE_ROUNDS, _WRITE_COPY_BYTES, _WRITE_FACTOR = 3, 3 << 30, 2.0
_PGBENCH = "/usr/lib/postgresql/*/bin/pgbench -U postgres"
#: Prints the time; the howbelet's processor time, with that of its present and past children; the proxy's;
#: the howbelet's memory; and the kernel's. DRBD's pages have no counter, so that is what free memory, caches
#: and processes leave.
_USAGE = """
cd /proc; own=$(pgrep -ox howbelet); all="$own $(cat $own/task/*/children)"
cut -d' ' -f1 uptime
awk '{n += $14 + $15 + $16 + $17} END {print n / 100}' $(printf '%s/stat ' $all)
awk '{print ($14 + $15) / 100}' $(pgrep -ox proxy)/stat
awk '/^Pss:/ {n += $2} END {print n / 1024}' $(printf '%s/smaps_rollup ' $all)
awk '/^MemTotal:/ {n += $2} /^(MemFree|Active|Inactive|Unevictable|SReclaimable):/ {n -= $2}
  /^ *count:/ {n -= 4 * $2} END {print n / 1024}' meminfo zoneinfo
"""


class _Cost(NamedTuple):
    percent: float
    proxy_percent: float
    memory_mib: float
    kernel_mib: float


async def measure_writes() -> list[Result]:
    """What the layers below DRBD cost, at this machine's full speed: the times of fio beside those in a plain
    folder. The copies are set up by the howbelet's own code, but lack the device mapper, which only passes
    requests on. Raises H9sError, OSError."""
    if shutil.which("fio") is None:
        raise H9sError("the part `writes` needs fio: apt-get install fio")
    clock, results = SystemClock(), list[Result]()
    async with AsyncExitStack() as cleanup:
        root = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        folders = {_LOCAL: root}
        for name in (_NEW, _INITIALIZED):
            folders[name] = await _mount_copy(root / str(len(folders)), cleanup, name == _INITIALIZED)
        order = list(folders)
        for load, options in _WRITES.items():
            times = defaultdict(list)
            for number in range(_WRITE_ROUNDS):
                order.append(order.pop(0))
                for place in order:
                    job = (f"--name={len(results)}-{number}", f"--directory={folders[place]}")
                    began = clock.monotonic()
                    await run("fio", *job, "--output=/dev/null", "--end_fsync=1", *options.split())
                    times[place].append(clock.monotonic() - began)
            for place in (_NEW, _INITIALIZED):
                found = compare(f"below DRBD, {place}: {load}", times[place], "s", times[_LOCAL])
                is_met = found.ratio is not None and found.ratio <= _WRITE_FACTOR
                results.append(replace(found, aim=f"≤ {_WRITE_FACTOR:g} × {_LOCAL}", met=is_met))
    return results


async def _mount_copy(root: Path, cleanup: AsyncExitStack, is_initialized: bool) -> Path:
    store, entries = files.CopyFiles(root), root / "entries"
    devices = block_devices.DeviceStack(store, NAME, "0", 0)
    devices.folder.mkdir(parents=True)
    store.allocate(devices.folder, _WRITE_COPY_BYTES, flags=os.O_CREAT)
    if why := files.write_through(devices.folder, kernel=os.uname().release):
        raise H9sError(f"a copy cannot write through here: {why}")
    loop = await devices.attach_data(entries)
    cleanup.push_async_callback(run, "losetup", "--detach", loop)
    if is_initialized:
        await run("dd", "if=/dev/zero", f"of={loop}", "bs=4k", f"count={BUSY_WRITES}", "oflag=direct")
        initializer = Initializer(entries, SystemClock())
        while waiting := initializer.waiting():
            initializer.take_turn(*waiting)
    await run(*block_devices.MKFS, loop)
    devices.mount_point.mkdir(parents=True)
    await run("mount", "-o", ",".join((*block_devices.MOUNT_OPTIONS, "nobarrier")), loop, devices.mount_point)
    cleanup.push_async_callback(run, "umount", devices.mount_point)
    return devices.mount_point


def measure_pgbench(cluster: VolumeCluster, rounds: int, seconds: int = 5) -> list[Result]:
    """PostgreSQL's own benchmark on a new replicated volume, beside a local one, which is a folder."""
    names = {"on-volume": "replicated", "on-folder": "local-path"}
    pinned = f"      nodeSelector: {{kubernetes.io/hostname: {cluster.guests[0]}}}\n      containers:"
    text = "---\n".join(postgres_manifest(each, name=name, size="512Mi") for name, each in names.items())

    def pgbench(name: str, options: str) -> str:
        return cluster.howbectl("exec", f"{name}-0", "--", "sh", "-c", f"{_PGBENCH} {options} 2>&1")

    cluster.howbectl("apply", "-f", "-", text=text.replace("      containers:", pinned))
    try:
        for name in names:
            cluster.howbectl("rollout", "status", f"statefulset/{name}", f"--timeout={TIMEOUT:.0f}s")
            pgbench(name, "--initialize --scale=4")
        cluster.howbectl("wait", "--for=condition=Replicated", "pvc/data-on-volume-0")
        results, order = [], list(names)
        for clients in (1, 4):
            rates = defaultdict(list)
            for _ in range(rounds):
                order.reverse()
                for name in order:
                    said = pgbench(name, f"--no-vacuum --client={clients} --time={seconds}")
                    rates[name].append(float(re.findall(r"tps = (\S+)", said)[0]))
            title = f"pgbench with {clients} client{'s' * (clients > 1)}, beside {_LOCAL}"
            results.append(compare(title, rates["on-volume"], "/s", rates["on-folder"]))
        return results
    finally:
        cluster.howbectl("delete", "-f", "-", text=text)
        cluster.howbectl("delete", "pvc", "--ignore-not-found", *(f"data-{name}-0" for name in names))


async def measure_speed(cluster: VolumeCluster, rounds: int) -> list[Result]:
    """Direct I/O on a volume, beside a plain folder on its primary's disk and DRBD with its defaults."""
    async with applied(cluster, claim_manifest(0, _SIZE_MIB)) as client:
        (record,) = await await_objects(client, ReplicatedVolume, is_whole)
        names = sorted(
            (each.node_name for each in record.status.copies), key=lambda name: name != record.status.primary
        )
        with resource_by_hand(cluster, names, Options(_SIZE_MIB)) as (primary, secondary):
            begin(primary, secondary)
            volume = primary.run(f"findmnt -nfo TARGET /dev/drbd{record.spec.port}")
            primary.run(
                f"mkfs.ext4 -q -T default -b 4096 -E nodiscard,lazy_itable_init,lazy_journal_init {DEVICE}"
            )
            primary.run(f"mkdir mounted; mount -o noinit_itable {DEVICE} mounted")
            try:
                return _compare_folders(
                    primary, {NAME: f"{volume}/data", _LOCAL: ".", _BY_HAND: "mounted"}, rounds
                )
            finally:
                primary.run("umount mounted")


def _compare_folders(guest: Side, folders: dict[str, str], rounds: int) -> list[Result]:
    results, order = [], list(folders)
    for load, (operands, amount, unit, base, factor) in _LOADS.items():
        rates = defaultdict(list)
        for number in range(rounds + 1):
            order.append(order.pop(0))
            for place in order:
                said = guest.run(f"LC_ALL=C dd {operands.format(f'{folders[place]}/file')}")
                # The first round allocates the blocks.
                if number:
                    rates[place].append(amount / float(re.findall(r"copied, (\S+) s", said)[0]))
        (other,) = {_LOCAL, _BY_HAND} - {base}
        results += [
            at_least_times(f"{load}, beside {base}", rates[NAME], unit, factor, rates[base], base),
            compare(f"{load}, beside {other}", rates[NAME], unit, rates[other]),
        ]
    return results


async def measure_idle(cluster: VolumeCluster, volumes: int, seconds: float) -> list[Result]:
    """What so many volumes without pods add, each figure in the guest where it is most."""
    without = await _idle_costs(cluster, seconds)
    async with applied(cluster, *(claim_manifest(number, 32) for number in range(volumes))) as client:
        await await_objects(client, ReplicatedVolume, is_whole, volumes)
        pairs = list(zip(without, await _idle_costs(cluster, seconds), strict=True))
    more = _Cost(*(max(new[field] - old[field] for old, new in pairs) for field in range(len(_Cost._fields))))
    return [
        Result("idle howbelet: processor", max(each.percent for each in without), "% of a core"),
        at_most(f"idle howbelet: more processor with {volumes} volumes", more.percent, "% of a core", 0.5),
        # It knows nothing of volumes. But in a guest, DRBD's pings make every process slower.
        Result(f"idle proxy: more processor with {volumes} volumes", more.proxy_percent, "% of a core"),
        Result("idle howbelet: memory", max(each.memory_mib for each in without), "MiB"),
        at_most(f"idle howbelet: more memory with {volumes} volumes", more.memory_mib, "MiB", 20.0),
        Result(f"kernel: more memory with {volumes} volumes", more.kernel_mib, "MiB"),
    ]


async def _idle_costs(cluster: VolumeCluster, seconds: float) -> list[_Cost]:
    def measure(name: str) -> _Cost:
        said = cluster.shell(name, f"sleep {seconds / 3}{_USAGE}sleep {seconds}{_USAGE}")
        start, used_before, proxy_before, _, _, end, used, proxy, memory, kernel = map(float, said.split())
        scale = 100 / (end - start)
        return _Cost((used - used_before) * scale, (proxy - proxy_before) * scale, memory, kernel)

    return await asyncio.gather(*(asyncio.to_thread(measure, name) for name in cluster.guests))
