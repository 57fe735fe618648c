"""The files of a node's copies, below the howbelet's data directory. This is version 1 of their format.

    replicated/copies/VOLUME.ID/data   an ext4 image, preallocated
    replicated/copies/VOLUME.ID/meta   DRBD's metadata
    replicated/copies/VOLUME.ID/note   a CopyNote, twice; overwritten in place, which needs no free space
    replicated/mounts/VOLUME/data      on the primary: what pods mount
    replicated/set-aside/VOLUME.ID     a copy from before a rollback, which only a person removes
    replicated/set-aside/VOLUME.ID-after-blackout   likewise, a copy that the other one has outlived
    replicated/spare                   holds room for a failover to a disk that is full
    replicated/counter.json            see `rollbacks`

A CopyNote has the copy's id, its private key, and the last record that the node has acted on.

While a volume has a snapshot, `snapshot-*` beside `data` is its store, which gets the old content of each
block that changes. The snapshot is mounted at `replicated/snapshots/VOLUME`.

A further pool has `replicated/copies` and `replicated/set-aside` in its own directory. All else is only in
the data directory.

All methods block, and raise OSError.
"""

from __future__ import annotations

import base64
import errno
import fcntl
import hashlib
import os
import shutil
import struct
import threading
import zlib
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from h9s._pb.replication_pb2 import CopyNote, ReplicatedVolume
from h9s.api.volumes.replication import Offer
from h9s.errors import DiskFullError
from h9s.files import presence
from h9s.files.durable import PRIVATE, sync_paths
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.settings.eviction import EvictionPolicy, reserve_of_copies

#: The name of a copy's ext4 image, and of the subfolder in it that pods get. They do not get the top folder,
#: because some databases refuse to start in a folder that contains `lost+found`.
DATA = "data"
SET_ASIDE = "set-aside"
#: How the name of a folder in `SET_ASIDE` ends if the disk was not rolled back.
OUTLIVED = "-after-blackout"
MIB = 1 << 20
BLOCK_BYTES = 4096
#: How the name of a snapshot's store begins.
SNAPSHOT = "snapshot-"

_SMALLEST_STORE_BYTES = 64 * MIB
#: This is enough to mount volumes and to start their pods from images that the node has.
SPARE_BYTES = 128 * MIB
_SLOT_BYTES = 64 << 10
#: Each of the two slots of a note begins with `_FORMAT`, the length of the CopyNote, and its checksum.
_HEADER = struct.Struct(">8sII")
_FORMAT = b"h9scopy1"
#: From linux/fs.h.
_FS_IOC_SETFLAGS = 0x40006602 | struct.calcsize("l") << 16
_FS_IOC_GETFLAGS = 0x80006601 | struct.calcsize("l") << 16
_FS_SYNC_FL = 0x8
_FS_NOCOW_FL = 0x800000
#: One bit of DRBD's bitmap stands for 4 KiB of the volume, so one byte stands for this many bytes.
_BITMAP_RATIO = 8 * 4096
#: In ext4's superblock: the number of blocks, the magic number and the state.
_SUPERBLOCK = struct.Struct("<4xI48xHH")
_SUPERBLOCK_AT = 1024
_EXT4_MAGIC = 0xEF53
#: The bit of the state that says that the kernel has found errors.
_HAS_ERRORS = 2


class Superblock(NamedTuple):
    """What ext4's superblock says. `size_bytes` is the size of the file system, or 0 if there is none.
    `has_errors` says that the kernel has found errors."""

    size_bytes: int
    has_errors: bool


class CopyFiles:
    """The files of all copies in one pool of a node. Nothing is created before it is needed."""

    def __init__(
        self,
        data_dir: Path,
        *,
        reserve: Callable[[int], int] = lambda _: 0,
        pool: str = "",
        pool_directory: Path | None = None,
    ) -> None:
        """Create the object. `reserve` returns how many bytes copies leave free on a disk of the given size.
        Without `pool` and its directory, this is the default pool."""
        #: The folder in the data directory, which has the mount points for all pools.
        self.home = data_dir.resolve() / "replicated"
        #: The folder that has the copies.
        self.root = self.home if pool_directory is None else pool_directory / "replicated"
        self.pool = pool
        self._reserve = reserve
        #: This lock keeps two copies from both taking the last room.
        self._allocating = threading.Lock()

    def folder(self, volume: str, copy_id: str) -> Path:
        """Return the folder of a copy. The call does not block."""
        name = f"{volume}.{copy_id}"
        if "/" in name:
            raise OSError(errno.EINVAL, f"{name!r} is not the name of a copy")
        return self.root / "copies" / name

    def mount_point(self, volume: str) -> Path:
        """Return where the primary mounts the volume. The call does not block."""
        return self.home / "mounts" / volume

    def notes(self) -> dict[Path, CopyNote | None]:
        """Return the note in each copy's folder. It is None if it cannot be read, or belongs in another
        folder."""
        found = {folder: _read_note(folder) for folder in sorted(self.root.glob("copies/*"))}
        for folder, note in found.items():
            if note is not None and folder != self.folder(note.record.metadata.name, note.copy_id):
                found[folder] = None
        return found

    def free_bytes(self, *, without_snapshots: bool = False) -> int:
        """Return how many bytes copies may still take. With `without_snapshots`, count as if the snapshots
        had been removed."""
        disk = os.statvfs(self.root if presence.exists(self.root) else self.root.parent)
        free = disk.f_bavail * disk.f_frsize - self._reserve(disk.f_blocks * disk.f_frsize)
        if without_snapshots:
            # A snapshot may be removed at this moment.
            with suppress(FileNotFoundError):
                free += sum(each.stat().st_size for each in self.root.glob(f"copies/*/{SNAPSHOT}*"))
        return max(free, 0)

    def begin(self, record: ReplicatedVolume, copy_id: str) -> tuple[Path, CopyNote]:
        """Make the files of a new copy in a scratch folder, which `finish` takes."""
        folder = self.free_scratch(record.metadata.name)
        folder.mkdir()
        _overwrite_in_place(folder)
        self.allocate(folder, record.spec.size_bytes, flags=os.O_CREAT)
        _extend(folder / "note", 2 * _SLOT_BYTES, os.O_CREAT)
        key = X25519PrivateKey.generate().private_bytes_raw()
        return folder, write_note(folder, CopyNote(copy_id=copy_id, private_key=key), record)

    def finish(self, scratch: Path, folder: Path) -> None:
        """Move a new copy from its scratch folder into its place, durably. From then on, the copy exists."""
        folder.parent.mkdir(exist_ok=True)
        sync_paths(*scratch.iterdir(), scratch)
        scratch.rename(folder)
        sync_paths(folder.parent, self.root, self.root.parent)

    def allocate(self, folder: Path, size_bytes: int, *, flags: int = 0) -> None:
        """Give a copy this size. The new part reads as zeros. `flags` is `os.O_CREAT` for a new copy."""
        with self._allocating:
            missing = size_bytes - (0 if flags else (folder / DATA).stat().st_size)
            # `Offer` is used only for its check of the room, and for the words of the refusal.
            if why := Offer(free_bytes=self.free_bytes() // MIB * MIB, pool=self.pool).obstacle(missing):
                raise OSError(errno.ENOSPC, why)
            # The metadata gets the size of DRBD's bitmap, rounded down to MiB, and 2 MiB more.
            _extend(folder / "meta", (size_bytes // _BITMAP_RATIO // MIB + 2) * MIB, flags)
            _extend(folder / DATA, size_bytes, flags)

    def allocate_snapshot(self, path: Path, volume_bytes: int) -> int:
        """Make a snapshot's store, and return its size. It gets the size of the volume if possible, because
        it cannot overflow then. Otherwise it gets half of the free room, but at least
        `_SMALLEST_STORE_BYTES`. Raises DiskFullError."""
        with self._allocating:
            free = self.free_bytes() // MIB
            size_bytes = min(volume_bytes, max(free // 2 * MIB, _SMALLEST_STORE_BYTES))
            why = Offer(free_bytes=free * MIB, pool=self.pool).obstacle(size_bytes)
            if not why:
                try:
                    _extend(path, size_bytes, os.O_CREAT)
                except OSError as error:
                    if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                        raise
                    why = "its disk is full"
        if why:
            raise DiskFullError(f"the node cannot keep a snapshot: {why}. Free up space for {self.root}")
        return size_bytes

    def remove_snapshot(self, folder: Path) -> None:
        """Remove the store of a copy's snapshot."""
        for path in folder.glob(f"{SNAPSHOT}*"):
            path.unlink()

    def remove(self, folder: Path) -> None:
        """Remove a copy in one step."""
        if presence.exists(folder):
            shutil.rmtree(folder.rename(self.free_scratch(folder.name)))

    def set_aside(self, folder: Path, *, is_outlived: bool = False) -> None:
        """Take a copy out of use like `remove`, but keep its files."""
        if presence.exists(folder):
            (self.root / SET_ASIDE).mkdir(exist_ok=True)
            name = folder.name + OUTLIVED if is_outlived else folder.name
            folder.rename(self.root / SET_ASIDE / name)

    def folders_set_aside(self) -> list[Path]:
        """Return the folders of the copies that `set_aside` has kept."""
        return sorted(self.root.glob(f"{SET_ASIDE}/*"))

    def tend_spare(self, *, is_needed: bool) -> None:
        """Hold the spare room if the disk can afford it, or give it back if no copy needs it."""
        spare = self.root / "spare"
        with self._allocating:
            if not is_needed:
                spare.unlink(missing_ok=True)
            elif self.free_bytes() >= SPARE_BYTES and not (spare.exists() and spare.stat().st_size):
                _extend(spare, SPARE_BYTES, os.O_CREAT)

    def use_spare(self) -> None:
        """Free the spare room if the disk has less than that left."""
        disk = os.statvfs(self.root)
        if disk.f_bavail * disk.f_frsize < SPARE_BYTES:
            (self.root / "spare").unlink(missing_ok=True)

    def clear_scratch(self) -> None:
        """Remove what a crash has left of copies that were being made or removed."""
        for folder in self.root.glob("scratch/*"):
            shutil.rmtree(folder)

    def skeleton(self) -> Path:
        """Return a folder with what a new file system contains. Any user may write there, as in a local
        volume."""
        data = self.home / "skeleton" / DATA
        data.mkdir(parents=True, exist_ok=True)
        data.chmod(0o777)
        return data.parent

    def free_scratch(self, name: str) -> Path:
        """Return the path of the scratch folder for this name, which does not exist on return."""
        self.root.mkdir(exist_ok=True, mode=0o700)
        path = self.root / "scratch" / name
        path.parent.mkdir(exist_ok=True)
        if presence.exists(path):
            shutil.rmtree(path)
        return path


def pool_stores(disks: pool_disks.PoolDisks, eviction: EvictionPolicy) -> dict[str, CopyFiles]:
    """Return the stores of the pools that a howbelet has or has had, but not that of the default pool. The
    call blocks, and raises OSError."""
    directories = {name: path for path, name in pool_disks.noted_directories(disks.data_dir).items()}
    for name, path in disks.directories.items():
        # Even following a path can block on a disk that hangs.
        directories[name] = path if name in disks.hanging else path.resolve()
    of_default = partial(reserve_of_copies, eviction)
    return {
        name: CopyFiles(
            disks.data_dir,
            reserve=partial(disks.reserve, name, of_default),
            pool=name,
            pool_directory=directory,
        )
        for name, directory in directories.items()
    }


def all_stores(data_dir: Path) -> list[CopyFiles]:
    """Return the default pool's store, and one for each directory that a pool has ever had. A pool whose
    folder was changed has several. The call blocks, and raises OSError."""
    noted = pool_disks.noted_directories(data_dir)
    others = (CopyFiles(data_dir, pool=name, pool_directory=it.resolve()) for it, name in noted.items())
    return [CopyFiles(data_dir), *others]


def _overwrite_in_place(folder: Path) -> None:
    """Turn off copy-on-write for the folder's files. Otherwise Btrfs needs free space for each write to them,
    preallocated or not."""
    _set_flag(folder, _FS_NOCOW_FL)


def write_through(folder: Path, *, kernel: str) -> str:
    """Make each write to the copy durable before it ends, as `chattr +S` does. Return why that is not
    possible, or "" if it holds. `kernel` is the kernel's release."""
    if int(kernel.partition(".")[0]) < 6:
        return "loop devices honor `chattr +S` only since Linux 6.0"
    return "" if _set_flag(folder / DATA, _FS_SYNC_FL) else "its file system has no `chattr +S`"


def _set_flag(path: Path, flag: int) -> bool:
    """Set a flag of a file, and return whether the file has it now."""
    descriptor = os.open(path, os.O_RDONLY)

    def flags() -> int:
        return int(struct.unpack_from("I", fcntl.ioctl(descriptor, _FS_IOC_GETFLAGS, bytes(8)))[0])

    try:
        if not flags() & flag:
            fcntl.ioctl(descriptor, _FS_IOC_SETFLAGS, struct.pack("I4x", flags() | flag))
            os.fsync(descriptor)
        return bool(flags() & flag)
    except OSError as error:
        if error.errno not in (errno.ENOTTY, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS):
            raise
        return False
    finally:
        os.close(descriptor)


def _extend(path: Path, size_bytes: int, flags: int) -> None:
    with open(os.open(path, os.O_RDWR | flags, PRIVATE), "wb", buffering=0) as file:
        before = os.fstat(file.fileno()).st_size
        if before < size_bytes:
            try:
                # Only the new part is allocated: where the C library has to write zeros, it would race with
                # DRBD.
                os.posix_fallocate(file.fileno(), before, size_bytes - before)
            except OSError:
                file.truncate(before)
                raise
        os.fsync(file.fileno())


def write_note(folder: Path, old: CopyNote, record: ReplicatedVolume) -> CopyNote:
    """Durably replace the record in the copy's note, and return the new note."""
    note = CopyNote(copy_id=old.copy_id, private_key=old.private_key, record=record)
    for name in ("managed_fields", "annotations", "labels"):
        note.record.metadata.ClearField(name)
    content = note.SerializeToString()
    slot = _HEADER.pack(_FORMAT, len(content), zlib.crc32(content)) + content
    if len(slot) > _SLOT_BYTES:
        raise OSError(errno.EFBIG, "the volume's record is too large")
    with (folder / "note").open("r+b", buffering=0) as file:
        # The slots are written one after the other, so that a crash leaves at least one of them whole.
        for offset in (0, _SLOT_BYTES):
            os.pwrite(file.fileno(), slot, offset)
            os.fdatasync(file.fileno())
    return note


def _read_note(folder: Path) -> CopyNote | None:
    try:
        slots = (folder / "note").read_bytes().ljust(2 * _SLOT_BYTES)
    except OSError:
        return None
    for offset in (0, _SLOT_BYTES):
        mark, length, checksum = _HEADER.unpack_from(slots, offset)
        content = slots[offset + _HEADER.size :][:length]
        if mark == _FORMAT and zlib.crc32(content) == checksum:
            return CopyNote.FromString(content)
    return None


def damage(folder: Path) -> str:
    """Return what the copy lacks, or "" if nothing. The call never raises."""
    try:
        missing = {DATA, "meta", "note"}.difference(os.listdir(folder))
    except OSError as error:
        return f"its folder {folder} cannot be read: {error.strerror}"
    return f"its file {folder / min(missing)} is missing" if missing else ""


def superblock(folder: Path) -> Superblock:
    """Return the superblock, which mkfs writes last. It is read from the copy's file, which is never
    frozen."""
    with (folder / DATA).open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, MIB, os.POSIX_FADV_DONTNEED)
        found = os.pread(file.fileno(), _SUPERBLOCK.size, _SUPERBLOCK_AT)
    blocks, magic, state = _SUPERBLOCK.unpack(found.ljust(_SUPERBLOCK.size))
    return Superblock(blocks * BLOCK_BYTES if magic == _EXT4_MAGIC else 0, bool(state & _HAS_ERRORS))


def public_key(note: CopyNote) -> str:
    """Return the public part of the copy's key, which goes into the record."""
    key = X25519PrivateKey.from_private_bytes(note.private_key).public_key()
    return base64.b64encode(key.public_bytes_raw()).decode()


def shared_secret(note: CopyNote, peer_key: str) -> str:
    """Return a secret that only this copy and that peer can compute, so it is in neither the store nor a
    backup. Raises ValueError for a damaged key."""
    peer = X25519PublicKey.from_public_bytes(base64.b64decode(peer_key))
    secret = X25519PrivateKey.from_private_bytes(note.private_key).exchange(peer)
    # DRBD takes up to 63 characters.
    return hashlib.sha256(secret).hexdigest()[:60]
