"""Follows the symbolic links in paths of the machine, without waiting for a file server."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping

from h9s.api.volumes.host_folders import is_inside
from h9s.kubelet.kernel import linux_mounts

#: The network file systems, as the kernel names them. autofs stands for one that is not mounted yet. Other
#: file systems of FUSE, such as mergerfs and NTFS, are local.
_ON_NETWORK = frozenset(
    {
        *("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "gfs2", "ocfs2", "lustre", "beegfs", "gpfs"),
        *("afs", "pvfs2", "autofs"),
        *(
            f"fuse.{name}"
            for name in ("ceph", "ceph-fuse", "glusterfs", "sshfs", "s3fs", "rclone", "gcsfuse")
        ),
        *(f"fuse.{name}" for name in ("juicefs", "mfs", "moosefs", "lizardfs", "seaweedfs", "goofys")),
    }
)


def is_on_network(path: str, types: Mapping[str, str]) -> bool:
    """Return whether the path, as it is written, is on a network file system. `types` has the types of the
    file systems, by their mount points."""
    point = max((each for each in types if is_inside(path, each)), key=len, default="")
    return types.get(point) in _ON_NETWORK


def real_paths(paths: Iterable[str]) -> dict[str, str]:
    """Return each path with its form without symbolic links. One on a network file system stays as it is,
    because a look at it would hang if its server is down."""
    types = linux_mounts.file_system_types()
    return {path: path if is_on_network(path, types) else os.path.realpath(path) for path in paths}
