"""Creates a replica's data from a state: a snapshot, and a log that begins behind it.

This is how a backup is restored, and how one replica continues alone after the majority was lost. It is
deterministic: replicas that get the same state begin with the same log.

Such a state may lack the latest commits, so its records of replicated volumes may be outdated. They are
therefore marked with `status.restored`, like those from a backup.
"""

from __future__ import annotations

from pathlib import Path

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import objects
from h9s.api.kinds import kind_of
from h9s.api.volumes.replication_records import from_backup
from h9s.errors import UsageError
from h9s.raft.errors import JournalError
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration, Member, MemberIncarnation
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, DataReport
from h9s.store.keyspace import KeyspaceEditor, KeyspaceView
from h9s.store.snapshot import StateSnapshot, encode
from h9s.store.state_snapshot import with_revision_gap

#: The first entry of a new cluster's log. An empty replica counts entry 1 as applied, so this has to be
#: later: a replica that joins must see that it lacks the snapshot.
FIRST = SnapshotInfo(last_index=2, last_term=1)


def create_log(
    data_dir: Path,
    snapshot: StateSnapshot,
    *,
    cluster_id: str,
    replica_id: str,
    at: SnapshotInfo = FIRST,
    term: int = FIRST.last_term,
    configuration: bytes = b"",
) -> None:
    """Fill an empty data folder. `snapshot` is the state after the log entry `at`.

    The replica begins in `term`, without having voted in it. `configuration` has the members, if they are not
    those from the settings. Raises UsageError.
    """
    try:
        files = SnapshotFiles(FileStorage(data_dir / SNAPSHOTS), identity=cluster_id)
        files.write(at, encode(_with_restored_records(snapshot)), configuration=configuration)
        journal = Journal(FileStorage(data_dir / JOURNAL), identity=f"{cluster_id}/{replica_id}")
        journal.setCurrentTerm(term, None)
        journal.begin_after_snapshot(at.last_index, at.last_term)
        journal.sync()
        journal.close()
    except (OSError, JournalError) as error:
        raise UsageError(f"cannot fill {data_dir}: {error}") from error


def _with_restored_records(snapshot: StateSnapshot) -> StateSnapshot:
    """Return the state with each ReplicatedVolume converted as if it came from a backup."""
    editor = KeyspaceEditor(snapshot.groups)
    view = KeyspaceView(snapshot.groups, revision=snapshot.revision)
    for item in view.scan(kind_of(ReplicatedVolume).key_prefix):
        value = objects.encode(from_backup(ReplicatedVolume.FromString(item.value)))
        # A new version: caches notice it, and a write that was decided in the old cluster fails.
        editor.set(item.key, item._replace(value=value, mod_revision=snapshot.revision))
    return snapshot._replace(groups=editor.finish())


def create_recovered_log(
    folder: Path, report: DataReport, *, cluster_id: str, member: Member, former: Configuration
) -> int:
    """Fill the empty `folder` with the data of a cluster that has only `member`, and return its first
    revision.

    The cluster begins with the state after the whole log in `report`. The revision jumps ahead as in a
    restored cluster (see `h9s.store.state_snapshot`), because the lost replicas may have shown revisions that
    this one never had. `former` has the members until now. Raises UsageError.
    """
    term, index = report.last
    if not index:
        raise UsageError("there is no data to recover: neither log nor snapshot")
    # If the former members come back, they are told to stop instead of continuing the old cluster.
    removed = [MemberIncarnation(other.id, other.incarnation) for other in former.members]
    snapshot = with_revision_gap(report.machine.capture(), seed=report.machine.history_hash)
    snapshot = snapshot._replace(feature_level=FEATURE_LEVEL)
    create_log(
        folder,
        snapshot,
        cluster_id=cluster_id,
        replica_id=member.id,
        at=SnapshotInfo(index, term),
        term=max(term, report.journal.term),
        configuration=Configuration.of([member], retired=[*former.retired, *removed]).encode(),
    )
    return snapshot.revision
