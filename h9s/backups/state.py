"""The objects and keys of a backup: one restic snapshot in the repository "cluster".

It is written after the backup's parts, and has two files:

    backup.json       the ClusterBackup, which names the snapshots of all parts
    cluster.tar.gz    cluster.backup, which is a state snapshot, and the files of the keys

Because the archive is compressed, restic finds no data that it shares with earlier ones. So damage to one
backup does not reach the next.
"""

from __future__ import annotations

import asyncio
import io
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import cast

from google.protobuf import json_format

from h9s._pb.cluster_backups_pb2 import ClusterBackup
from h9s._pb.core_pb2 import Namespace
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.backups import backups
from h9s.api.kinds import ALL_KINDS_LEVEL, ApiObject, M, kind_of
from h9s.api.objects import decode, object_key, parse_key
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.apiserver.secret_encryption import SecretEncryption, load_keys
from h9s.apiserver.settings import Settings
from h9s.client.client import Client
from h9s.errors import DamagedError, RefusedError, UnsupportedError
from h9s.files.durable import write_private
from h9s.files.state_snapshot import MAGIC, StateSnapshotReader, encode_frame
from h9s.restic.process import in_memory
from h9s.restic.repository import Repository, Snapshot
from h9s.store import state_snapshot
from h9s.store.keyspace import KeyspaceEditor, KeyspaceView
from h9s.store.snapshot import StateSnapshot

DESCRIPTION, ARCHIVE = "backup.json", "cluster.tar.gz"
OBJECTS, CA, CA_KEY = "cluster.backup", "ca.crt", "ca.key"
SECRET_KEYS, JOIN_TOKENS = "secret-keys.yaml", "join-tokens.yaml"
#: The prefixes of the tags of a backup's restic snapshot. The snapshots of its parts have only the first two.
NAME_TAG, UID_TAG, PHASE_TAG, REVISION_TAG = "backup=", "uid=", "status=", "revision="
#: The prefix of the tag of a *mark of damage*: a snapshot in the repository of the parts, by which other
#: clusters learn that a restore has met damage. The rest of the tag is the id of that backup's snapshot.
DAMAGED_TAG = "damaged="


class SavedState:
    """The objects and keys in a backup's archive. All methods but `find` and `of` are slow, so call them in a
    thread."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        """Read the files of the archive, and check the objects against their checksum. Raises DamagedError,
        UnsupportedError."""
        self.files = files
        reader = StateSnapshotReader(io.BytesIO(files.get(OBJECTS, b"")), name=OBJECTS)
        self.snapshot, self.summary = without_rehearsals(state_snapshot.decode(reader)), reader.summary
        with in_memory(files.get(SECRET_KEYS, b"")) as path:
            self.secret_keys = load_keys(Path(path)) if SECRET_KEYS in files else ()
        self._stored = KeyspaceView(self.snapshot.groups, revision=self.snapshot.revision)
        self._encryption = SecretEncryption(self.secret_keys)

    def find(self, cls: type[M], namespace: str, name: str) -> M | None:
        """Return one saved object, or None."""
        found = self._stored.get(object_key(kind_of(cls), namespace, name))
        return None if found is None else cast("M", cls.FromString(self._encryption.decrypt(found).value))

    def of(self, cls: type[M]) -> list[M]:
        """Return all objects of a kind, but not Secrets."""
        return [cast("M", cls.FromString(each.value)) for each in self._stored.scan(kind_of(cls).key_prefix)]

    def objects(self, *namespaces: str) -> Iterator[ApiObject]:
        """Yield all objects, or those of some namespaces, where "" stands for objects without one."""
        for each in self._stored.scan("/"):
            kind, namespace, _ = parse_key(each.key)
            if not namespaces or namespace in namespaces:
                yield decode(kind, self._encryption.decrypt(each).value, 0)

    def write(self, backup: ClusterBackup, folder: Path) -> None:
        """Write both files of the snapshot."""
        described = ClusterBackup(spec=backup.spec, status=backup.status)
        described.metadata.name, described.metadata.uid = backup.metadata.name, backup.metadata.uid
        write_private(folder / DESCRIPTION, json_format.MessageToJson(described).encode())
        with tarfile.open(folder / ARCHIVE, "w:gz", compresslevel=3) as archive:
            for name, content in self.files.items():
                entry = tarfile.TarInfo(name)
                entry.size, entry.mode, entry.mtime = len(content), 0o600, backup.status.start_time.seconds
                archive.addfile(entry, io.BytesIO(content))


def without_rehearsals(snapshot: StateSnapshot) -> StateSnapshot:
    """Return the state without the namespaces of rehearsals, their objects and their volumes. So no backup
    takes their data, and no restore brings them back."""
    view = KeyspaceView(snapshot.groups, revision=snapshot.revision)
    names = (parse_key(each.key)[2] for each in view.scan(kind_of(Namespace).key_prefix))
    if not any(map(is_rehearsal, names)):
        return snapshot
    editor, count = KeyspaceEditor(snapshot.groups), snapshot.objects
    for each in view.scan("/"):
        kind, namespace, name = parse_key(each.key)
        if kind.message is Namespace:
            namespace = name
        elif kind.message is PersistentVolume:
            namespace = PersistentVolume.FromString(each.value).spec.claim_ref.namespace
        if is_rehearsal(namespace):
            editor.delete(each.key)
            count -= 1
    return snapshot._replace(groups=editor.finish(), objects=count)


async def take_state(client: Client, apiserver_config: Path) -> SavedState:
    """Return the cluster's objects at this revision, and this server's keys."""
    async with aclosing(client.backup()) as records:
        frames = [MAGIC] + [encode_frame(record) async for record in records]
    return await asyncio.to_thread(_with_keys, frames, apiserver_config)


def _with_keys(frames: list[bytes], apiserver_config: Path) -> SavedState:
    settings = Settings.load(apiserver_config)
    paths = {CA: settings.pki.ca, CA_KEY: settings.pki.ca_key}
    optional = {SECRET_KEYS: settings.secret_keys, JOIN_TOKENS: settings.join_tokens}
    keys = {name: path.read_bytes() for name, path in (paths | optional).items() if path is not None}
    return SavedState({OBJECTS: b"".join(frames), **keys})


async def read_description(repository: Repository, snapshot: str) -> ClusterBackup:
    """Read the description of a backup. That of a newer version is read as far as this one understands it."""
    content = await repository.read_file(snapshot, DESCRIPTION)
    try:
        backup = json_format.Parse(content, ClusterBackup(), ignore_unknown_fields=True)
    except (json_format.ParseError, ValueError) as error:
        raise DamagedError(f"{DESCRIPTION} in snapshot {snapshot} is damaged: {error}") from error
    backup.status.snapshot = snapshot
    return backup


def damage_of(backup: ClusterBackup, stored: Sequence[Snapshot]) -> str:
    """Return how a backup is damaged, or "" if `stored`, the snapshots in the repository of its parts, show
    no damage. A mark of damage is ignored if a trial has passed since, because the repository may have been
    repaired."""
    # A part that never arrived has the snapshot "". That makes a backup partial, and not damaged.
    there = {"", *(each.id for each in stored)}
    for part in backup.status.parts:
        if part.snapshot not in there:
            return f"{backups.part_name(part)} is not on the target any more"
    passed = 0 if backup.status.trial.problem else backup.status.trial.time.seconds
    is_marked = any(it.tag(DAMAGED_TAG) == backup.status.snapshot and it.time > passed for it in stored)
    return "a restore has met damaged data in it" if is_marked else ""


def garbage_among(stored: Sequence[Snapshot], unneeded: Sequence[Snapshot]) -> list[str]:
    """Return the ids of the unneeded snapshots that may be removed. A mark of damage warns of the whole
    repository, so it is removed only when no snapshot in `stored` is needed any more."""
    return [it.id for it in unneeded if len(unneeded) == len(stored) or not it.tag(DAMAGED_TAG)]


async def read_state(repository: Repository, backup: ClusterBackup) -> SavedState:
    """Read the objects and keys of a backup. Raises UnsupportedError for a backup of a newer version, and
    RefusedError for one that is not stored."""
    name, status = backup.metadata.name, backup.status
    if not status.snapshot:
        state = "is not finished" if backups.is_unfinished(backup) else f"has failed: {status.message}"
        raise RefusedError(f"backup {name!r} {state}")
    if status.feature_level > ALL_KINDS_LEVEL:
        raise UnsupportedError(f"backup {name!r} was made by a newer h9s ({status.version}): upgrade first")
    with in_memory(b"") as path, open(path, "r+b") as file:  # noqa: ASYNC230  # It is on no disk.
        await repository.dump(status.snapshot, ARCHIVE, file)
        return await asyncio.to_thread(_unpacked, path)


def _unpacked(path: str) -> SavedState:
    try:
        with tarfile.open(path) as archive:
            return SavedState(
                {each.name: file.read() for each in archive if (file := archive.extractfile(each))}
            )
    except (tarfile.TarError, EOFError) as error:
        raise DamagedError(f"{ARCHIVE} is damaged: {error}") from error
