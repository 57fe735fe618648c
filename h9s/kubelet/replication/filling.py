"""Notices that a mounted volume fills up or has run full, and slows writers that would outrun its growth.

Growing takes some commits and programs on two machines, while the page cache takes gigabytes a second. So
the kernel is told to cache no writes for the volume until it has grown, which slows writers to a few
megabytes a second. This is called the *brake*. It never stops a writer completely, whatever happens to the
howbelet.
"""

from __future__ import annotations

import itertools
import math
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from h9s.kubelet.replication.drbd import MAJOR

#: A volume grows when half of it is used, unless this much is free.
_ENOUGH_BYTES = 10 << 30
#: Once a quarter is used, a volume also grows early if the rest would last less than this at the present
#: rate.
_HURRY_SECONDS = 10.0
#: The brake is turned on if the rest would last less than this.
_BRAKE_SECONDS = 4.0
#: The request to grow early and the brake both last until the volume has grown, or for this long.
_HOLD_SECONDS = 30.0
#: With less room than this, a write fails or is about to.
_FULL_BYTES = 256 << 10
#: How many of ext4's block groups are read. That is enough for a volume of 256 GiB.
_MOST_GROUPS = 2048


class Usage(NamedTuple):
    """A file system at one time. What is only in the page cache so far counts as used."""

    time: float
    size_bytes: int
    free_bytes: int
    inodes: int
    free_inodes: int
    #: The free blocks that ext4 keeps for itself.
    reserved_blocks: int = 0

    @property
    def is_full(self) -> bool:
        """Whether the file system takes no more data, or no more files."""
        return self.free_bytes < _FULL_BYTES or not self.free_inodes


class Gauge:
    """Follows the usage of one volume. It does no I/O."""

    def __init__(self, usage: Usage) -> None:
        self.usage = usage
        self._hurry_until = self._brake_until = -math.inf

    def add(self, usage: Usage) -> None:
        """Take the next measurement."""
        before, self.usage = self.usage, usage
        if usage.size_bytes != before.size_bytes:
            self._hurry_until = self._brake_until = -math.inf
        seconds = usage.time - before.time
        seconds_left = seconds * min(
            _intervals_left(before.size_bytes - before.free_bytes, usage.size_bytes, usage.free_bytes),
            _intervals_left(before.inodes - before.free_inodes, usage.inodes, usage.free_inodes),
        )
        if seconds_left < _HURRY_SECONDS:
            self.hurry()
        if seconds_left < _BRAKE_SECONDS:
            self._brake_until = usage.time + _HOLD_SECONDS

    def hurry(self) -> None:
        """Have the volume grow, however much is free now."""
        self._hurry_until = self.usage.time + _HOLD_SECONDS

    @property
    def should_grow(self) -> bool:
        """Whether the volume is short of room or of inodes, or soon will be."""
        usage = self.usage
        is_short = usage.free_bytes < min(usage.size_bytes // 2, _ENOUGH_BYTES)
        return is_short or usage.free_inodes < usage.inodes // 2 or usage.time < self._hurry_until

    @property
    def should_brake(self) -> bool:
        """Whether the volume might be full before it has grown."""
        return self.usage.time < self._brake_until


def _intervals_left(used_before: int, total: int, free: int) -> float:
    """Return for how many more intervals the room lasts at the present rate. An interval is the time between
    the last two measurements. The arguments are either all bytes or all inodes.

    The result is infinite for a volume that is nearly empty, or has plenty left, because a short burst is no
    reason to enlarge that.
    """
    taken = total - free - used_before
    if taken > 0 and free < min(total * 3 // 4, 2 * _ENOUGH_BYTES):
        return free / taken
    return math.inf


def measure(mount_point: Path, time: float) -> Usage:
    """Return the usage of a mounted volume. ext4 answers from memory, even while it is frozen. Raises
    OSError."""
    stats = os.statvfs(mount_point)
    size = stats.f_blocks * stats.f_frsize
    free = stats.f_bavail * stats.f_frsize
    return Usage(time, size, free, stats.f_files, stats.f_ffree, stats.f_bfree - stats.f_bavail)


def was_just_full(device: str, usage: Usage) -> bool:
    """Return whether all blocks were taken a moment ago. ext4's allocator gets those of a deleted file back
    only with the next commit of the journal, which takes up to 5 s unless a program syncs. The call
    blocks."""
    # The volume counts as full if the allocator has at most this many free blocks, of 4096 bytes each.
    room = usage.reserved_blocks + _FULL_BYTES // 4096
    with suppress(OSError, ValueError), open(f"/proc/fs/ext4/{device}/mb_groups", "rb", 1024) as groups:
        # After the heading, each line begins with the number of a block group and its count of free blocks.
        for line in itertools.islice(groups, 1, _MOST_GROUPS + 1):
            room -= int(line.partition(b":")[2].split()[0])
            if room < 0:
                return False
        # If groups are left unread, they may have free blocks.
        return not groups.read(1)
    return False


def set_brake(minor: int, *, is_on: bool, folder: Path = Path("/sys/class/bdi")) -> None:
    """Turn the brake on or off. While it is on, the kernel caches no writes to the device. Raises OSError.

    This does nothing before Linux 6.2, or if the device is gone. Limits that an administrator has set stay.
    """
    device = folder / f"{MAJOR}:{minor}"
    with suppress(FileNotFoundError):
        # `max_ratio` is 100 by default, and 0 while the brake is on. Any other value is an administrator's.
        if (device / "max_ratio").read_text().strip() == ("100" if is_on else "0"):
            # The order matters, since the ratio tells the next howbelet that the brake is on.
            names = ("max_ratio", "strict_limit") if is_on else ("strict_limit", "max_ratio")
            values = {"max_ratio": "0" if is_on else "100", "strict_limit": "1" if is_on else "0"}
            if (device / "strict_limit").exists():
                for name in names:
                    (device / name).write_text(values[name])
