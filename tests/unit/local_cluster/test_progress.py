"""What a person reads while a cluster starts and stops."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path

import pytest

from h9s.concurrency.waiting import wait_until
from h9s.errors import TimeoutExpiredError
from h9s.local_cluster.bring_up import Running
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, Stopped
from h9s.local_cluster.settings import RuntimeChoice, Settings
from h9s.local_cluster.summary import down_summary, up_summary
from h9s.machine_parts.probes import PodAnswer
from h9s.programs.progress import Progress


class Steps:
    """A clock that moves by one second whenever it is read."""

    def __init__(self) -> None:
        self.now = 0.0

    def monotonic(self) -> float:
        self.now += 1.0
        return self.now

    def wall(self) -> float:
        return self.now


def running(answers: tuple[PodAnswer, ...] = ()) -> Running:
    cluster = LocalCluster(
        Layout(Path("/state"), 7400), Settings("c", 7400, 2, "docker"), programs=Path("/programs")
    )
    return Running(cluster, RuntimeChoice("docker", "Docker Engine 27 is running"), "r2", answers, "")


def test_the_summary_of_up():
    text = up_summary(
        running((PodAnswer("hello-1", "n1", "172.17.0.2:8080", "Hello", ""),)),
        is_default=False,
        on_path=False,
    )
    assert "running on docker (Docker Engine 27 is running)" in text
    assert "r2 127.0.0.1:7410 (leader)" in text
    assert "hello-1  http://172.17.0.2:8080 on n1: Hello" in text
    assert 'export PATH="/programs:$PATH"' in text
    assert "export H9S_CONFIG=/state/howbectl.yaml" in text
    assert "h9s down --state-dir /state" in text


def test_the_summary_has_a_sign_in_link():
    link = "https://127.0.0.1:7443/ui/#/sign-in/c0de"
    text = up_summary(replace(running(), sign_in_link=link), is_default=True, on_path=True)
    assert f"\n  {link}\n" in text
    assert "browser will warn" in text


def test_the_summary_suggests_only_working_commands():
    text = up_summary(running(), is_default=True, on_path=True)
    assert "scale deployment hello" not in text
    assert "export" not in text
    assert "--state-dir" not in text


def test_the_summary_of_down():
    layout = Layout(Path("/state"))
    assert down_summary(Stopped((), ()), layout, wiped=False) == "nothing was running"
    assert down_summary(Stopped(("r1",), ("n1",)), layout, wiped=True) == (
        "stopped r1; the pods of n1 are gone; the state in /state is removed"
    )


def test_a_log_gets_one_line_per_change_of_a_step():
    out = io.StringIO()
    with Progress(out, clock=Steps()).step("workers") as step:
        step.waiting_for("n1")
        step.result = "ready"
    lines = [line.split() for line in out.getvalue().splitlines()]
    assert lines == [["workers", "waiting:", "n1"], ["workers", "ready", "(1.0", "s)"]]


def test_a_failed_step_is_not_reported_as_done():
    out = io.StringIO()
    with pytest.raises(RuntimeError), Progress(out, clock=Steps()).step("workers"):
        raise RuntimeError
    assert out.getvalue() == ""


async def test_waiting_reports_changes_of_what_is_missing():
    answers = iter(["a", "a", "b", ""])
    told: list[str] = []

    async def check() -> str:
        return next(answers)

    await wait_until(check, what="it", timeout=100.0, interval=0, on_missing=told.append, clock=Steps())
    assert told == ["a", "b"]


async def test_a_timeout_names_what_was_missing():
    async def check() -> str:
        return "the rest"

    with pytest.raises(TimeoutExpiredError, match="it: timed out after 5 s, waiting for the rest"):
        await wait_until(check, what="it", timeout=5.0, interval=0, clock=Steps())


async def test_waiting_checks_once_more_after_a_pause_of_the_machine():
    clock = Steps()
    answers = iter(["the rest", ""])

    async def check() -> str:
        clock.now += 100.0
        return next(answers)

    assert await wait_until(check, what="it", timeout=5.0, interval=0, clock=clock) > 200.0


async def test_waiting_stops_if_the_cluster_has_died():
    async def check() -> str:
        return "something"

    def watch() -> None:
        raise RuntimeError("dead")

    with pytest.raises(RuntimeError, match="dead"):
        await wait_until(check, what="it", timeout=5.0, interval=0, watch=watch, clock=Steps())
