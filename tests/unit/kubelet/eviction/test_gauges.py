"""What the kernel's files say is left."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from h9s.kubelet.eviction.gauges import Gauges
from h9s.kubelet.kernel import oom_scores
from h9s.kubelet.kernel.cgroups import PodsCgroup
from h9s.kubelet.kernel.directories import disk_use
from h9s.kubelet.process.runtime import machine_info
from h9s.kubelet.settings.eviction import GI, MI, EvictionPolicy, Signal


class Machine:
    """With 8 GiB, of which 6 are available."""

    def __init__(self, root: Path, version: int, driver: str) -> None:
        self.root, self.version = root, version
        self.write("proc/meminfo", f"MemTotal: 8388608 kB\nMemAvailable:    {6 << 20} kB\n")
        self.write("proc/loadavg", "0.1 0.1 0.1 2/768 999\n")
        self.write("proc/sys/kernel/pid_max", 32768)
        self.write("proc/sys/kernel/threads-max", 65000)
        self.write("cgroup/cgroup.controllers" if version == 2 else "cgroup/cpu/tasks", "")
        self.pods = PodsCgroup(driver, mount=root / "cgroup")
        info = replace(machine_info(), memory_bytes=8 * GI)
        self.gauges = Gauges(
            EvictionPolicy(), info, data_dir=root, pods=self.pods, proc=root / "proc", mount=root / "cgroup"
        )

    def write(self, name: str, content: object) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(f"{content}\n")

    def cgroup(self, path: str, *, used: int, limit: int | str = "max", pids: int = 0) -> None:
        """It has 200Mi of cached files besides."""
        memory, tasks = (f"cgroup/{name if self.version == 1 else ''}/{path}" for name in ("memory", "pids"))
        if self.version == 2:
            self.write(f"{memory}/memory.max", limit)
            self.write(f"{memory}/memory.current", used + 200 * MI)
            self.write(f"{memory}/memory.stat", f"active_file {150 * MI}\ninactive_file {50 * MI}")
        else:
            self.write(f"{memory}/memory.limit_in_bytes", 1 if limit == "max" else limit)
            anonymous = f"total_active_anon {used - MI}\ntotal_inactive_anon {MI}\ntotal_unevictable 0"
            self.write(f"{memory}/memory.stat", f"{anonymous}\ntotal_active_file {200 * MI}")
        self.write(f"{tasks}/pids.max", "max")
        self.write(f"{tasks}/pids.current", pids)

    def level(self, signal: Signal) -> tuple[int, int]:
        return self.gauges.read().levels[signal][:2]


@pytest.fixture(params=[(1, "cgroupfs"), (1, "systemd"), (2, "cgroupfs"), (2, "systemd")], ids=str)
def machine(request, tmp_path) -> Machine:
    return Machine(tmp_path, *request.param)


def test_a_machine_has_what_its_kernel_says(machine):
    assert machine.level(Signal.MEMORY) == (8 * GI, 6 * GI)
    assert machine.level(Signal.PIDS) == (32768, 32768 - 4096)
    assert Signal.IMAGE_BYTES not in machine.gauges.read().levels


def test_a_machine_that_is_a_container_has_what_its_cgroup_allows(machine):
    machine.cgroup("", used=800 * MI, limit=GI)
    assert machine.level(Signal.MEMORY) == (GI, 224 * MI)


def test_pods_are_kept_out_of_the_reserve_also_after_the_limits_were_reset(machine):
    bound = 8 * GI - (512 + 358) * MI
    for _ in range(2):
        machine.cgroup(machine.pods.parent, used=bound - 70 * MI, pids=28000)
        assert machine.level(Signal.MEMORY) == (8 * GI, 70 * MI)
        assert machine.level(Signal.PIDS) == (32768, 672)
        assert (machine.pods.memory_limit(), machine.pods.pid_limit()) == (bound, 28672)


def test_limits_are_lifted_when_they_are_turned_off(machine):
    machine.pods.lift()
    machine.cgroup(machine.pods.parent, used=MI)
    machine.gauges.read()
    machine.pods.lift()
    assert (machine.pods.memory_limit(), machine.pods.pid_limit()) == (None, None)


def test_a_limit_that_would_kill_at_once_is_not_set(machine):
    machine.cgroup(machine.pods.parent, used=8 * GI - MI, limit=9 * GI)
    assert machine.level(Signal.MEMORY) == (8 * GI, 0)
    assert machine.pods.memory_limit() == 9 * GI


def test_a_directory_counts_blocks_once_and_follows_no_link(tmp_path):
    inner = tmp_path / "own/inner"
    inner.mkdir(parents=True)
    (tmp_path / "foreign").write_bytes(os.urandom(MI))
    (inner / "file").write_bytes(os.urandom(MI))
    (inner / "again").hardlink_to(inner / "file")
    (inner / "link").symlink_to(tmp_path)
    with (inner / "sparse").open("wb") as file:
        file.truncate(GI)
    found = disk_use([tmp_path / "own", tmp_path / "missing"])
    assert (found.bytes // MI, found.inodes) == (1, 4)


def test_h9s_is_killed_after_every_pod_and_says_if_the_kernel_refuses(tmp_path, caplog):
    oom_scores.protect(tmp_path / "score")
    assert oom_scores.is_protected(tmp_path / "score")
    guaranteed = oom_scores.container_score("Guaranteed", request_bytes=1, node_bytes=2, may_protect=True)
    assert int((tmp_path / "score").read_text()) < guaranteed < 0
    assert not caplog.messages
    oom_scores.protect(tmp_path / "missing/score")
    assert len([message for message in caplog.messages if "refuses h9s a negative OOM score" in message]) == 1
