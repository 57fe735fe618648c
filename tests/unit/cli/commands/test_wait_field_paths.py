"""wait --for=jsonpath: fields by their path."""

from __future__ import annotations

import pytest

from cluster.slowness import scaled
from h9s._pb import volumes_pb2
from h9s.cli.commands.wait import JsonPathField
from h9s.errors import UsageError
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("{.status.phase}", "Running"),
        (".status.phase", "Running"),
        ("status.phase", "Running"),
        ("{.status.containerStatuses[0].ready}", "true"),
        ("{.metadata.labels['app.kubernetes.io/name']}", "web"),
        ("{.status.containerStatuses[3].ready}", None),
        ("{.status.nothing}", None),
        ("{.status}", None),
        ("{.status.conditions[?(@.type=='Ready')].status}", "True"),
    ],
)
def test_a_path_has_a_value_or_none(path: str, value: str | None) -> None:
    assert JsonPathField.parse(path).find(reported_pod(labels={"app.kubernetes.io/name": "web"})) == value


@pytest.mark.parametrize("path", ["{.status...phase}", "{.a[}", "{range .x}"])
def test_an_invalid_path_is_refused(path: str) -> None:
    with pytest.raises(UsageError, match="cannot understand the path"):
        JsonPathField.parse(path)


def test_waiting_for_a_field(cluster: FakeCluster, howbectl: Howbectl) -> None:
    claim = volumes_pb2.PersistentVolumeClaim()
    claim.metadata.name, claim.metadata.namespace = "data", "default"
    claim.status.phase = "Bound"
    cluster.put(claim)
    line = f"wait --for=jsonpath={{.status.phase}}=%s pvc/data --timeout={scaled(1000):.0f}ms"
    assert howbectl(line % "Bound").lines == ["persistentvolumeclaim/data condition met"]
    result = howbectl(line % "Lost")
    assert (result.exit_code, "timed out" in result.stderr) == (1, True)
    assert howbectl("wait --for=jsonpath={.status.phase} pvc/data").exit_code == 0
    assert howbectl("wait --for=jsonpath={.status.phase}x pvc/data").exit_code == 2
