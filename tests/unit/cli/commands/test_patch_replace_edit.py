from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import click
import pytest

from h9s._pb import apps_pb2
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {old: "1"}}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "nginx:1", tty: true}]}}
"""


@pytest.fixture(autouse=True)
def web(howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)


def stored(cluster: FakeCluster) -> apps_pb2.Deployment:
    found = cluster.stored(apps_pb2.Deployment, "web")
    assert isinstance(found, apps_pb2.Deployment)
    return found


def test_a_strategic_patch_changes_one_container(cluster: FakeCluster, howbectl: Howbectl) -> None:
    patch = "spec: {template: {spec: {containers: [{name: web, image: 'nginx:2'}]}}}"
    assert howbectl("patch deploy web -p", patch).lines == ["deployment.apps/web patched"]
    (container,) = stored(cluster).spec.template.spec.containers
    assert (container.image, container.tty) == ("nginx:2", True)
    assert howbectl("patch deploy/web -p", patch).lines == ["deployment.apps/web patched (no change)"]


def test_a_patch_that_changes_nothing_keeps_the_details_of_a_condition(cluster, howbectl):
    web = stored(cluster)
    web.status.conditions.add(type="Ended", status="True").details.ended_pods.append("web-a")
    cluster.put(web)
    result = howbectl("patch deploy web --subresource=status -p {}")
    assert result.lines == ["deployment.apps/web patched (no change)"]
    assert stored(cluster).status == web.status


def test_a_merge_patch_and_a_json_patch(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("patch deploy web --type=merge -p", '{"metadata": {"labels": {"old": null, "new": "2"}}}')
    assert dict(stored(cluster).metadata.labels) == {"new": "2"}
    howbectl("patch deploy web --type=json -p", '[{"op": "replace", "path": "/spec/replicas", "value": 4}]')
    assert stored(cluster).spec.replicas == 4


def test_subresource_status_patches_the_status(cluster: FakeCluster, howbectl: Howbectl) -> None:
    patch = "patch deploy web -p '{status: {readyReplicas: 7}}'"
    assert howbectl(patch).lines == ["deployment.apps/web patched (no change)"]
    assert howbectl(f"{patch} --subresource=status").lines == ["deployment.apps/web patched"]
    assert stored(cluster).status.ready_replicas == 7


def test_subresource_resize_changes_the_resources_of_a_pod(howbectl: Howbectl) -> None:
    assert howbectl("run db --image=db").lines == ["pod/db created"]
    patch = "patch pod db -o json -p 'spec: {containers: [{name: db, resources: {requests: {cpu: 0}}}]}'"
    (container,) = json.loads(howbectl(f"{patch} --subresource=resize").stdout)["spec"]["containers"]
    assert container["resources"] == {"requests": {"cpu": "0"}}


def test_a_dry_run_of_a_patch_changes_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for mode in ("client", "server"):
        result = howbectl(f"patch deploy web --dry-run={mode} -o json -p", "spec: {replicas: 9}")
        assert json.loads(result.stdout)["spec"]["replicas"] == 9
    assert stored(cluster).spec.replicas == 1


@pytest.mark.parametrize(
    ("patch", "told"),
    [
        ("spec: {replica: 3}", "spec.replica: unknown field"),
        ("kind: ReplicaSet", "cannot change the kind"),
        ("[]", "a strategic patch must be an object"),
        ("", "expected one patch"),
    ],
)
def test_an_invalid_patch_is_refused(howbectl: Howbectl, patch: str, told: str) -> None:
    result = howbectl("patch deploy web -p", patch)
    assert result.exit_code in (1, 2)
    assert told in result.stderr


def test_replace_removes_what_the_manifest_does_not_mention(cluster: FakeCluster, howbectl: Howbectl) -> None:
    manifest = WEB.replace(', labels: {old: "1"}', "").replace(", tty: true", "")
    assert howbectl("replace -f -", stdin=manifest).lines == ["deployment.apps/web replaced"]
    assert not stored(cluster).metadata.labels
    assert not stored(cluster).spec.template.spec.containers[0].tty


def test_replace_needs_an_existing_object(howbectl: Howbectl) -> None:
    result = howbectl("replace -f -", stdin=WEB.replace("name: web,", "name: other,"))
    assert result.exit_code == 1
    assert "(NotFound)" in result.stderr


def editing(monkeypatch: pytest.MonkeyPatch, *edits: Callable[[str], str | None]) -> list[str]:
    """Let the editor do these edits, one each time; what it was given."""
    seen: list[str] = []

    def edit(text: str, **_: object) -> str | None:
        seen.append(text)
        return edits[len(seen) - 1](text)

    monkeypatch.setattr(click, "edit", edit)
    return seen


def test_edit_writes_the_edited_object(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    editing(monkeypatch, lambda text: text.replace("replicas: 1", "replicas: 3"))
    assert howbectl("edit deploy web").lines == ["deployment.apps/web edited"]
    assert stored(cluster).spec.replicas == 3


def test_edit_reopens_with_the_error(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = editing(
        monkeypatch,
        lambda text: text.replace("replicas: 1", "replicas: -1"),
        lambda text: text.replace("replicas: -1", "replicas: 2"),
    )
    assert howbectl("edit deploy web").exit_code == 0
    assert "# " in seen[1]
    assert "must be greater than or equal to 0" in seen[1]
    assert stored(cluster).spec.replicas == 2


@pytest.mark.parametrize("left", [None, "", "# nothing\n"])
def test_edit_without_a_change_is_cancelled(
    howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, left: str | None
) -> None:
    editing(monkeypatch, lambda _: left)
    result = howbectl("edit deploy web")
    assert result.exit_code == 1
    assert "edit cancelled" in result.stderr


def test_edit_refuses_another_name(howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = editing(
        monkeypatch, lambda text: text.replace("  name: web\n", "  name: other\n", 1), lambda _: None
    )
    assert howbectl("edit deploy web").exit_code == 1
    assert "must remain deployment.apps/web" in seen[1]


def test_edit_saves_refused_text_to_a_file(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    editing(monkeypatch, lambda text: text.replace("replicas: 1", "replicas: -1"), lambda text: text)
    result = howbectl("edit deploy web")
    assert result.exit_code == 1
    assert "must be greater than or equal to 0" in result.stderr
    kept = Path(result.stderr.split()[-1])
    assert "replicas: -1" in kept.read_text()
    kept.unlink()
    assert stored(cluster).spec.replicas == 1


def test_edit_of_only_the_status_is_an_error(howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch) -> None:
    editing(monkeypatch, lambda text: text + "status: {readyReplicas: 7}\n")
    result = howbectl("edit deploy web")
    assert result.exit_code == 1
    assert "only the cluster writes" in result.stderr


def test_the_editor_is_chosen_like_kubectls(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBE_EDITOR", "sed -i 's/replicas: 1/replicas: 4/'")
    monkeypatch.setenv("EDITOR", "false")
    assert howbectl("edit deploy web").exit_code == 0
    assert stored(cluster).spec.replicas == 4
