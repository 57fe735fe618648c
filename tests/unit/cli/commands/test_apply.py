from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import api_pb2, apps_pb2, config_pb2, core_pb2, services_pb2
from h9s.api.manifests.codec import with_explicit_zeros
from h9s.syntax.names import LAST_APPLIED
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: {tier: front}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: app
        image: web:1
        env:
        - {name: MODE, value: fast}
"""
WITHOUT_REPLICAS = WEB.replace("  replicas: 2\n", "")
POD = """
kind: Pod
metadata: {name: PODNAME}
spec: {containers: [{name: app, image: busybox}]}
"""


def _pod(name: str) -> str:
    return POD.replace("PODNAME", name)


def _deployment(cluster: FakeCluster, name: str = "web") -> Any:
    return cluster.stored(apps_pb2.Deployment, name)


def _edit(cluster: FakeCluster, **fields: Any) -> None:
    current = _deployment(cluster)
    for name, value in fields.items():
        setattr(current.spec, name, value)
    cluster.put(current)


def test_created_then_unchanged_then_configured(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("apply -f -", stdin=WEB).stdout == "deployment.apps/web created\n"
    revision = cluster.objects.revision
    assert howbectl("apply -f -", stdin=WEB).stdout == "deployment.apps/web unchanged\n"
    assert cluster.objects.revision == revision
    assert (
        howbectl("apply -f -", stdin=WEB.replace("web:1", "web:2")).stdout
        == "deployment.apps/web configured\n"
    )
    assert _deployment(cluster).spec.template.spec.containers[0].image == "web:2"


def test_apply_without_replicas_keeps_the_scale(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WITHOUT_REPLICAS)
    howbectl("scale deploy web --replicas=7")
    howbectl("apply -f -", stdin=WITHOUT_REPLICAS.replace("fast", "slow"))
    deployment = _deployment(cluster)
    assert deployment.spec.replicas == 7
    assert deployment.spec.template.spec.containers[0].env[0].value == "slow"


def test_fields_removed_from_the_manifest_are_removed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    howbectl("label deploy web mine=1")
    howbectl(
        "apply -f -",
        stdin=WEB.replace("  labels: {tier: front}\n", "").replace("- {name: MODE, value: fast}", ""),
    )
    deployment = _deployment(cluster)
    assert dict(deployment.metadata.labels) == {"mine": "1"}
    assert not deployment.spec.template.spec.containers[0].env


def test_objects_applied_by_kubectl_can_be_applied(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("create -f -", stdin=WEB)
    current = _deployment(cluster)
    written = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "labels": {"tier": "front"}},
    }
    current.metadata.annotations[LAST_APPLIED] = json.dumps(written) + "\n"
    cluster.put(current)
    howbectl("apply -f -", stdin=WEB.replace("labels: {tier: front}", "labels: {team: a}"))
    assert dict(_deployment(cluster).metadata.labels) == {"team": "a"}


def test_several_documents_are_one_transaction(cluster: FakeCluster, howbectl: Howbectl) -> None:
    before = cluster.objects.revision
    result = howbectl("apply -f -", stdin=f"{WEB}---\n{_pod('a')}---\n{_pod('b')}")
    assert result.lines == ["deployment.apps/web created", "pod/a created", "pod/b created"]
    assert cluster.objects.revision == before + 1


def test_one_invalid_document_prevents_all_changes(cluster: FakeCluster, howbectl: Howbectl) -> None:
    before = cluster.objects.revision
    result = howbectl("apply -f -", stdin=f"{_pod('a')}---\n{_pod('UPPER')}")
    assert result.exit_code == 1
    assert "'UPPER' is not a valid name" in result.stderr
    assert cluster.objects.revision == before


def test_a_namespace_may_come_after_its_objects(cluster: FakeCluster, howbectl: Howbectl) -> None:
    inside = _pod("a").replace("{name: a}", "{name: a, namespace: team}")
    result = howbectl("apply -f -", stdin=f"{inside}---\nkind: Namespace\nmetadata: {{name: team}}")
    assert result.lines == ["pod/a created", "namespace/team created"]
    (response,) = [
        response for response in cluster.objects.history if response.revision == cluster.objects.revision
    ]
    assert [event.object.value.type_url.rpartition(".")[2] for event in response.events] == [
        "Namespace",
        "Pod",
    ]


def test_folders_are_read_recursively_in_order(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path
) -> None:
    for path, name in (("m/b.yaml", "b"), ("m/a/z.yml", "az"), ("m/c.json", "c"), ("m/notes.txt", "no")):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(_pod(name) if not path.endswith("txt") else "not: a manifest")
    assert howbectl("apply -R -f m").lines == ["pod/az created", "pod/b created", "pod/c created"]
    assert howbectl("apply -f m/b.yaml -f m/c.json").lines == ["pod/b unchanged", "pod/c unchanged"]


def test_a_concurrent_change_is_merged(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WITHOUT_REPLICAS)
    cluster.before_commit = [lambda: _edit(cluster, replicas=5), lambda: _edit(cluster, min_ready_seconds=4)]
    assert howbectl("apply -f -", stdin=WITHOUT_REPLICAS.replace("web:1", "web:2")).exit_code == 0
    deployment = _deployment(cluster)
    assert (deployment.spec.replicas, deployment.spec.min_ready_seconds) == (5, 4)
    assert deployment.spec.template.spec.containers[0].image == "web:2"


def test_a_concurrently_created_object_is_configured(cluster: FakeCluster, howbectl: Howbectl) -> None:
    other = core_pb2.Pod()
    other.metadata.name, other.metadata.namespace = "a", "default"
    other.metadata.labels["from"] = "elsewhere"
    other.spec.containers.add(name="app", image="busybox")
    cluster.before_commit = [lambda: cluster.put(other)]
    assert howbectl("apply -f -", stdin=_pod("a")).stdout == "pod/a configured\n"
    assert dict(cluster.stored(core_pb2.Pod, "a").metadata.labels) == {"from": "elsewhere"}


def test_a_concurrently_deleted_object_is_created(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    cluster.before_commit = [lambda: cluster.remove(_deployment(cluster))]
    assert (
        howbectl("apply -f -", stdin=WEB.replace("web:1", "web:2")).stdout == "deployment.apps/web created\n"
    )


def test_a_stale_resource_version_is_a_conflict(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    manifest = howbectl("get deploy web -o yaml").stdout
    howbectl("scale deploy web --replicas=4")
    result = howbectl("apply -f -", stdin=manifest)
    assert result.exit_code == 1
    assert result.stderr.startswith("Error from server (Conflict): ")
    assert _deployment(cluster).spec.replicas == 4


def test_output_of_get_can_be_edited_and_applied(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    manifest = howbectl("get deploy web -o yaml").stdout
    assert howbectl("apply -f -", stdin=manifest.replace("web:1", "web:2")).stdout.endswith("configured\n")
    (entry,) = _deployment(cluster).metadata.managed_fields
    assert json.loads(entry.fields_v1.raw)["f:metadata"] == {"f:labels": {"f:tier": {}}}


@pytest.mark.parametrize("mode", ["client", "server"])
def test_a_dry_run_changes_nothing(cluster: FakeCluster, howbectl: Howbectl, mode: str) -> None:
    before = cluster.objects.revision
    result = howbectl(f"apply -f - --dry-run={mode}", stdin=WEB)
    remark = {"client": "(dry run)", "server": "(server dry run)"}[mode]
    assert result.stdout == f"deployment.apps/web created {remark}\n"
    assert cluster.objects.revision == before


def test_apply_needs_a_name(howbectl: Howbectl) -> None:
    result = howbectl("apply -f -", stdin=_pod("x").replace("name: x", "generateName: x-"))
    assert result.exit_code == 1
    assert 'Pod "x-*": apply needs metadata.name' in result.stderr


def test_apply_prints_the_objects(howbectl: Howbectl) -> None:
    assert howbectl("apply -f - -o name", stdin=WEB).stdout == "deployment.apps/web\n"
    assert "replicas: 2" in howbectl("apply -f - -o yaml", stdin=WEB).stdout


def test_explicit_zero_values_are_applied(cluster: FakeCluster, howbectl: Howbectl) -> None:
    resumed = WEB.replace("spec:\n  replicas", "spec:\n  paused: false\n  replicas", 1)
    howbectl("apply -f -", stdin=resumed)
    howbectl("rollout pause deploy/web")
    assert howbectl("apply -f -", stdin=WEB.replace("web:1", "web:2")).exit_code == 0
    # The pause has taken the field over.
    assert _deployment(cluster).spec.paused
    assert howbectl("apply -f -", stdin=resumed).stdout.endswith("configured\n")
    assert not _deployment(cluster).spec.paused


def test_a_list_is_read_like_several_documents(cluster: FakeCluster, howbectl: Howbectl) -> None:
    items = "".join(f"\n- {json.dumps(yaml.safe_load(_pod(name)))}" for name in ("a", "b"))
    result = howbectl("apply -f -", stdin=f"kind: List\nitems:{items}\n---\n---\n{_pod('c')}")
    assert result.lines == ["pod/a created", "pod/b created", "pod/c created"]


@given(
    st.recursive(
        st.dictionaries(st.sampled_from("abc"), st.integers(1, 2), max_size=3),
        lambda inner: st.dictionaries(
            st.sampled_from("abcd"), st.one_of(inner, st.lists(inner, max_size=2)), max_size=3
        ),
    ),
    st.sampled_from([0, False, "", [], {}]),
)
def test_only_explicit_zeros_are_added(known: dict[str, Any], zero: Any) -> None:
    assert with_explicit_zeros(known, known) == known
    assert with_explicit_zeros(known, {**known, "zero": zero, "null": None}) == {**known, "zero": zero}


def _boards(count: int, size: int) -> str:
    board = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: board-%s}\ndata: {board: %s}\n"
    return "---\n".join(board % (number, "x" * size) for number in range(count))


def _commits(cluster: FakeCluster) -> int:
    return [name for _, name in cluster.requests].count("Commit")


def test_large_objects_are_applied_in_one_transaction_if_possible(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    result = howbectl("apply -f -", stdin=_boards(5, 180_000))
    assert (result.exit_code, len(result.lines), result.stderr) == (0, 5, "")
    assert _commits(cluster) == 1


def test_too_many_objects_are_applied_in_several_transactions(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    boards = _boards(4, 1_000_000)
    for line in ("apply -f - --dry-run=server", "apply -f -"):
        result = howbectl(line, stdin=boards)
        assert [text.split()[:2] for text in result.lines] == [
            [f"configmap/board-{n}", "created"] for n in range(4)
        ]
        assert result.stderr == "4 objects are too many for one transaction: using several\n"
    assert _commits(cluster) >= 8  # a slow answer is asked for again
    assert howbectl("delete -f -", stdin=boards).stderr == ""


@pytest.mark.parametrize("options", ["", "--dry-run=server"])
def test_a_binding_sees_its_role_also_in_another_transaction(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, options: str
) -> None:
    monkeypatch.setattr("h9s.client.objects.commits._MAX_OPERATIONS", 1)
    commit, sent = cluster.commit, []

    def recorded(server: str, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        sent.append([each.object.type_url.rpartition(".")[2] for each in request.operations])
        return commit(server, request)

    monkeypatch.setattr(cluster, "commit", recorded)
    head = "apiVersion: rbac.authorization.k8s.io/v1, metadata: {name: a}"
    binding = f"{{{head}, kind: RoleBinding, roleRef: {{kind: Role, name: a}}}}"
    result = howbectl(f"apply -f - {options}", stdin=f"{binding}\n---\n{{{head}, kind: Role}}")
    assert result.exit_code == 0, result.stderr
    assert (sent[0], sent[-1]) == (["Role"], ["Role", "RoleBinding"] if options else ["RoleBinding"])


def test_an_error_says_how_much_earlier_transactions_wrote(cluster: FakeCluster, howbectl: Howbectl) -> None:
    boards = _boards(3, 1_000_000) + "---\n" + _boards(1, 1_100_000).replace("board-0", "too-large")
    result = howbectl("create -f -", stdin=boards)
    assert result.exit_code == 1
    assert "at most 1048576 are allowed (of 4 objects, the first 3 were written before that)" in result.stderr


def test_a_conflict_between_transactions_loses_no_result(cluster: FakeCluster, howbectl: Howbectl) -> None:
    other = config_pb2.ConfigMap()
    other.metadata.name, other.metadata.namespace = "board-2", "default"
    cluster.before_commit = [lambda: None, lambda: None, lambda: cluster.put(other)]
    result = howbectl("apply -f -", stdin=_boards(3, 1_000_000))
    assert [line.split()[1] for line in result.lines] == ["created", "created", "configured"]


def test_replace_reads_again_after_a_concurrent_change(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    cluster.before_commit = [lambda: _edit(cluster, replicas=5)]
    assert howbectl("replace -f -", stdin=WEB).exit_code == 0
    assert _deployment(cluster).spec.replicas == 2


@pytest.mark.parametrize("flag", ["--force-conflicts", "--field-manager="])
def test_senseless_flags_are_refused(howbectl: Howbectl, flag: str) -> None:
    result = howbectl(f"apply -f - {flag}", stdin=WEB)
    assert result.exit_code == 2
    assert flag.rstrip("=") in result.stderr


def _with_node_selector(entries: str) -> str:
    return WEB.replace("      containers:", f"      nodeSelector: {{{entries}}}\n      containers:")


@pytest.mark.parametrize("by_annotation", [False, True])
def test_what_others_added_to_a_node_selector_stays(
    cluster: FakeCluster, howbectl: Howbectl, by_annotation: bool
) -> None:
    first = _with_node_selector("os: linux, disk: ssd")
    howbectl("apply -f -", stdin=first)
    if by_annotation:
        current = _deployment(cluster)
        current.metadata.ClearField("managed_fields")
        current.metadata.annotations[LAST_APPLIED] = json.dumps(yaml.safe_load(first))
        cluster.put(current)
    howbectl("""patch deploy web -p '{"spec":{"template":{"spec":{"nodeSelector":{"zone":"a"}}}}}'""")
    for result in ("configured", "unchanged"):
        assert result in howbectl("apply -f -", stdin=_with_node_selector("os: linux")).stdout
        assert dict(_deployment(cluster).spec.template.spec.node_selector) == {"os": "linux", "zone": "a"}
    howbectl("apply -f -", stdin=WEB)
    assert not _deployment(cluster).spec.template.spec.node_selector


def test_what_others_added_to_a_service_selector_stays(cluster: FakeCluster, howbectl: Howbectl) -> None:
    service = "{kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}"
    howbectl("apply -f -", stdin=service)
    howbectl("""patch service web -p '{"spec":{"selector":{"track":"green"}}}'""")
    howbectl("apply -f -", stdin=service)
    assert dict(cluster.stored(services_pb2.Service, "web").spec.selector) == {"app": "web", "track": "green"}


@pytest.mark.parametrize("command", ["replace", "apply --server-side"])
def test_a_selector_that_was_written_as_a_whole_is_replaced(
    cluster: FakeCluster, howbectl: Howbectl, command: str
) -> None:
    howbectl("apply -f -", stdin=_with_node_selector("os: linux"))
    howbectl(f"{command} -f -", stdin=_with_node_selector("os: linux, zone: a"))
    howbectl("apply -f -", stdin=_with_node_selector("os: linux"))
    assert dict(_deployment(cluster).spec.template.spec.node_selector) == {"os": "linux"}
