"""Resyncs and comparisons take turns, and slow down for pods and for Raft."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.kubelet.replication import decide, drbd, reports, turns, upkeep
from h9s.kubelet.replication.observed import (
    Attachment,
    Commit,
    Device,
    Files,
    Observed,
    Paths,
    Step,
    endpoints_of,
)
from h9s.kubelet.replication.strain import Strain
from h9s.kubelet.replication.worker import VolumeWorker

MI, GI, WEEK = 1 << 20, 1 << 30, 7 * 24 * 3600
#: A second outside the lottery.
NOW = 30
RESYNC, COMPARISON, IDLE = ("SyncSource", "SyncTarget"), ("VerifyS", "VerifyT"), ("Connected", "Connected")
_ports = itertools.count(17400)


def volume(name: str, nodes: str, states: tuple[str, str] = RESYNC, left: int = GI) -> ReplicatedVolume:
    """`nodes`: the primary and its peer."""
    record = ReplicatedVolume()
    record.metadata.name, status = name, record.status
    record.spec.port, record.spec.resync_bytes_per_second = next(_ports), 40 * MI
    record.spec.size_bytes = status.size_bytes = 1024 * GI if states == RESYNC else left
    status.primary, status.link, status.formatted = nodes[0], "Open", True
    for node, state in zip(nodes, states, strict=True):
        is_target = state == "SyncTarget"
        own = status.copies.add(node_name=node, id=node, public_key="key", attachment=node)
        own.state, own.report.attachment = "Stale" if is_target else "Current", node
        own.report.connection, own.report.mounted = state, node == nodes[0]
        own.report.bytes_left = left * is_target
    return record


def requested(name: str, nodes: str, size: int = GI) -> ReplicatedVolume:
    record = volume(name, nodes, IDLE, size)
    record.status.comparison.requested = True
    return record


def devices_of(node: str, records: list[ReplicatedVolume]) -> dict[int, Device]:
    return {
        record.spec.port: Device(own.report.connection, out_of_sync_bytes=left)
        for record in records
        for left in [max(each.report.bytes_left for each in record.status.copies)]
        for own in record.status.copies
        if own.node_name == node
    }


def running(records: list[ReplicatedVolume], now: int = NOW) -> set[str]:
    """Each node decides by itself."""
    nodes = {own.node_name for each in records for own in each.status.copies}
    held_back = (turns.waiting(records, node, devices_of(node, records), now) for node in nodes)
    return {each.metadata.name for each in records}.difference(*held_back)


@pytest.mark.parametrize(
    ("records", "names"),
    [
        ([volume("huge", "ab", left=900 * GI), volume("small", "ab", left=90 * MI)], "small"),
        ([volume("same-source", "ab"), volume("small", "ac", left=90 * MI)], "small"),
        ([volume("same-target", "ac"), volume("small", "bc", left=90 * MI)], "small"),
        ([volume("1", "ab"), volume("2", "bc"), volume("3", "ca")], "1"),
        ([volume("1", "ab"), volume("2", "bc"), volume("3", "cd")], "1 3"),
        ([volume("trifle", "ab", left=MI), volume("1", "ab"), volume("2", "ab")], "trifle 1"),
        ([volume("compared", "ab", COMPARISON, 32 * MI), volume("resync", "cb")], "resync"),
        ([requested("asked", "ab", 32 * MI), volume("resync", "cb")], "resync"),
        ([requested("small", "ab", 32 * MI), volume("compared", "cb", COMPARISON)], "small"),
        ([requested("1", "ab"), requested("2", "ba"), requested("3", "cd")], "1 3"),
    ],
)
def test_each_node_takes_part_in_one_at_a_time(records, names):
    assert running(records) == set(names.split())


def test_weekly_comparisons_begin_one_by_one_and_after_all_else():
    due = [volume(name, "ab", IDLE) for name in "123"]
    assert running(due, 2 * WEEK + NOW) == {"1"}
    for now in range(2 * WEEK, 2 * WEEK + 600, 10):
        assert running([*due, volume("resync", "cb")], now) == {"resync"}


def test_the_last_report_of_a_lost_node_holds_nothing_back():
    lost = volume("lost", "bc", left=90 * MI)
    lost.status.copies[0].report.connection = "Unconnected"
    records = [lost, volume("other", "ba")]
    assert not turns.waiting(records, "a", devices_of("a", records), NOW)


@pytest.mark.parametrize("seed", range(10))
def test_none_starves_even_if_no_other_ever_ends(seed):
    rng = random.Random(seed)
    records = [
        volume(
            str(n), "".join(rng.sample("abcde", 2)), rng.choice((RESYNC, COMPARISON)), rng.randint(1, 99) * GI
        )
        for n in range(8)
    ]
    got = Counter[str]()
    for now in range(0, 2 * 3600, 60):
        names = running(records, now)
        got.update(names)
        nodes = [
            own.node_name for each in records if each.metadata.name in names for own in each.status.copies
        ]
        assert len(nodes) == len(set(nodes)) > 0
    assert len(got) == len(records)


def observed(record: ReplicatedVolume, node: str, device: Device, rate: int = 0, **fields: Any) -> Observed:
    attachment = Attachment(node, "v", node, record.spec.port, endpoints_of(record), resync_rate=rate)
    files = Files(node, "key", record, record.spec.size_bytes)
    return Observed(node, record, files=files, attachment=attachment, device=device, **fields)


def test_a_target_pauses_goes_on_and_leaves_nothing_behind():
    record, target = volume("v", "ab"), Device("SyncTarget", disk="Inconsistent", peer_disk="UpToDate")
    paused = target._replace(connection="PausedSyncT", is_paused=True)
    for seen, step, rate in (
        (observed(record, "b", target, must_wait=True), Step.PAUSE_RESYNC, 1),
        (observed(record, "b", paused, must_wait=True), Step.LIMIT_RATE, 1),
        (observed(record, "b", paused, 1, must_wait=True), None, 1),
        (observed(record, "b", paused, 1), Step.RESUME_RESYNC, 40 * MI),
        (observed(record, "b", target, 1), Step.LIMIT_RATE, 40 * MI),
        (observed(record, "b", target, 40 * MI, slowdown=2), Step.LIMIT_RATE, 10 * MI),
        (observed(record, "b", paused._replace(connection="WFConnection"), 1), Step.RESUME_RESYNC, 0),
        (observed(record, "b", target._replace(connection="WFConnection"), 1), Step.LIMIT_RATE, 0),
    ):
        assert (decide.decide(seen), upkeep.resync_rate(seen, record)) == (step, rate)


def test_a_busy_source_slows_its_target_down():
    record = volume("v", "ab")
    commit = reports.report(observed(record, "a", Device("SyncSource"), slowdown=4))
    assert commit is not None
    (record,) = commit.records
    assert (
        upkeep.resync_rate(observed(record, "b", Device("SyncTarget"), slowdown=2), record) == 40 * MI // 16
    )


def test_a_comparison_begins_only_in_its_turn_and_says_so():
    record, level = requested("v", "ab"), Device("Connected", True, "UpToDate", "UpToDate")
    seen = observed(record, "a", level, is_mounted=True)
    assert decide.decide(seen) is Step.COMPARE
    seen = replace(seen, must_wait=True)
    assert decide.decide(seen) is None
    commit = reports.report(seen)
    assert commit is not None
    assert commit.records[0].status.copies[0].report.waiting


def test_a_comparison_makes_way_for_growth():
    record = volume("v", "ab", COMPARISON)
    record.spec.size_bytes *= 2
    for each in record.status.copies:
        each.report.size_bytes = record.spec.size_bytes
    device = Device("VerifyS", True, "UpToDate", "UpToDate")
    assert decide.decide(observed(record, "a", device, is_mounted=True)) is Step.STOP_COMPARISON


def filling_up() -> ReplicatedVolume:
    record = volume("v", "ab")
    record.spec.size_bytes *= 2
    report = record.status.copies[0].report
    report.size_bytes, report.full_at_bytes = record.spec.size_bytes, record.status.size_bytes
    return record


@pytest.mark.parametrize("connection", ["SyncSource", "PausedSyncS"])
def test_a_volume_that_fills_up_does_not_wait_for_its_resync(connection):
    record, device = filling_up(), Device(connection, True, "UpToDate", "Inconsistent")
    assert decide.decide(observed(record, "a", device, is_mounted=True)) is Step.DISCONNECT
    alone = device._replace(connection="StandAlone")
    assert decide.decide(observed(record, "a", alone, is_mounted=True)) is Step.GROW_VOLUME


def test_growth_that_keeps_failing_lets_the_resync_end():
    record, device = filling_up(), Device("SyncSource", True, "UpToDate", "Inconsistent")
    seen, clock = observed(record, "a", device), SimpleNamespace(now=0.0)
    clock.wall = clock.monotonic = lambda: clock.now
    copy = SimpleNamespace(attachment=seen.attachment, files=seen.files, stack=SimpleNamespace(resource="v"))
    copy.damage, copy.is_mounted, copy.needs_repair, copy.lacks_disk = "", True, False, False
    worker = VolumeWorker(cast("Any", copy), node="a", clock=cast("Any", clock))
    worker.full_at_bytes, steps = record.status.size_bytes, list[Step]()
    for clock.now in range(100):
        devices = {record.spec.port: device}
        worker.observe(
            record, devices, is_listed=True, is_leaving=False, must_wait=False, slowdown=0, paths=Paths()
        )
        action = worker.next_action([])
        if isinstance(action, Commit):
            (record,) = action.records
        elif action is Step.GROW_VOLUME:
            worker.step_failed(action, "resize2fs has failed")
        elif action is not None:
            steps.append(action)
            device = device._replace(connection="SyncSource" if action is Step.CONNECT else "StandAlone")
            worker.step_done(action)
    assert steps == [Step.DISCONNECT, Step.CONNECT]
    assert "resize2fs has failed" in record.status.copies[0].report.problem


@pytest.mark.parametrize(("flags", "is_paused"), [("r--u--", True), ("r-p---", False)])
def test_only_its_own_pause_counts_for_a_device(flags, is_paused):
    text = f"17400: cs:PausedSyncT ro:Secondary/Primary ds:Inconsistent/UpToDate C {flags}\n  oos:8\n"
    device = drbd.parse_devices(text)[17400]
    assert (device.is_paused, device.out_of_sync_bytes) == (is_paused, 8192)


def test_pods_that_wait_slow_it_down_and_a_slow_cluster_more(tmp_path: Path):
    clock = SimpleNamespace(now=0.0)
    clock.monotonic = lambda: clock.now
    strain = Strain(cast("Any", clock), tmp_path)
    assert strain.slowdown() == 0
    for percent, slowdown in ((12, 0), (100, 2)):
        (tmp_path / "io").write_text(f"some avg10={percent}.00 avg60=99.00\nfull avg10=99.00 avg60=99.00\n")
        strain.note_delay(0.1)
        assert strain.slowdown() == slowdown
    strain.note_delay(2.0)
    assert strain.slowdown() == 4
    clock.now += 60
    assert strain.slowdown() == 2
