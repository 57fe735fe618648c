"""Gives a process its own mount namespace with a container's mounts; see `enter`.

The module imports nothing of h9s. It runs between fork and exec in a shim's child, or as a program that runs
a command in the mount namespace of another process:

  python -S -E -I mount_namespace.py PID DIRECTORY COMMAND...

The host itself does not change. A mount point that the host does not have is created in a copy of its
directory that only the process sees.
"""

from __future__ import annotations

import ctypes
import os
import stat
import sys

# This stands in for `typing.TYPE_CHECKING`, so that `typing` is not imported at each start.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

CLONE_FS = 0x00000200
CLONE_NEWNS = 0x00020000
#: Flags of mount(2).
MS_RDONLY = 1
MS_REMOUNT = 32
MS_BIND = 4096
MS_REC = 16384
MS_PRIVATE = 1 << 18
#: The flags that must be kept when a mount is made read-only: nosuid, nodev and noexec. statvfs reports them
#: with the same bits that mount takes.
KEPT_FLAGS = 2 | 4 | 8
RUN = "/run"
libc = ctypes.CDLL(None, use_errno=True)


def enter(mounts: list[dict[str, Any]], scratch: str) -> None:
    """Create a mount namespace for this process and its children with `mounts` (host_path, container_path,
    read_only), the outer ones first. `scratch` is an empty directory for temporary mounts. Raises OSError."""
    call("unshare", libc.unshare(CLONE_NEWNS))
    mount("none", "/", "", MS_REC | MS_PRIVATE)
    mount("tmpfs", scratch, "tmpfs", 0, "mode=755")
    work = os.open(scratch, os.O_PATH)
    # All sources are opened before anything is mounted, because a mount may hide the source of another one.
    mounts_and_sources = [(one, os.open(one["host_path"], os.O_PATH)) for one in mounts]
    # If a mount needs a top-level directory that the host lacks, it must be created in a copy of the root.
    if not all(os.path.lexists("/" + one["container_path"].split("/")[1]) for one in mounts):
        copy_root(work)
    # The paths in which changes do not reach the host.
    private_paths: list[str] = []
    for number, (one, source) in enumerate(mounts_and_sources):
        target = os.path.realpath(one["container_path"])
        is_directory = stat.S_ISDIR(os.fstat(source).st_mode)
        private_paths.append(
            make_target(target, is_directory, f"/proc/self/fd/{work}/{number}", private_paths)
        )
        mount(f"/proc/self/fd/{source}", target, "", MS_BIND | MS_REC)
        if one["read_only"]:
            kept = os.statvfs(target).f_flag & KEPT_FLAGS
            mount("none", target, "", MS_BIND | MS_REMOUNT | MS_RDONLY | kept)
        private_paths.append(target)
        os.close(source)
    os.close(work)


def copy_root(work: int) -> None:
    """Change to a new root directory that has everything of the host's. It is created in the scratch
    directory, whose file descriptor is `work`."""
    root = f"/proc/self/fd/{work}/root"
    os.mkdir(root)
    bind_entries("/", root)
    os.chroot(root)
    os.chdir("/")


def bind_entries(directory: str, copy: str) -> None:
    """Show all entries of a directory in another, empty one."""
    for entry in os.scandir(directory):
        copied = f"{copy}/{entry.name}"
        try:
            if entry.is_symlink():
                os.symlink(os.readlink(entry.path), copied)
                continue
            if entry.is_dir():
                os.mkdir(copied)
            else:
                os.close(os.open(copied, os.O_CREAT, 0o644))
            mount(entry.path, copied, "", MS_BIND | MS_REC)
        except FileNotFoundError:
            # It has been removed meanwhile.
            continue


def make_target(target: str, is_directory: bool, work: str, private_paths: list[str]) -> str:
    """Create the mount point `target` if it is missing. Return the topmost path that belongs to the process
    alone.

    The host must not see the mount point. So it is created in a directory that is among the `private_paths`
    already, in a copied root, or else in a copy of the deepest existing directory above it. `work` is an
    unused path in the scratch directory for the files of such a copy.
    """
    if os.path.exists(target):
        return target
    above, topmost = os.path.dirname(target), target
    while not os.path.isdir(above):
        above, topmost = os.path.dirname(above), above
    if above == RUN and RUN not in private_paths:
        cover_run(work)
    elif above != "/" and not is_private(above, private_paths):
        cover(above, work)
        topmost = above
    os.makedirs(target if is_directory else os.path.dirname(target), exist_ok=True)
    if not is_directory:
        os.close(os.open(target, os.O_CREAT, 0o644))
    return topmost


def is_private(directory: str, private_paths: list[str]) -> bool:
    """Return whether the directory is in one of `private_paths`, and not in a mount of the host that is shown
    below that."""
    while directory not in private_paths:
        if os.path.ismount(directory):
            return False
        directory = os.path.dirname(directory)
    return True


def cover_run(work: str) -> None:
    """Mount a copy over /run, where nearly every container gets its token. The copy consists of bind mounts,
    because through an overlay nobody could connect to the sockets in /run."""
    os.mkdir(work)
    os.chmod(work, 0o755)
    bind_entries(RUN, work)
    mount(work, RUN, "", MS_BIND | MS_REC)


def cover(directory: str, work: str) -> None:
    """Mount a copy over the directory, with the mounts below it."""
    below = [(path, os.open(path, os.O_PATH)) for path in mounts_below(directory)]
    for name in ("", "/upper", "/work"):
        os.mkdir(work + name)
    options = f"lowerdir={directory},upperdir={work}/upper,workdir={work}/work"
    mount("overlay", directory, "overlay", 0, options)
    for path, descriptor in below:
        mount(f"/proc/self/fd/{descriptor}", path, "", MS_BIND | MS_REC)
        os.close(descriptor)


def mounts_below(directory: str, mount_table: str = "/proc/self/mountinfo") -> list[str]:
    """Return the mounts directly below a directory, without nested ones."""
    with open(mount_table, encoding="utf-8", errors="surrogateescape") as file:
        paths = sorted({_unescaped(line.split(" ")[4]) for line in file})
    found: list[str] = []
    for path in paths:
        is_below = path.startswith(f"{directory}/")
        is_nested = any(path.startswith(f"{one}/") for one in found)
        # The table also lists mounts that a later mount has covered, whose paths may not exist.
        if is_below and not is_nested and is_there(path):
            found.append(path)
    return found


def _unescaped(path: str) -> str:
    """Return a path of the mount table, in which the kernel writes four characters as octal numbers."""
    # The backslash comes last, so that it cannot begin another escape.
    for character in " \t\n\\":
        path = path.replace(f"\\{ord(character):03o}", character)
    return path


def is_there(path: str) -> bool:
    """Return whether the path exists. Unlike stat(2), this does not ask the server of a mount, which may
    hang."""
    try:
        os.close(os.open(path, os.O_PATH))
    except OSError:
        return False
    return True


def join(pid: str) -> None:
    """Enter the mount namespace and root directory of the process `pid`. Raises OSError."""
    root = os.open(f"/proc/{pid}/root", os.O_PATH)
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)
    # setns(2) fails while another thread shares the root directory, and QEMU's user mode has such a thread.
    call("unshare", libc.unshare(CLONE_FS))
    call("setns", libc.setns(namespace, CLONE_NEWNS))
    os.fchdir(root)
    os.chroot(".")
    os.close(root)
    os.close(namespace)


def mount(source: str, target: str, kind: str, flags: int, options: str = "") -> None:
    """Call mount(2). Raises OSError."""
    # An empty text is passed as NULL.
    texts = [text.encode() or None for text in (source, target, kind, options)]
    code = libc.mount(*texts[:3], ctypes.c_ulong(flags), texts[3])
    call(f"mount {target}", code)


def call(what: str, code: int) -> None:
    """Raise OSError if a system call has failed."""
    if code:
        number = ctypes.get_errno()
        raise OSError(number, f"{what}: {os.strerror(number)}")


def main(pid: str, directory: str, *command: str) -> int:
    """Run the command. Return 127 if it cannot run, as a shell does."""
    try:
        join(pid)
        os.chdir(directory)
        os.execvpe(command[0], command, os.environ)
    except OSError as error:
        print(f"cannot run {command[0]!r}: {error.strerror}", file=sys.stderr)
    return 127


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
