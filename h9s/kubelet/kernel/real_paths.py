"""Follows the symbolic links in paths of the machine, without waiting for a file server."""

from __future__ import annotations

import os
from collections.abc import Iterable

from h9s.files.mount_table import file_system_types, is_on_network


def real_paths(paths: Iterable[str]) -> dict[str, str]:
    """Return each path with its form without symbolic links. One on a network file system stays as it is,
    because a look at it would hang if its server is down. So does one that leads to a name which is not
    UTF-8, because no message can hold that."""
    types = file_system_types()
    real = {}
    for path in paths:
        # A pod can name a path with a null byte, which the kernel does not take.
        can_look = "\0" not in path and not is_on_network(path, types)
        found = os.path.realpath(path) if can_look else path
        is_text = found.encode(errors="ignore").decode() == found
        real[path] = found if is_text else path
    return real
