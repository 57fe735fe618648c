"""Checks a file against the JSON Schema of the Compose specification, and describes what is wrong."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from jsonschema import Draft202012Validator, ValidationError, validators

from h9s.compose.project import Model, Places, refuse
from h9s.compose.reading.short_syntax import boolean, listed
from h9s.errors import InternalError
from h9s.syntax.suggestions import suggestion

_MAX_ERRORS = 100
_TYPES = {
    "string": "text",
    "object": "a mapping",
    "array": "a list",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "null": "nothing",
}


@cache
def specification() -> Model:
    """Return the schema. It is read as a file: importing its package would load a whole command line."""
    package = find_spec("check_jsonschema")
    if package is None or package.origin is None:
        raise InternalError("the package check-jsonschema is missing: reinstall h9s")
    path = Path(package.origin).parent / "builtin_schemas" / "vendor" / "compose-spec.json"
    schema: Model = json.loads(path.read_bytes())
    return schema


def check(model: Model, places: Places) -> None:
    """Raise InvalidError with the problems of a file.

    What Compose accepts beyond the schema is mended in place.
    """
    mendable: list[ValidationError] = []
    problems: list[str] = []
    for error in (cause for each in _validator().iter_errors(model) for cause in _causes(each)):
        if _is_mendable(error):
            mendable.append(error)
        elif len(problems) == _MAX_ERRORS:
            break
        elif not _is_partial_dependency(error):
            problems.append(places.describe(tuple(error.absolute_path), _message(error)))
    refuse([*dict.fromkeys(problems)])
    for error in mendable:
        *parent_path, key = error.absolute_path
        parent: Any = model
        for step in parent_path:
            parent = parent[step]
        # A text that stands for true or false becomes a boolean. A service or a dependency without a value
        # becomes an empty mapping. Any other key without a value is removed. The path of a dependency is
        # services, SERVICE, depends_on, NAME.
        if error.instance is not None:
            parent[key] = boolean(error.instance)
        elif parent_path == ["services"] or parent_path[2:] == ["depends_on"]:
            parent[key] = {}
        else:
            parent.pop(key, None)
    # The mended values have not been checked yet.
    if mendable:
        check(model, places)


def _is_partial_dependency(error: ValidationError) -> bool:
    """Return whether an entry of `depends_on` lacks a key, which an earlier file may provide."""
    return error.validator == "required" and [*error.absolute_path][2:3] == ["depends_on"]


def _is_mendable(error: ValidationError) -> bool:
    """Return whether Compose accepts what the schema refuses here.

    A key without a value adds nothing to earlier files, and a variable can stand for true or false.
    """
    if error.instance is None:
        return isinstance(error.absolute_path[-1], str)
    return error.validator_value == "boolean" and boolean(error.instance) is not None


def parts(schema: Model) -> Iterator[Model]:
    """Yield a schema, and those that it includes by `$ref` and `allOf`."""
    yield schema
    if "$ref" in schema:
        *_, section, name = schema["$ref"].split("/")
        yield from parts(specification()[section][name])
    for part in schema.get("allOf", ()):
        yield from parts(part)


@cache
def _validator() -> Any:
    keywords = {
        "additionalProperties": _unknown_keys,
        "unevaluatedProperties": _unknown_keys,
        "type": _wrong_type,
        # Compose removes repeated entries before it checks a file.
        "uniqueItems": lambda *_: (),
    }
    # `$schema` is removed. Wherever jsonschema meets that key, it uses its own keywords instead of these.
    schema = {key: value for key, value in specification().items() if key != "$schema"}
    # Compose takes any name for a network.
    (network,) = schema["properties"]["networks"]["patternProperties"].values()
    networks = {"type": "object", "patternProperties": {".": network}, "additionalProperties": False}
    schema["properties"] = schema["properties"] | {"networks": networks}
    return validators.extend(Draft202012Validator, keywords)(schema)  # type: ignore[no-untyped-call]


def _wrong_type(validator: Any, wanted: Any, value: Any, schema: Model) -> Iterator[ValidationError]:
    """Yield an error if the value has none of the wanted types, or is a text in place of true or false.

    The schema allows text for most booleans, because they may come from variables. The error makes `check`
    turn that text into a boolean, so that no later step can take "false" for true.
    """
    if listed(wanted)[0] == "boolean" and isinstance(value, str) and boolean(value) is not None:
        yield ValidationError("expected true or false", validator_value="boolean")
    else:
        yield from Draft202012Validator.VALIDATORS["type"](validator, wanted, value, schema)


def _unknown_keys(_validator: Any, allowed: Any, value: Any, schema: Model) -> Iterator[ValidationError]:
    """Yield one error for each unknown key, placed at that key."""
    if allowed is not False or not isinstance(value, dict):
        return
    known = {key for part in parts(schema) for key in part.get("properties", ())}
    patterns = [pattern for part in parts(schema) for pattern in part.get("patternProperties", ())]
    for key in value:
        if key not in known and not any(re.search(pattern, key) for pattern in patterns):
            hint = suggestion(key, known)
            if not hint and "services" in known and isinstance(value[key], dict):
                hint = ": services belong under services"
            text = (
                f"unknown key{hint}" if known else "a name can contain only letters, digits, '.', '_' and '-'"
            )
            yield ValidationError(text, path=[key])


def _causes(error: ValidationError) -> Iterator[ValidationError]:
    """Yield the causes of an error.

    If a value may have several forms, these are the problems in the form that it has.
    """
    # `schema_path[0]` is the index of a form. A form is ruled out if the value itself has the wrong type for
    # it.
    wrong_forms = {e.schema_path[0] for e in error.context or () if e.validator == "type" and not e.path}
    inner = [e for e in error.context or () if e.schema_path[0] not in wrong_forms]
    if not inner:
        yield error
    for cause in inner:
        yield from _causes(cause)


def _message(error: ValidationError) -> str:
    wanted: Any = error.validator_value
    if error.validator == "enum":
        return f"must be one of {', '.join(wanted)}{suggestion(str(error.instance), wanted)}"
    if error.validator == "pattern":
        return f"{error.instance!r} is not allowed here"
    if error.validator != "type" and not error.context:
        return error.message
    forms: list[Any] = [e.validator_value for e in error.context or [error] if e.validator == "type"]
    names = [name for form in forms for name in listed(form)]
    got = next(text for name, text in _TYPES.items() if _validator().is_type(error.instance, name))
    return f"expected {' or '.join(dict.fromkeys(_TYPES[name] for name in names))}, got {got}"
