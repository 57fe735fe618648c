"""An in-memory store of API objects for tests of clients.

It supports keys, revisions, preconditions, selectors and request ids, but neither defaults nor validation. A
delete takes effect at once.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from h9s._pb import api_pb2
from h9s.api.fields import FieldSelector
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.labels import Selector
from h9s.api.objects import from_any, from_object, to_any
from h9s.errors import (
    AlreadyExistsError,
    CompactedError,
    ConflictError,
    FutureRevisionError,
    H9sError,
    NotFoundError,
)

#: group, kind, namespace, name.
Key = tuple[str, str, str, str]


@dataclass
class FakeObjects:
    """Objects with their history. Revisions start at 1 and have no gaps."""

    revision: int = 0
    compact_revision: int = 0
    objects: dict[Key, api_pb2.Object] = field(default_factory=dict)
    #: The changes of every revision, also of compacted ones. Revision 1 is at index 0.
    history: list[api_pb2.WatchResponse] = field(default_factory=list)
    #: The answer to each commit, by the nonce of its request id.
    outcomes: dict[bytes, api_pb2.CommitResponse | H9sError] = field(default_factory=dict)

    def get(self, request: api_pb2.GetRequest) -> api_pb2.GetResponse:
        """Answer a Get, without support for old revisions."""
        key = request.key
        stored = self.objects.get((key.group, key.kind, key.namespace, key.name))
        if stored is None:
            raise NotFoundError(f"{key.kind} {key.name!r} not found")
        return api_pb2.GetResponse(object=stored, revision=self.revision)

    def list(self, request: api_pb2.ListRequest) -> api_pb2.ListResponse:
        """Answer a List, with `continue_token`.

        But later pages have the current objects, not those of the first page.
        """
        found = [
            stored
            for _, stored in sorted(self.objects.items(), key=lambda item: item[0])
            if _selects(request, stored)
        ]
        start = int(request.continue_token or 0)
        end = start + request.limit if request.limit else len(found)
        return api_pb2.ListResponse(
            objects=found[start:end],
            revision=self.revision,
            continue_token=str(end) if end < len(found) else "",
        )

    def changes(self, request: api_pb2.WatchRequest, after_revision: int) -> Iterable[api_pb2.WatchResponse]:
        """Yield the responses of a watch after a revision, one for each revision with a selected object."""
        if after_revision < self.compact_revision:
            raise CompactedError(f"revision {after_revision} is compacted")
        if after_revision > self.revision:
            raise FutureRevisionError(f"revision {after_revision} is not here yet")
        for response in self.history[after_revision:]:
            events = [event for event in response.events if _selects(request, event.object)]
            if events:
                yield api_pb2.WatchResponse(revision=response.revision, events=events)

    def commit(self, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        """Execute a Commit atomically, and once for each request id."""
        nonce = request.request_id.nonce
        outcome = self.outcomes.get(nonce)
        if outcome is None:
            try:
                outcome = self._execute(request)
            except H9sError as error:
                outcome = error
            self.outcomes[nonce] = outcome
        elif isinstance(outcome, api_pb2.CommitResponse):
            outcome.replayed = True
        if isinstance(outcome, H9sError):
            raise outcome
        answer = api_pb2.CommitResponse()
        answer.CopyFrom(outcome)
        return answer

    def put(self, obj: ApiObject) -> None:
        """Create or replace an object, including its status, without a client."""
        key = _key(obj)
        before = self.objects.get(key)
        self._change({key: (before, obj)})

    def remove(self, obj: ApiObject) -> None:
        """Delete an object without a client."""
        key = _key(obj)
        self._change({key: (self.objects[key], None)})

    def compact(self) -> None:
        """Compact all history."""
        self.compact_revision = self.revision

    def _execute(self, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        changed: dict[Key, tuple[api_pb2.Object | None, ApiObject | None]] = {}
        keys: list[Key] = []
        for number, operation in enumerate(request.operations):
            try:
                key, before, after = self._decide(operation)
            except H9sError as error:
                error.operation = number
                raise
            keys.append(key)
            if after is not None and key in changed and (earlier := changed[key][1]) is not None:
                after = _merged(operation, after, earlier)
            if operation.verb != api_pb2.Operation.CHECK:
                changed[key] = (before, after)
        # A deleted object is answered as it was before, and any other as it is afterwards.
        answers = {key: before for key, (before, _) in changed.items() if before is not None}
        if changed and not request.dry_run:
            self._change(changed)
        answers |= {key: self.objects[key] for key in keys if key in self.objects}
        if request.dry_run:
            answers |= {
                key: self._dry_run_result(after) for key, (_, after) in changed.items() if after is not None
            }
        return api_pb2.CommitResponse(
            revision=self.revision, objects=[answers.get(key, api_pb2.Object()) for key in keys]
        )

    def _dry_run_result(self, after: ApiObject) -> api_pb2.Object:
        """Return the result of a dry run; its revision is the store's, as with an apiserver."""
        return api_pb2.Object(value=to_any(after), create_revision=self.revision, mod_revision=self.revision)

    def _decide(self, operation: api_pb2.Operation) -> tuple[Key, api_pb2.Object | None, ApiObject | None]:
        """Return the key of an operation, the stored object, and the object to store. The last is None for a
        deletion or a check."""
        verbs = api_pb2.Operation
        sent = from_any(operation.object) if operation.HasField("object") else None
        wanted = operation.key
        key = _key(sent) if sent else (wanted.group, wanted.kind, wanted.namespace, wanted.name)
        stored = self.objects.get(key)
        _check_preconditions(operation, key, stored)
        if operation.verb == verbs.CREATE:
            if stored is not None:
                raise AlreadyExistsError(f"{key[1]} {key[3]!r} already exists")
            assert sent is not None
            sent.metadata.uid = sent.metadata.uid or f"uid-{self.revision + 1}-{key[3]}"
            return key, None, sent
        if operation.verb == verbs.CHECK:
            return key, stored, None
        if stored is None:
            raise NotFoundError(f"{key[1]} {key[3]!r} not found")
        if operation.verb in (verbs.DELETE, verbs.EVICT):
            return key, stored, None
        assert sent is not None
        stale = sent.metadata.resource_version not in ("", str(stored.mod_revision))
        if stale:
            raise ConflictError(f"{key[1]} {key[3]!r} has changed")
        return key, stored, _merged(operation, sent, from_object(stored))

    def _change(self, changed: dict[Key, tuple[api_pb2.Object | None, ApiObject | None]]) -> None:
        """Store the changes as one revision. Each key has its object before and after; None means absent."""
        self.revision += 1
        response = api_pb2.WatchResponse(revision=self.revision)
        for key, (before, after) in changed.items():
            event = response.events.add()
            if before is not None:
                event.previous.CopyFrom(before)
            if after is None:
                assert before is not None
                event.type = api_pb2.WatchEvent.DELETED
                event.object.CopyFrom(before)
                event.object.mod_revision = self.revision
                del self.objects[key]
                continue
            after.metadata.resource_version = ""
            event.type = api_pb2.WatchEvent.ADDED if before is None else api_pb2.WatchEvent.MODIFIED
            event.object.value.CopyFrom(to_any(after))
            event.object.create_revision = before.create_revision if before else self.revision
            event.object.mod_revision = self.revision
            self.objects[key] = event.object
        self.history.append(response)


def _key(obj: ApiObject) -> Key:
    kind = kind_of(obj)
    return kind.group, kind.kind, obj.metadata.namespace, obj.metadata.name


def _check_preconditions(operation: api_pb2.Operation, key: Key, stored: api_pb2.Object | None) -> None:
    wanted = operation.preconditions
    actual = stored.mod_revision if stored else 0
    if wanted.HasField("mod_revision") and wanted.mod_revision != actual:
        raise ConflictError(f"{key[1]} {key[3]!r} is at revision {actual}, not {wanted.mod_revision}")
    if wanted.uid and stored is not None and from_object(stored).metadata.uid != wanted.uid:
        raise ConflictError(f"{key[1]} {key[3]!r} is another object")


def _merged(operation: api_pb2.Operation, sent: ApiObject, current: ApiObject) -> ApiObject:
    """Return the object that an update stores.

    UPDATE keeps the stored status, UPDATE_STATUS everything else, and both keep the uid.
    """
    if operation.verb == api_pb2.Operation.UPDATE_STATUS:
        base, status_of = current, sent
    else:
        base, status_of = sent, current
    base.metadata.uid = current.metadata.uid
    if "status" in base.DESCRIPTOR.fields_by_name:
        base.ClearField("status")  # type: ignore[arg-type]
        if status_of.HasField("status"):  # type: ignore[arg-type]
            getattr(base, "status").CopyFrom(getattr(status_of, "status"))  # noqa: B009
    return base


def _selects(request: api_pb2.ListRequest | api_pb2.WatchRequest, stored: api_pb2.Object) -> bool:
    obj = from_object(stored)
    kind, wanted = kind_of(obj), request.key
    if wanted.kind and (wanted.group, wanted.kind) != (kind.group, kind.kind):
        return False
    if wanted.namespace not in ("", obj.metadata.namespace) or wanted.name not in ("", obj.metadata.name):
        return False
    labels = Selector.parse(request.label_selector)
    return labels.matches(obj.metadata.labels) and FieldSelector.parse(request.field_selector).matches(obj)
