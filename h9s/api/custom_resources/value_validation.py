"""Validates a value by its schema, except for CEL rules. The messages are those of Kubernetes.

A part that an update leaves unchanged is not validated again (ratcheting), so that objects stay writable when
their schema becomes stricter. A list of type set or map must have no duplicates. But if the old object has
any, an update may keep them and add more.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import filterfalse, islice
from typing import Any

from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.custom_resources import formats
from h9s.api.custom_resources.json_values import (
    MAX_REPORTED,
    Location,
    canonical,
    path_text,
    printable,
    same,
    shown,
    type_name,
)
from h9s.api.custom_resources.schema import Schema
from h9s.errors import FieldCode, FieldError
from h9s.syntax import names

REQUIRED = "Required value"
_DUPLICATE = "Duplicate value"
#: How many of an enum's values a message names.
_MAX_LISTED = 32
#: How many characters of an error in embedded metadata are shown.
_MAX_METADATA_MESSAGE = 512
_INTEGER_BITS = {"int32": 32, "int64": 64}

_FieldErrors = Iterator[FieldError]


def value_errors(value: Any, schema: Schema, old: Any = None, location: Location = None) -> list[FieldError]:
    """Return the first errors of a pruned and defaulted value. `old` is None if it is new."""
    errors = list(islice(_errors(value, schema, old, location), MAX_REPORTED))
    if old is None or not any(map(_is_duplicate, errors)):
        return errors
    had_duplicates = any(map(_is_duplicate, _errors(old, schema, None, None)))
    if not had_duplicates:
        return errors
    other_errors = filterfalse(_is_duplicate, _errors(value, schema, old, location))
    return list(islice(other_errors, MAX_REPORTED))


def _is_duplicate(error: FieldError) -> bool:
    return error.code == FieldCode.DUPLICATE


def old_items(items: list[Any], schema: Schema, old: Any) -> list[Any]:
    """Return for each item what it was before, or None.

    Only the items of a list of type map can be recognized.
    """
    if not schema.list_keys or not isinstance(old, list):
        return [None] * len(items)
    by_key = {schema.item_key(item): item for item in old}
    return [by_key.get(schema.item_key(item)) for item in items]


def _errors(value: Any, schema: Schema, old: Any, at: Location) -> _FieldErrors:
    if value is None and schema.nullable:
        return
    if old is not None and same(value, old):
        return
    actual = type_name(value)
    expected = "integer,string" if schema.int_or_string else schema.type
    # "" allows any type. `not in` searches the text, which can name two types. An integer is also a number.
    if expected and actual not in expected and (actual, expected) != ("integer", "number"):
        yield _invalid(at, actual, f'must be of type {expected}: "{actual}"', FieldCode.WRONG_TYPE)
        return
    if actual == "object":
        yield from _object_errors(value, schema, old if isinstance(old, dict) else {}, at)
    elif actual == "array":
        yield from _list_errors(value, schema, old, at)
    elif actual == "string":
        yield from _string_errors(value, schema, at)
    elif actual in ("integer", "number"):
        yield from _number_errors(value, schema, at)
    if schema.enum and canonical(value) not in schema.enum and not _is_listed_number(value, schema):
        listed = [shown(each) for each in islice(schema.enum.values(), _MAX_LISTED)]
        if len(schema.enum) > _MAX_LISTED:
            listed.append("...")
        supported = ", ".join(listed)
        yield FieldError(
            path_text(at),
            f"Unsupported value: {shown(value)}: supported values: {supported}",
            FieldCode.NOT_SUPPORTED,
        )
    if schema.junctors:
        yield from _junctor_errors(value, schema, at)


def _is_listed_number(value: Any, schema: Schema) -> bool:
    """Return whether the value is an integer that the enum lists as a float, such as 2 as 2.0."""
    return type(value) is int and canonical(float(value)) in schema.enum


def _object_errors(value: dict[str, Any], schema: Schema, old: dict[str, Any], at: Location) -> _FieldErrors:
    for name in schema.required:
        if name not in value:
            yield FieldError(path_text((at, name)), REQUIRED, FieldCode.REQUIRED)
    if schema.bounds:
        yield from _count_errors(len(value), schema, "Properties", at)
    # The root is skipped, because its metadata is checked like that of any other object.
    if schema.embedded and at is not None:
        yield from _resource_errors(value, at)
    for name, field in value.items():
        if schema.forbids_additional:
            yield _invalid((at, name), name, "is a forbidden property")
        elif below := schema.field(name):
            yield from _errors(field, below, old.get(name), (at, name))


def _list_errors(value: list[Any], schema: Schema, old: Any, at: Location) -> _FieldErrors:
    if schema.bounds:
        yield from _count_errors(len(value), schema, "Items", at)
    if schema.items:
        for index, (item, before) in enumerate(zip(value, old_items(value, schema, old), strict=True)):
            yield from _errors(item, schema.items, before, (at, index))
    if schema.list_type != "atomic":
        seen = set()
        for index, key in enumerate(map(schema.item_key, value)):
            if key in seen:
                yield FieldError(
                    path_text((at, index)), f"{_DUPLICATE}: {printable(key.decode())}", FieldCode.DUPLICATE
                )
            seen.add(key)


def _count_errors(count: int, schema: Schema, what: str, at: Location) -> _FieldErrors:
    """Yield the errors in the size of a list or an object. `what` is "Items" or "Properties"."""
    if count > (most := schema.bounds.get(f"max{what}", math.inf)):
        unit = "item" if most == 1 else "items"
        yield FieldError(
            path_text(at), f"Too many: {count}: must have at most {most} {unit}", FieldCode.TOO_MANY
        )
    if count < (least := schema.bounds.get(f"min{what}", 0)):
        yield _invalid(at, count, f"should have at least {least} {what.lower()}")


def _string_errors(value: str, schema: Schema, at: Location) -> _FieldErrors:
    if len(value) > (most := schema.bounds.get("maxLength", math.inf)):
        unit = "byte" if most == 1 else "bytes"
        yield FieldError(path_text(at), f"Too long: may not be more than {most} {unit}", FieldCode.TOO_LONG)
    elif len(value) < (least := schema.bounds.get("minLength", 0)):
        yield _invalid(at, value, f"should be at least {least} chars long")
    elif schema.pattern:
        from h9s.cel.patterns import compile_pattern

        if compile_pattern(schema.pattern).search(value) is None:
            yield _invalid(at, value, f"should match '{printable(schema.pattern)}'")
    if schema.format and not formats.is_valid(schema.format, value):
        yield _invalid(at, value, f"must be of type {schema.format}: {shown(value)}", FieldCode.WRONG_TYPE)


def _number_errors(value: float, schema: Schema, at: Location) -> _FieldErrors:
    if schema.type == "integer":
        bits = _INTEGER_BITS.get(schema.format, 64)
        if not -(2 ** (bits - 1)) <= value < 2 ** (bits - 1):
            yield _invalid(at, value, f"must be of type integer with format int{bits}", FieldCode.WRONG_TYPE)
    if not (bounds := schema.bounds):
        return
    most = bounds.get("maximum", math.inf)
    least = bounds.get("minimum", -math.inf)
    if value > most or (value == most and schema.exclusive_maximum):
        yield _invalid(at, value, f"should be less than {_limit(most, schema.exclusive_maximum)}")
    if value < least or (value == least and schema.exclusive_minimum):
        yield _invalid(at, value, f"should be greater than {_limit(least, schema.exclusive_minimum)}")
    if "multipleOf" in bounds and not _is_multiple(value, bounds["multipleOf"]):
        yield _invalid(at, value, f"should be a multiple of {bounds['multipleOf']}")


def _limit(bound: float, exclusive: bool) -> str:
    number = str(bound).removesuffix(".0")
    return number if exclusive else f"or equal to {number}"


def _is_multiple(value: float, factor: float) -> bool:
    if isinstance(value, int) and isinstance(factor, int):
        return value % factor == 0
    # 0.3 is a multiple of 0.1, though not in binary.
    quotient = value / factor
    return math.isfinite(quotient) and math.isclose(quotient, round(quotient), rel_tol=1e-12)


def _junctor_errors(value: Any, schema: Schema, at: Location) -> _FieldErrors:
    """Yield the errors by the schema's junctors, which are allOf, anyOf, oneOf and not."""

    def first_problem(option: Schema) -> FieldError | None:
        return next(_errors(value, option, None, at), None)

    def failed(demand: str) -> FieldError:
        return FieldError(path_text(at), f'Invalid value: "{path_text(at)}" must {demand}')

    for part in schema.all_of:
        yield from _errors(value, part, None, at)
    if schema.any_of and all(map(first_problem, schema.any_of)):
        yield failed("validate at least one schema (anyOf)")
        yield from _errors(value, schema.any_of[0], None, at)
    if schema.one_of and (valid := sum(first_problem(option) is None for option in schema.one_of)) != 1:
        found = f"{valid} valid alternatives" if valid else "none valid"
        yield failed(f"validate one and only one schema (oneOf). Found {found}")
        if not valid:
            yield from _errors(value, schema.one_of[0], None, at)
    if schema.negated and first_problem(schema.negated) is None:
        yield failed("not validate the schema (not)")


def _resource_errors(resource: dict[str, Any], at: Location) -> _FieldErrors:
    """Yield the errors in the apiVersion, kind and metadata of an embedded resource."""
    for name in ("apiVersion", "kind"):
        text = resource.get(name)
        path = (at, name)
        if text is None or text == "":
            yield FieldError(path_text(path), f"{REQUIRED}: must not be empty", FieldCode.REQUIRED)
        elif not isinstance(text, str):
            yield _invalid(path, text, "must be a string")
        elif name == "apiVersion" and text.count("/") > 1:
            yield _invalid(path, text, "is not a valid apiVersion")
        elif name == "kind" and names.dns_label_problem(text.lower()):
            yield _invalid(path, text, "is not a valid kind")
    if resource.get("metadata") is not None:
        yield from _metadata_errors(resource["metadata"], (at, "metadata"))


def _metadata_errors(written: Any, at: Location) -> _FieldErrors:
    # Few schemas have embedded resources, and worker processes start faster without these imports.
    from h9s.api.manifests import json_mapping
    from h9s.api.rules.metadata import label_and_annotation_errors

    if not isinstance(written, dict):
        yield _invalid(at, written, "must be an object")
        return
    metadata = ObjectMeta()
    field_errors = [
        FieldError(error.path, error.message)
        for error in json_mapping.read(metadata, written, ignore=frozenset({"selfLink"}))
    ]
    field_errors += label_and_annotation_errors(metadata, "")
    if metadata.name and (message := names.path_segment_problem(metadata.name)):
        field_errors.append(FieldError("name", message))
    if metadata.namespace and (message := names.dns_label_problem(metadata.namespace)):
        field_errors.append(FieldError("namespace", message))
    for error in field_errors:
        path = path_text((at, error.path.removeprefix(".")))
        yield FieldError(path, f"Invalid value: {printable(error.message, _MAX_METADATA_MESSAGE)}")


def _invalid(at: Location, value: Any, demand: str, code: FieldCode = FieldCode.INVALID) -> FieldError:
    path = path_text(at)
    return FieldError(path, f"Invalid value: {shown(value)}: {path} in body {demand}", code)
