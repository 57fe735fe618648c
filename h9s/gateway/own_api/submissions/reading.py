"""Reads a text of manifests as howbectl does, but goes on after a wrong object. Pure."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources import definitions, versions
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.custom_resources.schema_validation import schema_errors
from h9s.api.kinds import ApiObject, Kind, is_custom_group, kind_of
from h9s.api.manifests import codec, yaml_text
from h9s.api.rules.definitions import spec_errors
from h9s.errors import FieldError, InvalidError
from h9s.gateway.bodies import MAX_BODY_BYTES
from h9s.gateway.own_api.submissions.problems import ERROR, MAX_PROBLEMS, WARNING, Problem, line_of

#: The most objects in one text, which is the apiserver's limit for the operations of a transaction.
MAX_OBJECTS = 1000


@dataclass(frozen=True)
class Manifest:
    """One object. `document` is what to apply; `written` is as the text has it, with its lines."""

    message: ApiObject
    document: dict[str, Any]
    written: dict[str, Any]
    custom_kind: Kind | None

    @property
    def kind(self) -> Kind:
        """The object's kind.

        A Manifest may be made in a worker process and sent back as a copy. Each built-in Kind must exist only
        once in a process, so it is looked up here instead of being stored.
        """
        return self.custom_kind or kind_of(self.message)

    @property
    def identity(self) -> tuple[str, str, str]:
        """The resource, namespace and name of the object."""
        return self.kind.resource, self.message.metadata.namespace, self.message.metadata.name

    @property
    def title(self) -> str:
        """The object in words, such as `Deployment "web"`."""
        return f'{self.kind.kind} "{self.message.metadata.name}"'

    def problem(self, severity: str, path: str, message: str, *, at: str = "") -> Problem:
        """Return a problem of the field at `path`. It points to that field's line, or to the line of the
        field `at` if that is given."""
        return Problem(severity, line_of(self.written, at or path), path.removeprefix("."), message)

    def problems(self, severity: str, field_errors: Sequence[FieldError]) -> list[Problem]:
        """Return a problem for each error.

        Finding a line may scan the whole text, so it is done only for the first `MAX_PROBLEMS`. Further
        problems are only counted, and get the last of those lines so that they sort behind them.
        """
        shown = [self.problem(severity, each.path, each.message) for each in field_errors[:MAX_PROBLEMS]]
        last = max((each.line for each in shown), default=0)
        return shown + [
            Problem(severity, last, each.path, each.message) for each in field_errors[MAX_PROBLEMS:]
        ]


@dataclass
class Reading:
    """The objects of a text that could be read, and why the others could not."""

    manifests: list[Manifest] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    #: The groups of the unknown kinds that could be custom kinds.
    custom_groups: set[str] = field(default_factory=set)

    def defined_kinds(self) -> list[Kind]:
        """Return the kinds of the valid definitions among the manifests, in each version."""
        kinds: list[Kind | None] = []
        for manifest in self.manifests:
            if isinstance(manifest.message, CustomResourceDefinition):
                definition = copy.deepcopy(manifest.message)
                definitions.set_defaults(definition)
                if not list(spec_errors(definition)) and not schema_errors(definition.SerializeToString()):
                    kind = kind_of_definition(definition)
                    kinds += (versions.served_kind(kind, each.name) for each in definition.spec.versions)
        return [kind for kind in kinds if kind is not None]


def read(text: str, namespace: str, custom: Sequence[Kind]) -> Reading:
    """Read the objects of a text. `namespace` is for objects that name none. If several `custom` kinds
    have the same apiVersion and kind, the first counts."""
    reading = Reading()
    unknown = list[codec.UnknownKind]()
    try:
        documents = _documents(text.removeprefix("\ufeff"))
    except InvalidError as error:
        return Reading(problems=[Problem.of_error(error)])
    objects, field_errors = codec.read_documents(documents, unknown=unknown, custom=custom)
    if len(objects) > MAX_OBJECTS:
        message = f"there are more than {MAX_OBJECTS} objects; `howbectl apply -f` takes more"
        return Reading(problems=[Problem(ERROR, 0, "", message)])
    reading.problems += (Problem(ERROR, each.line, each.path, each.message) for each in field_errors)
    for each in unknown:
        reading.problems.append(Problem(ERROR, each.line, "", _unknown_kind(each, custom)))
        if is_custom_group(group := each.api_version.rpartition("/")[0]):
            reading.custom_groups.add(group)
    by_name = {(kind.api_version, kind.kind): kind for kind in reversed(custom)}
    seen = set()
    for loaded in objects:
        reading.problems += (
            Problem(WARNING, each.line, "", str(FieldError(each.path, each.message)))
            for each in loaded.deviations
        )
        manifest = _manifest(loaded, namespace, by_name)
        if not manifest.message.metadata.name:
            message = "required: apply finds an object by its name"
            reading.problems.append(manifest.problem(ERROR, "metadata.name", message))
        elif manifest.identity in seen:
            message = f"{manifest.title} is given twice"
            reading.problems.append(manifest.problem(ERROR, "", message, at="metadata.name"))
        else:
            seen.add(manifest.identity)
            reading.manifests.append(manifest)
    if not objects and not reading.problems:
        reading.problems.append(Problem(ERROR, 0, "", "there are no objects in this text"))
    return reading


def read_with_definitions(text: str, namespace: str, served: Sequence[Kind]) -> Reading:
    """Read the text as `read` does. The kinds that the text itself defines go before those that are
    `served`."""
    return read(text, namespace, [*read(text, namespace, ()).defined_kinds(), *served])


def _documents(text: str) -> list[Any]:
    documents = list(yaml_text.documents(text, max_alias_bytes=MAX_BODY_BYTES))
    if not text.lstrip().startswith("{"):
        return documents
    # The JSON parser gives no line numbers. So parse the text as YAML too, and use that result if its values
    # are the same, which they nearly always are. The prefix "--- " keeps the JSON parser from being chosen.
    try:
        with_lines = list(yaml_text.documents(f"--- {text}", max_alias_bytes=MAX_BODY_BYTES))
    except InvalidError:
        return documents
    return with_lines if with_lines == documents else documents


def _unknown_kind(unknown: codec.UnknownKind, custom: Sequence[Kind]) -> str:
    named = (unknown.api_version.rpartition("/")[0], unknown.kind)
    if others := sorted({repr(kind.api_version) for kind in custom if (kind.group, kind.kind) == named}):
        return f"{unknown.api_version!r} has no kind {unknown.kind}: write {' or '.join(others)}"
    return f"h9s has no kind {unknown.title}"


def _manifest(loaded: codec.Loaded, namespace: str, custom: dict[tuple[str, str], Kind]) -> Manifest:
    message = loaded.message
    custom_kind = custom.get((kind_of(message).api_version, kind_of(message).kind))
    kind = custom_kind or kind_of(message)
    document = codec.with_explicit_zeros(codec.to_dict(message), loaded.written)
    metadata = document.setdefault("metadata", {})
    if kind.namespaced:
        metadata["namespace"] = message.metadata.namespace = message.metadata.namespace or namespace
    elif custom_kind:
        message.metadata.namespace = ""
        metadata.pop("namespace", None)
    return Manifest(message, document, loaded.written, custom_kind)
