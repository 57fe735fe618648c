"""Measures how much of its disk a directory takes, as `du -x` does. The functions block."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_BLOCK_BYTES = 512


class DiskUse(NamedTuple):
    """What some files take of their disk."""

    bytes: int = 0
    inodes: int = 0


def disk_use(directories: Iterable[str | Path]) -> DiskUse:
    """Return the disk use of what is in these directories. Links are not followed. What vanishes meanwhile,
    or may not be read, is left out."""
    blocks = inodes = 0
    counted_hard_links: set[tuple[int, int]] = set()
    for top in directories:
        try:
            device = os.stat(top).st_dev
        except OSError:
            continue
        waiting = [str(top)]
        while waiting:
            with suppress(OSError), os.scandir(waiting.pop()) as entries:
                for entry in entries:
                    try:
                        status = entry.stat(follow_symlinks=False)
                    except OSError:
                        continue
                    if stat.S_ISDIR(status.st_mode):
                        if status.st_dev != device:
                            continue
                        waiting.append(entry.path)
                    elif status.st_nlink > 1:
                        if (device, status.st_ino) in counted_hard_links:
                            continue
                        counted_hard_links.add((device, status.st_ino))
                    blocks += status.st_blocks
                    inodes += 1
    return DiskUse(blocks * _BLOCK_BYTES, inodes)
