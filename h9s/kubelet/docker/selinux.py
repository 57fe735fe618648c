"""Labels the howbelet's own files so that containers may use them where the engine uses SELinux.

The engine is not asked to do it, because it relabels only mounts given as `Binds`, and then walks the whole
volume at every start.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress

_ATTRIBUTE = "security.selinux"
#: The label has no categories, as with Docker's `:z`, because the pods that share a claim have different
#: categories. New files inherit the label.
_TYPE_AND_LEVEL = b":container_file_t:s0"
_LABEL = b"system_u:object_r" + _TYPE_AND_LEVEL + b"\0"


def share_with_containers(path: str) -> None:
    """Label a file, or a directory with all that is in it, unless it has the label already. Follows no link,
    and enters no other file system. The call blocks. Raises OSError."""
    try:
        if _is_labelled(path):
            return
        if os.path.isdir(path):
            _label_content(path)
        # The top is labelled last, so that an interrupted walk is repeated.
        os.setxattr(path, _ATTRIBUTE, _LABEL)
    except OSError as error:
        # ENOTSUP is ignored: such a file system has one label for all files, which a mount option sets.
        if error.errno != errno.ENOTSUP:
            raise


def _is_labelled(path: str) -> bool:
    try:
        return os.getxattr(path, _ATTRIBUTE).rstrip(b"\0").endswith(_TYPE_AND_LEVEL)
    except OSError as error:
        if error.errno == errno.ENODATA:
            return False
        raise


def _label_content(root: str) -> None:
    device = os.stat(root).st_dev
    # The walk uses descriptors, because a running container may replace a directory with a link meanwhile.
    for _, folders, files, descriptor in os.fwalk(os.path.join(root, "")):
        for name in (*folders, *files):
            path = f"/proc/self/fd/{descriptor}/{name}"
            with suppress(FileNotFoundError):
                if os.lstat(path).st_dev == device:
                    os.setxattr(path, _ATTRIBUTE, _LABEL, follow_symlinks=False)
                elif name in folders:
                    folders.remove(name)
