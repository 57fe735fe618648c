"""kubectl and howbectl write the same object."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from h9s.local_cluster.manager import LocalCluster
from tests.kubernetes import tools
from tests.waiting import TIMEOUT_SECONDS

Run = Callable[..., str]


def _deployment(sidecar: str, **app: Any) -> str:
    containers = [
        {"name": "app", "image": "busybox", "resources": {}, **app},
        {"name": sidecar, "image": "busybox"},
    ]
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    return json.dumps(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}
    )


OLD = _deployment("old", args=["1"], env=[{"name": "FEATURE", "value": "off"}])
NEW = _deployment("new", args=["2"])
TEMPLATE = "get deploy/web -o jsonpath={.spec.template}"


@pytest.fixture
def programs(cluster: LocalCluster, kubeconfig: Path, namespace: str, tmp_path: Path) -> dict[str, Run]:
    environment = {
        "HOME": str(tmp_path),
        "KUBECONFIG": str(kubeconfig),
        "H9S_CONFIG": str(cluster.layout.admin_config),
    }

    def run(program: Path, line: str, stdin: str = "") -> str:
        command = [str(program), *line.split(), "-n", namespace]
        for _ in range(5):
            done = subprocess.run(
                command, input=stdin, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
            )
            # kubectl reads before it replaces, and fails if a controller writes in between.
            if program.name != "kubectl" or "the object has been modified" not in done.stderr:
                break
        assert done.returncode == 0, done.stderr
        return done.stdout

    paths = {
        "howbectl": cluster.programs / "howbectl",
        "kubectl": tools.kubectl(),
        "old": tools.old_kubectl(),
    }
    return {name: partial(run, path) for name, path in paths.items()}


@pytest.mark.parametrize("program", ["howbectl", "kubectl", "old"])
def test_howbectl_apply_removes_what_came_back(programs: dict[str, Run], program: str) -> None:
    howbectl, kubectl = programs["howbectl"], programs["kubectl"]
    for manifest in (OLD, NEW):
        howbectl("apply -f -", manifest)
        kubectl("rollout status deploy/web")
    expected = kubectl(TEMPLATE)
    for line in ("rollout undo deploy/web", "replace -f -", "apply -f -"):
        programs[program](line, OLD)
        assert "FEATURE" in kubectl(TEMPLATE)
        howbectl("apply -f -", NEW)
        assert kubectl(TEMPLATE) == expected, line


def test_kubectl_apply_removes_what_howbectl_applied_in_between(programs: dict[str, Run]) -> None:
    kubectl = programs["kubectl"]
    kubectl("apply -f -", NEW)
    expected = kubectl(TEMPLATE)
    programs["howbectl"]("apply -f -", OLD)
    kubectl("apply -f -", NEW)
    assert kubectl(TEMPLATE) == expected


def test_kubectl_moves_from_client_side_to_server_side_apply(programs: dict[str, Run]) -> None:
    kubectl = programs["kubectl"]
    kubectl("apply -f -", OLD)
    kubectl("rollout status deploy/web")
    kubectl("apply --server-side -f -", NEW)
    live = json.loads(kubectl("get deploy/web -o json --show-managed-fields"))
    containers = live["spec"]["template"]["spec"]["containers"]
    assert [(each["name"], each.get("env")) for each in containers] == [("app", None), ("new", None)]
    assert {entry["operation"] for entry in live["metadata"]["managedFields"]} == {"Apply"}
