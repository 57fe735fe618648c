"""Whether this version of h9s can take over a machine from another one. Changes nothing.

Only a version itself knows which files it can read. So before an upgrade switches to a version, it runs that
version's `h9s check-files`: `ask` is the calling side, and `require_compatible` the answering side. The
command's name, options and exit code must stay as they are, because other versions call it.
"""

from __future__ import annotations

from pathlib import Path

from h9s import __version__
from h9s._pb import log_pb2
from h9s.apiserver.settings import Settings
from h9s.errors import RefusedError
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import load_settings
from h9s.programs.runner import run_blocking
from h9s.raft.log import records
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, inspect
from h9s.store.snapshot import read_header


def require_compatible(layout: Layout, *, feature_level: int) -> None:
    """Raise H9sError if this version cannot read the machine's files, or does not know the feature level that
    the cluster has reached. The apiserver may be running."""
    load_settings(layout.configuration)
    identity = MachineIdentity.load(layout.identity)
    if identity is None or identity.role != SERVER:
        return
    if feature_level > FEATURE_LEVEL:
        raise RefusedError(
            f"the cluster has moved to feature level {feature_level}, and h9s {__version__} knows only those"
            f" up to {FEATURE_LEVEL}"
        )
    settings = Settings.load(layout.apiserver_config)
    _check_journal(settings)
    _check_snapshots(settings)


def stored_feature_level(layout: Layout) -> int:
    """Return the feature level that this server's own data have reached. The call blocks, and needs memory
    for the whole state. Raises RefusedError if the data are damaged."""
    settings = Settings.load(layout.apiserver_config)
    report = inspect(settings.data_dir, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    if report.problems:
        raise RefusedError(f"the data of this server is damaged: {report.problems[0]}")
    return report.machine.feature_level


def ask(program: Path, *, feature_level: int) -> None:
    """Ask another installed version whether it can take over. Raises RefusedError with its reasons."""
    done = run_blocking([str(program), "check-files", f"--feature-level={feature_level}"], error=RefusedError)
    if done.code:
        reason = (done.errors or done.output).strip().removeprefix("error: ")
        raise RefusedError(f"that version cannot take over this machine; nothing was changed: {reason}")


def _check_journal(settings: Settings) -> None:
    """Decode the start of each segment, which raises an error if this version cannot read its format."""
    storage = FileStorage(settings.data_dir / JOURNAL)
    identity = f"{settings.cluster_id}/{settings.replica_id}"
    for name in storage.names():
        data = storage.map(name)
        # A segment may have no record yet, because its file is created in advance.
        if records.is_record(data, 0):
            next(records.decode_segment(data, identity=identity, name=name))


def _check_snapshots(settings: Settings) -> None:
    """Decode the header of the latest snapshot, which raises an error if this version cannot read it."""
    files = SnapshotFiles(
        FileStorage(settings.data_dir / SNAPSHOTS), identity=settings.cluster_id, examine_only=True
    )
    latest = files.latest()
    if latest is not None:
        read_header(log_pb2.SnapshotPart.FromString(next(files.parts(latest))))
