"""Manifests: what users write about objects, and what they are shown, as YAML or JSON.

Reading checks structure only (kinds, field names, types); whether the values make sense is for
`validation`, which runs where objects are accepted.

`yaml_text` is imported only where it is needed, because most commands of howbectl only convert messages.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.kinds import KINDS, ApiObject, Kind, kind_of, kinds_named, unknown_kind
from h9s.api.kinds.absent import absence_of
from h9s.api.manifests import conversion, json_mapping
from h9s.api.manifests.json_mapping import ReadError
from h9s.api.manifests.source_positions import location
from h9s.errors import FieldCode, FieldError, InvalidError
from h9s.syntax.suggestions import suggestion

_TYPE_FIELDS = frozenset({"apiVersion", "kind"})


class Loaded(NamedTuple):
    """One object that was read from a text."""

    message: ApiObject
    #: The manifest as it was written, converted to the current API version.
    written: dict[str, Any]
    #: A warning for each part that was converted or left out: `web.yaml:1: apps/v1beta1 Deployment is ...`.
    warnings: tuple[str, ...] = ()
    #: The same warnings, each with its line and its path as fields.
    deviations: tuple[ReadError, ...] = ()


class UnknownKind(NamedTuple):
    """An object of a text that h9s has no kind for."""

    #: The kind and its API version, such as `Role (rbac.authorization.k8s.io/v1)`.
    title: str
    #: Where the object is written, such as `web.yaml:12: `, as far as it is known.
    place: str
    api_version: str = ""
    kind: str = ""
    #: The line in `place`, or 0.
    line: int = 0


def load_manifests(text: str, *, source: str = "", custom: Sequence[Kind] = ()) -> list[ApiObject]:
    """Return the objects of a text as `load` does, but only their messages."""
    return [loaded.message for loaded in load(text, source=source, custom=custom)]


def load(
    text: str, *, source: str = "", unknown: list[UnknownKind] | None = None, custom: Sequence[Kind] = ()
) -> list[Loaded]:
    """Return all objects of a text with any number of YAML or JSON documents, those in a `kind: List` too.

    `source` is the file's name, for errors. Raises InvalidError naming every error with source, line and
    path: `web.yaml:12: spec.replica: unknown field, did you mean 'replicas'?`

    If `unknown` is given, objects of unknown kinds are added to it and are no errors. `custom` has further
    kinds, each in one version.
    """
    from h9s.api.manifests import yaml_text

    reading = _Reading(source, unknown, custom)
    for document in yaml_text.documents(text, source=source):
        if document is not None:
            reading.add(document, "", 0)
    _refuse(reading.field_errors, source)
    return reading.objects


def read_documents(
    documents: Iterable[Any], *, unknown: list[UnknownKind], custom: Sequence[Kind] = ()
) -> tuple[list[Loaded], list[ReadError]]:
    """Read the values of `yaml_text.documents` as `load` does.

    Return the objects without an error, and all errors.
    """
    reading = _Reading("", unknown, custom)
    for document in documents:
        if document is not None:
            reading.add(document, "", 0)
    return reading.objects, reading.field_errors


def from_dict(value: dict[str, Any], *, custom: Sequence[Kind] = ()) -> ApiObject:
    """Return the object of one manifest in JSON's types. Raises InvalidError with all errors."""
    reading = _Reading("", None, custom)
    if reading.is_list(value):
        reading.field_errors.append(ReadError("kind", "expected one object, got a List", 0))
    else:
        reading.add(value, "", 0)
    _refuse(reading.field_errors, "")
    return reading.objects[0].message


def to_dict(message: ApiObject) -> dict[str, Any]:
    """Return the manifest of an object in JSON's types: apiVersion and kind first, then metadata, spec,
    status."""
    kind = kind_of(message)
    return {"apiVersion": kind.api_version, "kind": kind.kind, **json_mapping.write(message)}


def with_explicit_zeros(known: dict[str, Any], written: Mapping[str, Any]) -> dict[str, Any]:
    """Return `known` with the fields that were written as false, 0 or empty.

    `written` is a manifest, and `known` is the document of its message, which leaves such fields out.
    """
    result = dict(known)
    for name, value in written.items():
        present = known.get(name)
        if name not in known:
            if value is not None and not value:
                result[name] = value
        elif isinstance(value, dict) and isinstance(present, dict):
            result[name] = with_explicit_zeros(present, value)
        elif isinstance(value, list) and isinstance(present, list):
            result[name] = [
                with_explicit_zeros(old, new) if isinstance(old, dict) and isinstance(new, dict) else old
                for old, new in zip(present, value, strict=True)
            ]
    return result


def list_to_dict(messages: Sequence[ApiObject]) -> dict[str, Any]:
    """Return one manifest of kind List that holds all these objects."""
    return {"apiVersion": "v1", "kind": "List", "items": [to_dict(message) for message in messages]}


def to_yaml(message: ApiObject | Sequence[ApiObject]) -> str:
    """Return the YAML manifest of an object, or of a List for several; ends with a newline."""
    from h9s.api.manifests import yaml_text

    return yaml_text.dump(_manifest(message))


def to_json(message: ApiObject | Sequence[ApiObject]) -> str:
    """Return the JSON manifest of an object, or of a List for several; ends with a newline."""
    return json.dumps(_manifest(message), indent=4, ensure_ascii=False) + "\n"


def _manifest(message: ApiObject | Sequence[ApiObject]) -> dict[str, Any]:
    return list_to_dict(message) if isinstance(message, Sequence) else to_dict(message)


class _Reading:
    """One pass over the documents of a text, which collects its objects and its errors."""

    def __init__(self, source: str, unknown: list[UnknownKind] | None, custom: Sequence[Kind]) -> None:
        self.objects: list[Loaded] = []
        self.field_errors: list[ReadError] = []
        self._source = source
        self._unknown = unknown
        self._custom = [kind for kind in custom if kind.is_custom]

    def is_list(self, document: dict[str, Any]) -> bool:
        """Return whether the document is a List, or a list of one kind, such as `kind: PodList`."""
        name = document.get("kind")
        if not isinstance(name, str) or not name.endswith("List") or self._custom_kind(document, name):
            return False
        item = name.removesuffix("List")
        return not item or bool(kinds_named(item) or self._custom_kind(document, item))

    def _custom_kind(self, document: dict[str, Any], name: object) -> Kind | None:
        wanted = (document.get("apiVersion"), name)
        return next((kind for kind in self._custom if (kind.api_version, kind.kind) == wanted), None)

    def add(self, document: Any, path: str, line: int) -> None:
        """Read one document, which stands at this path and line. An item of a List has a path such as
        `items[2]`. A document at the top level has the path "" and the line 0."""
        if not isinstance(document, dict):
            self.field_errors.append(ReadError(path, "expected an object with a 'kind'", line))
            return
        if self.is_list(document):
            self._add_list(document, path)
            return
        prefix = f"{path}." if path else ""
        written, warning = conversion.convert(document)
        kind_or_error = self._custom_kind(written, written.get("kind")) or _kind(written)
        if isinstance(kind_or_error, Kind):
            message = kind_or_error.message()
            # `dropped` collects the warnings: that of the conversion, and one for each field that `read`
            # leaves out.
            dropped = [ReadError("", warning, _line(document, "apiVersion"))] if warning else []
            field_errors = json_mapping.read(message, written, ignore=_TYPE_FIELDS, dropped=dropped)
            if isinstance(message, CustomObject):
                message.api_version = kind_or_error.api_version
                message.kind = kind_or_error.kind
                message.plural = kind_or_error.plural
            deviations = tuple(
                each._replace(path=prefix + each.path if each.path else "") for each in dropped
            )
            if not field_errors:
                texts = tuple(_text(each, self._source) for each in deviations)
                self.objects.append(Loaded(message, written, texts, deviations))
        elif self._unknown is not None and _is_foreign(written):
            title = f"{written['kind']} ({written['apiVersion']})"
            if reason := absence_of(f"{written['kind']}.{written['apiVersion'].partition('/')[0]}"):
                # The reason goes inside the closing parenthesis.
                title = f"{title[:-1]}; {reason})"
            place = location(self._source, kind_or_error.line)
            self._unknown.append(
                UnknownKind(title, place, written["apiVersion"], written["kind"], kind_or_error.line)
            )
            return
        else:
            field_errors = [kind_or_error]
        self.field_errors.extend(error._replace(path=prefix + error.path) for error in field_errors)

    def _add_list(self, document: dict[str, Any], path: str) -> None:
        prefix = f"{path}." if path else ""
        known = (*_TYPE_FIELDS, "metadata", "items")
        for name in document:
            if name not in known:
                message = f"unknown field{suggestion(name, known)}"
                self.field_errors.append(ReadError(prefix + name, message, _line(document, name)))
        items = document.get("items")
        line = _line(document, "items")
        if items is None:
            return
        if not isinstance(items, list):
            self.field_errors.append(ReadError(f"{prefix}items", "expected a list", line))
            return
        kind = str(document["kind"]).removesuffix("List")
        for index, item in enumerate(items):
            if kind and isinstance(item, dict) and "kind" not in item:
                # The items of a list of one kind need not say it again.
                item["kind"] = kind
                item.setdefault("apiVersion", document.get("apiVersion"))
            self.add(item, f"{prefix}items[{index}]", line)


def _is_foreign(document: dict[str, Any]) -> bool:
    """Return whether the document belongs to another API or to a kind that h9s lacks, and is not just
    misspelt."""
    name = document.get("kind")
    api_version = document.get("apiVersion")
    if not isinstance(name, str) or not name or not isinstance(api_version, str):
        return False
    group = api_version.rpartition("/")[0]
    if group not in {kind.group for kind in KINDS}:
        return True
    return not kinds_named(name) and not suggestion(name, [kind.kind for kind in KINDS])


def _kind(document: dict[str, Any]) -> Kind | ReadError:
    """Return the built-in kind of a document, or the error that says why it has none."""
    name = document.get("kind")
    api_version = document.get("apiVersion")
    if not isinstance(name, str) or not name:
        line = _line(document, "kind") or getattr(document, "line", 0)
        return ReadError("kind", "required: which kind of object is this?", line, FieldCode.REQUIRED)
    candidates = kinds_named(name)
    if not candidates:
        return ReadError("kind", unknown_kind(name), _line(document, "kind"))
    served = " or ".join(repr(kind.api_version) for kind in candidates)
    if api_version is None:
        if len(candidates) == 1:
            return candidates[0]
        message = f"required: {name} may be {served}"
        return ReadError("apiVersion", message, _line(document, "kind"), FieldCode.REQUIRED)
    for kind in candidates:
        if kind.api_version == api_version:
            return kind
    return ReadError(
        "apiVersion", f"{api_version!r} has no kind {name}: write {served}", _line(document, "apiVersion")
    )


def _line(document: dict[str, Any], name: str) -> int:
    """Return the line of a key, or 0 if it is unknown. Only dicts that were parsed from a text have
    `marks`."""
    marks = getattr(document, "marks", {})
    return marks[name].line if name in marks else 0


def _text(error: ReadError, source: str) -> str:
    return location(source, error.line) + str(FieldError(error.path, error.message))


def _refuse(field_errors: Sequence[ReadError], source: str) -> None:
    if field_errors:
        texts = "\n".join(_text(error, source) for error in field_errors)
        raise InvalidError(
            texts, field_errors=[FieldError(each.path, each.message, each.code) for each in field_errors]
        )
