"""The steps of `howbe-apiserver recover`: find the reachable replicas, and replace the data."""

from __future__ import annotations

import shutil
import socket
from pathlib import Path

from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.data.replica_repair import founding_configuration, timestamp
from h9s.apiserver.settings import Settings
from h9s.clock import Clock
from h9s.errors import UsageError
from h9s.files import presence
from h9s.files.durable import sync_paths
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, DataReport
from h9s.raft.snapshots.new_log import create_recovered_log
from h9s.raft.transport.connections import split_address

#: How long a replica may take to accept a connection, in seconds.
_CONNECT_SECONDS = 2.0
#: The subfolder in which the new data is prepared.
_NEW = "recovered"


def former_configuration(settings: Settings, report: DataReport) -> Configuration:
    """Return the members before the loss: those in the data, or of the settings if they never changed."""
    return report.configuration if report.configuration is not None else founding_configuration(settings)


def reachable_voters(replica_id: str, configuration: Configuration) -> tuple[list[str], bool]:
    """Return the other voters that accept connections, and whether they are a majority together with this
    replica."""
    others = [member for member in configuration.members if member.voter and member.id != replica_id]
    reachable = [
        member.id for member in others if _listens(member.peer_address) or _listens(member.api_address)
    ]
    is_majority = 2 * (len(reachable) + 1) > len(others) + 1
    return reachable, bool(reachable) and is_majority


def _listens(address: str) -> bool:
    try:
        with socket.create_connection(split_address(address), timeout=_CONNECT_SECONDS):
            return True
    except (OSError, UsageError):
        return False


def recover(
    settings: Settings, report: DataReport, identity: DataIdentity, *, clock: Clock
) -> tuple[int, Path]:
    """Replace the replica's data by that of a new cluster with it as the only member, as `identity`.

    Return the revision at which the new cluster continues, and the place of the old data. If it is
    interrupted, the replica has a new incarnation without a vote, and `finish_interrupted` can finish it.
    Raises UsageError.
    """
    folder = settings.data_dir
    new = folder / _NEW
    own = next(replica for replica in settings.replicas if replica.id == settings.replica_id)
    member = Member(
        id=own.id,
        incarnation=identity.incarnation,
        api_address=own.api_address,
        peer_address=own.peer_address,
    )
    try:
        if presence.exists(new):
            shutil.rmtree(new)
        revision = create_recovered_log(
            new,
            report,
            cluster_id=identity.cluster_id,
            member=member,
            former=former_configuration(settings, report),
        )
        data_dir.write(folder, identity)
        aside = _replace_data(folder, clock)
    except OSError as error:
        raise UsageError(f"cannot replace the content of {folder}: {error}") from error
    return revision, aside


def finish_interrupted(folder: Path, identity: DataIdentity, *, clock: Clock) -> bool:
    """Finish an interrupted `recover`. Return whether there was one. Raises UsageError."""
    snapshots = folder / _NEW / SNAPSHOTS
    if not presence.is_dir(snapshots):
        return False
    files = SnapshotFiles(FileStorage(snapshots), identity=identity.cluster_id)
    latest = files.latest()
    encoded = files.configuration_of(files.content(latest), name=latest.name) if latest else b""
    member = Configuration.decode(encoded).get(identity.replica_id)
    if member is None or member.incarnation != identity.incarnation:
        # `recover` writes the new identity before it moves any data. The stored identity does not match the
        # prepared data, so it never got that far, and the old data is untouched.
        return False
    try:
        _replace_data(folder, clock)
    except OSError as error:
        raise UsageError(f"cannot replace the content of {folder}: {error}") from error
    return True


def _replace_data(folder: Path, clock: Clock) -> Path:
    """Move the old data away and the new data to its place. The snapshots come last, since they have the
    members.

    Return where the old data is. If an interrupted call has already moved the old data and the new journal,
    only the snapshots are moved, and the result is the folder that holds all data that was ever set aside.
    """
    new = folder / _NEW
    aside = folder / data_dir.SET_ASIDE
    if presence.is_dir(new / JOURNAL):
        aside = data_dir.set_aside(folder, name=timestamp(clock), but=_NEW)
        (new / JOURNAL).rename(folder / JOURNAL)
        sync_paths(folder, new)
    (new / SNAPSHOTS).rename(folder / SNAPSHOTS)
    sync_paths(folder)
    new.rmdir()
    sync_paths(folder)
    return aside
