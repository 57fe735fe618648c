from __future__ import annotations

import json

import pytest
import yaml

from tests.builders.events import event
from tests.builders.metadata import START
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment, replica_set_of
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, interrupt


def test_pods_are_listed_in_kubectls_columns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.put(reported_pod("a-longer-name", phase="Pending", ready=False, node=""))
    result = howbectl("get pods")
    assert result.exit_code == 0
    assert result.lines == [
        "NAME            READY   STATUS    RESTARTS   AGE",
        "a-longer-name   0/1     Pending   0          3m12s",
        "web             1/1     Running   0          3m12s",
    ]


def test_wide_adds_address_and_node(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    header, row = howbectl("get po -o wide").lines
    assert header.split() == ["NAME", "READY", "STATUS", "RESTARTS", "AGE", "IP", "NODE"]
    assert row.split() == ["web", "1/1", "Running", "0", "3m12s", "127.1.0.2", "n1"]


def test_each_kind_has_kubectls_columns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = deployment()
    cluster.put(web)
    cluster.put(replica_set_of(web, revision=1, replicas=3))
    cluster.put(reported_node("n1", unschedulable=True))
    assert [line.split() for line in howbectl("get deploy").lines] == [
        ["NAME", "READY", "UP-TO-DATE", "AVAILABLE", "AGE"],
        ["web", "3/3", "3", "3", "3m12s"],
    ]
    assert [line.split() for line in howbectl("get rs").lines] == [
        ["NAME", "DESIRED", "CURRENT", "READY", "AGE"],
        ["web-r1", "3", "3", "0", "3m12s"],
    ]
    assert [line.split() for line in howbectl("get no").lines] == [
        ["NAME", "STATUS", "ROLES", "AGE", "VERSION"],
        ["n1", "Ready,SchedulingDisabled", "<none>", "120m", "0.1.0"],
    ]
    assert [line.split() for line in howbectl("get ns").lines] == [
        ["NAME", "STATUS", "AGE"],
        ["default", "Active", "3m12s"],
    ]


def test_get_by_manifest(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name in ("a", "b", "c"):
        cluster.put(reported_pod(name))
    document = "kind: Pod\nmetadata: {name: %s}\nspec: {containers: [{name: c, image: x}]}\n---\n"
    result = howbectl("get -f - -o name", stdin=document % "a" + document % "nope" + document % "c")
    assert (result.exit_code, result.lines) == (1, ["pod/a", "pod/c"])
    assert result.stderr == 'Error from server (NotFound): pods "nope" not found\n'
    assert howbectl("get pods -f x.yaml").exit_code == 2


def test_a_kind_has_several_names(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment())
    outputs = {
        howbectl(f"get {name}").stdout for name in ("deployments", "deployment", "deploy", "Deployment.apps")
    }
    assert len(outputs) == 1


def test_several_kinds_are_separate_tables_with_qualified_names(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(deployment())
    cluster.put(reported_pod())
    lines = howbectl("get deploy,pods").lines
    assert lines[1].startswith("deployment.apps/web ")
    assert lines[2] == ""
    assert lines[4].startswith("pod/web ")


def test_get_all(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = deployment()
    for each in (web, replica_set_of(web, revision=1), reported_pod(), reported_node()):
        cluster.put(each)
    stdout = howbectl("get all").stdout
    assert [line.split()[0] for line in stdout.splitlines() if "/" in line.split(" ")[0]] == [
        "pod/web",
        "deployment.apps/web",
        "replicaset.apps/web-r1",
    ]


def test_one_object_as_yaml_is_the_object_and_several_are_a_list(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(reported_pod("a"))
    cluster.put(reported_pod("b"))
    one = yaml.safe_load(howbectl("get pod a -o yaml").stdout)
    assert (one["kind"], one["metadata"]["name"]) == ("Pod", "a")
    both = json.loads(howbectl("get pods -o=json").stdout)
    assert both["kind"] == "List"
    assert [item["metadata"]["name"] for item in both["items"]] == ["a", "b"]


def test_output_name(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.put(deployment("b"))
    assert howbectl("get pods,deployments -o name").lines == ["pod/a", "deployment.apps/b"]


def test_selectors_namespaces_and_labels(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a", labels={"app": "x", "tier": "front"}))
    cluster.put(reported_pod("b", labels={"app": "y"}, node="n2"))
    cluster.put(reported_pod("c", namespace="other"))
    assert howbectl("get pods -l app=x -o name").lines == ["pod/a"]
    assert howbectl("get pods --field-selector spec.nodeName=n2 -o name").lines == ["pod/b"]
    assert howbectl("get pods -n other -o name").lines == ["pod/c"]
    assert howbectl("-n other get pods -o name").lines == ["pod/c"]
    assert [line.split()[0] for line in howbectl("get pods -A").lines] == [
        "NAMESPACE",
        "default",
        "default",
        "other",
    ]
    assert howbectl("get pods --show-labels --no-headers").lines[0].endswith("app=x,tier=front")
    assert howbectl("get pods -L tier").lines[1].endswith("front")


def test_sorting_by_a_field(cluster: FakeCluster, howbectl: Howbectl) -> None:
    young, old = reported_pod("young"), reported_pod("a-old")
    young.metadata.creation_timestamp.seconds = START - 500
    old.metadata.creation_timestamp.seconds = START - 5
    cluster.put(young)
    cluster.put(old)
    assert howbectl("get pods -o name --sort-by=.metadata.creationTimestamp").lines == [
        "pod/young",
        "pod/a-old",
    ]
    assert howbectl("get pods --sort-by=a[0]").exit_code == 2


def test_no_resources_is_a_message_on_stderr(howbectl: Howbectl) -> None:
    result = howbectl("get pods")
    assert (result.exit_code, result.stdout) == (0, "")
    assert result.stderr == "No resources found in default namespace.\n"
    for line in ("get pods -A", "get crd", "describe users"):
        assert howbectl(line).stderr == "No resources found\n"


def test_missing_objects_are_errors_and_others_are_printed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    result = howbectl("get pod a nope")
    assert result.exit_code == 1
    assert result.lines[1].startswith("a ")
    assert result.stderr == 'Error from server (NotFound): pods "nope" not found\n'
    assert howbectl("get pod nope --ignore-not-found").exit_code == 0


def test_watching_prints_each_change_in_the_same_columns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", phase="Pending", ready=False))
    cluster.while_watched(
        lambda: cluster.put(reported_pod("web")),
        lambda: cluster.put(reported_pod("web-2-with-a-long-name")),
        interrupt,
    )
    result = howbectl("get pods -w")
    assert result.exit_code == 130
    assert result.stderr == ""
    assert result.lines == [
        "NAME   READY   STATUS    RESTARTS   AGE",
        "web    0/1     Pending   0          3m12s",
        "web    1/1     Running   0          3m12s",
        "web-2-with-a-long-name   1/1     Running   0          3m12s",
    ]


def test_watching_one_object(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.while_watched(
        lambda: cluster.put(reported_pod("other")),
        lambda: cluster.remove(cluster.stored(type(reported_pod()), "web")),
        interrupt,
    )
    result = howbectl("get pod web -w -o name")
    assert result.lines == ["pod/web", "pod/web"]


@pytest.mark.parametrize(
    ("output", "starts"),
    [
        ("wide", ["EVENT      NAME", "ADDED      web ", "MODIFIED   web ", "DELETED    web "]),
        ("json", [f'{{"type":"{each}","object":{{' for each in ("ADDED", "MODIFIED", "DELETED")]),
        ("yaml", ["---", "type: ADDED", "object:", "  apiVersion: v1"]),
        ("jsonpath={.type}/{.object.metadata.name},", ["ADDED/web,MODIFIED/web,DELETED/web,"]),
    ],
)
def test_watch_events(cluster: FakeCluster, howbectl: Howbectl, output: str, starts: list[str]) -> None:
    cluster.put(reported_pod("web", phase="Pending"))
    cluster.while_watched(
        lambda: cluster.put(reported_pod("web")),
        lambda: cluster.remove(cluster.stored(type(reported_pod()), "web")),
        interrupt,
    )
    lines = howbectl("get pods -w --output-watch-events -o", output).lines
    assert [line[: len(start)] for line, start in zip(lines, starts, strict=False)] == starts


def test_a_watch_lists_again_after_compaction(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))

    def compact() -> None:
        cluster.put(reported_pod("late"))
        cluster.objects.compact()
        cluster.break_connections("a:1")
        cluster.break_connections("b:1")
        cluster.break_connections("c:1")

    cluster.while_watched(compact, *[lambda: None] * 30, interrupt)
    assert howbectl("get pods -w -o name").lines == ["pod/web", "pod/late"]


def test_a_watch_tells_the_deletions_that_it_has_missed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))

    def compact() -> None:
        cluster.remove(cluster.stored(type(reported_pod()), "web"))
        cluster.objects.compact()
        for server in ("a:1", "b:1", "c:1"):
            cluster.break_connections(server)

    cluster.while_watched(compact, *[lambda: None] * 30, interrupt)
    lines = howbectl("get pods -w --output-watch-events --no-headers").lines
    assert [line.split()[:2] for line in lines] == [["ADDED", "web"], ["DELETED", "web"]]


def test_events_are_sorted_by_time(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name, seconds_ago in (("a", 5), ("b", 50), ("c", 5)):
        cluster.put(event(name, seconds_ago=seconds_ago))
    assert howbectl("get events -o name").lines == ["event/b", "event/a", "event/c"]


def test_events_are_shown_with_their_repeats(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(event("e1", count=3, seconds_ago=5, reason="BackOff", type="Warning", message="again"))
    header, row = howbectl("get events").lines
    assert header.split() == ["LAST", "SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"]
    assert row.startswith("5s (x3 over 2m5s)   Warning   BackOff   pod/web   again")
