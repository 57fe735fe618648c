from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb.saved_logs_pb2 import SavedLog
from h9s.cli.resources.log_streams import LogLines
from h9s.errors import NotFoundError, UnavailableError
from tests.builders.metadata import START
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _line(second: int, text: str) -> bytes:
    return f"2023-11-14T22:13:{second:02d}.{second:09d}Z {text}\n".encode()


def test_a_log_is_printed_unchanged(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.logs["web", "app"] = [[b"one\ntw", b"o\nno line end"]]
    assert howbectl("logs web").stdout == "one\ntwo\nno line end"
    (request,) = cluster.log_requests
    assert (request.follow, request.timestamps, request.HasField("tail_lines")) == (False, False, False)


def test_options_reach_the_howbelet(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", containers=("app", "sidecar")))
    cluster.logs["web", "sidecar"] = [[], []]
    howbectl("logs web -c sidecar -p --tail=5 --since=2m --timestamps")
    howbectl("logs pod/web sidecar")
    first, second = cluster.log_requests
    assert (first.previous, first.tail_lines, first.since_seconds, first.timestamps) == (True, 5, 120, True)
    assert second.container == "sidecar"


def test_the_first_container_is_the_default(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", containers=("app", "sidecar")))
    cluster.logs["web", "app"] = [[b"x\n"]]
    result = howbectl("logs web")
    assert result.stdout == "x\n"
    assert result.stderr == 'Defaulted container "app" out of: app, sidecar\n'
    assert "has no container 'ap'; there are: app, sidecar" in howbectl("logs web -c ap").stderr


def test_all_containers_with_their_names(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", containers=("app", "sidecar")))
    cluster.logs = {("web", "app"): [[b"x\ny\n"]], ("web", "sidecar"): [[b"z\n"]]}
    assert howbectl("logs web --all-containers --prefix").lines == [
        "[pod/web/app] x",
        "[pod/web/app] y",
        "[pod/web/sidecar] z",
    ]


def test_init_containers_have_logs_too(cluster: FakeCluster, howbectl: Howbectl) -> None:
    prepared = reported_pod("web")
    prepared.spec.init_containers.add(name="setup", image="busybox:1")
    cluster.put(prepared)
    cluster.logs = {("web", "setup"): [[b"s\n"], [b"s\n"]], ("web", "app"): [[b"x\n"], [b"x\n"]]}
    assert howbectl("logs web -c setup").stdout == "s\n"
    assert howbectl("logs web --all-containers --prefix").lines == ["[pod/web/setup] s", "[pod/web/app] x"]
    assert howbectl("logs web").stdout == "x\n"


def test_logs_of_a_deployment(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    for name in ("web-1", "web-2"):
        cluster.put(reported_pod(name, labels={"app": "web"}))
        cluster.logs[name, "app"] = [[b"hello\n"] for _ in range(3)]
    leaving = reported_pod("web-0", labels={"app": "web"})
    leaving.metadata.deletion_timestamp.seconds = START
    cluster.put(leaving)
    one = howbectl("logs deploy/web")
    assert (one.stdout, one.stderr) == ("hello\n", "Found 3 pods, using pod/web-1\n")
    cluster.remove(leaving)
    assert howbectl("logs deploy/web --all-pods").lines == ["[pod/web-1/app] hello", "[pod/web-2/app] hello"]
    assert howbectl("logs -l app=web -f").lines == ["hello", "hello"]


def test_logs_by_selector_have_ten_lines_each(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", labels={"app": "web"}))
    cluster.logs["web", "app"] = [[b"x\n"]]
    assert howbectl("logs -l app=web").stdout == "x\n"
    assert cluster.log_requests[0].tail_lines == 10
    assert "no pods match" in howbectl("logs -l app=other").stderr


def test_following_resumes_after_a_broken_connection(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.logs["web", "app"] = [
        [
            _line(1, "one"),
            _line(2, "two") + b"2023-11-14T22:13:03.0",
            UnavailableError("a:1: connection reset"),
        ],
        [_line(1, "one"), _line(2, "two"), _line(3, "three")],
    ]
    assert howbectl("logs -f web --tail=5").lines == ["one", "two", "three"]
    again = cluster.log_requests[1]
    assert not again.HasField("tail_lines")
    assert again.since_seconds == 60 + 18


def test_following_with_timestamps(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.logs["web", "app"] = [[_line(1, "one")]]
    assert howbectl("logs -f web --timestamps").stdout.encode() == _line(1, "one")


@pytest.mark.parametrize("follow", ["", "-f --request-timeout=250ms"])
def test_an_unreachable_howbelet_is_one_message(
    cluster: FakeCluster, howbectl: Howbectl, follow: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("h9s.cli.resources.log_streams._RETRY_SECONDS", 0.01)
    cluster.put(reported_pod("web"))
    gone = UnavailableError("the howbelet of node 'n1' does not answer")
    cluster.logs["web", "app"] = [[gone] for _ in range(99)]
    result = howbectl(f"logs web {follow}")
    assert result.exit_code == 1
    assert (
        result.stderr == "error: the connection to the log broke: the howbelet of node 'n1' does not answer\n"
    )


def test_a_server_error_ends_following(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.logs["web", "app"] = [[b"x\n", NotFoundError("gone")]]
    result = howbectl("logs web -f")
    assert (result.exit_code, result.stderr) == (1, "Error from server (NotFound): gone\n")


@st.composite
def _cut(draw: st.DrawFn, data: bytes) -> list[bytes]:
    cuts = sorted(draw(st.lists(st.integers(0, len(data)), max_size=5)))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


@given(st.data(), st.integers(1, 40), st.lists(st.integers(0, 2000), max_size=4))
def test_resumed_streams_neither_lose_nor_repeat_lines(
    data: st.DataObject, count: int, breaks: list[int]
) -> None:
    log = b"".join(_line(second, f"line {second}") for second in range(1, count + 1))
    lines = LogLines(keep_timestamps=False)
    printed: list[bytes] = []
    for end in breaks:
        for chunk in data.draw(_cut(log[:end])):
            printed += lines.feed(chunk)
        lines.resume(START)
    for chunk in data.draw(_cut(log)):
        printed += lines.feed(chunk)
    printed += lines.end()
    assert printed == [f"line {second}\n".encode() for second in range(1, count + 1)]


def test_since_time(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    lines = [_line(second, f"at {second}") for second in (8, 9, 10)]
    cluster.logs["web", "app"] = [[*lines], [*lines], [*lines]]
    since = "--since-time=2023-11-14T22:13:09Z"
    assert howbectl(f"logs web {since}").stdout == "at 9\nat 10\n"
    assert howbectl(f"logs web {since} --timestamps").stdout == b"".join(lines[1:]).decode()
    assert howbectl(f"logs web -f {since}").stdout == "at 9\nat 10\n"
    assert {request.since_seconds for request in cluster.log_requests} == {71}
    assert howbectl(f"logs web {since} --since=1m").exit_code == 2


def test_since_time_ahead_of_the_local_clock(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.logs["web", "app"] = [[_line(30, "at 30"), _line(31, "at 31")], [_line(30, "at 30")]]
    since = "--since-time=2023-11-14T22:13:31Z"
    assert howbectl(f"logs web {since}").stdout == "at 31\n"
    assert howbectl("logs web --since-time=2033-11-14T22:13:31Z").stdout == ""


def _save(cluster, name, text, *, ago, **fields):
    known = {"container": "app", "is_default_container": True, "pod_uid": name, "node_name": "n1", **fields}
    log = SavedLog(id=str(len(cluster.saved_logs)), pod=name, ended_ms=int(1000 * (START - ago)), **known)
    cluster.saved_logs.append((log, text))


def test_a_pod_that_is_gone_has_its_saved_log(cluster: FakeCluster, howbectl: Howbectl) -> None:
    _save(cluster, "db-0", b"of an earlier pod\n", ago=900, pod_uid="earlier")
    _save(cluster, "db-0", b"first\n", ago=700, exit_code=1)
    _save(cluster, "db-0", b"second", ago=600, exit_code=2, attempt=1)
    _save(cluster, "db-0", b"side\n", ago=500, container="side", is_default_container=False)
    result = howbectl("logs db-0")
    assert result.stdout == "second\n"
    assert (
        result.stderr
        == "==> pod/db-0, container app: exited with code 2 10m ago, and its log was saved on n1 <==\n"
    )
    assert howbectl("logs db-0 --previous").stdout == "first\n"
    assert howbectl("logs db-0 --all-containers --prefix").lines == [
        "[pod/db-0/app] second",
        "[pod/db-0/side] side",
    ]
    assert howbectl("logs db-0 --since=1h").lines == ["of an earlier pod", "first", "second"]
    assert "only its last run was saved" in howbectl("logs db-0 -c side -p").stderr
    assert "these containers were saved: app, side" in howbectl("logs db-0 -c typo").stderr


def test_a_node_that_may_have_the_log_is_named_if_it_is_silent(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.silent_nodes = {"n2": "the node is not ready"}
    errors = howbectl("logs web").stderr
    assert "saved logs on node n2 cannot be read: the node is not ready" in errors
    assert "not found" in errors


def test_since_adds_the_earlier_runs_of_a_workload(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    for ago, text in ((7200, b"too old\n"), (60, b"replaced\n")):
        _save(cluster, "web-0", text, ago=ago, owners=["Deployment/web"])
    _save(cluster, "db-0", b"of another\n", ago=60, owners=["StatefulSet/db"])
    assert "add --since=1h" in howbectl("logs deploy/web").stderr
    assert howbectl("logs deploy/web --since=1h").stdout == "replaced\n"
    restarted = reported_pod("web-1", labels={"app": "web"})
    del restarted.status.container_statuses[:]
    status = restarted.status.container_statuses.add(name="app", restart_count=1, state={"running": {}})
    status.last_state.terminated.finished_at.seconds = int(START) - 30
    cluster.put(restarted)
    cluster.logs["web-1", "app"] = [[b"crashed\n"], [b"runs\n"], [b"runs\n"]]
    assert howbectl("logs deploy/web --since=1h").lines == ["replaced", "crashed", "runs"]
    assert [each.previous for each in cluster.log_requests] == [True, False]
    assert howbectl("logs deploy/web").lines == ["runs"]
