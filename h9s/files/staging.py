"""The program that brings the staging copy of one folder up to date, in passes. Everything here blocks.

    HOME/content   the copy, unless the caller names another folder for it
    HOME/index     for each folder, the *stamps* (inode, times, size) that its entries had when copied
    HOME/boot      the boot id; this file exists only while the index matches the copy

An entry whose stamp is the same is skipped. Any other is compared, and written only where it differs. So a
stamp is noted only if every later write must change it:

- The file had been left alone for a while. Timestamps are coarse, and are set when a write begins.
- Its pages were written back before it was read. Writes through mmap set the times only of clean pages.

The copy is never synced. After a crash or a reboot the index is dropped instead.

Pods change the folder meanwhile. So each name is opened relative to its folder, without following a link,
and read only when its descriptor has proven to be a regular file.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import json
import marshal
import mmap
import os
import resource
import sqlite3
import stat
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import IO, NamedTuple

from h9s.clock import Clock, SystemClock
from h9s.files.durable import sync_paths

#: The lines that ask for a pass. The answer is a line of JSON: an errno, 0 for success, and a message.
RUNNING, FROZEN = "running\n", "frozen\n"
#: The kernel takes no longer path, so it could be saved but not restored.
LONGEST_PATH_BYTES = 4095

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_PIECE_BYTES = 2**18
_LARGE_BYTES = 2**24
#: For how long a file must have been left alone; longer where timestamps have only whole seconds.
_SETTLE_SECONDS = 1.0
_COARSE_SETTLE_SECONDS = 3.0
_NICENESS = 10
#: From linux/fs.h: the ioctl that makes a reflink, and the flags that make sync_file_range write and wait.
_FICLONE = 0x40049409
_WRITE_AND_WAIT = 7
#: What a pod causes by removing or replacing something that was just listed.
_RACES = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ESTALE)
#: Labels of SELinux belong to a node. The others are second names that XFS has for ACLs.
_LEFT_OUT = {"security.selinux", "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT"}
_LIBC = ctypes.CDLL(None, use_errno=True)

_Stamp = tuple[int, ...]


class Reserve(NamedTuple):
    """What staging copies leave free on their disk."""

    size_bytes: int
    inodes: int

    def is_left(self, folder: Path, more_bytes: int = 0) -> bool:
        """Return whether the reserve would still be free after writing `more_bytes`."""
        disk = os.statvfs(folder)
        return disk.f_bavail * disk.f_frsize - more_bytes >= self.size_bytes and disk.f_favail >= self.inodes


class Stager:
    """One pass over a staging copy. Its methods raise OSError and sqlite3.Error."""

    def __init__(
        self,
        source: Path,
        home: Path,
        reserve: Reserve,
        clock: Clock,
        *,
        is_frozen: bool,
        content: Path | None = None,
    ) -> None:
        """Prepare the pass. `is_frozen` says that nothing may change meanwhile, and that time is short.
        `content` is a folder on any file system that takes the place of HOME/content."""
        self._source, self._home, self._reserve, self._clock = source, home, reserve, clock
        self._boot = Path("/proc/sys/kernel/random/boot_id").read_bytes()
        self._mark = home / "boot"
        self._content = content or home / "content"
        #: A folder that exists, on the file system of the copy.
        self._disk = content or home
        if not (self._content.exists() and self._mark.exists() and self._mark.read_bytes() == self._boot):
            (home / "index").unlink(missing_ok=True)
        self._mark.unlink(missing_ok=True)
        self._index = sqlite3.connect(home / "index")
        self._index.executescript(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;"
            "CREATE TABLE IF NOT EXISTS folders (path BLOB PRIMARY KEY, stamps BLOB);"
            "CREATE TABLE IF NOT EXISTS links (inode TEXT PRIMARY KEY, path BLOB); DELETE FROM links"
        )
        scratch = _scratch_file(home) if content is None else _scratch_file(home, preferred=source)
        with scratch as one, tempfile.TemporaryFile(dir=self._disk) as other:
            self._device = os.fstat(one.fileno()).st_dev
            self._has_reflinks = _clone(one.fileno(), other.fileno())
            self._write_back = _no_write_back if is_frozen else _working_write_back(one.fileno())
        self._began = clock.wall()
        self._is_frozen = is_frozen
        self._root = -1
        self._unchecked_bytes = 0

    def require_room(self, archives: int) -> None:
        """Fail at once if there is no copy yet, and the disk has no room for one plus `archives` archives."""
        # With reflinks, the copy itself takes no room.
        times = archives if self._has_reflinks else archives + 1
        disk = os.statvfs(self._disk)
        used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
        # The volume is no larger than all that is used on its disk. Only if that would not fit is it
        # measured.
        if not (self._content.exists() or self._reserve.is_left(self._disk, times * used)):
            # du fails for files that go meanwhile, but still counts the others.
            counted = subprocess.run(["du", "-sk", f"{self._source}/"], capture_output=True, check=False)
            self._require(times * 1024 * int(counted.stdout.partition(b"\t")[0] or 0))

    def copy(self) -> None:
        """Bring the copy up to date."""
        self._content.mkdir(exist_ok=True, mode=0o700)
        with (
            closing(self._index),
            _Opened(str(self._source), os.O_RDONLY | os.O_DIRECTORY) as source,
            _Opened(str(self._content), _DIRECTORY) as self._root,
        ):
            self._folder(source, self._root, b"./")
            self._index.commit()
        self._mark.write_bytes(self._boot)

    def _folder(self, source: int, copy: int, path: bytes) -> None:
        """Bring the copy of one folder up to date. `source` and `copy` are descriptors of the two folders,
        and `path` is their path below the root."""
        row = self._index.execute("SELECT stamps FROM folders WHERE path = ?", (path,)).fetchone()
        # An entry with None in place of a stamp is never skipped.
        known: dict[str, _Stamp | None] = marshal.loads(row[0]) if row else dict.fromkeys(os.listdir(copy))
        stamps: dict[str, _Stamp | None] = dict.fromkeys(os.listdir(source))
        _allow(copy, os.fstat(copy), stat.S_IRWXU)
        for name in known.keys() - stamps.keys():
            self._remove(copy, name, path)
        for name in stamps:
            try:
                seen = os.lstat(name, dir_fd=source)
                if stat.S_ISDIR(seen.st_mode):
                    self._descend(source, copy, name, path)
                elif seen.st_nlink == 1 or not self._link(seen, copy, name, path):
                    stamp = known.get(name)
                    stamps[name] = stamp if stamp == _stamp(seen) else self._entry(source, copy, name, path)
            except OSError as error:
                if self._is_frozen or error.errno not in _RACES:
                    # The innermost folder names the file.
                    if not isinstance(error.filename, bytes):
                        error.filename = path + os.fsencode(name)
                    raise
                self._remove(copy, name, path)
        if stamps != known or not row:
            self._index.execute("REPLACE INTO folders VALUES (?, ?)", (path, marshal.dumps(stamps)))
        _copy_attributes(source, copy, os.fstat(source))

    def _descend(self, source: int, copy: int, name: str, path: bytes) -> None:
        with _Opened(name, _DIRECTORY, source) as inner:
            in_copy = _look(copy, name)
            if in_copy is None or not stat.S_ISDIR(in_copy.st_mode):
                self._remove(copy, name, path)
                self._spend(0)
                os.mkdir(name, 0o700, dir_fd=copy)
            with _Opened(name, _DIRECTORY, copy) as inner_copy:
                self._folder(inner, inner_copy, _joined(path, name) + b"/")

    def _link(self, seen: os.stat_result, copy: int, name: str, path: bytes) -> bool:
        """Handle a file that has several hard links. If this pass has copied it under another name, link to
        that copy and return True. Otherwise return False, and the caller copies the file."""
        inode = f"{seen.st_dev}:{seen.st_ino}"
        first = self._index.execute("SELECT path FROM links WHERE inode = ?", (inode,)).fetchone()
        if first is None or stat.S_ISSOCK(seen.st_mode):
            self._index.execute("REPLACE INTO links VALUES (?, ?)", (inode, _joined(path, name)))
            return False
        in_copy = _look(copy, name)
        if in_copy is None or in_copy.st_ino != os.lstat(first[0], dir_fd=self._root).st_ino:
            self._remove(copy, name, path)
            os.link(first[0], name, src_dir_fd=self._root, dst_dir_fd=copy, follow_symlinks=False)
        return True

    def _entry(self, source: int, copy: int, name: str, path: bytes) -> _Stamp | None:
        """Copy anything but a folder. Return its stamp if that can be relied on."""
        # This is called only to raise an error for a path that is too long.
        _joined(path, name)
        with _Opened(name, os.O_PATH | os.O_NOFOLLOW, source) as handle:
            seen, is_settled = self._settled(handle)
            kind = stat.S_IFMT(seen.st_mode)
            in_copy = _look(copy, name)
            # Only a regular file without further links is updated in place. Anything else is made anew.
            if in_copy and not (
                kind == stat.S_IFREG == stat.S_IFMT(in_copy.st_mode) and in_copy.st_nlink == 1
            ):
                self._remove(copy, name, path)
                in_copy = None
            if in_copy is None:
                self._spend(0)
            else:
                _allow(_at(copy, name), in_copy, stat.S_IRUSR | stat.S_IWUSR)
            if kind == stat.S_IFREG:
                with (
                    _Opened(f"/proc/self/fd/{handle}", os.O_RDONLY) as file,
                    _Opened(name, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, copy) as target,
                ):
                    is_settled = is_settled and self._write_back(file)
                    self._data(file, target, seen.st_size, in_copy.st_size if in_copy else 0)
                    _copy_attributes(file, target, seen)
            elif kind not in (stat.S_IFSOCK, stat.S_IFDIR):
                if kind == stat.S_IFLNK:
                    os.symlink(os.readlink("", dir_fd=handle), name, dir_fd=copy)
                else:
                    os.mknod(name, kind | 0o600, seen.st_rdev, dir_fd=copy)
                # This path leads to the entry itself, even if that is a link.
                _copy_attributes(f"/proc/self/fd/{handle}", _at(copy, name), seen)
            if self._is_frozen and _stamp(os.fstat(handle)) != _stamp(seen):
                raise OSError(errno.EBUSY, "something other than the frozen pods writes to it")
        return _stamp(seen) if is_settled else None

    def _settled(self, handle: int) -> tuple[os.stat_result, bool]:
        """Return the file's status, and whether it has been left alone for long enough."""
        now = self._clock.wall()
        seen = os.fstat(handle)
        # Writing back is off during a freeze, and was tried only on the file system of the scratch file.
        if self._is_frozen or seen.st_dev != self._device:
            return seen, False
        needed = _SETTLE_SECONDS if seen.st_ctime_ns % 10**9 else _COARSE_SETTLE_SECONDS
        left = seen.st_ctime + needed - now
        if 0 < left <= needed and seen.st_size > _LARGE_BYTES and seen.st_ctime < self._began:
            # Wait for a large file, such as the dump of a hook, which would otherwise be read again while the
            # pods are frozen.
            time.sleep(left)
            return seen, _stamp(os.fstat(handle)) == _stamp(seen)
        return seen, left <= 0

    def _data(self, file: int, target: int, size: int, old_size: int) -> None:
        """Give `target` the content of `file`, by a reflink or by writing the pieces that differ. Holes stay
        holes."""
        # A clone waits for the disk and sets the copy's times. So a small file is cloned only if there is
        # nothing to compare it with, and the pods are not frozen.
        prefers_clone = size > _PIECE_BYTES or (not old_size and not self._is_frozen)
        if self._has_reflinks and prefers_clone:
            if old_size:
                old_size = 0
                os.ftruncate(target, 0)
            if _clone(file, target):
                return
        position = 0
        while position < size:
            # This also waits for a buffered write that is under way.
            start = _seek(file, position, os.SEEK_DATA, size)
            # If the copy has data where the file has a hole, the rest of the copy is written anew.
            if start > position and _seek(target, position, os.SEEK_DATA, size) < start:
                old_size = position
                os.ftruncate(target, position)
            position = max(_seek(file, start, os.SEEK_HOLE, size), start + 1)
            for offset in range(start, min(position, size), _PIECE_BYTES):
                length = min(_PIECE_BYTES, position - offset)
                if offset >= old_size or os.pread(file, length, offset) != os.pread(target, length, offset):
                    self._spend(length)
                    os.lseek(target, offset, os.SEEK_SET)
                    end = offset + length
                    while length and (sent := os.sendfile(target, file, end - length, length)):
                        length -= sent
        if os.lseek(target, 0, os.SEEK_END) != size:
            os.ftruncate(target, size)

    def _remove(self, copy: int, name: str, path: bytes) -> None:
        try:
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=copy)
        except IsADirectoryError:
            _remove_tree(_at(copy, name), copy)
            # The range has all paths below the folder, because "0" follows "/".
            bounds = [path + os.fsencode(name) + end for end in (b"/", b"0")]
            self._index.execute("DELETE FROM folders WHERE path >= ? AND path < ?", bounds)

    def _spend(self, size_bytes: int) -> None:
        """Raise OSError if the disk has no room for these bytes; it is checked only now and then. Call this
        before anything is written or created."""
        # Each call adds 4 KiB, so that many empty files and folders lead to a check too.
        self._unchecked_bytes += size_bytes + 4096
        if self._unchecked_bytes > _PIECE_BYTES:
            self._unchecked_bytes = 0
            self._require(size_bytes)

    def _require(self, size_bytes: int) -> None:
        if not self._reserve.is_left(self._disk, size_bytes):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


class _Opened:
    """A descriptor for the time of a block. `contextmanager` would take longer than the system calls."""

    def __init__(self, name: str, flags: int, folder: int | None = None) -> None:
        self._descriptor = os.open(name, flags, 0o600, dir_fd=folder)

    def __enter__(self) -> int:
        return self._descriptor

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)


def remove(home: Path) -> None:
    """Remove a staging copy, if it exists. Raises OSError."""
    if home.exists():
        (home / "boot").unlink(missing_ok=True)
        _remove_tree(str(home))


def _remove_tree(path: str, *descriptors: int) -> None:
    """Remove a tree with other programs, so that the caller needs no memory for it. Only root can empty a
    read-only folder, so others change the modes first."""

    def run(*command: str) -> subprocess.CompletedProcess[bytes]:
        return subprocess.run([*command, "--", path], capture_output=True, pass_fds=descriptors, check=False)

    if os.geteuid() != 0:
        run("chmod", "-R", "u+rwX")
    done = run("rm", "-rf")
    if done.returncode:
        raise OSError(errno.EIO, done.stderr.partition(b"\n")[0].decode(errors="replace"))


def _scratch_file(home: Path, preferred: Path | None = None) -> IO[bytes]:
    """Open an empty file without a name, in `preferred` if that is possible without changing this folder."""
    if preferred is not None:
        # Not every file system knows O_TMPFILE. Without it, the last pass compares all files.
        with suppress(OSError):
            return os.fdopen(os.open(preferred, os.O_TMPFILE | os.O_RDWR, 0o600), "r+b")
    return tempfile.TemporaryFile(dir=home)


def _stamp(seen: os.stat_result) -> _Stamp:
    return seen.st_dev, seen.st_ino, seen.st_ctime_ns, seen.st_mtime_ns, seen.st_size


def _at(folder: int, name: str) -> str:
    return f"/proc/self/fd/{folder}/{name}"


def _joined(path: bytes, name: str) -> bytes:
    joined = path + os.fsencode(name)
    if len(joined) > LONGEST_PATH_BYTES:
        raise OSError(errno.ENAMETOOLONG, f"the path is longer than {LONGEST_PATH_BYTES} bytes")
    return joined


def _look(folder: int, name: str) -> os.stat_result | None:
    try:
        return os.lstat(name, dir_fd=folder)
    except FileNotFoundError:
        return None


def _allow(copy: int | str, there: os.stat_result, rights: int) -> None:
    """Give the owner these rights to an entry of the copy if it lacks them. Root needs none."""
    if there.st_mode & rights != rights and os.geteuid():
        os.chmod(copy, rights)


def _seek(file: int, position: int, what: int, size: int) -> int:
    try:
        return min(os.lseek(file, position, what), size)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return size


def _clone(file: int, target: int) -> bool:
    try:
        fcntl.ioctl(target, _FICLONE, file)
    except OSError:
        # It may have come half way. If the cause is the disk, the plain copy meets it too.
        os.ftruncate(target, 0)
        return False
    return True


def _working_write_back(scratch: int) -> Callable[[int], bool]:
    """Return a function that writes a file's pages back, so that the next write through mmap sets its times.

    Two ways are tried on the empty file `scratch`. If neither works, as on tmpfs, the function returns False.
    """

    def pages(file: int) -> bool:
        return not _LIBC.sync_file_range(file, ctypes.c_int64(0), ctypes.c_int64(0), _WRITE_AND_WAIT)

    def everything(file: int) -> bool:
        sync_paths(Path(f"/proc/self/fd/{file}"))
        return True

    os.write(scratch, b"\0")
    with mmap.mmap(scratch, 1) as mapped:
        for write_back in (pages, everything):
            # Make the page dirty, write it back, reset the times, and see whether another write sets them.
            mapped[0] += 1
            write_back(scratch)
            os.utime(scratch, (0, 0))
            mapped[0] += 1
            if os.fstat(scratch).st_mtime:
                return write_back
    return _no_write_back


def _no_write_back(_: int) -> bool:
    return False


def _extended_attributes(file: int | str, *, is_open: bool = True) -> dict[str, bytes]:
    """Return the extended attributes of a file, which include its ACLs."""
    found = {}
    try:
        names = os.listxattr(file, follow_symlinks=is_open)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        names = []
    for name in set(names) - _LEFT_OUT:
        try:
            found[name] = os.getxattr(file, name, follow_symlinks=is_open)
        except OSError as error:
            # ENODATA means that a pod has just removed the attribute.
            if error.errno != errno.ENODATA:
                raise
    return found


def _copy_attributes(source: int | str, copy: int | str, seen: os.stat_result) -> None:
    """Copy the owner, mode, extended attributes and times, as far as they differ. The owner comes first,
    because a new one clears capabilities and setuid bits."""
    is_open = isinstance(copy, int)
    of_copy = os.stat(copy, follow_symlinks=is_open)
    has_other_owner = (of_copy.st_uid, of_copy.st_gid) != (seen.st_uid, seen.st_gid)
    if has_other_owner:
        os.chown(copy, seen.st_uid, seen.st_gid, follow_symlinks=is_open)
    wanted = _extended_attributes(source)
    found = _extended_attributes(copy, is_open=is_open)
    if wanted != found:
        for name in found.keys() - wanted.keys():
            os.removexattr(copy, name, follow_symlinks=is_open)
        # An ACL is set last, since it may take away the right to write the others. Its name starts with
        # "system.", so the reverse order puts it after those that start with "user.".
        for name, value in sorted(wanted.items() - found.items(), reverse=True):
            os.setxattr(copy, name, value, follow_symlinks=is_open)
    # A new owner or ACL may have changed the mode. A symbolic link has no mode of its own.
    may_have_other_mode = has_other_owner or wanted != found or of_copy.st_mode != seen.st_mode
    if may_have_other_mode and not stat.S_ISLNK(seen.st_mode):
        os.chmod(copy, stat.S_IMODE(seen.st_mode))
    if of_copy.st_mtime_ns != seen.st_mtime_ns:
        os.utime(copy, ns=(seen.st_atime_ns, seen.st_mtime_ns), follow_symlinks=is_open)


def main(source: Path, home: Path, reserve: Reserve, archives: int, content: Path | None) -> None:
    """Make a pass for each line of input. End with the input, also in the middle of a pass.

    `archives` is how many archives will be made of the copy. The disk must have room for them too.
    """

    def answer(*, is_frozen: bool) -> None:
        result = errno.EIO, "the copy has failed: see the log for its traceback"
        try:
            # This lowers the priority of this thread alone, also for the disk. Only root could raise it
            # again. The priority is not lowered during a freeze, or if somebody waits for an archive, because
            # on a busy machine the pass would take many times as long.
            os.nice(0 if is_frozen or archives else _NICENESS)
            stager = Stager(source, home, reserve, SystemClock(), is_frozen=is_frozen, content=content)
            stager.require_room(archives)
            stager.copy()
            result = 0, ""
        except OSError as error:
            where = (
                f"{os.fsdecode(error.filename)[:200]!r}: " if isinstance(error.filename, str | bytes) else ""
            )
            result = error.errno or errno.EIO, f"{where}{error.strerror}"
        except sqlite3.Error as error:
            is_full = error.sqlite_errorcode == sqlite3.SQLITE_FULL
            result = (errno.ENOSPC if is_full else errno.EIO), str(error)
        finally:
            os.write(sys.stdout.fileno(), json.dumps(result).encode() + b"\n")

    # Each level of folders takes two frames and two descriptors.
    sys.setrecursionlimit(2 * LONGEST_PATH_BYTES)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # The process of a killed howbelet may still be in a system call on this copy.
    fcntl.flock(os.open(home, _DIRECTORY), fcntl.LOCK_EX)
    for line in sys.stdin:
        threading.Thread(target=answer, kwargs={"is_frozen": line == FROZEN}, daemon=True).start()


if __name__ == "__main__":
    other_folder = Path(sys.argv[6]) if len(sys.argv) > 6 else None
    main(
        Path(sys.argv[1]),
        Path(sys.argv[2]),
        Reserve(*map(int, sys.argv[3:5])),
        int(sys.argv[5]),
        other_folder,
    )
