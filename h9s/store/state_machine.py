"""The replicated state machine: applies log entries. Deterministic; it never raises because of a
transaction.

The transactions of an entry are applied one after the other. First all guards of a transaction are checked
(etcd's compare). Then all its mutations get the same new revision. A transaction that changes nothing makes
no revision. Renewals of Leases that follow each other in one entry share one revision.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable, Sequence

from h9s._pb import log_pb2
from h9s.errors import CompactedError
from h9s.store.clocks import Clocks
from h9s.store.history import History
from h9s.store.keyspace import EMPTY, KeyspaceEditor, KeyspaceView, undo
from h9s.store.model import Change, Failure, FailureKind, KeyValue, Outcome, RevisionRecord
from h9s.store.old_formats import RENEWALS_LEVEL, TWO_CLOCKS_LEVEL
from h9s.store.requests import MAX_FORGOTTEN_AT_ONCE, RequestTable
from h9s.store.snapshot import StateSnapshot
from h9s.store.sorted_keys import Groups, SortedKeys

#: The format of LogEntry. A replica must stop at a newer one, because it cannot know what it means.
FORMAT_VERSION = 1

_HEADER = struct.Struct("<QQ")
#: Revision, length of the key, length of the value, whether it is a deletion.
_CHANGE = struct.Struct("<QII?")


class StateMachine:
    """All keys, their recent history, and the remembered requests."""

    def __init__(self, *, requests: RequestTable | None = None) -> None:
        self._groups: Groups = EMPTY
        self._sorted_keys = SortedKeys()
        self._objects = 0
        self.history = History()
        self.requests = requests if requests is not None else RequestTable()
        #: `time_ms` dates the history. `ids_ms` never goes back, and decides whether a request id is too old.
        self.clocks = Clocks()
        #: The feature level that every replica has (see `raft/members/feature_levels.py`). It never falls.
        self.feature_level = 1
        #: The hash of all changes so far. Replicas with the same history have the same hash.
        self.history_hash = bytes(16)
        #: While an entry is applied: the keys of its latest revision, if other transactions may share that.
        self._shared_keys: set[str] | None = None

    @property
    def revision(self) -> int:
        """The latest revision."""
        return self.history.revision

    @property
    def time_ms(self) -> int:
        """The wall time of the last entry's proposer, in milliseconds since 1970."""
        # Below TWO_CLOCKS_LEVEL, `time_ms` is 0 and `ids_ms` is the only clock.
        return self.clocks.time_ms or self.clocks.ids_ms

    def __len__(self) -> int:
        """Return the number of keys."""
        return self._objects

    def view(self, revision: int = 0) -> KeyspaceView:
        """Return the keys at `revision` (0: the latest), which must be a recent one, because undoing each
        later change takes time.

        Raises CompactedError, FutureRevisionError. For older ones see `store.history_view`.
        """
        if not revision or revision == self.revision:
            return KeyspaceView(self._groups, revision=self.revision, sorted_keys=self._sorted_keys)
        if revision < 0:
            raise CompactedError(f"there is no revision {revision}")
        groups = self._groups
        for record in self.history.newest_first_above(revision):
            groups = undo(groups, reversed(record.changes))
        return KeyspaceView(groups, revision=revision, sorted_keys=self._sorted_keys)

    def view_for_thread(self) -> KeyspaceView:
        """Return the latest keys, in a view that sorts them by itself."""
        return KeyspaceView(self._groups, revision=self.revision)

    def apply(self, entry: log_pb2.LogEntry) -> list[Outcome]:
        """Apply an entry, and return one outcome for each transaction, in order."""
        self.feature_level = max(self.feature_level, entry.feature_level)
        self._advance_clocks(entry.time_ms)
        first_new = self.revision + 1
        self._shared_keys = None
        editor = KeyspaceEditor(self._groups)
        outcomes = [self._apply_once(transaction, editor) for transaction in entry.transactions]
        if self.revision >= first_new:
            self._groups = editor.finish()
            records = self.history.after(first_new - 1)
            self._sorted_keys.follow(
                self._groups, (change for record in records for change in record.changes)
            )
            self.history_hash = _chain(self.history_hash, records)
        if entry.compact_revision:
            self.history.compact(entry.compact_revision)
        return outcomes

    def capture(self) -> StateSnapshot:
        """Return the whole state at this moment. Only references are copied."""
        return StateSnapshot(
            groups=self._groups,
            objects=self._objects,
            revision=self.revision,
            compact_revision=self.history.compact_revision,
            clocks=self.clocks,
            request_floor_ms=self.requests.floor_ms,
            history_hash=self.history_hash,
            oldest_recent_revision=self.history.oldest_recent_revision,
            history=tuple(self.history.after(self.history.oldest_recent_revision)),
            requests=tuple(self.requests),
            feature_level=self.feature_level,
        )

    def restore(self, snapshot: StateSnapshot) -> None:
        """Replace the state by a captured one."""
        self._groups = snapshot.groups
        self._sorted_keys = SortedKeys()
        self._objects = snapshot.objects
        self.clocks = snapshot.clocks
        self.feature_level = snapshot.feature_level
        self.history_hash = snapshot.history_hash
        self.history.replace(
            snapshot.history,
            compact_revision=snapshot.compact_revision,
            oldest_recent_revision=snapshot.oldest_recent_revision,
        )
        self.requests.replace(snapshot.requests, floor_ms=snapshot.request_floor_ms)

    def state_hash(self) -> bytes:
        """Return a hash of the whole replicated state. This reads every key."""
        digest = hashlib.blake2b(digest_size=16)
        digest.update(_HEADER.pack(self.revision, self.history.compact_revision))
        for key, value, create_revision, mod_revision in self.view():
            digest.update(_HEADER.pack(create_revision, mod_revision))
            digest.update(_HEADER.pack(len(key), len(value)))
            digest.update(key.encode())
            digest.update(value)
        digest.update(_HEADER.pack(self.clocks.ids_ms, self.requests.floor_ms))
        for remembered in self.requests:
            digest.update(remembered.nonce)
            digest.update(_HEADER.pack(remembered.issued_at_ms, remembered.outcome.revision))
        digest.update(_HEADER.pack(self.feature_level, self.clocks.time_ms))
        digest.update(self.history_hash)
        return digest.digest()

    def _advance_clocks(self, time_ms: int) -> None:
        """Follow the clock of an entry's proposer."""
        self.clocks = self.clocks.after(time_ms, feature_level=self.feature_level)
        if self.feature_level < TWO_CLOCKS_LEVEL:
            self.requests.forget_old(now_ms=self.clocks.ids_ms)
            return
        self.requests.forget_old(now_ms=self.clocks.ids_ms, at_most=MAX_FORGOTTEN_AT_ONCE)
        # Clients take their ids from `ids_ms`, and ids at or below the floor are refused.
        self.clocks = self.clocks.above(self.requests.floor_ms)

    def _apply_once(self, transaction: log_pb2.Transaction, editor: KeyspaceEditor) -> Outcome:
        """Apply a transaction, unless its request was applied before, or is too old to check that."""
        if not transaction.HasField("request_id"):
            return self._execute(transaction, editor)
        request_id = transaction.request_id
        nonce, issued_at_ms = request_id.nonce, request_id.issued_at_ms
        earlier = self.requests.recall(nonce, issued_at_ms)
        if earlier is not None:
            return earlier._replace(replayed=True)
        now_ms = self.clocks.ids_ms
        refusal = self.requests.refusal(issued_at_ms, now_ms=now_ms)
        if refusal:
            return Outcome(self.revision, Failure(FailureKind.EXPIRED, message=refusal, now_ms=now_ms))
        outcome = self._execute(transaction, editor)
        # A guard is the client's own precondition, or was added by the proposing apiserver for what it had
        # read. In the second case the apiserver decides again and proposes the same id, so that failure must
        # not be remembered.
        if outcome.failure is None or outcome.failure.client:
            self.requests.remember(nonce, issued_at_ms, outcome)
        return outcome

    def _execute(self, transaction: log_pb2.Transaction, editor: KeyspaceEditor) -> Outcome:
        """Check the transaction's guards, and if they hold, apply its mutations at one revision."""
        for guard in transaction.guards:
            found = editor.get(guard.key)
            actual = 0 if found is None else found.mod_revision
            if actual != guard.mod_revision:
                failure = Failure(FailureKind.GUARD, guard.operation, guard.key, guard.client, actual)
                return Outcome(self.revision, failure)
        mutations = transaction.mutations
        malformed = _malformed(mutations)
        if malformed is not None:
            return Outcome(self.revision, malformed)
        # Renewals may share a revision. `keys` are the keys of such a transaction. `joined` are all keys of
        # the latest revision if the transaction joins it, and None if it gets a new revision.
        keys, joined = None, None
        if transaction.shares_revision and self.feature_level >= RENEWALS_LEVEL:
            keys = {mutation.key for mutation in mutations}
            # A key must not have two values at one revision.
            if self._shared_keys and keys.isdisjoint(self._shared_keys):
                joined = self._shared_keys | keys
        revision = self.revision if joined else self.revision + 1
        changes = []
        for mutation in mutations:
            change = self._mutate(mutation, revision, editor)
            if change is not None:
                changes.append(change)
        if not changes:
            return Outcome(self.revision)
        self._shared_keys = joined or keys
        record = RevisionRecord(revision, self.time_ms, tuple(changes), transaction.author)
        if joined:
            self.history.extend_last(record)
        else:
            self.history.append(record)
        return Outcome(revision)

    def _mutate(self, mutation: log_pb2.Mutation, revision: int, editor: KeyspaceEditor) -> Change | None:
        """Set or delete one key, and return the change. Deleting an absent key is no change."""
        key = mutation.key
        previous = editor.get(key)
        if mutation.HasField("value"):
            created = revision if previous is None else previous.create_revision
            current = KeyValue(key, mutation.value, created, revision)
            editor.set(key, current)
            if previous is None:
                self._objects += 1
            return Change(key, revision, current, previous)
        if previous is None:
            return None
        editor.delete(key)
        self._objects -= 1
        return Change(key, revision, None, previous)


def _malformed(mutations: Sequence[log_pb2.Mutation]) -> Failure | None:
    for mutation in mutations:
        key = mutation.key
        if key[:1] != "/" or key[-1:] == "/":
            return Failure(FailureKind.INVALID, key=key, message=f"{key!r} is not a key")
    if len(mutations) > 1 and len({mutation.key for mutation in mutations}) != len(mutations):
        return Failure(FailureKind.INVALID, message="one transaction changes the same key twice")
    return None


def _chain(previous: bytes, records: Iterable[RevisionRecord]) -> bytes:
    """Return the hash of all changes including `records`, from the hash of all before them."""
    pieces = [previous]
    for record in records:
        for change in record.changes:
            key = change.key.encode()
            value = b"" if change.current is None else change.current.value
            is_deletion = change.current is None
            pieces += (_CHANGE.pack(change.revision, len(key), len(value), is_deletion), key, value)
    return hashlib.blake2b(b"".join(pieces), digest_size=16).digest()
