"""What docs/reference/fields.md says about Kubernetes' API is complete."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from h9s.api.facts.table import manifest_fields
from h9s.api.kinds import KINDS
from h9s.api.manifests import unsupported_fields
from h9s.api.manifests.unsupported_fields import IGNORED
from tools.reference.fields import (
    Result,
    fields,
    fields_of_model,
    model_of,
    value_message,
)
from tools.reference.pages import path_of

SOURCES = Path(__file__).parents[3] / "h9s"
#: Judge, fill in or merge what others act on: a field that only these name has no effect.
_RULES = re.compile(
    r"_pb/|testing/|sim/|api/(validation|defaults|support|merge_keys|json_|foreign|conversion)"
)
#: Kept for those who write them; others' tools read them.
_ONLY_KEPT = {"Event.reportingInstance", "EventSeries.lastObservedTime", "Taint.timeAdded"}
#: Validation accepts only values that ask for nothing.
_ONLY_VALIDATED = {
    "CustomResourceDefinitionSpec.preserveUnknownFields",
    "MutatingWebhook.sideEffects",
    "ValidatingWebhook.sideEffects",
}


def pairs() -> Iterator[tuple[Any, Any]]:
    """Every message of the contract that users meet, status too, with its model."""
    seen = set()
    waiting = [(kind.message.DESCRIPTOR, model_of(kind)) for kind in KINDS if not kind.is_own]
    while waiting:
        descriptor, model = waiting.pop()
        if (descriptor.name, model.__name__) in seen:
            continue
        seen.add((descriptor.name, model.__name__))
        yield descriptor, model
        theirs = fields_of_model(model)
        for each in descriptor.fields:
            below = value_message(each)
            if below is not None and theirs.get(each.json_name) is not None:
                waiting.append((below, theirs[each.json_name]))


def test_every_field_of_kubernetes_is_in_the_contract_or_in_a_list():
    unknown = [
        f"{descriptor.name}.{name}"
        for descriptor, model in pairs()
        for name in fields_of_model(model)
        if name not in ("apiVersion", "kind")
        and name not in {each.json_name for each in descriptor.fields}
        and f"{descriptor.name}.{name}" not in {**unsupported_fields.DROPPED, **unsupported_fields.REFUSED}
    ]
    assert unknown == []


def test_the_lists_name_fields_that_kubernetes_has_and_the_contract_has_not():
    foreigners = {
        f"{descriptor.name}.{name}"
        for descriptor, model in pairs()
        for name in fields_of_model(model)
        if name not in {each.json_name for each in descriptor.fields}
    }
    assert {*unsupported_fields.DROPPED, *unsupported_fields.REFUSED} <= foreigners


def test_the_contract_has_no_field_of_its_own_but_in_conditions():
    own = {
        f"{descriptor.name}.{each.json_name}"
        for descriptor, model in pairs()
        for each in descriptor.fields
        if each.json_name not in fields_of_model(model) and descriptor.name != "Condition"
    }
    shown = {
        f"{descriptor.name}.{each.json_name}"
        for descriptor, _ in pairs()
        for each in manifest_fields(descriptor)
    }
    assert own & shown == set()
    # These are for h9s' own programs, and no client of Kubernetes sees them.
    assert own - shown == {
        "ContainerStateWaiting.fault",
        "ContainerStateWaiting.volumePaths",
        "Pod.createdWithNode",
    }


def test_all_kinds_are_listed_and_every_field_has_its_result():
    found = fields()
    assert {kind.kind for kind in KINDS if not kind.is_own} <= {field.message for field in found}
    assert {field.result for field in found} == set(Result)
    ignored = {
        f"{field.message}.{field.name}" for field in found if field.result is Result.IGNORED and field.reason
    }
    assert ignored == {name if "." in name else f"{name}.all fields" for name in IGNORED}


def test_every_field_that_is_not_acted_on_is_on_the_page():
    page = path_of("fields").read_text(encoding="utf-8")
    rows = [line.split(" | ") for line in page.splitlines() if line.startswith("| ")]
    listed = {(row[0].removeprefix("| "), name) for row in rows for name in re.findall(r"`([^`]+)`", row[1])}
    different = {(field.message, field.name) for field in fields() if field.reason}
    assert different <= listed


def test_a_field_that_no_code_names_is_listed_as_without_effect():
    code = "\n".join(
        path.read_text() for path in SOURCES.rglob("*.py") if not _RULES.match(str(path.relative_to(SOURCES)))
    )
    named = set(re.findall(r"\w+", code))
    in_contract = {each.json_name: each.name for descriptor, _ in pairs() for each in descriptor.fields}
    silent = {
        f"{field.message}.{field.name}"
        for field in fields()
        if field.result is Result.ACTED_ON and in_contract[field.name] not in named
    }
    assert silent <= _ONLY_KEPT | _ONLY_VALIDATED | {"Secret.stringData"}
