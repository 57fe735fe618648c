from __future__ import annotations

from typing import Any

import pytest

from h9s.api.custom_resources import scale, versions
from h9s.api.custom_resources.custom_kinds import content_of, kind_of_definition
from h9s.api.fields import FieldSelector
from h9s.api.kinds import kind_of
from h9s.api.manifests.codec import load_manifests
from h9s.errors import InvalidError
from h9s.presentation.columns.column import cell_text
from h9s.presentation.columns.registry import columns_of
from tests.unit.api.custom_resources.samples import SCALE, definition, kind, version, widget, with_spec


def test_versions_are_ordered_by_stability_and_then_by_number() -> None:
    names = ["v10", "v2", "v1", "v11beta2", "v3beta2", "v3beta1", "v12alpha1", "foo1", "foo10"]
    declared = definition(
        version(name="v20", served=False), *(version(name=name) for name in reversed(names))
    )
    assert versions.served_versions(declared) == names
    served = versions.served_kind(kind_of_definition(declared), "example.com/v2")
    assert served is not None
    assert served.api_version == "example.com/v2"
    assert versions.served_kind(served, "v20") is None


def test_a_reader_gets_the_defaults_of_the_stored_version_and_the_fields_of_its_own() -> None:
    first = with_spec("{type: object, properties: {a: {type: integer, default: 1}, b: {type: integer}}}")
    second = with_spec("{type: object, properties: {a: {type: integer}, c: {type: integer, default: 3}}}")
    declared, obj = (
        definition(version(first), version(second, name="v2", storage=False)),
        widget(spec={"b": 2}),
    )
    assert content_of(versions.in_version(declared, obj, "v1")) == {"spec": {"a": 1, "b": 2}}
    converted = versions.in_version(declared, obj, "v2")
    assert (converted.api_version, content_of(converted)) == ("example.com/v2", {"spec": {"a": 1}})
    assert obj == widget(spec={"b": 2})
    assert not versions.needs_webhook(declared, obj, "v2")
    declared.spec.conversion.strategy = "Webhook"
    assert [versions.needs_webhook(declared, obj, name) for name in ("example.com/v1", "v2")] == [False, True]


def test_an_object_stays_readable_when_new_defaults_are_too_large_for_it() -> None:
    declared = definition(
        version(with_spec(f"{{type: array, items: {{type: string, default: {'x' * 2000}}}}}"))
    )
    obj = widget(spec=[None] * 1000)
    assert versions.in_version(declared, obj, "v1") == obj


def test_a_deprecated_version_names_its_successor() -> None:
    declared = definition(
        version(),
        version(name="v1beta1", deprecated=True),
        version(name="v0", deprecated=True, deprecationWarning="go"),
    )
    assert [versions.deprecation_warning(declared, name) for name in ("v1", "v1beta1", "v0")] == [
        "",
        "example.com/v1beta1 Widget is deprecated; use example.com/v1 Widget",
        "go",
    ]


def test_the_scale_is_at_the_paths_of_the_definition() -> None:
    declared = definition(version(subresources={"scale": SCALE})).spec.versions[0]
    status = {"size": 2, "selector": "a=b"}
    obj = widget(status=status)
    assert scale.scale_of(declared, obj) == (0, 2, "a=b")
    scale.set_replicas(declared, obj, 3)
    assert content_of(obj) == {"spec": {"pool": {"size": 3}}, "status": status}
    assert scale.only_replicas_differ(declared, obj, widget(status=status))
    assert not scale.only_replicas_differ(declared, obj, widget())
    with pytest.raises(InvalidError, match="pool is not an object"):
        scale.set_replicas(declared, widget(spec={"pool": 1}), 3)


@pytest.mark.parametrize(
    ("column_type", "path", "cell"),
    [
        ("string", '.status.conditions[?(@.type=="Ready")].status', "True"),
        ("string", '.status.conditions[?(.type == "Ready")].status', "True"),
        ("string", ".metadata.name", "w"),
        ("string", ".spec.hosts", '["a","b"]'),
        ("string", ".spec.text", "a\\x1b\\nb"),
        ("string", ".spec.missing", ""),
        ("string", ".spec[", "<invalid>"),
        ("integer", ".spec.ratio", "2"),
        ("integer", ".spec.paused", ""),
        ("number", ".spec.ratio", "2.5"),
        ("boolean", ".spec.paused", "false"),
        ("date", ".status.since", "5m"),
        ("date", ".spec.text", "<invalid>"),
    ],
)
def test_printer_columns(column_type: str, path: str, cell: str) -> None:
    conditions = [{"type": "Other", "status": "False"}, {"type": "Ready", "status": "True"}]
    obj = widget(
        spec={"hosts": ["a", "b"], "text": "a\x1b\nb", "ratio": 2.5, "paused": False},
        status={"conditions": conditions, "since": "1970-01-01T00:01:00Z"},
    )
    declared = {"name": "A", "type": column_type, "jsonPath": path, "priority": 1}
    name, column = columns_of(kind(additionalPrinterColumns=[declared]), "kubectl")
    assert (name.name, column.wide, cell_text(column.cell(obj), 360)) == ("Name", True, cell)
    assert [each.name for each in columns_of(kind(), "kubectl")] == ["Name", "Age"]


@pytest.mark.parametrize(
    ("manifest", "cells"),
    [
        (
            "kind: CustomResourceDefinition,"
            " spec: {scope: Cluster, versions: [{name: v1, served: true, storage: true}]}",
            ["Cluster", "v1(storage)"],
        ),
        (
            "kind: APIService, status: {conditions: [{type: Available, status: 'False', reason: R}]}",
            ["Local", "False (R)"],
        ),
        ("kind: MutatingWebhookConfiguration, webhooks: [{name: a}]", ["1"]),
        ("kind: ValidatingAdmissionPolicy, spec: {paramKind: {apiVersion: v1, kind: A}}", ["0", "v1/A"]),
        ("kind: MutatingAdmissionPolicyBinding, spec: {policyName: p, paramRef: {name: a}}", ["p", "*/a"]),
        ("kind: User, spec: {groups: [a, b]}", ["a,b"]),
    ],
)
def test_columns_of_the_kinds_that_extend_the_api(manifest: str, cells: list[str]) -> None:
    (obj,) = load_manifests(f"{{{manifest}}}")
    assert [cell_text(each.cell(obj), 0) for each in columns_of(kind_of(obj), "howbectl")[1:-1]] == cells


def test_field_selectors_know_the_selectable_fields() -> None:
    selectable: list[Any] = [{"jsonPath": f".spec.{name}"} for name in ("is_on", "size", "color")]
    selector = FieldSelector.parse("metadata.name=w,spec.is_on=true,spec.size!=1,spec.color=")
    selector.check(kind(selectableFields=selectable))
    assert selector.matches(widget(spec={"is_on": True, "size": 2}))
    assert not selector.matches(widget(spec={"is_on": True, "size": 1}))
    with pytest.raises(InvalidError, match=r"field label not supported: spec\.is_on"):
        selector.check(kind())
