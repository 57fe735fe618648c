from __future__ import annotations

import os
import pty
import random
import sys
from collections.abc import Iterator

import pytest
from click.shell_completion import ShellComplete

from h9s._pb.api_pb2 import ExecResponse
from h9s.api.stacks.stopped_services import stopped
from h9s.cli.root import howbectl as root
from h9s.cli.session import Session
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, FakeExec, FixedClock
from tests.unit.cli.stacks.shop import replica, workload


class _System:
    """`sys` with some attributes replaced."""

    def __init__(self, **replaced: object) -> None:
        vars(self).update(replaced)

    def __getattr__(self, name: str) -> object:
        return getattr(sys, name)


@pytest.fixture(autouse=True)
def call(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeExec]:
    """Put a stack into the cluster, and yield the far side of the next exec. Standard input is empty."""
    for each in (workload("web"), stopped(workload("cache")), replica("web-b"), replica("web-c", age=5)):
        cluster.put(each)
    cluster.put(replica("web-a", age=200, restarts=2, waiting="CrashLoopBackOff"))
    cluster.exec_call = FakeExec(ExecResponse(stdout=b"out\n"), ExecResponse(exit_code=3))
    with open(os.devnull, "rb") as stdin:
        monkeypatch.setattr("h9s.cli.terminal.sys", _System(stdin=stdin))
        yield cluster.exec_call


def test_the_first_running_replica_gets_the_command(howbectl: Howbectl, call: FakeExec) -> None:
    result = howbectl("stack exec shop web ls")
    assert (result.exit_code, result.stdout, result.stderr) == (3, "out\n", "")
    start = call.start
    assert start is not None
    assert (start.namespace, start.pod, start.container) == ("shop", "web-b", "web")
    assert (start.stdin, start.keep_open, start.tty) == (True, True, False)


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("stack exec --index 3 shop web ls -d -n=3 --tty=x -h", ["ls", "-d", "-n=3", "--tty=x", "-h"]),
        ("-n shop stack exec shop -T --index=3 web -- git log -- -s=x", ["git", "log", "--", "-s=x"]),
        ("stack exec shop web -n=shop --no-TTY --index 3 git log -- a", ["git", "log", "--", "a"]),
        ("stack exec -Tie A=1 -eB=2 --index 3 shop web id -u", ["env", "--", "A=1", "B=2", "id", "-u"]),
    ],
)
def test_options_end_where_the_command_begins(
    howbectl: Howbectl, call: FakeExec, line: str, command: list[str]
) -> None:
    assert howbectl(line).stderr == ""
    assert call.start is not None
    assert (call.start.pod, list(call.start.command)) == ("web-c", command)


@pytest.mark.parametrize(
    ("options", "has_input", "has_tty"),
    [
        ("", True, True),
        ("-it", True, True),
        ("-T", True, False),
        ("--tty=false", True, False),
        ("--interactive=false", False, False),
        ("-d", False, False),
    ],
)
def test_a_terminal_is_passed_on_by_default(
    howbectl: Howbectl,
    call: FakeExec,
    monkeypatch: pytest.MonkeyPatch,
    options: str,
    has_input: bool,
    has_tty: bool,
) -> None:
    master, slave = pty.openpty()
    with os.fdopen(slave, "rb", buffering=0) as terminal:
        monkeypatch.setattr("h9s.cli.terminal.sys", _System(stdin=terminal))
        monkeypatch.setattr("h9s.cli.commands.stack.exec.sys", _System(stdin=terminal, stdout=terminal))
        assert howbectl(f"stack exec {options} shop web sh").exit_code == 3
        os.close(master)
    assert call.start is not None
    assert (call.start.stdin, call.start.tty) == (has_input, has_tty)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("shop web", "specify the command to run"),
        ("shop wbe ls", "has no service wbe, did you mean 'web'?"),
        ("shop cache ls", "service cache is stopped; `howbectl stack start shop cache` starts it"),
        ("--index 1 shop web ls", "web-1 is not running (CrashLoopBackOff)"),
        ("--index 4 shop web ls", "has no replica 4; it has web-1, web-2, web-3"),
        ("-u root shop web ls", "--user is not supported"),
        ("--privileged shop web ls", "--privileged is not supported"),
        ("-dt shop web ls", "a command in the background has no input and no terminal"),
        ("-w tmp shop web ls", "--workdir takes an absolute path"),
        ("-e =1 shop web ls", "the name is missing"),
        ("-e NEVER_SET shop web ls", "there is no such variable here"),
        ("shop web -e A=1 B=2 ls", "write -e before each variable"),
    ],
)
def test_mistakes_are_explained(howbectl: Howbectl, call: FakeExec, arguments: str, message: str) -> None:
    result = howbectl(f"stack exec {arguments}")
    assert message in result.stderr
    assert result.exit_code != 0
    assert call.start is None


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("exec stack/shop -- ls", "`howbectl stack exec STACK SERVICE COMMAND`"),
        ("delete stack shop", "`howbectl stack rm STACK`"),
        ("describe stack/shop", "`howbectl stack ps STACK`"),
        ("edit stack/shop", "`howbectl stack deploy STACK`"),
        ("rollout restart stack/shop", "`howbectl stack restart STACK`"),
        ("get stacks,pods", "without other kinds"),
        ("label stack/shop a=b", "`howbectl stack --help`"),
    ],
)
def test_other_commands_name_the_one_for_stacks(howbectl: Howbectl, line: str, advice: str) -> None:
    result = howbectl(line)
    assert advice in result.stderr
    assert result.exit_code != 0


@pytest.mark.usefixtures("howbectl")
@pytest.mark.parametrize(
    ("words", "incomplete", "expected"),
    [
        ("stack logs", "", ["shop"]),
        ("stack ps", "s", ["shop"]),
        ("stack ps -n default", "", []),
        ("stack logs shop web", "c", ["cache"]),
        ("stack exec -T shop", "", ["cache", "web"]),
        ("stack exec shop web", "", []),
        ("stack logs !", "", []),
        ("get", "stac", ["stackupdates", "stacks"]),
        ("get stack", "", ["shop"]),
        ("logs", "stack/", ["stack/shop"]),
    ],
)
def test_shell_completion(cluster: FakeCluster, words: str, incomplete: str, expected: list[str]) -> None:
    session = Session(clock=FixedClock(), rng=random.Random(1), open_client=cluster.open)
    completion = ShellComplete(root, {"obj": session}, "howbectl", "_HOWBECTL_COMPLETE")
    assert [item.value for item in completion.get_completions(words.split(), incomplete)] == expected
