"""A supervisor with real processes."""

import json
import os
import random
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import pytest

from cluster.slowness import scaled
from h9s.local_cluster.ports import find_base_port
from h9s.machine.checks.supervised import supervised_findings
from h9s.machine.supervisor.state import SupervisorState
from h9s.machine.supervisor.supervisor import restart_delay
from tests.waiting import block_until

TIMEOUT = scaled(20)


class Supervised:
    def __init__(self, folder, **codes):
        self.folder = folder
        self.state_file = folder / "supervisor.json"
        words = [f"{name}={folder / name}:{code}" for name, code in codes.items()]
        command = [sys.executable, "-m", "tests.integration.machine.supervised", self.state_file, *words]
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
        )

    def notes(self, name):
        file = self.folder / name
        return file.read_text().split() if file.exists() else []

    def component(self, name):
        state = SupervisorState.load(self.state_file)
        return next((each for each in state.components if each.name == name), None) if state else None

    def end(self, number):
        self.process.send_signal(number)
        out, log = self.process.communicate(timeout=TIMEOUT)
        assert self.process.returncode == 0, log
        return out.strip(), log


@pytest.fixture
def start(tmp_path):
    started = []

    def run(**codes):
        started.append(Supervised(tmp_path, **codes))
        return started[-1]

    yield run
    for one in started:
        one.process.kill()
        one.process.communicate()


def test_everything_stops_in_order_and_the_apiserver_last(start):
    supervised = start(apiserver=0, howbelet=0)
    block_until(lambda: supervised.notes("apiserver") and supervised.notes("howbelet"))
    said, log = supervised.end(signal.SIGTERM)
    assert said == "stopped"
    assert supervised.notes("howbelet") == supervised.notes("apiserver") == ["runs", "SIGTERM"]
    assert supervised.notes("stopped") == ["howbelet", "apiserver"]
    assert SupervisorState.load(supervised.state_file) is None
    assert "SIGTERM: stopping" in log


@pytest.mark.parametrize(("number", "name"), [(signal.SIGKILL, "SIGKILL"), (50, "signal 50")])
def test_what_is_killed_runs_again(start, number, name):
    supervised = start(proxy=0)
    before = block_until(lambda: supervised.notes("proxy") and supervised.component("proxy"))
    os.kill(before.pid, number)
    # The new process may run before the supervisor has written its state.
    block_until(lambda: supervised.notes("proxy") == ["runs", "runs"] and supervised.component("proxy").pid)
    after = supervised.component("proxy")
    assert (after.restarts, after.last_exit) == (1, -number)
    assert after.pid != before.pid
    _, log = supervised.end(signal.SIGTERM)
    assert f"proxy exited by {name}" in log


def test_what_fails_starts_again_less_and_less_often(start):
    supervised = start(proxy=3)
    block_until(lambda: len(supervised.notes("proxy")) >= 4)
    _, log = supervised.end(signal.SIGHUP)
    assert "proxy exited with code 3; it restarts in 0.1 s" in log
    assert "proxy exited with code 3; it restarts in 0.4 s" in log
    assert [restart_delay(failures) for failures in (1, 2, 8, 100)] == [0.1, 0.2, 12.8, 15.0]


def test_a_process_that_the_kernel_refuses_is_tried_again(start, monkeypatch):
    monkeypatch.setenv("NO_PROCESS", "1")
    supervised = start(proxy=0, howbelet=0)
    block_until(lambda: supervised.notes("proxy") and supervised.notes("howbelet"))
    _, log = supervised.end(signal.SIGTERM)
    assert "cannot start proxy, trying again in 0.1 s" in log
    assert "proxy is running again" in log


def test_it_runs_although_its_state_cannot_be_written(start, tmp_path):
    (tmp_path / "supervisor.json").mkdir()
    supervised = start(proxy=3)
    block_until(lambda: len(supervised.notes("proxy")) >= 3)


def test_the_howbelet_ends_its_pods_when_the_machine_shuts_down(start):
    supervised = start(howbelet=0, proxy=0)
    block_until(lambda: supervised.notes("howbelet") and supervised.notes("proxy"))
    supervised.process.send_signal(signal.SIGUSR1)
    ended = block_until(lambda: (found := supervised.component("howbelet")) and not found.pid and found)
    assert (ended.last_exit, ended.restarts) == (0, 0)
    supervised.end(signal.SIGTERM)
    assert supervised.notes("howbelet") == ["runs", "SIGUSR1"]
    assert supervised.notes("proxy") == ["runs", "SIGTERM"]


def test_the_pods_end_when_the_machine_has_handed_over_its_roles(start, monkeypatch):
    monkeypatch.setenv("HANDOVER_SECONDS", "3600")
    supervised = start(howbelet=0, **{"machine-controller": 0})
    block_until(lambda: supervised.notes("howbelet") and supervised.notes("machine-controller"))
    supervised.process.send_signal(signal.SIGUSR1)
    block_until(lambda: "shutdown" in supervised.notes("machine-controller"))
    assert supervised.notes("howbelet") == ["runs"]
    (supervised.folder / "handed-over").touch()
    block_until(lambda: supervised.notes("howbelet") == ["runs", "SIGUSR1"])
    supervised.end(signal.SIGTERM)


def test_the_pods_end_although_the_handover_does_not(start, monkeypatch):
    monkeypatch.setenv("HANDOVER_SECONDS", "0.1")
    supervised = start(howbelet=0, **{"machine-controller": 0})
    block_until(lambda: supervised.notes("howbelet") and supervised.notes("machine-controller"))
    supervised.process.send_signal(signal.SIGUSR1)
    block_until(lambda: supervised.notes("howbelet") == ["runs", "SIGUSR1"])
    supervised.end(signal.SIGTERM)


def test_a_howbelet_that_has_just_failed_ends_its_pods_too(start):
    supervised = start(howbelet=3, proxy=0)
    # Its pauses are long by then.
    block_until(lambda: len(supervised.notes("howbelet")) >= 4 and not supervised.component("howbelet").pid)
    # Otherwise the next one could fail before the supervisor has passed the signal on.
    (supervised.folder / "mended").touch()
    supervised.process.send_signal(signal.SIGUSR1)
    block_until(lambda: "SIGUSR1" in supervised.notes("howbelet"))
    supervised.end(signal.SIGTERM)


def test_components_stop_when_the_supervisor_is_killed(start):
    supervised = start(proxy=0)
    block_until(lambda: supervised.notes("proxy"))
    supervised.process.kill()
    block_until(lambda: supervised.notes("proxy") == ["runs", "SIGTERM"])


@pytest.fixture
def ports(monkeypatch):
    monkeypatch.setenv("SHARED", "1")
    base = find_base_port(workers=0, rng=random.Random())
    return {"scheduler": base, "notifier": base + 1}


def redirects(port):
    try:
        with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=TIMEOUT) as answer:
            return [line for line in answer.read().decode().splitlines() if "redirects_total{" in line]
    except OSError:
        return []


def doctor(supervised):
    return str([*supervised_findings(SupervisorState.load(supervised.state_file), now=0, logged={})])


def test_components_that_share_a_process_keep_their_names_logs_and_metrics(start, ports):
    supervised = start(**ports)
    for name, port in ports.items():
        found = block_until(partial(redirects, port))
        assert found == [f'h9s_client_redirects_total{{client="{name}"}} 1.0']
    (pid,) = {block_until(partial(supervised.component, name)).pid for name in ports}
    assert Path(f"/proc/{pid}/comm").read_text() == "shared\n"
    assert (
        subprocess.check_output(["ps", "-o", "args=", str(pid)], text=True).strip()
        == "h9s: scheduler notifier"
    )
    # The previous release reads this file while it carries out an upgrade, and knows both components.
    components = json.loads(supervised.state_file.read_text())["components"]
    assert [each["name"] for each in components] == ["scheduler", "notifier"]

    os.kill(pid, signal.SIGKILL)
    block_until(lambda: supervised.component("notifier").restarts)
    assert supervised.component("notifier").pid == supervised.component("scheduler").pid
    assert "shared process" not in doctor(supervised)
    _, log = supervised.end(signal.SIGTERM)
    assert "WARNING scheduler test: I am scheduler" in log
    assert "WARNING notifier test: I am notifier" in log


def test_a_component_that_keeps_failing_does_not_keep_the_others_down(start, ports, tmp_path):
    (tmp_path / "notifier").touch()
    supervised = start(**ports)
    block_until(lambda: (found := supervised.component("notifier")) and found.restarts >= 3)
    block_until(lambda: redirects(ports["scheduler"]))
    assert supervised.component("scheduler").restarts == 1
    assert "the shared process of scheduler and notifier has failed" in doctor(supervised)
    _, log = supervised.end(signal.SIGTERM)
    assert "run in separate processes until h9s is restarted: scheduler, notifier" in log
    assert "CRITICAL notifier h9s.programs.daemon: notifier is broken" in log
