"""Reads all that cgroup files tell about a container, version 1 and 2. The functions block.

Which files there are depends on the kernel's version and on the controllers that are enabled.
"""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from h9s.kubelet.docker.cgroups import CgroupReader
from h9s.kubelet.kernel import counters
from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.runtime import process_usage
from h9s.kubelet.runtime.stats import ContainerStats, DeviceIo

#: Version 1 writes "no limit" as a number just below 2**63, which depends on the page size. So any limit from
#: 2**62 on counts as none.
_NO_LIMIT = 1 << 62
_BLOCK_DEVICES = Path("/sys/dev/block")


def container_stats(
    reader: CgroupReader, process_ids: Mapping[str, int], *, devices: Path = _BLOCK_DEVICES
) -> dict[str, ContainerStats]:
    """Return the usage of containers by id, from the pids of their main processes. Containers that cannot be
    read are left out."""
    usage, without_sample = {}, {}
    for container_id, process_id in process_ids.items():
        folders = reader.folders(container_id, process_id)
        sample = reader.sample(container_id, process_id)
        if folders and sample is not None:
            stats = ContainerStats(sample.cpu_nanos, sample.memory_bytes)
            # Only version 1 has this controller. The single folder of version 2 has the key "".
            if "cpuacct" in folders:
                stats = _version_1(stats, folders, devices)
            else:
                stats = _version_2(stats, folders[""], devices)
            # The figures of throttling are left out for a container without a CPU limit.
            if stats.cpu_quota is None:
                stats = replace(
                    stats, cpu_period=None, periods=None, throttled_periods=None, throttled_seconds=None
                )
            usage[container_id] = stats
        elif folders:
            without_sample[container_id] = process_id
    # A cgroup yields no sample if the memory controller is off, as on a Raspberry Pi. Eviction must still
    # know which pod uses the most, so the usage of the container's processes is added up instead.
    if without_sample:
        usage |= process_usage.stats(without_sample, process_usage.processes(reader.proc))
    return usage


def sandbox_interfaces(
    reader: CgroupReader, process_ids: Mapping[str, int]
) -> dict[str, tuple[Interface, ...]]:
    """Return the network interfaces of sandboxes by id. Sandboxes that cannot be read are left out."""
    found = {}
    for sandbox_id, process_id in process_ids.items():
        try:
            interfaces = counters.interfaces(reader.proc / str(process_id))
        except OSError:
            continue
        # The owner of the pid is checked after reading, because the pid may have been reused meanwhile.
        if reader.is_of(sandbox_id, process_id):
            found[sandbox_id] = interfaces
    return found


def _version_1(stats: ContainerStats, folders: Mapping[str, Path], devices: Path) -> ContainerStats:
    cpu = folders.get("cpu")
    memory = folders["memory"]
    blkio = folders.get("blkio")
    ticks = _figures(folders["cpuacct"], "cpuacct.stat")
    throttling = _figures(cpu, "cpu.stat")
    details = _figures(memory, "memory.stat")
    limit = _number(memory, "memory.limit_in_bytes")
    counts = _by_device(blkio, "blkio.throttle.io_serviced")
    sizes = _by_device(blkio, "blkio.throttle.io_service_bytes")
    return replace(
        stats,
        user_seconds=_divided(ticks.get("user"), os.sysconf("SC_CLK_TCK")),
        system_seconds=_divided(ticks.get("system"), os.sysconf("SC_CLK_TCK")),
        cpu_quota=_number(cpu, "cpu.cfs_quota_us"),
        cpu_period=_number(cpu, "cpu.cfs_period_us"),
        periods=throttling.get("nr_periods"),
        throttled_periods=throttling.get("nr_throttled"),
        throttled_seconds=_divided(throttling.get("throttled_time"), 10**9),
        memory_bytes=_number(memory, "memory.usage_in_bytes"),
        peak_memory_bytes=_number(memory, "memory.max_usage_in_bytes"),
        memory_limit_bytes=limit if limit is not None and limit < _NO_LIMIT else None,
        rss_bytes=details.get("total_rss"),
        cache_bytes=details.get("total_cache"),
        mapped_file_bytes=details.get("total_mapped_file"),
        swap_bytes=details.get("total_swap"),
        page_faults=details.get("total_pgfault"),
        major_page_faults=details.get("total_pgmajfault"),
        oom_kills=_figures(memory, "memory.oom_control").get("oom_kill"),
        threads=_number(folders.get("pids"), "pids.current"),
        devices=tuple(
            DeviceIo(_device(devices, number), count["Read"], count["Write"], size["Read"], size["Write"])
            for number, count in counts.items()
            if (size := sizes.get(number)) is not None
        ),
    )


def _by_device(folder: Path | None, name: str) -> dict[str, Counter[str]]:
    """Return the counts by device, from lines such as `8:0 Read 12`.

    The file `NAME_recursive` is preferred, because it includes the cgroups below. It came with Linux 4.16.
    """
    found: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for words in _rows(folder, f"{name}_recursive") or _rows(folder, name):
        if len(words) == 3:
            found[words[0]][words[1]] = int(words[2])
    return found


def _version_2(stats: ContainerStats, folder: Path, devices: Path) -> ContainerStats:
    cpu = _figures(folder, "cpu.stat")
    details = _figures(folder, "memory.stat")
    io = {
        words[0]: dict(word.split("=", 1) for word in words[1:] if "=" in word)
        for words in _rows(folder, "io.stat")
    }
    return replace(
        stats,
        user_seconds=_divided(cpu.get("user_usec"), 10**6),
        system_seconds=_divided(cpu.get("system_usec"), 10**6),
        cpu_quota=_number(folder, "cpu.max"),
        cpu_period=_number(folder, "cpu.max", column=1),
        periods=cpu.get("nr_periods"),
        throttled_periods=cpu.get("nr_throttled"),
        throttled_seconds=_divided(cpu.get("throttled_usec"), 10**6),
        memory_bytes=_number(folder, "memory.current"),
        peak_memory_bytes=_number(folder, "memory.peak"),
        memory_limit_bytes=_number(folder, "memory.max"),
        rss_bytes=details.get("anon"),
        cache_bytes=details.get("file"),
        mapped_file_bytes=details.get("file_mapped"),
        swap_bytes=_number(folder, "memory.swap.current"),
        page_faults=details.get("pgfault"),
        major_page_faults=details.get("pgmajfault"),
        oom_kills=_figures(folder, "memory.events").get("oom_kill"),
        threads=_number(folder, "pids.current"),
        devices=tuple(
            DeviceIo(
                _device(devices, number), *(int(keys[key]) for key in ("rios", "wios", "rbytes", "wbytes"))
            )
            for number, keys in io.items()
            if "rios" in keys
        ),
    )


def _device(devices: Path, number: str) -> str:
    """Return the path of a device, such as /dev/sda for 8:0, or the number itself if the device is gone."""
    try:
        return f"/dev/{(devices / number).readlink().name}"
    except OSError:
        return number


def _rows(folder: Path | None, name: str) -> list[list[str]]:
    """Return the words of each line of a file. A missing file has no lines."""
    try:
        text = (folder / name).read_text(encoding="ascii") if folder is not None else ""
    except OSError:
        return []
    return [words for line in text.splitlines() if (words := line.split())]


def _figures(folder: Path | None, name: str) -> dict[str, int]:
    """Return the numbers of a file whose lines are `name number`, by name."""
    return {words[0]: int(words[1]) for words in _rows(folder, name)}


def _number(folder: Path | None, name: str, *, column: int = 0) -> int | None:
    """Return the number in a file, or None if there is none. "max" and -1, which mean no limit, also give
    None."""
    rows = _rows(folder, name)
    return int(rows[0][column]) if rows and rows[0][column].isdecimal() else None


def _divided(count: int | None, per_second: int) -> float | None:
    return None if count is None else count / per_second
