"""JSON patch (RFC 6902) and JSON merge patch (RFC 7386)."""

from __future__ import annotations

import reprlib
from typing import Any

import jsonpatch
import orjson
from jsonpointer import JsonPointer, JsonPointerException

from h9s.errors import InvalidError, TooLargeError

MAX_OPERATIONS = 10_000
#: Each `copy` can double the document, so a short patch could fill the memory.
MAX_COPIED_BYTES = 3 * 1024 * 1024
_MAX_REASON_LENGTH = 200


def copy_json(value: Any) -> Any:
    """Return a deep copy. Raises InvalidError for a value that is no JSON or is nested too deeply to walk."""
    try:
        return orjson.loads(orjson.dumps(value))
    except orjson.JSONEncodeError as error:
        reason = "it is nested too deeply" if "Recursion" in str(error) else error
        raise InvalidError(f"the patch cannot be applied: {reason}") from error


def merge_patch(document: dict[str, Any], patch: Any) -> dict[str, Any]:
    """Apply a merge patch: objects are merged, null removes, and other values replace."""
    if not isinstance(patch, dict):
        raise InvalidError("a merge patch must be an object")
    return _merge(copy_json(document), copy_json(patch))


def _merge(current: Any, patch: dict[str, Any]) -> dict[str, Any]:
    merged = current if isinstance(current, dict) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = _merge(merged.get(name), value) if isinstance(value, dict) else value
    return merged


def json_patch(document: dict[str, Any], operations: Any) -> dict[str, Any]:
    """Apply a JSON patch. Raises TooLargeError for more than `MAX_OPERATIONS`.

    As in Kubernetes, a missing field counts as null for `replace` and `test`: empty fields are left out of
    documents.
    """
    if not isinstance(operations, list):
        raise InvalidError("a JSON patch is a list of operations")
    if len(operations) > MAX_OPERATIONS:
        raise TooLargeError(
            f"a JSON patch may have {MAX_OPERATIONS} operations, this one has {len(operations)}"
        )
    patched = copy_json(document)
    copied = 0
    for number, operation in enumerate(copy_json(operations)):
        try:
            _check(operation)
            if operation["op"] == "copy":
                copied += len(orjson.dumps(JsonPointer(operation["from"]).resolve(patched)))
                if copied > MAX_COPIED_BYTES:
                    raise ValueError(f"a patch may copy at most {MAX_COPIED_BYTES} bytes")
            patched = _apply_operation(patched, operation)
        except (
            jsonpatch.JsonPatchException,
            JsonPointerException,
            RecursionError,
            TypeError,
            ValueError,
        ) as error:
            is_about_path = isinstance(error, JsonPointerException | jsonpatch.JsonPatchConflict)
            # The library's messages about paths can quote the whole document.
            reason = "the document has no such path" if is_about_path else str(error)[:_MAX_REASON_LENGTH]
            raise InvalidError(
                f"operation {number} of the patch, {_describe(operation)}: {reason}"
            ) from error
    # The copy checks the depth again, because `move` can nest a document more deeply than its inputs were.
    return dict(copy_json(patched))


def _check(operation: Any) -> None:
    if not isinstance(operation, dict):
        raise ValueError("expected an object")
    required = ["op", "path"]
    if operation.get("op") in ("copy", "move"):
        required.append("from")
    for name in required:
        if not isinstance(operation.get(name), str):
            raise ValueError(f"{name!r} must be a string")
        if name != "op" and operation[name][:1] not in ("", "/"):
            raise ValueError(f"{name!r} must begin with '/'")


def _apply_operation(document: dict[str, Any], operation: dict[str, Any]) -> dict[str, Any]:
    """Apply one operation and return the document, which may have been changed in place."""
    # A missing field counts as null: `replace` may set it, and a `test` for null passes.
    if operation["op"] in ("replace", "test") and operation["path"]:
        parent, name = JsonPointer(operation["path"]).to_last(document)
        if isinstance(parent, dict) and name not in parent:
            if operation["op"] == "replace":
                parent[name] = None
            elif operation.get("value") is None:
                return document
    try:
        patched = jsonpatch.apply_patch(document, [operation], in_place=True)
    except jsonpatch.JsonPatchTestFailed as error:
        actual = JsonPointer(operation["path"]).resolve(document, None)
        raise ValueError(f"test failed: the value is {orjson.dumps(actual).decode()}") from error
    if not isinstance(patched, dict):
        raise ValueError("it leaves no object")
    return patched


def _describe(operation: Any) -> str:
    if isinstance(operation, dict) and "op" in operation and "path" in operation:
        return f"{operation['op']} {operation['path']}"[:_MAX_REASON_LENGTH]
    return reprlib.repr(operation)
