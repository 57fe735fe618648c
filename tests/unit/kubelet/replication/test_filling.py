"""When a volume grows and its writers are slowed, on virtual time."""

from __future__ import annotations

import math
from types import SimpleNamespace
from typing import Any

import pytest

from h9s.kubelet.replication import filling, filling_watch
from h9s.kubelet.replication.filling import Gauge, Usage

MI, GI = 1 << 20, 1 << 30
TICK, BRAKED_RATE, BYTES_PER_INODE = 0.25, 8 * MI, 16384


def usage(time: float, size: int, used: float, files: float = 0) -> Usage:
    inodes = size // BYTES_PER_INODE
    return Usage(time, size, size - int(used), inodes, inodes - int(files))


def load(size: int, rate: int, total: int, *, delay: float, brakes: bool = True, file_bytes: int = GI) -> int:
    """Write `total` into a volume that needs `delay` to grow. Returns its last size; 0 if it ran full."""
    time, used, grown_at, gauge = 0.0, 0.0, math.inf, Gauge(usage(0, size, 0))
    while used < total:
        time += TICK
        used += TICK * (min(rate, BRAKED_RATE) if brakes and gauge.should_brake else rate)
        if used > size or used / file_bytes > size / BYTES_PER_INODE:
            return 0
        if time >= grown_at:
            size, grown_at = size + min(size, 20 * GI), math.inf
        gauge.add(usage(time, size, used, used / file_bytes))
        if gauge.should_grow:
            grown_at = min(grown_at, time + delay)
    return size


@pytest.mark.parametrize("delay", [1, 5, 20])
@pytest.mark.parametrize("rate", [20 * MI, 200 * MI, GI, 3 * GI // 2])
@pytest.mark.parametrize("size", [GI, 4 * GI])
def test_a_dump_never_meets_a_full_volume_and_leaves_no_huge_one(size, rate, delay):
    assert 100 * GI < load(size, rate, 100 * GI, delay=delay) <= 140 * GI


def test_writes_that_cannot_be_slowed_have_seconds_on_a_large_disk():
    assert load(4 * GI, GI, 100 * GI, delay=2.5, brakes=False)


def test_small_files_never_run_out_of_inodes():
    assert load(GI, 100 * MI, 4 * GI, delay=2, file_bytes=4096)


@pytest.mark.parametrize(("size", "before", "after"), [(4 * GI, 0, 900 * MI), (200 * GI, 150 * GI, 170 * GI)])
def test_a_burst_changes_nothing_while_there_is_plenty_of_room(size, before, after):
    gauge = Gauge(usage(0, size, before))
    gauge.add(usage(TICK, size, after))
    assert (gauge.should_grow, gauge.should_brake) == (False, False)


@pytest.mark.parametrize(("time", "size"), [(1, 8 * GI), (31, 4 * GI)], ids=["has grown", "cannot grow"])
def test_the_brake_ends(time, size):
    gauge = Gauge(usage(0, 4 * GI, GI))
    gauge.add(usage(TICK, 4 * GI, 1.5 * GI))
    gauge.add(usage(2 * TICK, 4 * GI, 1.5 * GI))
    assert (gauge.should_grow, gauge.should_brake) == (True, True)
    gauge.add(usage(time, size, 1.5 * GI))
    assert (gauge.should_grow, gauge.should_brake) == (False, False)


@pytest.mark.parametrize(("ratio", "braked"), [("100", ["0", "1"]), ("20", ["20", "0"])])
def test_the_brake_leaves_the_limits_of_an_administrator(tmp_path, ratio, braked):
    (device := tmp_path / "147:7").mkdir()
    files = [device / "max_ratio", device / "strict_limit"]
    for file, text in zip(files, (ratio, "0"), strict=True):
        file.write_text(text)
    filling.set_brake(7, is_on=True, folder=tmp_path)
    assert [each.read_text() for each in files] == braked
    filling.set_brake(7, is_on=False, folder=tmp_path)
    assert [each.read_text() for each in files] == [ratio, "0"]


def test_a_brake_that_cannot_be_set_is_logged_once(monkeypatch, caplog):
    def refuse(minor, *, is_on):
        raise PermissionError("read-only")

    monkeypatch.setattr(filling, "set_brake", refuse)
    worker: Any = SimpleNamespace(copy=SimpleNamespace(stack=SimpleNamespace(minor=7, resource="db")))
    watched = filling_watch._Watched(worker, Gauge(usage(0, GI, 0)))
    watched.brake(is_on=True)
    watched.brake(is_on=True)
    assert caplog.messages == ["db: cannot change how many writes the kernel caches: read-only"]
