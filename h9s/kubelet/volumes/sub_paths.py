"""Opens and bind-mounts subPaths, and creates mount points in volumes, without following links out of a
volume.

Containers of the same pod may write to the volume at the same time, so a name may become a link after it
was checked. A path is therefore opened component by component, and the opened file is what gets mounted.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from h9s.kubelet.containers.run_options import ContainerConfigError
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.runtime.configs import Mount


def open_sub_path(volume: Path, sub_path: str, *, create: bool) -> int | None:
    """Return a descriptor (O_PATH) of the file at `sub_path`, which the caller closes. Links are followed
    only within the volume.

    With `create`, missing directories are created. Otherwise None is returned if nothing is there. Raises
    ContainerConfigError and OSError.
    """
    if sub_path.startswith("/") or ".." in sub_path.split("/"):
        raise ContainerConfigError(f"subPath {sub_path!r} points outside its volume")
    root = Path(os.path.realpath(volume))
    found = Path(os.path.realpath(root / sub_path))
    if not found.is_relative_to(root):
        raise ContainerConfigError(f"subPath {sub_path!r} points outside its volume through a link")
    descriptor = os.open(root, os.O_PATH | os.O_DIRECTORY)
    mode = stat.S_IMODE(os.stat(root).st_mode)
    for name in found.relative_to(root).parts:
        try:
            descriptor = _step(descriptor, name, mode if create else None)
        except FileNotFoundError:
            return None
    return descriptor


def _step(parent: int, name: str, mode: int | None) -> int:
    """Open `name` in `parent`, and close `parent`. `name` must not be a link. With `mode`, a missing
    directory is created."""
    try:
        try:
            child = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
        except FileNotFoundError:
            if mode is None:
                raise
            os.mkdir(name, dir_fd=parent)
            child = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
            # An O_PATH descriptor does not allow fchmod, so the file is named through /proc.
            os.chmod(f"/proc/self/fd/{child}", mode)
    finally:
        os.close(parent)
    if stat.S_ISLNK(os.fstat(child).st_mode):
        os.close(child)
        raise ContainerConfigError(f"{name!r} was replaced by a link")
    return child


def pin(descriptor: int, target: Path) -> None:
    """Bind-mount the opened file at `target`, which does not exist yet. Raises OSError."""
    target.parent.mkdir(parents=True, exist_ok=True)
    if stat.S_ISDIR(os.fstat(descriptor).st_mode):
        target.mkdir()
    else:
        target.touch()
    linux_mounts.bind(f"/proc/self/fd/{descriptor}", target)


def unpin(target: Path) -> None:
    """Undo `pin`. Containers that use the mount keep it. Raises OSError."""
    for mounted in linux_mounts.mounts_below(target):
        linux_mounts.unmount(mounted)
    if target.is_dir():
        target.rmdir()
    else:
        target.unlink(missing_ok=True)


#: What runtimes mount into each container by themselves.
_FILES_OF_RUNTIMES = ("/etc/hostname", "/etc/hosts", "/etc/resolv.conf")
#: The default terminationMessagePath.
_TERMINATION_LOG = "/dev/termination-log"


@dataclass(frozen=True)
class MountPoint:
    """A path below a volume that has to exist, as a directory or a file."""

    path: str
    is_directory: bool


def missing_below(
    outer: Mount, mounts: Iterable[Mount], *, termination_log: str = ""
) -> Iterable[MountPoint]:
    """Yield the mount points that are needed directly below `outer`. Runtimes cannot create them in
    volumes that are mounted read-only."""
    # Each path at which something is mounted in the container, and whether it is a directory.
    inner = {
        str(PurePosixPath(path)): False for path in (*_FILES_OF_RUNTIMES, termination_log or _TERMINATION_LOG)
    }
    inner |= {str(PurePosixPath(one.container_path)): _is_directory(one) for one in mounts}
    for path, is_directory in inner.items():
        if _nearest_mount_above(path, inner) == PurePosixPath(outer.container_path):
            yield MountPoint(os.path.relpath(path, outer.container_path), is_directory)


def _is_directory(mount: Mount) -> bool:
    return os.path.isdir(mount.host_path) if mount.is_directory is None else mount.is_directory


def _nearest_mount_above(path: str, mounted: Mapping[str, bool]) -> PurePosixPath | None:
    return next((above for above in PurePosixPath(path).parents if str(above) in mounted), None)


def make(volume: Path, point: MountPoint) -> None:
    """Create the mount point in the volume, without following a link out of it. Raises OSError,
    ContainerConfigError."""
    above, name = os.path.split(point.path)
    if point.is_directory:
        _close(open_sub_path(volume, point.path, create=True))
        return
    found = open_sub_path(volume, point.path, create=False)
    if found is not None:
        os.close(found)
        return
    directory = open_sub_path(volume, above, create=True)
    assert directory is not None
    try:
        os.close(os.open(name, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o644, dir_fd=directory))
    finally:
        os.close(directory)


def prepare_token_mount(token: Mount, mounts: Iterable[Mount], *, own: Collection[Mount]) -> bool:
    """Return whether a runtime can mount the token that admission has added. Creates its mount point if that
    is in a read-only volume, such as a Secret at /run/secrets, but only in the pod's `own` volumes."""
    target = _in_run(token)
    above = [mount for mount in mounts if _in_run(mount) in target.parents]
    outer = max(above, key=lambda mount: len(_in_run(mount).parts), default=None)
    if outer is None or not outer.read_only:
        return True
    below = str(target.relative_to(_in_run(outer)))
    # In a volume that is not the pod's own, the mount point has to exist already. `is_directory` is set only
    # for a path on a file server, which must not be looked at.
    if outer not in own:
        return outer.is_directory is None and os.path.isdir(os.path.join(outer.host_path, below))
    try:
        make(Path(outer.host_path), MountPoint(below, True))
    except (OSError, ValueError, ContainerConfigError):
        return False
    return True


def _in_run(mount: Mount) -> PurePosixPath:
    """Return the mount's path with /var/run replaced by /run. In most images, /var/run is a link to /run."""
    path = PurePosixPath(mount.container_path)
    return "/run" / path.relative_to("/var/run") if path.is_relative_to("/var/run") else path


def _close(descriptor: int | None) -> None:
    if descriptor is not None:
        os.close(descriptor)
