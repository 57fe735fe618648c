"""The changes of objects as JSON. They have a limited size, and never a Secret's values. Pure."""

from __future__ import annotations

import copy
import json
from typing import Any, cast

from h9s.api.kinds import ApiObject, kind_of
from h9s.api.kubernetes.times import format_micro_time
from h9s.api.manifests.codec import to_dict
from h9s.api.objects import controller_of
from h9s.client.objects.history import ObjectChange
from h9s.presentation.field_changes import ABSENT, FieldChange, document_changes, hide_secrets
from h9s.syntax.names import LAST_APPLIED

Document = dict[str, Any]

MAX_FIELDS = 100
#: The limit for one value, as JSON.
MAX_VALUE_LENGTH = 4096


def time_text(time: float) -> str:
    """Return a time in seconds since 1970 as Kubernetes' MicroTime, rounded to the millisecond."""
    seconds, milliseconds = divmod(round(time * 1000), 1000)
    return format_micro_time(seconds, milliseconds * 1_000_000)


def change_document(change: ObjectChange, *, with_status: bool) -> Document | None:
    """Return the JSON of a change. Return None if only the status has changed, and that is not asked for."""
    message = change.before if change.after is None else change.after
    assert message is not None
    fields = changed_fields(change.before, change.after, with_status=with_status)
    if not with_status and change.verb == "changed" and not fields:
        return None
    return {"verb": change.verb, **reference(message), **fields}


def reference(message: ApiObject) -> Document:
    """Return the fields that name an object, and the owner that manages it."""
    kind = kind_of(message)
    owner = controller_of(message)
    fields = {
        "apiVersion": kind.api_version,
        "kind": kind.kind,
        # A stored custom object does not know its plural.
        "resource": "" if kind.is_custom else kind.resource,
        "namespace": message.metadata.namespace,
        "name": message.metadata.name,
        "controller": f"{owner.kind}/{owner.name}" if owner else "",
    }
    return {name: value for name, value in fields.items() if value}


def changed_fields(
    before: ApiObject | None, after: ApiObject | None, *, with_status: bool = True
) -> Document:
    """Return a document whose key `fields` lists up to `MAX_FIELDS` changed fields. If there are more,
    `moreFields` counts the rest. It is empty if no field differs, or if `before` or `after` is None."""
    if before is None or after is None:
        return {}
    before = _essential(before, with_status)
    after = _essential(after, with_status)
    if before == after:
        return {}
    old = _compared(before, with_status)
    new = _compared(after, with_status)
    hide_secrets(old, new)
    changes = document_changes(old, new)
    found = {
        "fields": [_field(each) for each in changes[:MAX_FIELDS]],
        "moreFields": len(changes[MAX_FIELDS:]),
    }
    return {name: value for name, value in found.items() if value}


def _essential(message: ApiObject, with_status: bool) -> ApiObject:
    """Return a copy without the fields that are not compared. After most changes the two copies are equal,
    which saves the slow conversion to documents."""
    stripped: Any = copy.deepcopy(message)
    stripped.metadata.ClearField("managed_fields")
    stripped.metadata.ClearField("resource_version")
    if not with_status and "status" in message.DESCRIPTOR.fields_by_name:
        stripped.ClearField("status")
    return cast(ApiObject, stripped)


def _compared(message: ApiObject, with_status: bool) -> Document:
    document = to_dict(message)
    if not with_status:
        # `_essential` has removed the status of a built-in kind, but not that of a custom object.
        document.pop("status", None)
    metadata = document["metadata"]
    # With empty maps on both sides, the first label or annotation shows as a change of its own key.
    metadata.setdefault("labels", {})
    # The last applied manifest is left out, because it may contain a Secret's values.
    metadata.setdefault("annotations", {}).pop(LAST_APPLIED, None)
    return document


def _field(change: FieldChange) -> Document:
    field = change.to_dict()
    for side in field.keys() - {"path"}:
        value = field[side]
        text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        if len(text) > MAX_VALUE_LENGTH:
            field[side], field["truncated"] = text[:MAX_VALUE_LENGTH], True
    return field


def object_text(change: Document) -> str:
    """Return the changed object in the form `deployment.apps/web`."""
    group = change["apiVersion"].rpartition("/")[0]
    return f"{change['kind'].lower()}{'.' if group else ''}{group}/{change['name']}"


def fields_text(change: Document) -> str:
    """Return the first changed field with its values, and how many more there are."""
    fields = change.get("fields")
    if not fields:
        return ""
    first = fields[0]
    more = len(fields) - 1 + change.get("moreFields", 0)
    shown = FieldChange(first["path"], first.get("before", ABSENT), first.get("after", ABSENT))
    return str(shown).strip() + (f" (and {more} more)" if more else "")
