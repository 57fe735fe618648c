"""Fields, as `explain` shows them."""

from __future__ import annotations

import pytest

from h9s.api.kinds import KINDS
from h9s.cli.commands.explain import _print
from h9s.cli.commands.explain.messages import explain_message
from h9s.cli.commands.explain.schemas import explain_schema
from tests.unit.cli.conftest import Howbectl


def _rows(howbectl: Howbectl, line: str) -> list[str]:
    return [" ".join(row.split()) for row in howbectl(f"explain {line}").lines]


def test_a_schemas_fields_show_their_enums(capsys: pytest.CaptureFixture[str]) -> None:
    kind = next(iter(KINDS))
    spec = {"properties": {"color": {"type": "string", "enum": ["red", "", None]}}}
    _print(kind, explain_schema(kind, {"properties": {"spec": spec}}, ["spec"], recursive=False))
    assert " ".join(capsys.readouterr().out.split()).endswith('color <string> enum: red, "", null')


def test_a_kind_with_its_fields(howbectl: Howbectl) -> None:
    rows = _rows(howbectl, "deploy")
    assert rows[:2] == ["KIND: Deployment", "VERSION: apps/v1"]
    assert rows[3:] == [
        "FIELDS:",
        "metadata <ObjectMeta>",
        "spec <DeploymentSpec>",
        "status <DeploymentStatus>",
    ]


def test_a_nested_field(howbectl: Howbectl) -> None:
    rows = _rows(howbectl, "pods.spec.containers")
    assert rows[2] == "FIELD: spec.containers <[]Container>"
    assert "image <string>" in rows
    assert "ports <[]ContainerPort>" in rows
    assert "volumeDevices <[]VolumeDevice> no effect: there are no block devices" in rows


def test_types_are_those_of_manifests(howbectl: Howbectl) -> None:
    assert "labels <map[string]string>" in _rows(howbectl, "pod.metadata")
    assert "creationTimestamp <time, as in 2006-01-02T15:04:05Z>" in _rows(howbectl, "pod.metadata")
    assert "targetPort <integer or string>" in _rows(howbectl, "svc.spec.ports")
    assert "stdin <boolean>" in _rows(howbectl, "pod.spec.containers")
    assert _rows(howbectl, "svc.spec.ports.targetPort")[2:] == [
        "FIELD: spec.ports.targetPort <integer or string>"
    ]


def test_a_field_without_effect_is_marked(howbectl: Howbectl) -> None:
    rows = _rows(howbectl, "pod.spec.hostUsers")
    assert rows[3] == "NOTE: it has no effect: pods share the users of their host"


def test_recursive(howbectl: Howbectl) -> None:
    lines = howbectl("explain svc.spec --recursive").lines
    assert any(line.startswith("    targetPort ") for line in lines)
    assert any(line.startswith("  ports ") for line in lines)


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("pod.spec.contaniers", "pods.spec has no field 'contaniers', did you mean 'containers'?"),
        ("pod.metadata.name.x", "pods.metadata.name has no field 'x'"),
        ("pod..spec", "use KIND or KIND.FIELD.FIELD"),
        ("nothing", "nothing"),
    ],
)
def test_unknown_fields_are_errors(howbectl: Howbectl, path: str, message: str) -> None:
    assert message in howbectl(f"explain {path}").stderr


def test_every_kind_can_be_explained_recursively() -> None:
    for kind in KINDS:
        assert explain_message(kind, (), recursive=True).fields
