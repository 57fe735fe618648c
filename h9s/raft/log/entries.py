"""The entries of the Raft log, and what their commands mean."""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb import log_pb2
from h9s.raft.errors import SafetyError
from h9s.store.state_machine import FORMAT_VERSION

#: The first byte of an entry's command says what the entry is. This one is followed by a `log_pb2.LogEntry`.
STATE_MACHINE_COMMAND = b"\x00"
#: The whole command of the entry that opens a leader's term.
NO_OP = b"\x01"
#: Followed by a `log_pb2.Configuration`.
CONFIGURATION_COMMAND = b"\x02"


class Entry(NamedTuple):
    """An entry of the Raft log, in the shape that PySyncObj expects."""

    command: bytes
    index: int  # type: ignore[assignment]  # shadows tuple.index, which nobody needs
    term: int


def decode_entry(encoded: bytes, *, index: int) -> log_pb2.LogEntry:
    """Return the part of an entry's command that the state machine applies. Raises SafetyError if a later
    version wrote it."""
    entry = log_pb2.LogEntry.FromString(encoded)
    if entry.format_version > FORMAT_VERSION:
        raise SafetyError(
            f"log entry {index} has format {entry.format_version}; this version knows up to {FORMAT_VERSION}"
        )
    return entry
