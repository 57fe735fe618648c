"""The keys that a transaction reads and writes: reads become guards, writes become mutations.

Pure. Later operations of a Commit see what earlier ones wrote.
"""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb import log_pb2
from h9s.api.kinds import ApiObject, Kind
from h9s.api.objects import decode, object_key
from h9s.store.model import KeyValue
from h9s.store.protocol import View


class TrackedKey:
    """A key that was read: its stored value, and the value after the operations so far."""

    __slots__ = ("always_write", "is_client_guard", "operation", "stored", "value")

    def __init__(self, stored: KeyValue | None, operation: int) -> None:
        self.stored = stored
        #: The value after the operations so far. It is None if the key is absent or gets deleted.
        self.value = None if stored is None else stored.value
        #: The index, within the Commit, of the operation that the key's guard belongs to.
        self.operation = operation
        #: Whether the guard is a precondition of the client, who then gets the error if it fails. If any
        #: other guard fails, the apiserver decides again.
        self.is_client_guard = False
        #: Whether the key is written even if its value does not change.
        self.always_write = False

    @property
    def revision(self) -> int:
        """The key's mod_revision before the transaction; 0 if absent."""
        return 0 if self.stored is None else self.stored.mod_revision

    @property
    def is_written(self) -> bool:
        """Whether the transaction writes the key."""
        stored = self.stored
        return self.always_write or self.value != (None if stored is None else stored.value)

    def guard_for_client(self, index: int) -> None:
        """Make the key's revision a precondition of the client's operation `index`."""
        self.is_client_guard, self.operation = True, index

    def decode(self, kind: Kind) -> ApiObject | None:
        """Return the object after the operations so far. Its `resource_version` is not filled in."""
        return None if self.value is None else decode(kind, self.value, 0)


class ReadWriteSet:
    """All keys that one transaction has read."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._keys: dict[str, TrackedKey] = {}
        #: The same keys by their prefix up to the object's name.
        self._keys_by_prefix: dict[str, dict[str, TrackedKey]] = {}

    def __bool__(self) -> bool:
        return bool(self._keys)

    def read(self, key: str, index: int) -> TrackedKey:
        """Return the key, which is guarded from now on. `index` is the position of the reading operation in
        the Commit. The guard belongs to the first operation that reads the key."""
        tracked = self._keys.get(key)
        if tracked is None:
            tracked = self._keys[key] = TrackedKey(self._view.get(key), index)
            self._keys_by_prefix.setdefault(key[: key.rindex("/") + 1], {})[key] = tracked
        return tracked

    def read_object(self, kind: Kind, namespace: str, name: str, index: int) -> TrackedKey:
        """Return the key of an object, as `read` does."""
        return self.read(object_key(kind, namespace, name), index)

    def peek(self, kind: Kind, namespace: str, name: str) -> bytes | None:
        """Return the object's value after the operations so far. This adds no guard."""
        key = object_key(kind, namespace, name)
        tracked = self._keys.get(key) or self._view.get(key)
        return None if tracked is None else tracked.value

    def exists(self, kind: Kind, namespace: str, name: str) -> bool:
        """Return whether there is such an object after the operations so far. This adds no guard."""
        return self.peek(kind, namespace, name) is not None

    def scan_unguarded(self, kind: Kind, namespace: str) -> Iterator[tuple[str, bytes]]:
        """Yield the keys and values of a kind in a namespace after the operations so far.

        This adds no guard: a caller that depends on an object calls `read` for it. Objects that others add
        meanwhile are the caller's problem.
        """
        prefix = f"{kind.key_prefix}{namespace}/"
        tracked_keys = self._keys_by_prefix.get(prefix, {})
        for found in self._view.siblings(prefix):
            if found.key not in tracked_keys:
                yield found.key, found.value
        for key, tracked in tracked_keys.items():
            if tracked.value is not None:
                yield key, tracked.value

    def any_key(self, kind: Kind) -> str | None:
        """Return the key of some object of the kind, in any namespace, after the operations so far. This adds
        no guard."""
        tracked = {key: each.value for key, each in self._keys.items() if key.startswith(kind.key_prefix)}
        # The transaction may have deleted every tracked key, so read one key more than there are of those.
        stored = {
            found.key: found.value for found in self._view.scan(kind.key_prefix, limit=len(tracked) + 1)
        }
        return next((key for key, value in (stored | tracked).items() if value is not None), None)

    def write_to(self, transaction: log_pb2.Transaction) -> None:
        """Add the guards and mutations to `transaction`."""
        for key, tracked in self._keys.items():
            guard = transaction.guards.add()
            guard.key = key
            # Set only the fields that are not zero, because setting a field costs time.
            if tracked.stored is not None:
                guard.mod_revision = tracked.stored.mod_revision
            if tracked.is_client_guard:
                guard.client = True
            if tracked.operation:
                guard.operation = tracked.operation
            if tracked.is_written:
                mutation = transaction.mutations.add()
                mutation.key = key
                if tracked.value is not None:
                    mutation.value = tracked.value
