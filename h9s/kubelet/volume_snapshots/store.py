"""The files of snapshots in one pool of a node.

They are kept in the directory of the pool's volumes, so that a rename can turn unpacked files into a volume.

    .snapshots/archives/UID.tar    complete snapshots
    .snapshots/work/UID.RANDOM/    what is being written for the snapshot, restore or push with this uid
    .snapshots/staging/VOLUME/     a copy of a volume, from which a snapshot or a backup is read
    .snapshots/scratch/            what a trial restore has downloaded
    .snapshots/unbound/VOLUME      marks a restored directory whose PersistentVolume may never be created
    .snapshots/unknown/UID.tar     snapshots that a restored backup of the cluster lacks; they stay
    .snapshots/revision            the revision at which archives and objects were last compared

Only the howbelet's user can enter `.snapshots`: unpacked content may have setuid programs and device nodes.
All methods block, and raise OSError.
"""

from __future__ import annotations

import ctypes
import os
import tempfile
from contextlib import suppress
from pathlib import Path

from h9s.files import presence
from h9s.files.durable import ORDINARY, replacing, sync_paths
from h9s.kubelet.kernel.remove_tree import remove_tree

#: From linux/fcntl.h and linux/fs.h.
_AT_FDCWD = -100
_RENAME_EXCHANGE = 2


class VolumeSnapshotStore:
    """The files of snapshots in one pool. `root` is the directory of its volumes. Nothing is created before
    it is needed."""

    def __init__(self, root: Path, pool: str = "") -> None:
        self.root, self.pool = root, pool
        self._own = root / ".snapshots"
        self.scratch = self._own / "scratch"

    def archive(self, uid: str) -> Path:
        """Return where the archive of this snapshot is, if the node has it."""
        return self._own / "archives" / f"{uid}.tar"

    def archives(self) -> dict[str, Path]:
        """Return all archives, by the uids of their snapshots."""
        return {path.stem: path for path in self._list("archives")}

    def keep(self, file: Path, uid: str) -> None:
        """Make a complete file the archive of this snapshot, durably."""
        sync_paths(file)
        folder = self._folder("archives")
        file.rename(self.archive(uid))
        sync_paths(folder, self._own, self.root)

    def set_aside(self, archive: Path) -> Path:
        """Move an archive to where it is never removed, durably."""
        moved = archive.rename(self._folder("unknown") / archive.name)
        sync_paths(moved.parent, archive.parent, self._own)
        return moved

    def noted_revision(self) -> int | None:
        """Return what `note_revision` has last stored, or None if that is missing or damaged."""
        try:
            return int((self._own / "revision").read_bytes())
        except (FileNotFoundError, ValueError):
            return None

    def note_revision(self, revision: int) -> None:
        """Note at which revision the archives were compared with the cluster's objects."""
        with replacing(self._folder("archives").with_name("revision"), sync="nothing", mode=ORDINARY) as file:
            file.write(b"%d" % revision)

    def new_work_directory(self, uid: str) -> Path:
        """Create and return a new, empty directory. A tar that has outlived its howbelet may still write to
        an earlier one."""
        return Path(tempfile.mkdtemp(prefix=f"{uid}.", dir=self._folder("work")))

    def make_scratch(self) -> Path:
        """Create `scratch`."""
        return self._folder(self.scratch.name)

    def work_directories(self) -> dict[Path, str]:
        """Return all work directories, each with its uid."""
        return {path: path.stem for path in self._list("work")}

    def staging_copy(self, name: str) -> Path:
        """Return the directory for a staging copy, with what an earlier one of this name has left."""
        home = self._folder("staging") / name
        home.mkdir(exist_ok=True)
        return home

    def staging_copies(self) -> list[tuple[float, Path]]:
        """Return the directories of all staging copies with their modification times, the oldest first."""
        found = []
        for home in self._list("staging"):
            with suppress(FileNotFoundError):
                found.append((home.stat().st_mtime, home))
        return sorted(found)

    def exchange(self, content: Path, volume: Path) -> None:
        """Swap two directories in one step, durably."""
        renameat2 = ctypes.CDLL(None, use_errno=True).renameat2
        if renameat2(_AT_FDCWD, bytes(content), _AT_FDCWD, bytes(volume), _RENAME_EXCHANGE):
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), str(volume))
        sync_paths(volume.parent)

    def add_volume(self, content: Path, name: str) -> None:
        """Make `content` the directory of a volume that has no object yet, durably."""
        marks = self._folder("unbound")
        (marks / name).touch()
        sync_paths(marks, self._own)
        self._remove_volume(name)
        content.rename(self.root / name)
        sync_paths(self.root)

    def unbound_volumes(self) -> list[str]:
        """Return the volumes for which `add_volume` was called, but not yet `settle_volume`."""
        return [path.name for path in self._list("unbound")]

    def settle_volume(self, name: str, *, keep: bool) -> None:
        """Remove the mark that `add_volume` has made. With `keep`, the volume's directory stays and is left
        to the provisioner. Otherwise it is removed too."""
        if not keep:
            self._remove_volume(name)
        (self._own / "unbound" / name).unlink()

    def _remove_volume(self, name: str) -> None:
        if presence.exists(self.root / name):
            remove_tree(self.root / name)

    def make_root(self) -> None:
        """Create `root`, which a node with only replicated volumes lacks."""
        # The directory of a pool is missing while its disk is, and must not be created in the disk's place.
        self.root.mkdir(parents=not self.pool, exist_ok=True, mode=0o711)

    def _folder(self, name: str) -> Path:
        self.make_root()
        self._own.mkdir(exist_ok=True, mode=0o700)
        (self._own / name).mkdir(exist_ok=True)
        return self._own / name

    def _list(self, name: str) -> list[Path]:
        folder = self._own / name
        return list(folder.iterdir()) if presence.exists(folder) else []
