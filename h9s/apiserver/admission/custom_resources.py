"""Custom objects and their definitions in one transaction.

An object is checked in the version in which it was sent, and stored in the storage version. Its definition is
guarded, so nothing is stored that was checked against an older schema, or after the definition's deletion.

`index` is the position of an operation in the Commit. Slow checks run in a worker process. Building a
transaction cannot wait for one, so a method raises AnswerPendingError instead, and the transaction is built
again when the answer is there.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.custom_resources import definitions, objects, scale, versions
from h9s.api.custom_resources.custom_kinds import DEFINITION, CustomKinds, kind_of_definition, version_of
from h9s.api.kinds import ApiObject, CustomKind, Kind, unknown_kind_error
from h9s.api.objects import encode, parse_key
from h9s.apiserver import errors
from h9s.apiserver.admission.kind_steps import KindSteps
from h9s.apiserver.auth.subresources import changes_other_fields
from h9s.apiserver.commit.deferred_calls import DeferredCalls
from h9s.apiserver.commit.extensions import Extensions, answer_of
from h9s.apiserver.commit.object_metadata import NAMESPACE
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.apiserver.webhooks import conversion_reviews
from h9s.errors import FieldError, ForbiddenError, InvalidError, RefusedError
from h9s.programs.worker_processes import WorkerLimitError

T = TypeVar("T")

#: The processor time for checking one object, and the schemas of one definition.
_OBJECT_SECONDS = 5.0
_DEFINITION_SECONDS = 20.0
#: Parsing and writing so much JSON takes a few milliseconds at most.
_INLINE_JSON_BYTES = 32 * 1024


class CustomResources(KindSteps):
    """The steps that write custom objects and their definitions in one transaction. Methods raise
    AnswerPendingError where they need a worker process or a conversion webhook."""

    def __init__(
        self,
        stored: CustomKinds,
        *,
        extensions: Extensions,
        keys: ReadWriteSet,
        calls: DeferredCalls | None,
        strict: bool,
        warnings: list[api_pb2.Warning],
    ) -> None:
        #: The custom kinds before this transaction.
        self._stored = stored
        self._extensions = extensions
        self._keys = keys
        self._calls = calls
        #: Whether the caller wants errors in place of warnings.
        self._strict = strict
        self._warnings = warnings
        #: The kinds whose definitions this transaction writes, by group and name.
        self._written: dict[tuple[str, str], CustomKind] = {}
        #: Serialized definitions and versions. A thousand objects must not hold a copy each.
        self._serialized: dict[tuple[str, str], bytes] = {}

    def kind(self, group: str, name: str, index: int) -> CustomKind:
        """Return the kind after the operations so far. Raises InvalidError."""
        kind = self._written.get((group, name)) or self._stored.by_name(group, name)
        if kind is None or self._keys.read_object(DEFINITION, "", kind.resource, index).value is None:
            raise unknown_kind_error(f"{name}.{group}")
        return kind

    # Definitions

    def check_definition(
        self, new: CustomResourceDefinition, old: CustomResourceDefinition | None, index: int
    ) -> None:
        """Check names and schemas of a definition that is valid otherwise. Raises InvalidError, also in place
        of a warning if the request is strict."""
        field_errors: list[FieldError] = []
        if old is None or old.spec.names != new.spec.names:
            # Two definitions must not take a name at the same time. The Namespace kube-system, which always
            # exists, serves as a lock: both transactions write it, so the second one fails its guard and is
            # built again.
            self._keys.read_object(NAMESPACE, "", "kube-system", index).always_write = True
            others = {kind.resource: kind for kind in (*self._stored, *self._written.values())}
            field_errors += definitions.name_conflicts(new, [_definition(kind) for kind in others.values()])
        if not field_errors and definitions.schemas_changed(new, old):
            spec = encode(CustomResourceDefinition(spec=new.spec))
            stored = b"" if old is None else encode(CustomResourceDefinition(spec=old.spec))
            queue = f"definition/{new.metadata.name}"
            field_errors += self._in_worker(
                queue, _DEFINITION_SECONDS, definitions.check_schemas, spec, stored
            )
            if not field_errors and any(
                version.subresources.HasField("scale") for version in new.spec.versions
            ):
                scale_problems = self._in_worker(queue, _DEFINITION_SECONDS, scale.scale_warnings, spec)
                if self._strict:
                    field_errors += scale_problems
                else:
                    self._warnings.extend(
                        api_pb2.Warning(operation=index, path=each.path, message=each.message)
                        for each in scale_problems
                    )
        if field_errors:
            raise errors.invalid(DEFINITION, new.metadata.name, field_errors)

    def add_definition(self, written: CustomResourceDefinition) -> None:
        """Make later operations of the transaction use this definition."""
        kind = kind_of_definition(written)
        self._written[kind.group, kind.kind] = kind
        self._serialized.clear()

    def require_no_objects(self, removed: CustomResourceDefinition) -> None:
        """Raise RefusedError if the definition has objects. Without it, nobody could read or delete them.

        The definition is being deleted, so no new objects can come.
        """
        if (key := self._keys.any_key(kind_of_definition(removed))) is not None:
            example = "/".join(filter(None, parse_key(key)[1:]))
            raise RefusedError(
                f"{removed.metadata.name} still has objects, such as {example}: remove their finalizers "
                "instead of the definition's"
            )

    # Objects

    def require_status(self, kind: Kind) -> None:
        """Do nothing. Whether a custom object has a status depends on its version, which `accept` checks."""

    def accept(
        self, kind: Kind, sent: ApiObject, stored: ApiObject | None, index: int, *, status_only: bool = False
    ) -> None:
        """Check that objects can be written in the version of `sent`, and then normalize it in place. Raises
        InvalidError or ForbiddenError."""
        definition, api_version = _definition(kind), _custom(sent).api_version
        version = version_of(definition, api_version)
        # gRPC clients read an object in the version in which it is stored, and write it back so.
        is_as_stored = stored is not None and api_version in (_custom(stored).api_version, kind.api_version)
        if version is None or not (version.served or is_as_stored):
            served = " or ".join(f"{kind.group}/{name}" for name in versions.served_versions(definition))
            raise InvalidError(
                f"{api_version} {kind.kind} is not served: write {served or 'its definition anew'}"
            )
        if stored is None and definition.metadata.HasField("deletion_timestamp"):
            raise ForbiddenError(f"{kind.resource} cannot be created: their definition is being deleted")
        if status_only and not versions.has_status(version):
            raise InvalidError(f"{api_version} {kind.kind} has no status subresource")
        self.normalize(kind, sent, index)

    def normalize(self, kind: Kind, sent: ApiObject, index: int | None = None) -> None:
        """Prune unknown fields and set defaults, in place. With the `index` of its operation, the client is
        told what was pruned. Raises InvalidError."""
        obj = _custom(sent)
        version = _version(kind, obj)
        arguments = (self._serialize(kind, version), obj.content)
        if objects.is_cheap(version, obj):
            normalized = objects.normalize(*arguments)
        else:
            normalized = self._in_worker(kind.resource, _OBJECT_SECONDS, objects.normalize, *arguments)
        obj.content, obj.plural = normalized.content, kind.plural
        if index is None or not normalized.pruned:
            return
        messages = objects.unknown_field_warnings(normalized.pruned)
        if self._strict:
            raise InvalidError(f"{kind.kind} {obj.metadata.name!r} is invalid: {', '.join(messages)}")
        self._warnings.extend(api_pb2.Warning(operation=index, message=message) for message in messages)

    def has_other_content(self, mutated: ApiObject, given: ApiObject) -> bool:
        return _custom(mutated).content != _custom(given).content

    def prepare(self, kind: Kind, sent: ApiObject, stored: ApiObject | None) -> None:
        """Keep a status that is a subresource, and count the generation, in place."""
        new = _custom(sent)
        if stored is None:
            new.metadata.generation = 1
            if versions.has_status(_version(kind, new)):
                new.content = self._status_from(kind, new.content, b"")
            return
        old = _custom(stored)
        if new.content != old.content and versions.has_status(_version(kind, new)):
            new.content = self._status_from(kind, new.content, old.content)
        # Both are normalized, so equal values have equal bytes.
        if new.content != old.content:
            new.metadata.generation = old.metadata.generation + 1

    def require_only_scaled(self, kind: Kind, sent: ApiObject, stored: ApiObject) -> None:
        """Raise InvalidError if the contents differ in more than the replicas. Both are normalized, and in a
        version that has the scale subresource."""
        new = _custom(sent)
        old = _custom(stored)
        version = CustomResourceDefinitionVersion(subresources=_version(kind, new).subresources)
        if not self._on_json(
            kind, _only_replicas_differ, version.SerializeToString(), new.content, old.content
        ):
            raise changes_other_fields(kind, "scale")

    def with_status(
        self, kind: Kind, stored: ApiObject, sent: ApiObject, _keep_liveness: bool
    ) -> CustomObject:
        merged = copy.deepcopy(_custom(stored))
        merged.content = self._status_from(kind, merged.content, _custom(sent).content)
        return merged

    def check_object(
        self, kind: Kind, sent: ApiObject, stored: ApiObject | None, *, status_only: bool
    ) -> None:
        """Check a normalized object against its schema; `stored` is in its version. Raises InvalidError."""
        new = _custom(sent)
        old = None if stored is None else _custom(stored)
        if old is not None and new.content == old.content:
            return
        version = _version(kind, new)
        arguments = (
            self._serialize(kind, version),
            encode(new),
            None if old is None else encode(old),
            status_only,
        )
        if objects.is_cheap(version, new, old):
            field_errors = objects.object_errors(*arguments)
        else:
            field_errors = self._in_worker(kind.resource, _OBJECT_SECONDS, objects.object_errors, *arguments)
        if field_errors:
            raise errors.invalid(kind, new.metadata.name, field_errors)

    def in_version_of(self, kind: Kind, stored: ApiObject, sent: ApiObject) -> CustomObject:
        """Return the stored object as the client has read it: in its version, pruned and with defaults."""
        return self._in_version(kind, _custom(stored), _custom(sent).api_version)

    def to_store(self, kind: Kind, new: ApiObject) -> CustomObject:
        """Return the normalized object in the storage version."""
        obj = _custom(new)
        return obj if obj.api_version == kind.api_version else self._in_version(kind, obj, kind.api_version)

    def _in_version(self, kind: Kind, obj: CustomObject, api_version: str) -> CustomObject:
        """Return a copy of the object in `api_version`. The conversion webhook is called if it is needed."""
        definition = _definition(kind)
        if versions.needs_webhook(definition, obj, api_version):
            key = ("convert", definition.metadata.generation, encode(obj), api_version)
            convert = partial(
                self._extensions.converter.convert, definition, [copy.deepcopy(obj)], api_version
            )
            (obj,) = answer_of(self._calls, key, convert)
        both = (version_of(definition, each) for each in {obj.api_version, api_version})
        if all(version is None or objects.is_cheap(version, obj) for version in both):
            return copy.deepcopy(versions.in_version(definition, obj, api_version))
        arguments = (self._serialize(kind), (encode(obj),), api_version)
        (renamed,) = self._in_worker(kind.resource, _OBJECT_SECONDS, conversion_reviews.renamed, *arguments)
        return CustomObject.FromString(renamed)

    def _serialize(self, kind: Kind, version: CustomResourceDefinitionVersion | None = None) -> bytes:
        """Return a version of the kind in serialized form, or the kind's definition if `version` is None."""
        key = kind.resource, "" if version is None else version.name
        if key not in self._serialized:
            self._serialized[key] = (_definition(kind) if version is None else version).SerializeToString()
        return self._serialized[key]

    def _status_from(self, kind: Kind, content: bytes, source: bytes) -> bytes:
        """Return `content` with the status of `source`."""
        return self._on_json(kind, objects.with_status, content, source)

    def _on_json(self, kind: Kind, function: Callable[..., T], *arguments: bytes) -> T:
        """Call a function that only parses and writes its arguments. It runs in a worker if they are
        large."""
        if sum(map(len, arguments)) <= _INLINE_JSON_BYTES:
            return function(*arguments)
        return self._in_worker(kind.resource, _OBJECT_SECONDS, function, *arguments)

    def _in_worker(self, queue: str, seconds: float, function: Callable[..., T], *arguments: object) -> T:
        """Return what the function has returned in a worker process. Raises AnswerPendingError until that
        call has been made: see `commit.deferred_calls`."""
        run = partial(self._extensions.workers.run, function, *arguments, seconds=seconds, queue=queue)
        try:
            return answer_of(self._calls, (function, *arguments), run)
        except WorkerLimitError as error:
            raise WorkerLimitError(
                f"{queue}: checking the schema's patterns and rules was {error.message}; simplify them, or "
                "limit the values with maxLength and maxItems"
            ) from error


def _only_replicas_differ(version: bytes, new: bytes, old: bytes) -> bool:
    declared = CustomResourceDefinitionVersion.FromString(version)
    return scale.only_replicas_differ(declared, CustomObject(content=new), CustomObject(content=old))


def _custom(obj: ApiObject) -> CustomObject:
    assert isinstance(obj, CustomObject)
    return obj


def _definition(kind: Kind) -> CustomResourceDefinition:
    assert kind.definition is not None
    return kind.definition


def _version(kind: Kind, obj: CustomObject) -> CustomResourceDefinitionVersion:
    version = version_of(_definition(kind), obj.api_version)
    if version is None:
        raise InvalidError(f"{kind.kind} has no version {obj.api_version}")
    return version
