"""PySyncObj's Raft, patched: every private part that h9s replaces is named here.

Each replica gets its own copy of the module `pysyncobj.syncobj`, so that clock, randomness and journal belong
to one replica and many replicas can run in one process. Replaced are:

- `monotonicTime`, `random`: passed in, for virtual time and seeds.
- `pickle`: raises an error. Entries are bytes of our own; nothing from outside is unpickled.
- `createJournal`: returns our journal, which syncs.
- The pipe notifier and the poller: the event loop wakes the library. The originals leak descriptors.
- `__doApplyCommand`: passes the entry's index and bytes to the state machine. An exception is fatal; the
  original logs it and tries again for ever.
- `__applyLogEntries`: does not send the commit index at once. The writers are answered first, and the next
  entry carries the commit index as well (see `RaftCore.send_commit_index`).
- `__getEntries`: hides an entry from the loop that commits, until `rules.may_commit` holds. And it returns
  only some of the committed entries at a time: a replica that has missed many must not stop answering for
  seconds while it applies them.
- `__sendAppendEntries`: messages of limited size, and a limit for what is in flight to each follower, in a
  fixed order. The original splits entries wrongly, sends again what is in flight, and iterates over a set.
- `__tryLogCompaction`: does nothing. h9s takes its own snapshots.

The package also replaces `socket.inet_ntop` by a function that works on Windows only; it is put back.
"""

from __future__ import annotations

import _socket
import importlib.util
import logging
import random
import socket
from collections.abc import Callable
from functools import cache
from types import ModuleType
from typing import Any, NoReturn

from pysyncobj.config import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.version import VERSION

from h9s.raft.errors import PySyncObjChangedError, SafetyError
from h9s.raft.log.entries import STATE_MACHINE_COMMAND
from h9s.raft.log.journal import Journal
from h9s.raft.settings import RaftSettings

KNOWN_VERSION = "0.3.17"

# Undo what importing PySyncObj has done.
socket.inet_ntop = _socket.inet_ntop

#: Entries, and bytes in them, that one tick applies.
_APPLIED_AT_ONCE = 64
_APPLIED_BYTES_AT_ONCE = 256 << 10
#: A size that is never reached, because PySyncObj must not split entries.
_MAX_BATCH = 1 << 40


class LibraryNode(Node):  # type: ignore[misc]
    """A replica as PySyncObj knows it: by id, with the same hash in every process."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        # Python's hash of a string differs between processes, and with it the order of the library's sets.
        # The last seven bytes of the name give a number that is the same everywhere, and fits into a hash.
        self._hash = int.from_bytes(name.encode()[-7:], "big")

    def __hash__(self) -> int:
        return self._hash

    def __eq__(self, other: object) -> bool:
        return isinstance(other, LibraryNode) and self.id == other.id


@cache
def library_node(name: str) -> LibraryNode:
    """Return PySyncObj's node for the replica `name`, whether or not it is a member."""
    return LibraryNode(name)


def library_settings(settings: RaftSettings) -> SyncObjConf:
    """Return the settings for PySyncObj. h9s ticks the library itself, and has its own batches and changes of
    members."""
    return SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=False,
        appendEntriesPeriod=settings.heartbeat_interval,
        raftMinTimeout=settings.election_timeout_min,
        raftMaxTimeout=settings.election_timeout_max,
        leaderFallbackTimeout=settings.leader_fallback,
        connectionTimeout=settings.election_timeout_max,
        appendEntriesBatchSizeBytes=_MAX_BATCH,
        commandsWaitLeader=False,
        dynamicMembershipChange=False,
        commandsQueueSize=0,
    )


def patched_class(
    module: ModuleType,
    *,
    apply: Callable[[int, bytes], None],
    is_committed: Callable[[int], bool],
    broadcast: Callable[[], None],
) -> type[Any]:
    """Return the module's `SyncObj` with the methods replaced that this module's docstring names."""
    base: Any = module.SyncObj

    class PatchedSyncObj(base):  # type: ignore[misc]
        """PySyncObj's `SyncObj`, with h9s' own ways to apply, read, send and compact entries."""

        def _SyncObj__doApplyCommand(self, command: bytes) -> None:
            if command[:1] == STATE_MACHINE_COMMAND:
                apply(self.raftLastApplied + 1, command[1:])

        def _SyncObj__applyLogEntries(self) -> bool:
            base._SyncObj__applyLogEntries(self)
            # True would make the library send the commit index to the followers at once.
            return False

        def _SyncObj__getEntries(self, first: int, count: int | None = None, size: int | None = None) -> Any:
            # PySyncObj asks for single entries beyond the commit index only to decide whether they are
            # committed.
            if count == 1 and first > self.raftCommitIndex and not is_committed(first):
                return []
            if count is not None:
                count, size = min(count, _APPLIED_AT_ONCE), _APPLIED_BYTES_AT_ONCE
            return base._SyncObj__getEntries(self, first, count, size)

        def _SyncObj__sendAppendEntries(self) -> None:
            broadcast()

        def _SyncObj__tryLogCompaction(self) -> None:
            pass

    return PatchedSyncObj


def patched_module(*, monotonic: Callable[[], float], rng: random.Random, journal: Journal) -> ModuleType:
    """Return a copy of `pysyncobj.syncobj` for one replica.

    Raises PySyncObjChangedError if it is another version, or lacks something that is to be replaced.
    """
    if VERSION != KNOWN_VERSION:
        raise PySyncObjChangedError(f"PySyncObj {KNOWN_VERSION} is needed, {VERSION} is installed")
    spec = importlib.util.find_spec("pysyncobj.syncobj")
    if spec is None or spec.loader is None:
        raise PySyncObjChangedError("the module pysyncobj.syncobj cannot be found")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    replacements = {
        "monotonicTime": monotonic,
        "random": rng,
        "pickle": _NoPickle(),
        "createJournal": lambda path: journal,
        "createPoller": lambda kind: _NoPoller(),
        "PIPE_NOTIFIER_ENABLED": False,
        "logger": _library_logger,
    }
    for name, replacement in replacements.items():
        if not hasattr(module, name):
            raise PySyncObjChangedError(f"pysyncobj.syncobj has no {name} to replace")
        setattr(module, name, replacement)
    return module


class _NoPickle:
    """Stands in for the library's `pickle`, so that nothing is pickled or unpickled."""

    def __getattr__(self, name: str) -> NoReturn:
        raise SafetyError(f"PySyncObj tried to use pickle.{name}")


class _NoPoller:
    """Stands in for the library's poller, because sockets belong to the event loop."""

    def poll(self, timeout: float) -> None:
        pass


class _WithoutFalseAlarm(logging.Filter):
    """Hides a false warning of the library. PySyncObj warns that it truncates applied entries whenever
    entries overlap. `Journal.add` truncates only on a conflict, and never committed entries."""

    def filter(self, record: logging.LogRecord) -> bool:
        return not str(record.msg).startswith("truncating already-applied")


_library_logger = logging.getLogger("h9s.raft.pysyncobj")
_library_logger.addFilter(_WithoutFalseAlarm())
