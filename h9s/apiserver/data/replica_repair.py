"""Repairs a replica with damaged data: it discards the data and gets everything from the other replicas.

Votes and acknowledged entries may be lost, so nothing of the old data may count. The replica first gets a new
incarnation, durably, and then the data is moved away. A replica with a new incarnation is a learner: it has
no vote until it has caught up.
"""

from __future__ import annotations

import datetime
import logging
import random
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.settings import Settings
from h9s.clock import Clock
from h9s.errors import DamagedError, InvalidError, usage_error_from_os
from h9s.raft.errors import JournalCorruptError, JournalTailDamagedError, SnapshotCorruptError
from h9s.raft.log.journal import Journal, TornTail
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, configuration_before_damage

log = logging.getLogger(__name__)


def discard_data(
    folder: Path, *, clock: Clock, rng: random.Random, wipe: bool = False, suffix: str = ""
) -> tuple[int, Path | None]:
    """Give the data folder a new incarnation and move its data away. Return the incarnation and the folder
    that now has the old data.

    That folder's name ends with `suffix`. With `wipe`, it is deleted, and None is returned for it. Raises
    UsageError.
    """
    identity = data_dir.read(folder)
    incarnation = data_dir.new_incarnation(rng)
    data_dir.write(folder, DataIdentity(identity.cluster_id, identity.replica_id, incarnation))
    moved_to = data_dir.set_aside(folder, name=timestamp(clock) + suffix)
    if not wipe:
        return incarnation, moved_to
    with usage_error_from_os(f"cannot delete {moved_to}"):
        shutil.rmtree(moved_to)
    return incarnation, None


def timestamp(clock: Clock) -> str:
    """Return the present time as a file name that sorts by time."""
    return datetime.datetime.fromtimestamp(clock.wall(), tz=datetime.UTC).strftime("%Y%m%dT%H%M%S.%fZ")


def open_journal(
    settings: Settings, incarnation: int, *, clock: Clock, rng: random.Random
) -> tuple[Journal, int]:
    """Return the replica's journal and its incarnation, a new one if the end of the journal was damaged.

    Raises DamagedError where only an administrator can decide.
    """
    try:
        return _open(settings), incarnation
    except JournalTailDamagedError as error:
        with explain_damage(settings):
            others_lack_majority = is_needed(settings, incarnation=incarnation)
        if others_lack_majority:
            raise DamagedError(
                f"the data in {settings.data_dir} is damaged: {error.message}. It was not moved aside, "
                "because the other replicas are not a majority without this one and could not restore it. "
                "Continue with another replica's data (`howbe-apiserver recover --help`), or restore a backup"
            ) from error
        incarnation, moved_to = discard_data(settings.data_dir, clock=clock, rng=rng)
        log.critical(
            "%s: this replica has lost what it may have acknowledged. The damaged data is kept in %s; it "
            "rejoins as a learner and copies all data from the others. CHECK ITS DISK",
            error.message,
            moved_to,
        )
        return _open(settings), incarnation
    except JournalCorruptError as error:
        raise _explained(error.message, settings) from error


def is_needed(settings: Settings, *, incarnation: int) -> bool:
    """Return whether the cluster needs this replica's vote for a quorum. The members are taken from the part
    of its data that can still be read.

    Raises JournalCorruptError, SnapshotCorruptError where the newest snapshot is damaged.
    """
    known = configuration_before_damage(
        settings.data_dir, cluster_id=settings.cluster_id, replica_id=settings.replica_id
    )
    members = known if known is not None else founding_configuration(settings)
    own = members.get(settings.replica_id)
    if own is None or not own.voter or own.incarnation != incarnation:
        return False
    return bool(members.missing_for_majority(set(members.voters) - {own.id}))


def founding_configuration(settings: Settings) -> Configuration:
    """Return the members of a cluster whose configuration was never changed: those of the settings."""
    return Configuration.of(
        Member(id=replica.id, api_address=replica.api_address, peer_address=replica.peer_address)
        for replica in settings.replicas
    )


@contextmanager
def explain_damage(settings: Settings) -> Iterator[None]:
    """Convert errors about damaged files to a DamagedError that says what to do."""
    try:
        yield
    except (JournalCorruptError, SnapshotCorruptError, InvalidError) as error:
        raise _explained(error.message, settings) from error


def open_snapshots(settings: Settings) -> SnapshotFiles:
    """Return the replica's snapshots."""
    return SnapshotFiles(FileStorage(settings.data_dir / SNAPSHOTS), identity=settings.cluster_id)


def _open(settings: Settings) -> Journal:
    return Journal(
        FileStorage(settings.data_dir / JOURNAL),
        identity=f"{settings.cluster_id}/{settings.replica_id}",
        on_torn_tail=_report_torn_tail,
    )


def _report_torn_tail(torn: TornTail) -> None:
    log.warning(
        "journal segment %s: cut off %d bytes at offset %d that had never been synced, so never acknowledged",
        torn.segment,
        torn.dropped_bytes,
        torn.offset,
    )


def _explained(problem: str, settings: Settings) -> DamagedError:
    return DamagedError(
        f"the data in {settings.data_dir} is damaged: {problem}. If the other replicas are intact, "
        f"`howbe-apiserver repair --config {settings.source}` moves the data aside and lets this replica get "
        "everything from them; if they are not, see `howbe-apiserver recover --help`"
    )
