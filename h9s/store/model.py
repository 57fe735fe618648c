"""The values in the store. All are immutable.

Revisions are etcd's: each transaction that changes something is one revision. They begin at 1, have no gaps,
and are independent of the Raft index. Revision 0 means "before anything" or "absent".
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple


class KeyValue(NamedTuple):
    """A key's value, and the revisions that created it and changed it last."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int


class Change(NamedTuple):
    """A revision's change of one key. `current` is None for a deletion, `previous` for a creation."""

    key: str
    revision: int
    current: KeyValue | None
    previous: KeyValue | None


class RevisionRecord(NamedTuple):
    """One revision with all its changes, in the transaction's order."""

    revision: int
    #: What the leader's clock showed, in milliseconds since 1970. It may have been wrong, so times may go
    #: back.
    time_ms: int
    changes: tuple[Change, ...]
    #: Who made the request ("admin/alice"); empty if unknown.
    author: str = ""


class KeyRange(NamedTuple):
    """The keys `first <= key < end`, sorted as their UTF-8 bytes."""

    first: str
    end: str

    @classmethod
    def only(cls, key: str) -> KeyRange:
        """Return the range that has only this key."""
        return cls(key, key + "\0")

    @classmethod
    def under(cls, prefix: str) -> KeyRange:
        """Return the range of the keys that begin with `prefix`, which must not be empty."""
        return cls(prefix, prefix[:-1] + chr(ord(prefix[-1]) + 1))

    @property
    def is_single(self) -> bool:
        """Whether the range has at most one key."""
        return self.end == self.first + "\0"

    def covers(self, key: str) -> bool:
        """Return whether the key is in the range."""
        return self.first <= key < self.end


#: Every key begins with a slash.
ALL_KEYS = KeyRange.under("/")


class FailureKind(Enum):
    """Why a transaction changed nothing."""

    #: A guard failed: a key has another revision than expected (etcd's compare).
    GUARD = "guard"
    #: A request id contains the time at which it was issued. This one is older than the oldest id that the
    #: store remembers, or ahead of the clock.
    EXPIRED = "expired"
    #: The transaction is malformed.
    INVALID = "invalid"


class Failure(NamedTuple):
    """Why a transaction changed nothing, and where."""

    kind: FailureKind
    #: The index of the Commit's operation that is to blame; -1 if none is.
    operation: int = -1
    key: str = ""
    #: Whether the guard that failed is the client's own, and not one that the apiserver added. Only then
    #: does the store remember the failure, and repeat it for a retry with the same request id.
    client: bool = False
    #: The key's mod_revision, 0 if absent.
    actual_revision: int = 0
    message: str = ""
    #: For EXPIRED: the state machine's clock, in milliseconds since 1970.
    now_ms: int = 0


class Outcome(NamedTuple):
    """The result of a transaction. After a success every changed key has `mod_revision == revision`."""

    revision: int
    failure: Failure | None = None
    #: Whether this is the remembered result of an earlier attempt with the same request id.
    replayed: bool = False
