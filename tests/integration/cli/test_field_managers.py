"""What `howbectl apply` keeps and removes after other commands have written an object."""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass
from typing import Any

import pytest

from tests.integration.cli.conftest import Howbectl

Json = dict[str, Any]


def web(
    *sidecars: str, spec: Json | None = None, volumes: list[Json] | None = None, **container: Any
) -> Json:
    containers = [
        {"name": "app", "image": "app:1", **container},
        *({"name": name, "image": "side:1"} for name in sidecars),
    ]
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": containers, "volumes": volumes},
    }
    return {
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template, **(spec or {})},
    }


OLD = web("old", env=[{"name": "FEATURE", "value": "off"}], readinessProbe={"tcpSocket": {"port": 80}})
NEW = web("new")


@dataclass
class Shell:
    """Runs commands that must succeed, in a namespace of its own."""

    howbectl: Howbectl
    namespace: str

    def __call__(self, line: str, manifest: Json | None = None) -> str:
        result = self.howbectl(
            f"{line} -n {self.namespace}{' -f -' if manifest else ''}", stdin=json.dumps(manifest)
        )
        assert result.exit_code == 0, result.stderr
        return result.stdout

    def get(self, target: str = "deploy/web") -> Any:
        return json.loads(self(f"get {target} -o json --show-managed-fields"))

    def assert_applies_exactly(self, manifest: Json) -> None:
        self("apply", manifest)
        fresh = self("create --dry-run=server -o json", manifest | {"metadata": {"name": "fresh"}})
        assert self.get()["spec"] == json.loads(fresh)["spec"]
        assert self("apply", manifest).endswith("unchanged\n")


@pytest.fixture
def run(howbectl: Howbectl, request: pytest.FixtureRequest) -> Shell:
    namespace = f"n{zlib.crc32(request.node.name.encode())}"
    howbectl(f"create namespace {namespace}")
    return Shell(howbectl, namespace)


@pytest.mark.parametrize("command", ["replace", "replace --force", "undo", "delete and undo"])
def test_apply_removes_what_came_back(run: Shell, command: str) -> None:
    run("apply", OLD)
    revision = run.get()["metadata"]["resourceVersion"]
    run("apply", NEW)
    if "delete" in command:
        run("delete deploy/web")
    if "undo" in command:
        run(f"undo deploy/web --to-revision {revision}")
    else:
        run(command, OLD)
    assert "FEATURE" in run("get deploy/web -o yaml")
    run.assert_applies_exactly(NEW)


def test_replicas_and_foreign_containers_stay_after_replace(run: Shell) -> None:
    run("create", web("foreign"))
    run("apply", web())
    edited = run.get()
    edited["spec"]["replicas"] = 4
    edited["spec"]["template"]["spec"]["containers"][1]["image"] = "side:2"
    run("replace", edited)
    run("apply", web())
    assert run.get()["spec"] == edited["spec"]


def test_fields_shared_with_the_creator_are_removed(run: Shell) -> None:
    run("create", OLD)
    run("apply", OLD)
    run.assert_applies_exactly(NEW)


@pytest.mark.parametrize("between", ["get deploy/web", "label deploy/web a=b", "replace"])
@pytest.mark.parametrize("flag", ["", "--server-side"])
def test_an_object_with_only_the_annotation_migrates(run: Shell, between: str, flag: str) -> None:
    old = web("old", image="app:0")
    annotations = {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(old)}
    run("create", old | {"metadata": {"name": "web", "annotations": annotations}})
    run("patch deploy/web --type=merge -p 'metadata: {managedFields: [{}]}'")
    assert "managedFields" not in run.get()["metadata"]
    run(between, old if between == "replace" else None)
    run(f"apply {flag}", NEW)
    run.assert_applies_exactly(NEW)
    assert "annotations" not in run.get()["metadata"]


def test_a_field_of_a_union_removes_the_others(run: Shell) -> None:
    run(
        "create",
        web(
            volumes=[{"name": "v"}],
            env=[{"name": "A", "value": "1"}],
            readinessProbe={"httpGet": {"port": 80}},
        ),
    )
    run.assert_applies_exactly(
        web(
            spec={"strategy": {"type": "Recreate"}},
            volumes=[{"name": "v", "hostPath": {"path": "/a"}}],
            env=[{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
            readinessProbe={"tcpSocket": {"port": 80}},
        )
    )


def test_a_variable_may_be_given_twice(run: Shell) -> None:
    for names in ("A", "ABA", "BA", "AAB", "B"):
        run.assert_applies_exactly(
            web(env=[{"name": name, "value": str(index)} for index, name in enumerate(names)])
        )


@pytest.mark.parametrize("flags", ["", "--server-side --force-conflicts"])
def test_only_server_side_reports_conflicts(run: Shell, flags: str) -> None:
    manifest = web(spec={"replicas": 2})
    run("apply", manifest)
    run("scale deploy/web --replicas=5")
    refused = run.howbectl(f"apply --server-side -f - -n {run.namespace}", stdin=json.dumps(manifest))
    assert refused.exit_code == 1
    assert 'conflict with "howbectl-scale" using apps/v1: .spec.replicas' in refused.stderr
    run(f"apply {flags}", manifest)
    assert run.get()["spec"]["replicas"] == 2


def test_each_manager_prunes_its_own_objects(run: Shell) -> None:
    run("apply", {"kind": "ConfigMap", "metadata": {"name": "ours"}})
    run("label cm/ours a=b")
    run("apply --field-manager=ci", {"kind": "ConfigMap", "metadata": {"name": "theirs"}})
    assert run("apply --prune --all", NEW).splitlines()[1:] == ["configmap/ours pruned"]


def test_managers_are_shown_only_on_request(run: Shell) -> None:
    run("create", NEW)
    run("set image deploy/web app=app:2")
    run("patch deploy/web --subresource=status -p 'status: {replicas: 1}'")
    entries = run.get()["metadata"]["managedFields"]
    assert {entry["manager"]: entry.get("subresource") for entry in entries} == {
        "howbectl-create": None,
        "howbectl-set": None,
        "howbectl-patch": "status",
    }
    for line in ("get deploy -o yaml", "history deploy/web -o json", "scale deploy/web --replicas=2 -o yaml"):
        assert "managedFields" not in run(line)
        assert "managedFields" in run(f"{line} --show-managed-fields")


@pytest.mark.parametrize("first", ["create", "apply"])
def test_a_config_map_whose_keys_fill_it(run: Shell, first: str) -> None:
    data = {f"{number:0250}": "x" for number in range(4100)}
    manifest = {"kind": "ConfigMap", "metadata": {"name": "big"}, "data": data}
    run(first, manifest)
    run("apply", manifest)
    assert run("apply", manifest).endswith("unchanged\n")
    run("patch cm/big -p 'data: {theirs: x}'")
    data.popitem()
    run("apply", manifest)
    assert run.get("cm/big")["data"].keys() ^ data.keys() == {"theirs"}
