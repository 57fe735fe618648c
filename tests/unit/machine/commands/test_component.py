from __future__ import annotations

import os
import signal
import sysconfig
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.clock import system_random
from h9s.errors import UsageError
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, exclusive, existing_cluster
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import Settings, save_settings
from h9s.machine.__main__ import cli


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalCluster]:
    """A cluster in which nothing runs yet, and whose programs only sleep."""
    for program in ("howbelet", "howbe-scheduler", "howbe-apiserver"):
        (tmp_path / program).write_text("#!/bin/sh\nexec sleep 600\n")
        (tmp_path / program).chmod(0o755)
    monkeypatch.setattr(sysconfig, "get_path", lambda _: str(tmp_path))
    layout = Layout(tmp_path / "state")
    layout.run_dir.mkdir(parents=True)
    layout.log_dir.mkdir()
    base_port = find_base_port(workers=2, rng=system_random())
    save_settings(Settings("0" * 16, base_port, 2, "process"), layout.state_dir)
    made = existing_cluster(layout)
    yield made
    made.kill(*made.components)


def run(cluster: LocalCluster, *arguments: str) -> list[str]:
    line = ["component", *arguments, "--state-dir", str(cluster.layout.state_dir)]
    result = CliRunner().invoke(cli, line, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output.splitlines()


def test_only_the_named_components_are_started_and_killed(cluster: LocalCluster):
    assert run(cluster, "start", "n1", "scheduler", "n1") == ["n1 started", "scheduler started"]
    assert cluster.running() == ["scheduler", "n1"]
    assert run(cluster, "kill", "n1", "n2") == ["n1 killed", "n2 is not running"]
    assert cluster.running() == ["scheduler"]


def test_a_frozen_process_goes_on_as_the_same_one(cluster: LocalCluster):
    run(cluster, "start", "n1")
    record = cluster.record("n1")
    assert record is not None
    assert run(cluster, "freeze", "n1", "n2") == ["n1 frozen", "n2 is not running"]
    stopped = os.waitid(os.P_PID, record.pid, os.WSTOPPED)
    assert stopped is not None
    assert stopped.si_status == signal.SIGSTOP
    assert run(cluster, "start", "n1") == ["n1 runs"]
    assert os.waitid(os.P_PID, record.pid, os.WCONTINUED | os.WNOHANG) is not None
    assert cluster.record("n1") == record


def test_an_unknown_name_spares_the_others(cluster: LocalCluster):
    run(cluster, "start", "n1")
    with pytest.raises(UsageError, match=r"no component 'n3'; choose from r1, r2, r3, .*n2, leader"):
        run(cluster, "kill", "n1", "n3")
    assert cluster.running() == ["n1"]


def test_nobody_waits_for_the_leader_of_a_minority(cluster: LocalCluster):
    run(cluster, "start", "r1")
    with pytest.raises(UsageError, match="there is no leader: 1 of 3 apiservers are running"):
        run(cluster, "kill", "leader")
    assert cluster.running() == ["r1"]


def test_nothing_is_started_while_the_cluster_is_stopped(cluster: LocalCluster):
    with exclusive(cluster.layout), pytest.raises(UsageError, match="another process is starting or"):
        run(cluster, "start", "n1")
    assert cluster.running() == []


def test_a_directory_without_a_cluster_is_named(tmp_path: Path):
    with pytest.raises(UsageError, match=f"{tmp_path} does not contain a cluster"):
        CliRunner().invoke(
            cli, ["component", "kill", "r1", "--state-dir", str(tmp_path)], catch_exceptions=False
        )
