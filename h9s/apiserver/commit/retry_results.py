"""The results of a retried Commit, from the history.

The state machine stores the outcome of a request id, not the objects: those are read at the outcome's
revision. Most retries come soon after the first attempt and are answered from memory, others from the
archive. Reads the store and has no other effect.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from h9s._pb import api_pb2
from h9s.api.kinds import Kind
from h9s.api.objects import from_any, object_key
from h9s.apiserver.auth.acme import is_secret_of_node
from h9s.apiserver.auth.authorization import authorize_any_operation
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.commit.context import OperationResult
from h9s.apiserver.commit.ignored_fields import warnings_of_creates
from h9s.apiserver.commit.object_metadata import GENERATED_NAME_ATTEMPTS, generated_name
from h9s.apiserver.commit.operands import operand_of
from h9s.apiserver.commit.pending_commits import Committed, PendingCommit
from h9s.apiserver.commit.visible_results import visible_results
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.errors import CompactedError, H9sError, HistoryNotHeldError
from h9s.pki import ROLE_USER, Identity
from h9s.store.history_view import HistoryView
from h9s.store.model import Change, KeyRange, KeyValue
from h9s.store.protocol import Store

_NO_OBJECT = OperationResult("", b"", 0, 0)


class RetryResults:
    """Answers commits whose first attempt has succeeded at some revision.

    Methods raise ForbiddenError if the caller may not read such objects. That has to be checked again,
    because a caller can send any operations with the request id of a commit that has succeeded.
    """

    def __init__(self, store: Store, *, authorizer: Authorizer, encryption: SecretEncryption) -> None:
        self._store = store
        self._authorizer = authorizer
        self._encryption = encryption

    def recent(self, commit: PendingCommit, revision: int) -> Committed:
        """Return the result of a revision that is in memory."""
        _authorize(commit.request.operations, commit.caller)
        store, encryption = self._store, self._encryption
        changes = {key: encryption.decrypt_change(each) for key, each in _changes_at(store, revision).items()}

        def as_of(key: str) -> KeyValue | None:
            found = _as_of(store, revision, changes, key)
            return found and encryption.decrypt(found)

        return self._visible(commit, revision, _results(commit, revision, changes, as_of))

    async def archived(self, commit: PendingCommit, revision: int) -> Committed:
        """Return the result of a revision from the whole history. It has no objects if the revision is
        compacted."""
        _authorize(commit.request.operations, commit.caller)
        results = await self._store.read_history(lambda past: self._read_archive(past, commit, revision))
        return self._visible(commit, revision, results)

    def _read_archive(self, past: HistoryView, commit: PendingCommit, revision: int) -> list[OperationResult]:
        encryption = self._encryption

        def as_of(key: str) -> KeyValue | None:
            return encryption.view(past.view(revision, KeyRange.only(key))).get(key)

        try:
            changes = {each.key: encryption.decrypt_change(each) for each in past.record(revision).changes}
            return _results(commit, revision, changes, as_of)
        except (CompactedError, HistoryNotHeldError):
            return [_NO_OBJECT] * len(commit.request.operations)

    def _visible(self, commit: PendingCommit, revision: int, results: Sequence[OperationResult]) -> Committed:
        operations, present = commit.request.operations, self._store.view()
        visible = visible_results(self._authorizer, commit.caller, operations, results, replayed_in=present)
        return Committed(revision, visible, replayed=True, warnings=warnings_of_creates(operations))


def _authorize(operations: Sequence[api_pb2.Operation], caller: Identity) -> None:
    """Raise ForbiddenError if a fixed role may not send these operations. Users are checked later, by
    `visible_results`."""
    if caller.role == ROLE_USER:
        return
    for index, operation in enumerate(operations):
        try:
            kind = operand_of(operation).kind
            if not is_secret_of_node(caller, operation, kind):
                authorize_any_operation(caller, kind)
        except H9sError as error:
            error.operation = index
            raise


def _results(
    commit: PendingCommit,
    revision: int,
    changes: dict[str, Change],
    as_of: Callable[[str], KeyValue | None],
) -> list[OperationResult]:
    results = []
    for index, operation in enumerate(commit.request.operations):
        kind, key = _key_of(operation, index, commit.seed, changes)
        found = as_of(key)
        change = changes.get(key)
        if found is not None:
            results.append(
                OperationResult(kind.type_url, found.value, found.create_revision, found.mod_revision)
            )
        elif change is not None and change.previous is not None and operation.verb != api_pb2.Operation.CHECK:
            # The commit has deleted the object, so the result is its last version.
            last = change.previous
            results.append(OperationResult(kind.type_url, last.value, last.create_revision, revision))
        else:
            results.append(_NO_OBJECT)
    return results


def _changes_at(store: Store, revision: int) -> dict[str, Change]:
    """Return the changes of the revision, by key. Return none for `oldest_recent_revision`, whose state is in
    memory but whose changes are not."""
    if revision <= store.oldest_recent_revision:
        return {}
    ((_, changes),) = store.changes(revision - 1, limit=1)
    return {change.key: change for change in changes}


def _as_of(store: Store, revision: int, changes: dict[str, Change], key: str) -> KeyValue | None:
    """Return the key's value at `revision`.

    A view of an old revision costs time for every revision since, and after a failover there are thousands of
    retries. So it is used only for keys that the request has not changed, and others have changed since.
    """
    change = changes.get(key)
    if change is not None:
        return change.current
    found = store.view().get(key)
    if found is not None and found.mod_revision <= revision:
        return found
    return store.view(revision).get(key) if revision else None


def _key_of(
    operation: api_pb2.Operation, index: int, seed: bytes, changes: dict[str, Change]
) -> tuple[Kind, str]:
    """Return the kind and the key of the operation's object.

    A create with `generateName` tries several names, which all follow from `seed`. They are generated again
    here, and the one that is among the commit's `changes` is taken.
    """
    kind, namespace, name = operand_of(operation)
    if name or operation.verb != api_pb2.Operation.CREATE:
        return kind, object_key(kind, namespace, name)
    metadata = from_any(operation.object).metadata
    names = (
        generated_name(metadata.generate_name, seed=seed, operation=index, attempt=attempt)
        for attempt in range(GENERATED_NAME_ATTEMPTS)
    )
    keys = [object_key(kind, metadata.namespace, name) for name in names]
    return kind, next((key for key in keys if key in changes), keys[0])
