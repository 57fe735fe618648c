"""The columns that a CustomResourceDefinition gives its kind. Pure."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceColumnDefinition
from h9s.api.custom_resources.json_values import printable
from h9s.api.kinds import Kind
from h9s.errors import UsageError
from h9s.presentation.columns.column import NAME, Cell, Column, since

_INVALID = "<invalid>"
_MAX_CELL = 1024


def printer_columns(kind: Kind) -> tuple[Column, ...]:
    """Return the name and the `additionalPrinterColumns` of the kind's version; nothing if it has none."""
    version = kind.declared_version
    if version is None or not version.additional_printer_columns:
        return ()
    return (NAME, *(_column(each.SerializeToString()) for each in version.additional_printer_columns))


@lru_cache(maxsize=1024)
def _column(serialized: bytes) -> Column:
    """Return the column for a serialized definition. Messages cannot be keys of the cache, but bytes can."""
    declared = CustomResourceColumnDefinition.FromString(serialized)
    return Column(
        declared.name,
        _cell_function(declared.json_path, declared.type),
        wide=declared.priority > 0,
        type=declared.type,
        description=declared.description,
        format=declared.format,
    )


def _cell_function(json_path: str, column_type: str) -> Callable[[CustomObject], Cell]:
    # Imported here, because tables of built-in kinds do not need it.
    from h9s.presentation.jsonpath import Path, as_text

    try:
        path = Path.parse(json_path)
    except UsageError:
        # Kubernetes accepts such a definition too.
        return lambda _obj: _INVALID

    def cell(obj: CustomObject) -> Cell:
        value = next(iter(path.find(_document(obj.SerializeToString()))), None)
        if column_type == "string" and value is not None:
            return printable(as_text(value), _MAX_CELL)
        return _typed(value, column_type)

    return cell


@lru_cache(maxsize=1)
def _document(serialized: bytes) -> dict[str, Any]:
    """Return the document of a serialized custom object.

    It is cached, because the cells of a row share it.
    """
    from h9s.api.manifests.codec import to_dict

    obj = CustomObject.FromString(serialized)
    obj.metadata.ClearField("managed_fields")
    return to_dict(obj)


def _typed(value: Any, column_type: str) -> Cell:
    """Return the cell for a value, or None if the value does not have the column's type."""
    if isinstance(value, bool):
        return value if column_type == "boolean" else None
    if isinstance(value, int | float) and column_type in ("integer", "number"):
        return int(value) if column_type == "integer" and abs(value) < 2**63 else value
    if not isinstance(value, str) or column_type != "date":
        return None
    timestamp = Timestamp()
    try:
        timestamp.FromJsonString(value)
    except (ValueError, OverflowError):
        return _INVALID
    return since(timestamp)
