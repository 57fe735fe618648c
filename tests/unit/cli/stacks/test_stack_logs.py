from __future__ import annotations

import io
import sys
from datetime import UTC, datetime

import pytest

from h9s._pb.batch_pb2 import Job
from h9s._pb.saved_logs_pb2 import SavedLog
from h9s.api.stacks.stopped_services import stopped
from h9s.cli.stacks.containers import Numbering
from h9s.errors import ForbiddenError, InvalidError, UnavailableError
from tests.builders.metadata import START
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, Until, interrupt
from tests.unit.cli.stacks.shop import replica, workload


def line(text: str, ago: int = 50) -> bytes:
    return f"{datetime.fromtimestamp(START - ago, UTC):%Y-%m-%dT%H:%M:%S}Z {text}\n".encode()


def saved(pod: str, text: str, *, ago: int, **fields: object) -> tuple[SavedLog, bytes]:
    service = pod.partition("-")[0]
    log = SavedLog(id=text, pod=pod, container=service, node_name="n1")
    log.MergeFrom(SavedLog(ended_ms=1000 * (START - ago), **fields))  # type: ignore[arg-type]
    return log, line(text, ago)


@pytest.fixture
def shop(cluster: FakeCluster) -> FakeCluster:
    for each in (
        workload("web"),
        workload("db"),
        replica("web-z", age=200),
        replica("web-a"),
        replica("db-a"),
    ):
        cluster.put(each)
    cluster.logs = {
        ("web-z", "web"): [[line("old", 600), line("new", 30)]],
        ("web-a", "web"): [[line("cut")[:-1]]],
        ("db-a", "db"): [[line("ready")]],
    }
    return cluster


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("stack logs shop", ["db-1   | ready", "web-1  | old", "web-1  | new", "web-2  | cut"]),
        ("logs stack/shop", ["db-1   | ready", "web-1  | old", "web-1  | new", "web-2  | cut"]),
        ("stack logs shop db --no-color", ["db-1  | ready"]),
        ("logs stack/shop -c db --timestamps", [f"db-1  | {line('ready').decode().strip()}"]),
        ("stack logs shop db -t --no-log-prefix", [line("ready").decode().strip()]),
        ("stack logs shop web --index 2", ["web-2  | cut"]),
        ("stack logs shop web --since 40s", ["web-1  | new"]),
        ("logs stack/shop web --since 40s", ["web-1  | new"]),
        (f"stack logs shop web --since {START - 55} --until 40s", ["web-2  | cut"]),
        ("stack logs shop web --until 5m -f", ["web-1  | old"]),
    ],
)
def test_options_choose_the_lines(howbectl: Howbectl, command: str, expected: list[str]) -> None:
    result = howbectl(command)
    assert (result.lines, result.stderr, result.exit_code) == (expected, "", 0)


@pytest.mark.parametrize(("value", "expected"), [("5", 5), ("0", 0), ("all", None), ("-1", None)])
def test_the_node_cuts_the_tail(
    shop: FakeCluster, howbectl: Howbectl, value: str, expected: int | None
) -> None:
    howbectl(f"stack logs shop db --tail={value}")
    (request,) = shop.log_requests
    assert (request.tail_lines if request.HasField("tail_lines") else None) == expected


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("stack logs shop wbe", "stack shop has no service wbe, did you mean 'web'?"),
        ("stack logs shop cache", "has no service cache; its services are db, web"),
        ("stack logs shpo", "there is no stack shpo in namespace shpo, did you mean 'shop'?"),
        ("logs stack/web", "`howbectl stack ls` lists the stacks"),
        ("stack logs shop -n default", "name its namespace with -n: shop\n"),
        ("stack logs shop -n 20", "-n names the namespace; for the last lines, write --tail 20"),
        ("stack logs shop --tail many", "--tail takes a number of lines or `all`"),
        ("stack logs shop --since soon", "--since: 'soon' is not a time"),
        ("stack logs shop --since 1m --until 2m", "--until is before that of --since"),
        ("stack logs shop --index 1", "--index needs the name of exactly one service"),
        ("stack logs shop web --index 3", "service web has no replica 3; it has web-1, web-2"),
        ("logs stack/shop --previous", "--previous is for a pod"),
    ],
)
def test_mistakes_are_explained(howbectl: Howbectl, command: str, message: str) -> None:
    result = howbectl(command)
    assert message in result.stderr
    assert result.exit_code != 0


@pytest.mark.usefixtures("shop")
@pytest.mark.parametrize(
    ("option", "expected"), [("", "\x1b[36mdb-1  | \x1b[0m"), ("--no-color", "db-1  | ")]
)
def test_prefixes_have_colors_on_a_terminal(
    howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, option: str, expected: str
) -> None:
    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setattr("h9s.cli.stacks.logs.sys", type(sys)("sys"))
    monkeypatch.setattr("h9s.cli.stacks.logs.sys.stdout", Terminal(), raising=False)
    assert howbectl(f"stack logs shop db {option}").stdout == f"{expected}ready\n"


def test_a_crashed_container_shows_its_last_two_runs(shop: FakeCluster, howbectl: Howbectl) -> None:
    shop.put(replica("db-a", restarts=3, waiting="CrashLoopBackOff"))
    shop.logs["db-a", "db"] = [[line("third", 60)], [line("fourth")], [line("fourth")]]
    assert howbectl("stack logs shop db").lines == ["db-1  | third", "db-1  | fourth"]
    assert howbectl("stack logs shop db --tail 1").lines == ["db-1  | fourth"]
    assert [each.previous for each in shop.log_requests] == [True, False, False]
    shop.logs["db-a", "db"] = [[InvalidError("no previous run")], [line("fourth")]]
    result = howbectl("stack logs shop db")
    assert (result.lines, result.stderr) == (["db-1  | fourth"], "")


def test_a_log_that_is_missing_does_not_hide_the_others(shop: FakeCluster, howbectl: Howbectl) -> None:
    shop.put(replica("web-z", age=200, waiting="ImagePullBackOff"))
    shop.logs["db-a", "db"] = [[UnavailableError("n1 does not answer")]]
    result = howbectl("stack logs shop")
    assert (result.lines, result.exit_code) == (["web-2  | cut"], 1)
    assert "web-1 has not started yet (ImagePullBackOff); `howbectl stack ps shop` says why" in result.stderr
    assert "the log of db-1 cannot be read: n1 does not answer" in result.stderr


def test_a_stopped_service_shows_its_last_saved_run(shop: FakeCluster, howbectl: Howbectl) -> None:
    shop.put(stopped(workload("cache")))
    shop.saved_logs = [saved("cache-a", "first", ago=90), saved("cache-b", "last", ago=80)]
    result = howbectl("stack logs shop cache")
    assert (result.lines, result.exit_code) == (["cache  | last"], 0)
    assert "service cache is stopped; `howbectl stack start shop cache` starts it" in result.stderr


def test_since_includes_removed_pods_and_no_run_twice(shop: FakeCluster, howbectl: Howbectl) -> None:
    restarted = replica("db-a", restarts=1)
    shop.put(restarted)
    shop.saved_logs = [
        saved("db-gone", "removed", ago=90),
        saved("web-gone", "other", ago=85),
        saved("db-a", "crashed", ago=80, pod_uid=restarted.metadata.uid),
    ]
    result = howbectl("stack logs shop db --since 1h")
    assert result.lines == ["db    | removed", "db    | crashed", "db-1  | ready"]
    assert "==> pod/db-gone, container db: exited with code 0" in result.stderr


def test_follow_goes_on_with_restarts_and_new_pods(shop: FakeCluster, howbectl: Howbectl) -> None:
    # The first stream is ahead of the pod's status, and has a line of the second run already.
    shop.logs["db-a", "db"] = [[line("one", 9), line("two", 8)], [line("two", 8), line("three", 7)]]
    shop.logs["db-b", "db"] = [
        [line("four", 6), UnavailableError("broken")],
        [line("four", 6), line("five", 5)],
    ]
    job = workload("db", Job)
    shop.remove(workload("db"))
    shop.put(job)

    def finish() -> None:
        job.status.conditions.add(type="Complete", status="True")
        shop.put(job)

    shop.while_watched(
        lambda: shop.put(replica("db-a", restarts=1)),
        lambda: shop.remove(replica("db-a")),
        lambda: shop.put(replica("db-b", waiting="ContainerCreating")),
        lambda: shop.put(replica("db-b")),
        finish,
    )
    result = howbectl("stack logs shop db -f --tail 7")
    assert result.lines == [f"db-1  | {text}" for text in ("one", "two", "three", "four", "five")]
    assert (result.stderr, result.exit_code) == ("", 0)
    assert [each.HasField("tail_lines") for each in shop.log_requests] == [True, False, False, False]


def test_follow_with_an_index_moves_to_the_replacement(shop: FakeCluster, howbectl: Howbectl) -> None:
    shop.logs["web-new", "web"] = [[line("replaced", 1)]]
    shop.while_watched(
        lambda: shop.put(replica("web-new", age=1)),
        lambda: shop.remove(replica("web-z")),
        Until(lambda: not shop.logs["web-new", "web"]),
        interrupt,
    )
    result = howbectl("stack logs shop web -f --index 1")
    assert (result.lines, result.exit_code) == (["web-1  | old", "web-1  | new", "web-1  | replaced"], 130)


@pytest.mark.usefixtures("shop")
def test_follow_ends_at_the_time_of_until(howbectl: Howbectl) -> None:
    result = howbectl(f"stack logs shop db -f --until {START}.01")
    assert (result.lines, result.exit_code) == (["db-1  | ready"], 0)


@pytest.mark.parametrize("option", ["", "-f"])
def test_a_refusal_ends_the_command(shop: FakeCluster, howbectl: Howbectl, option: str) -> None:
    shop.logs["db-a", "db"] = [[ForbiddenError("not yours")]]
    result = howbectl(f"stack logs shop db {option}")
    assert (result.stderr, result.exit_code) == ("Error from server (Forbidden): not yours\n", 1)


def test_pods_are_counted_from_the_oldest_active_one_and_keep_their_numbers() -> None:
    def names(*pods):
        return {each.pod.metadata.name: each.name for each in numbering.replicas(pods)}

    numbering = Numbering()
    leaving, old, new, member = (
        replica("web-x", age=9),
        replica("web-o", age=5),
        replica("web-n"),
        replica("db-2"),
    )
    leaving.metadata.deletion_timestamp.seconds = START
    member.metadata.owner_references.add(kind="StatefulSet", name="db", controller=True)
    assert names(leaving, old, member) == {"web-o": "web-1", "web-x": "web-2", "db-2": "db-3"}
    assert names(leaving, new) == {"web-n": "web-1", "web-x": "web-2"}
