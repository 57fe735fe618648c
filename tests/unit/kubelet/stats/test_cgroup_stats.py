"""All that cgroup files of both versions tell about a container."""

from __future__ import annotations

import os

import pytest

from h9s.kubelet.docker.cgroup_stats import container_stats, sandbox_interfaces
from h9s.kubelet.kernel import counters
from h9s.kubelet.kernel.counters import Interface, Traffic
from h9s.kubelet.runtime.stats import ContainerStats, DeviceIo
from tests.unit.kubelet.cgroup_files import ID, version_1, version_2, write

V1 = f"docker/{ID}"
V2 = f"cgroup/system.slice/docker-{ID}.scope"
TICKS = os.sysconf("SC_CLK_TCK")
FILES_1 = {
    "proc/7/cgroup": f"5:pids:/{V1}\n4:memory:/{V1}\n3:blkio:/{V1}\n2:cpu,cpuacct:/{V1}\n0::/{V1}\n",
    f"cgroup/cpuacct/{V1}/cpuacct.stat": f"user {3 * TICKS}\nsystem {TICKS}\n",
    f"cgroup/cpu/{V1}/cpu.stat": "nr_periods 40\nnr_throttled 10\nthrottled_time 1500000000\n",
    f"cgroup/cpu/{V1}/cpu.cfs_quota_us": "50000\n",
    f"cgroup/cpu/{V1}/cpu.cfs_period_us": "100000\n",
    f"cgroup/memory/{V1}/memory.stat": "rss 1\ntotal_cache 400\ntotal_rss 500\ntotal_mapped_file 20\n"
    "total_swap 30\ntotal_pgfault 8\ntotal_pgmajfault 2\ntotal_inactive_file 300\n",
    f"cgroup/memory/{V1}/memory.max_usage_in_bytes": "950\n",
    f"cgroup/memory/{V1}/memory.limit_in_bytes": "1000\n",
    f"cgroup/memory/{V1}/memory.oom_control": "oom_kill_disable 0\nunder_oom 0\noom_kill 4\n",
    f"cgroup/pids/{V1}/pids.current": "6\n",
    f"cgroup/blkio/{V1}/blkio.throttle.io_serviced": "8:0 Read 1\n8:0 Write 2\n8:0 Total 3\nTotal 3\n",
    f"cgroup/blkio/{V1}/blkio.throttle.io_service_bytes": "8:0 Read 512\n8:0 Write 4096\nTotal 4608\n",
}
FILES_2 = {
    f"{V2}/cpu.stat": "usage_usec 5\nuser_usec 3000000\nsystem_usec 1000000\nnr_periods 40\nnr_throttled 10\n"
    "throttled_usec 1500000\n",
    f"{V2}/cpu.max": "50000 100000\n",
    f"{V2}/memory.stat": "anon 500\nfile 400\nfile_mapped 20\ninactive_file 300\npgfault 8\npgmajfault 2\n",
    f"{V2}/memory.peak": "950\n",
    f"{V2}/memory.max": "1000\n",
    f"{V2}/memory.swap.current": "30\n",
    f"{V2}/memory.events": "low 0\nhigh 0\nmax 9\noom 5\noom_kill 4\n",
    f"{V2}/pids.current": "6\n",
    f"{V2}/io.stat": "7:0 \n8:0 rbytes=512 wbytes=4096 rios=1 wios=2 dbytes=0 dios=0 cost.vrate=100.00\n",
}
UNLIMITED_1 = {
    f"cgroup/cpu/{V1}/cpu.cfs_quota_us": "-1\n",
    f"cgroup/memory/{V1}/memory.limit_in_bytes": "9223372036854771712\n",
}
UNLIMITED_2 = {f"{V2}/cpu.max": "max 100000\n", f"{V2}/memory.max": "max\n"}
NET_DEV = """\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0
  eth0:12345678901   20    1    2    0     0          0         0      700       7    3    4    0     0
"""
ETH0 = Interface("eth0", Traffic(12345678901, 20, 1, 2), Traffic(700, 7, 3, 4))


@pytest.mark.parametrize(("groups", "files"), [(version_1, FILES_1), (version_2, FILES_2)])
def test_both_versions_give_the_same(groups, files, tmp_path):
    groups(tmp_path)
    (tmp_path / "8:0").symlink_to("../../devices/pci0000:00/block/sda")
    assert container_stats(write(tmp_path, files), {ID: 7}, devices=tmp_path)[ID] == ContainerStats(
        cpu_nanos=5000,
        working_set_bytes=600,
        user_seconds=3,
        system_seconds=1,
        cpu_quota=50_000,
        cpu_period=100_000,
        periods=40,
        throttled_periods=10,
        throttled_seconds=1.5,
        memory_bytes=900,
        peak_memory_bytes=950,
        memory_limit_bytes=1000,
        rss_bytes=500,
        cache_bytes=400,
        mapped_file_bytes=20,
        swap_bytes=30,
        page_faults=8,
        major_page_faults=2,
        oom_kills=4,
        threads=6,
        devices=(DeviceIo("/dev/sda", 1, 2, 512, 4096),),
    )


@pytest.mark.parametrize(
    ("groups", "files"), [(version_1, FILES_1 | UNLIMITED_1), (version_2, FILES_2 | UNLIMITED_2)]
)
def test_no_limit_is_not_a_limit(groups, files, tmp_path):
    groups(tmp_path)
    stats = container_stats(write(tmp_path, files), {ID: 7})[ID]
    assert (stats.cpu_quota, stats.cpu_period, stats.periods, stats.memory_limit_bytes) == (None,) * 4


@pytest.mark.parametrize("groups", [version_1, version_2])
def test_what_the_kernel_does_not_count_is_unknown(groups, tmp_path):
    found = container_stats(groups(tmp_path), {ID: 7, "gone": 8, "another": 7})
    assert list(found) == [ID]
    assert (found[ID].oom_kills, found[ID].swap_bytes, found[ID].threads) == (None, None, None)
    assert found[ID].devices == ()


def test_a_sandbox_has_the_interfaces_of_its_own_process(tmp_path):
    version_2(tmp_path)
    reader = write(tmp_path, {"proc/7/net/dev": NET_DEV})
    assert sandbox_interfaces(reader, {ID: 7, "another": 7, "gone": 8}) == {ID: (ETH0,)}


def test_the_machines_interface_is_that_of_the_default_route(tmp_path):
    head = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n"
    near = "eth0 0000000A 00000000 0001 0 0 0 00FFFFFF\n"
    write(tmp_path, {"net/dev": NET_DEV, "net/route": head + near})
    assert counters.default_interface(tmp_path) is None
    write(tmp_path, {"net/route": head + near + "eth0 00000000 0100000A 0003 0 0 0 00000000\n"})
    assert counters.default_interface(tmp_path) == ETH0


def test_without_the_memory_controller_the_processes_tell(tmp_path):
    version_2(tmp_path)
    (tmp_path / V2 / "memory.current").unlink()
    words = " ".join(["S", "1", "7", *["0"] * 14, "3", "0", "0", "0", "42", "0"])
    stats = container_stats(write(tmp_path, {"proc/7/stat": f"7 (hog) {words}"}), {ID: 7})[ID]
    assert (stats.working_set_bytes, stats.threads) == (42 * os.sysconf("SC_PAGE_SIZE"), 3)
