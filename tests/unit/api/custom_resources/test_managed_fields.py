from __future__ import annotations

from typing import Any

import orjson
import pytest

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources.custom_kinds import content_of, set_content
from h9s.api.kinds import CustomKind
from h9s.api.managed_fields import ApplyConflictError, apply, record_update
from h9s.errors import InvalidError
from tests.unit.api.custom_resources.samples import SCALE, kind, widget, with_spec

WIDGET = kind(
    with_spec("""{type: object, properties: {
      template: {type: string},
      size: {type: integer, default: 1},
      note: {type: object, nullable: true, x-kubernetes-preserve-unknown-fields: true},
      args: {type: array, items: {type: string}},
      tags: {type: array, items: {type: string}, x-kubernetes-list-type: set},
      selector: {type: object, additionalProperties: {type: string}, x-kubernetes-map-type: atomic},
      users: {type: object, additionalProperties: {type: object, x-kubernetes-preserve-unknown-fields: true}},
      pod: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true},
      ports: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [port, protocol], items: {
        type: object, required: [port],
        properties: {port: {type: integer}, protocol: {type: string, default: UDP}, name: {type: string}}}}
    }}""")
)


def applied(
    live: CustomObject | None, manager: str, of: CustomKind = WIDGET, subresource: str = "", **content: Any
) -> CustomObject:
    config = {"metadata": {"name": "w"}, **content}
    result = apply(live, config, of, manager=manager, force=False, now=1, subresource=subresource)
    assert isinstance(result, CustomObject)
    return result


def owned(obj: CustomObject) -> dict[str, Any]:
    return {entry.manager: orjson.loads(entry.fields_v1.raw) for entry in obj.metadata.managed_fields}


@pytest.mark.parametrize(
    ("field", "first", "second", "both"),
    [
        ("tags", ["a"], ["b"], ["a", "b"]),
        ("ports", [{"port": 0}], [{"port": 1}], [{"port": 0}, {"port": 1}]),
        (
            "ports",
            [{"port": 1, "name": "a"}],
            [{"port": 1, "protocol": "UDP"}],
            [{"port": 1, "protocol": "UDP", "name": "a"}],
        ),
        ("users", {"u": {"a": {"x": 1}}}, {"u": {"a": {"y": 2}}}, {"u": {"a": {"x": 1, "y": 2}}}),
        (
            "pod",
            {"metadata": {"finalizers": ["a"]}},
            {"metadata": {"finalizers": ["b"]}},
            {"metadata": {"finalizers": ["a", "b"]}},
        ),
    ],
)
def test_managers_share_what_the_schema_divides(field: str, first: Any, second: Any, both: Any) -> None:
    shared = applied(applied(None, "a", spec={field: first}), "b", spec={field: second})
    assert content_of(shared) == {"spec": {field: both}}
    assert (shared.api_version, shared.kind, shared.plural) == ("example.com/v1", "Widget", "widgets")
    assert content_of(applied(shared, "a", spec={})) == {"spec": {field: second}}


@pytest.mark.parametrize(
    ("field", "first", "second"),
    [
        ("args", ["a"], ["b"]),
        ("selector", {"a": "1"}, {"b": "2"}),
        ("template", "a", "b"),
        ("note", {"list": [1]}, {"list": [2]}),
    ],
)
def test_atomic_values_conflict(field: str, first: Any, second: Any) -> None:
    with pytest.raises(ApplyConflictError, match=rf"\.spec\.{field}"):
        applied(applied(None, "a", spec={field: first}), "b", spec={field: second})


def test_a_list_or_map_that_is_no_longer_applied_goes_whole() -> None:
    live = applied(
        None, "a", spec={"size": 2, "tags": ["a"], "users": {"u": {}}, "ports": [], "template": "t"}
    )
    assert content_of(applied(live, "a", spec={"size": 2})) == {"spec": {"size": 2}}


def test_values_may_change_their_type_or_become_null() -> None:
    live = applied(None, "a", spec={"note": {"x": {"y": 1}, "z": 1}, "tags": "no list"})
    changed = {"note": {"x": [1], "z": {"80": "a"}}, "tags": ["a"]}
    live = applied(live, "a", spec={**changed, "note": {"x": [1], "z": {80: "a"}}})
    assert content_of(live) == {"spec": changed}
    assert content_of(applied(live, "a", spec={"note": None})) == {"spec": {"note": None}}


def test_undeclared_fields_duplicates_and_deep_nesting_are_refused() -> None:
    with pytest.raises(
        InvalidError, match=r"^Widget 'w' is invalid: \.spec\.sise: field not declared in schema$"
    ):
        applied(None, "a", spec={"sise": 1})
    with pytest.raises(InvalidError, match=r'duplicate entries for key \[port=1,protocol="UDP"\]'):
        applied(None, "a", spec={"ports": [{"port": 1}, {"port": 1, "protocol": "UDP"}]})
    with pytest.raises(InvalidError, match="nested more than 64"):
        applied(None, "a", spec={"note": orjson.loads('{"a":' * 500 + "1" + "}" * 500)})


def test_an_update_owns_what_it_changes_but_not_what_is_pruned() -> None:
    created = widget(spec={"tags": ["a"], "unknown": 1})
    record_update(created, None, manager="a", now=1, kind=WIDGET)
    updated = widget(spec={"tags": ["a", "b"], "size": 1})
    record_update(updated, created, manager="b", now=2, kind=WIDGET)
    assert owned(updated) == {
        "a": {"f:spec": {".": {}, "f:size": {}, "f:tags": {".": {}, 'v:"a"': {}}}},
        "b": {"f:spec": {"f:tags": {'v:"b"': {}}}},
    }


def test_the_status_is_an_ordinary_field_without_its_subresource() -> None:
    assert content_of(applied(None, "a", kind(), status={"x": 1})) == {"status": {"x": 1}}
    divided = kind(subresources={"status": {}})
    live = applied(None, "a", divided, spec=1, status={"x": 1})
    live = applied(live, "b", divided, "status", spec=2, status={"y": 2})
    assert content_of(live) == {"spec": 1, "status": {"y": 2}}
    assert owned(live) == {"a": {"f:spec": {}}, "b": {"f:status": {"f:y": {}}}}


def test_scaling_takes_over_the_field_that_the_definition_names() -> None:
    scaled = kind(subresources={"scale": SCALE})
    live = applied(None, "a", scaled, spec={"pool": {"size": 1}})
    new = CustomObject.FromString(live.SerializeToString())
    set_content(new, {"spec": {"pool": {"size": 3}}})
    record_update(new, live, manager="b", now=2, subresource="scale", kind=scaled)
    assert owned(new) == {"b": {"f:spec": {"f:pool": {"f:size": {}}}}}
