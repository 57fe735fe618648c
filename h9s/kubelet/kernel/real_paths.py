"""Follows the symbolic links in paths of the machine, without waiting for a file server."""

from __future__ import annotations

import os
from collections.abc import Iterable

from h9s.files.mount_table import file_system_types, is_on_network


def real_paths(paths: Iterable[str]) -> dict[str, str]:
    """Return each path with its form without symbolic links. One on a network file system stays as it is,
    because a look at it would hang if its server is down."""
    types = file_system_types()
    return {path: path if is_on_network(path, types) else os.path.realpath(path) for path in paths}
