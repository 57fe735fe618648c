"""Killing a replica of `h9s up` for a while. The replicas here are processes that only sleep."""

from __future__ import annotations

import shutil
import signal
from collections.abc import Iterator
from dataclasses import replace
from unittest.mock import AsyncMock, MagicMock

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.api.cluster.releases import PREVIOUS_VERSION
from h9s.errors import UsageError
from h9s.local_cluster import bring_up, restarts
from h9s.local_cluster.layout import REPLICA_IDS, Layout
from h9s.local_cluster.manager import LocalCluster, exclusive, existing_cluster
from h9s.local_cluster.settings import Settings, save_settings
from h9s.programs.processes import ProcessRecord, save_record, start_detached
from h9s.programs.progress import NoProgress
from h9s.programs.runner import ProcessError

SLEEP = (shutil.which("sleep") or "sleep", "1000")
#: It takes any further arguments, and waits for a signal without a child.
IDLE = ("/bin/sh", "-c", "kill -STOP $$")


@pytest.fixture
def cluster(tmp_path, monkeypatch) -> Iterator[LocalCluster]:
    """Its replicas run. The process that would start one again does nothing."""
    layout = Layout(tmp_path)
    layout.run_dir.mkdir()
    layout.log_dir.mkdir()
    save_settings(Settings("test", layout.base_port, 1, "process", gateways=True), tmp_path)
    monkeypatch.setattr(restarts, "restart_command", lambda *_: IDLE)
    made = existing_cluster(layout)
    for name in REPLICA_IDS:
        run(made, name)
    yield made
    made.stop_all()


@pytest.fixture
def started(monkeypatch) -> list[str]:
    names: list[str] = []
    monkeypatch.setattr(LocalCluster, "start", lambda _, name: names.append(name))
    return names


def run(cluster: LocalCluster, name: str, command: tuple[str, ...] = SLEEP) -> ProcessRecord:
    record = start_detached(command, log=cluster.layout.log_file(name))
    save_record(record, cluster.layout.record_file(name))
    return record


def test_only_that_replica_is_killed_and_then_started(cluster, started):
    restarts.kill_for_a_while(cluster.layout, "r2")
    restarter = cluster.record("restart-r2")
    try:
        assert cluster.running() == ["r1", "r3"]
        restarts.start_after_a_while(cluster.layout, "r2", seconds=0)
        assert started == ["r2"]
        assert not cluster.layout.record_file("restart-r2").exists()
    finally:
        restarter.signal(signal.SIGKILL)


def test_a_cluster_that_is_stopped_meanwhile_stays_stopped(cluster, started):
    restarts.kill_for_a_while(cluster.layout, "r2")
    restarter = cluster.record("restart-r2")
    cluster.stop_all()
    assert not restarter.is_alive()
    restarts.start_after_a_while(cluster.layout, "r2", seconds=0)
    assert started == []


def test_a_second_replica_is_not_killed(cluster):
    restarts.kill_for_a_while(cluster.layout, "r2")
    with pytest.raises(UsageError, match="r2 must be started first"):
        restarts.kill_for_a_while(cluster.layout, "r1")
    assert cluster.running() == ["r1", "r3"]


def test_another_process_with_a_replicas_pid_is_not_killed(cluster):
    stranger, path = cluster.record("r1"), cluster.layout.record_file("r1")
    save_record(replace(stranger, start_ticks=stranger.start_ticks - 1), path)
    try:
        with pytest.raises(UsageError, match="r1 must be started first"):
            restarts.kill_for_a_while(cluster.layout, "r1")
        assert stranger.is_alive()
    finally:
        save_record(stranger, path)


def test_nothing_is_killed_that_is_no_replica_or_would_not_come_back(cluster, monkeypatch):
    run(cluster, "scheduler")
    with pytest.raises(UsageError, match="'scheduler' is not one of the replicas"):
        restarts.kill_for_a_while(cluster.layout, "scheduler")
    with exclusive(cluster.layout), pytest.raises(UsageError, match="starting or stopping"):
        restarts.kill_for_a_while(cluster.layout, "r1")
    monkeypatch.setattr(restarts, "restart_command", lambda *_: (str(cluster.layout.state_dir / "missing"),))
    with pytest.raises(ProcessError, match="cannot run"):
        restarts.kill_for_a_while(cluster.layout, "r1")
    assert cluster.running() == [*REPLICA_IDS, "scheduler"]


@pytest.mark.parametrize(("version", "left"), [(PREVIOUS_VERSION, [*REPLICA_IDS]), ("0.3.0", [])])
async def test_up_stops_processes_that_are_too_old(cluster, monkeypatch, version, left):
    statuses = {"r1": ClusterStatusResponse(version=version)}
    monkeypatch.setattr(bring_up, "open_client", MagicMock())
    monkeypatch.setattr(bring_up, "replica_statuses", AsyncMock(return_value=statuses))
    await bring_up._stop_if_too_old(cluster, NoProgress())
    assert cluster.running() == left
