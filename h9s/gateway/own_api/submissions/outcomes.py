"""What to store for a manifest, given the object as it is now, in each mode of a Submission. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from h9s.api.kinds import ApiObject
from h9s.api.kubernetes.notes import restore_notes, without_notes
from h9s.api.managed_fields import ApplyConflictError, record_update
from h9s.api.managed_fields.conflicts import Conflict
from h9s.api.managed_fields.custom_objects import declared_content
from h9s.api.managed_fields.ownership import SERVER_METADATA, ApplyOptions, apply_document
from h9s.api.manifests.codec import from_dict, to_dict
from h9s.client.objects.updates import given_revision
from h9s.errors import FieldError
from h9s.gateway.own_api.submissions.problems import CONFLICT, ERROR, WARNING, Problem
from h9s.gateway.own_api.submissions.reading import Manifest
from h9s.presentation.field_changes import ABSENT

#: The field manager of edits. An apply uses howbectl's manager instead, so that the web page and howbectl can
#: apply the same file in turn without conflicts.
_EDIT_MANAGER = "h9s-web"


class WantedObject(NamedTuple):
    """The object to store for a manifest, and its problems. `wanted` is None if the problems leave nothing to
    store."""

    wanted: ApiObject | None
    problems: list[Problem]


#: A function from a manifest and the current object, or None if there is none, to what should be stored. It
#: raises InvalidError.
SubmissionMode = Callable[[Manifest, ApiObject | None], WantedObject]


def apply(manifest: Manifest, current: ApiObject | None, *, now: float, force: bool) -> WantedObject:
    """Return what `howbectl apply --server-side` would store. If there are conflicts, they are returned
    as problems, together with the object that `force` would store."""
    problems = []
    revision = given_revision(manifest.message)
    if current is not None and not force and revision not in ("", current.metadata.resource_version):
        message = "the object has changed since this text was made of it"
        problems.append(manifest.problem(CONFLICT, "metadata.resourceVersion", message))

    def applied(*, force: bool) -> ApiObject:
        options = ApplyOptions(now, server_side=True, force_conflicts=force)
        return apply_document(current, manifest.document, manifest.kind, options)

    try:
        return WantedObject(applied(force=force), problems)
    except ApplyConflictError as error:
        problems += manifest.problems(CONFLICT, list(map(_conflict_error, error.conflicts)))
    return WantedObject(applied(force=True), problems)


def _conflict_error(conflict: Conflict) -> FieldError:
    return FieldError(conflict.path, f"another value was set by {conflict.manager}")


def create(manifest: Manifest, current: ApiObject | None, *, now: float, force: bool) -> WantedObject:
    """Return what `apply` does, but refuse an object that exists already."""
    if current is not None:
        return WantedObject(
            None, [manifest.problem(ERROR, "metadata.name", f"{manifest.title} exists already")]
        )
    return apply(manifest, None, now=now, force=force)


def edit(
    manifest: Manifest, current: ApiObject | None, *, original: Manifest, now: float, force: bool
) -> WantedObject:
    """Make the changes from `original` to `manifest`, and keep what others have changed meanwhile.

    A field that both have changed is a conflict.
    """
    if current is None or original.message.metadata.uid not in ("", current.metadata.uid):
        fate = "deleted" if current is None else "deleted and created again"
        return WantedObject(None, [manifest.problem(ERROR, "", f"{manifest.title} was {fate} meanwhile")])
    # This is called only for its check: it raises for fields that the schema of a custom kind would prune.
    declared_content(manifest.message, manifest.kind)
    before = _content(original.message)
    mine = _content(manifest.message)
    # The text that was edited comes from the REST API, which does not show h9s' notes.
    shown = without_notes(current)
    theirs = to_dict(shown)
    problems = []
    if manifest.kind.has_status:
        if mine.get("status") != before.get("status"):
            problems.append(manifest.problem(WARNING, "status", "left out: only the cluster writes it"))
        # The status now looks unedited, so the merge keeps the stored one.
        before["status"] = mine["status"] = ABSENT
    contested: list[str] = []
    wanted = from_dict(_merged(before, mine, theirs, "", contested), custom=[manifest.kind])
    record_update(wanted, shown, manager=_EDIT_MANAGER, now=now, kind=manifest.kind)
    restore_notes(wanted, current)
    if not force:
        message = "somebody else has changed it since the edit began"
        problems += manifest.problems(CONFLICT, [FieldError(path, message) for path in contested])
    return WantedObject(wanted, problems)


def _content(message: ApiObject) -> dict[str, Any]:
    document = to_dict(message)
    for name in SERVER_METADATA:
        document["metadata"].pop(name, None)
    return document


def _merged(before: Any, mine: Any, theirs: Any, path: str, contested: list[str]) -> Any:
    """Merge the edited value, `mine`, and the stored value, `theirs`, which both started as `before`.

    Where both sides have changed, `mine` wins, and the path is added to `contested`.
    """
    if mine in (before, theirs):
        return theirs
    if theirs == before:
        return mine
    if isinstance(mine, dict) and isinstance(theirs, dict):
        before = before if isinstance(before, dict) else {}
        merged = {}
        for key in theirs | mine:
            old, own, other = (each.get(key, ABSENT) for each in (before, mine, theirs))
            merged[key] = _merged(old, own, other, f"{path}.{key}", contested)
        return {key: value for key, value in merged.items() if value is not ABSENT}
    # Lists are merged item by item only if all three have the same names in the same order.
    if (names := _names(before)) and names == _names(mine) == _names(theirs):
        items = enumerate(zip(before, mine, theirs, strict=True))
        return [_merged(old, own, other, f"{path}[{index}]", contested) for index, (old, own, other) in items]
    contested.append(path)
    return mine


def _names(items: Any) -> list[Any] | None:
    """Return the names of a list's items, if all have one."""
    is_named = isinstance(items, list) and all(isinstance(each, dict) and "name" in each for each in items)
    return [each["name"] for each in items] if is_named else None
