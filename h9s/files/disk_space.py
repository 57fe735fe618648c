"""How much room a folder takes, and how much a copy leaves free on its disk."""

from __future__ import annotations

import math
import os
from contextlib import suppress
from pathlib import Path

#: Work stops before less than this share of the disk is free, so that pods and an apiserver on the same disk
#: can still write.
_RESERVED_SHARE = 0.1
#: On a large disk, this much is enough.
_MOST_RESERVED_BYTES = 2**30


def reserve(disk_bytes: int) -> int:
    """Return how much stays free on a disk of this size."""
    return min(int(disk_bytes * _RESERVED_SHARE), _MOST_RESERVED_BYTES)


def measure(directory: Path, most_bytes: float = math.inf, most_files: float = math.inf) -> tuple[int, int]:
    """Return the bytes and the number of the files in a directory that is in use. The counting ends as soon
    as one of the two exceeds its limit. The call blocks, and raises OSError."""
    size, count, waiting = 0, 0, [str(directory)]
    while waiting:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    # A file with several hard links counts with an equal share for each of them.
                    size += status.st_blocks * 512 // max(status.st_nlink, 1)
                    count += 1
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(entry.path)
                if size > most_bytes or count > most_files:
                    return size, count
    return size, count
