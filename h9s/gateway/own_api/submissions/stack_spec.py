"""Checks `spec.stack` of a Submission, which says what to deploy beside the text, and how."""

from __future__ import annotations

import base64
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from h9s._pb.docker_view_pb2 import StackOptions
from h9s.errors import FieldCode
from h9s.gateway.objects.options import field_of
from h9s.gateway.request import ApiRequest
from h9s.syntax.names import MAX_LABEL, label_value_problem
from h9s.syntax.suggestions import suggestion

_FIELDS = (
    "composeFiles",
    "edit",
    "env",
    "files",
    "host",
    "ifNew",
    "ifRevision",
    "name",
    "options",
    "plan",
    "profiles",
    "prune",
    "rehearse",
    "startEmpty",
    "unmountVolumes",
    "variables",
)
_OPTIONS = {each.json_name: each.name for each in StackOptions.DESCRIPTOR.fields}
_ROUTINGS = ("proxy", "ingress")
_MAX_FILES = 1000


class Host(NamedTuple):
    """A host name for a service. With the port 0, the conversion chooses one."""

    service: str
    name: str
    port: int


@dataclass(frozen=True)
class StackSpec:
    """What a Submission says about a stack. `own_types.yaml` describes the fields."""

    #: The first Compose file, or "" if that is among the files or is stored.
    text: str
    #: "" stands for the namespace that is named after the stack.
    namespace: str
    #: The Submission has only a text, and no `spec.stack`.
    is_bare: bool = False
    name: str = ""
    #: By path. None removes a stored file, and in `variables` a stored value.
    files: Mapping[str, bytes | None] = field(default_factory=dict)
    compose_files: Sequence[str] = ()
    variables: Mapping[str, str | None] = field(default_factory=dict)
    env: str | None = None
    profiles: Sequence[str] | None = None
    host: Host | None = None
    options: StackOptions = field(default_factory=StackOptions)
    prune: bool = False
    rehearse: bool = False
    unmount_volumes: bool = False
    start_empty: bool = False
    if_new: bool = False
    if_revision: int | None = None
    edit: bool = False
    plan: bool = False


def bare_spec(text: str, namespace: str) -> StackSpec:
    """Return the spec for a Compose file that comes alone. Pages of earlier releases send the namespace
    "default" if the user has chosen none."""
    return StackSpec(text, "" if namespace == "default" else namespace, is_bare=True)


def stack_spec(request: ApiRequest, document: dict[str, Any], text: str) -> StackSpec:
    """Return the spec of a Submission that has `spec.stack`. Raises StatusError."""
    fields = _Fields(request, document)
    fields.require_known("", _FIELDS)
    spec = StackSpec(
        text=text,
        namespace=field_of(document, "spec.namespace", str) or "",
        name=fields.text("name"),
        files=fields.files(),
        compose_files=fields.texts("composeFiles") or (),
        variables=fields.variables(),
        env=field_of(document, "spec.stack.env", str),
        profiles=fields.texts("profiles"),
        host=fields.host(),
        options=fields.options(),
        prune=fields.flag("prune"),
        rehearse=fields.flag("rehearse"),
        unmount_volumes=fields.flag("unmountVolumes"),
        start_empty=fields.flag("startEmpty"),
        if_new=fields.flag("ifNew"),
        if_revision=field_of(document, "spec.stack.ifRevision", int),
        edit=fields.flag("edit"),
        plan=fields.flag("plan"),
    )
    if spec.if_new and spec.if_revision is not None:
        raise request.invalid("spec.stack.ifRevision", "forbidden: a new stack has none", FieldCode.FORBIDDEN)
    if spec.edit and not spec.name:
        raise request.invalid("spec.stack.name", "required for an edit", FieldCode.REQUIRED)
    if spec.edit and not spec.if_revision:
        message = "required for an edit: the revision that it starts from"
        raise request.invalid("spec.stack.ifRevision", message, FieldCode.REQUIRED)
    if spec.name and (problem := label_value_problem(spec.name)):
        refusal = request.invalid("spec.stack.name", problem)
        # The page shows the message to somebody who has typed the name into a form.
        refusal.message = (
            f"a stack's name has up to {MAX_LABEL} letters, digits, '-', '_' and '.', and begins and ends "
            "with a letter or a digit (spec.stack.name)"
        )
        raise refusal
    return spec


@dataclass(frozen=True)
class _Fields:
    """Reads fields by their paths below `spec.stack`. The methods raise StatusError."""

    request: ApiRequest
    document: dict[str, Any]

    def require_known(self, path: str, known: Collection[str]) -> dict[str, Any]:
        """Return the object at the path. An unknown field is refused, since it may be a misspelled guard."""
        path = f"spec.stack.{path}".rstrip(".")
        found = field_of(self.document, path, dict) or {}
        for name in found:
            if name not in known:
                raise self.request.invalid(f"{path}.{name[:100]}", f"unknown field{suggestion(name, known)}")
        return found

    def text(self, path: str) -> str:
        return field_of(self.document, f"spec.stack.{path}", str) or ""

    def flag(self, path: str) -> bool:
        return field_of(self.document, f"spec.stack.{path}", bool) or False

    def texts(self, path: str) -> list[str] | None:
        found = field_of(self.document, f"spec.stack.{path}", list)
        if not all(isinstance(each, str) for each in found or ()):
            raise self.request.invalid(f"spec.stack.{path}", "must be a list of strings")
        return found

    def files(self) -> dict[str, bytes | None]:
        entries = field_of(self.document, "spec.stack.files", list) or []
        if len(entries) > _MAX_FILES:
            message = f"there are more than {_MAX_FILES}; `howbectl stack deploy` takes more"
            raise self.request.invalid("spec.stack.files", message, FieldCode.TOO_MANY)
        found: dict[str, bytes | None] = {}
        for index, entry in enumerate(entries):
            try:
                path, content = _file(entry)
                if path in found:
                    raise ValueError("its path is given twice")
            except ValueError as error:
                raise self.request.invalid(f"spec.stack.files[{index}]", str(error)) from None
            found[path] = content
        return found

    def variables(self) -> dict[str, str | None]:
        found = field_of(self.document, "spec.stack.variables", dict) or {}
        for name, value in found.items():
            if not isinstance(value, str | None):
                raise self.request.invalid(f"spec.stack.variables.{name[:100]}", "must be a string or null")
        return found

    def host(self) -> Host | None:
        if not self.require_known("host", Host._fields):
            return None
        for name in ("service", "name"):
            if not self.text(f"host.{name}"):
                raise self.request.invalid(f"spec.stack.host.{name}", "required", FieldCode.REQUIRED)
        port = field_of(self.document, "spec.stack.host.port", int) or 0
        return Host(self.text("host.service"), self.text("host.name"), port)

    def options(self) -> StackOptions:
        options = StackOptions()
        for name, value in self.require_known("options", _OPTIONS).items():
            if value is not None:
                setattr(options, _OPTIONS[name], self.text(f"options.{name}"))
        if options.routing not in ("", *_ROUTINGS):
            message = f"unsupported value: there are {', '.join(_ROUTINGS)}"
            raise self.request.invalid("spec.stack.options.routing", message, FieldCode.NOT_SUPPORTED)
        return options


def _file(entry: Any) -> tuple[str, bytes | None]:
    """Return the path and the content of an item of `files`. Raises ValueError."""
    match entry:
        case {"path": str(path), "text": str(text)} if len(entry) == 2:
            return path, text.encode()
        case {"path": str(path), "data": str(data)} if len(entry) == 2:
            try:
                return path, base64.b64decode(data, validate=True)
            except ValueError:
                raise ValueError("its data is not base64") from None
        case {"path": str(path), "remove": True} if len(entry) == 2:
            return path, None
    raise ValueError("must have a path, and one of text, data and `remove: true`")
