"""DRBD's metadata for a new copy, with which a new volume needs no full resync. Pure.

A copy's file begins as zeros. So a new copy is a generation of its own, whose bitmap counts from the
generation `ZEROS`: it has each block that was written since. If both sides of a handshake count from the same
generation, DRBD sends only the blocks in their bitmaps, to the side that is Inconsistent. A part by which the
volume has grown meanwhile is sent whole, since DRBD takes `--assume-clean` only from a connected device.

No record has to be right for that to be safe. DRBD clears bits only in a resync, and gives the source's
bitmap another generation before one begins. From then on, a new copy gets all blocks, or is refused.

The usual shortcut, the same *current* generation on both sides, loses data here. DRBD would take a later
replacement for the first peer, and send it only the blocks that this one lacked.
"""

from __future__ import annotations

import struct

from h9s.kubelet.replication.drbd import StepError

ZEROS = int.from_bytes(b"h9szero\0")
#: The start of format 08: the size in sectors, the current generation, the bitmap's, 32 other bytes, the
#: flags, and the magic number.
HEADER = struct.Struct(">QQQ32sII")
_MAGIC = 0x8374026B
#: Consistent, was up to date, and the peer is outdated.
_FIRST_FLAGS = 0x01 | 0x10 | 0x20


def from_zeros(header: bytes, *, size_bytes: int, generation: int, is_first: bool) -> bytes:
    """What replaces the `HEADER` that `drbdmeta create-md` has written. `generation`: 60 random bits.
    `is_first`: the copy is up to date; any other is Inconsistent. Raises StepError."""
    *_, other, flags, magic = HEADER.unpack(header)
    if magic != _MAGIC:
        raise StepError("drbdmeta has written metadata of an unknown format")
    # Small numbers and the lowest bit have a meaning. Without a size, DRBD would set all bits of the bitmap.
    current = 1 << 63 | generation << 1
    return HEADER.pack(size_bytes // 512, current, ZEROS, other, flags | _FIRST_FLAGS * is_first, magic)
