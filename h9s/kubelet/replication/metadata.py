"""Builds the first bytes of DRBD's metadata for a new copy, so that a new volume needs no full resync. The
functions are pure.

DRBD names each state of a copy's data with a number, its *generation*. A bitmap marks the blocks that were
written since an earlier generation. A copy's file begins as zeros. So a new copy gets a generation of its
own, and a bitmap that counts from the generation `ZEROS`, which stands for a file of zeros. If both sides of
a handshake count from the same generation, DRBD sends only the blocks in their bitmaps, to the side that is
Inconsistent. A part by which the volume has grown meanwhile is sent whole, since DRBD takes `--assume-clean`
only from a connected device.

That is safe even if the volume's record is wrong. DRBD clears bits only in a resync, and gives the source's
bitmap another generation before one begins. From then on, a new copy gets all blocks, or is refused.

The usual shortcut, the same *current* generation on both sides, loses data here. DRBD would take a later
replacement for the first peer, and send it only the blocks that the first peer lacked.

This is the kernel's format 08. `drbdmeta create-md` cannot write a size, and would fill 32 MiB of memory
for each copy, which takes a slow machine longer than all other steps.
"""

from __future__ import annotations

import struct

ZEROS = int.from_bytes(b"h9szero\0")
#: The generation that `drbdmeta create-md` gives a new disk.
_JUST_CREATED = 4
_SECTOR = 512
_BLOCK = 4096
#: The size in sectors, the current generation, the bitmap's, the flags, and the magic number. Then the
#: sectors of the metadata, where the activity log is, its extents, where the bitmap is, the bytes for each of
#: its bits, and the stripes of the log with their blocks.
_SUPERBLOCK = struct.Struct(">QQQ32xII5I4xII")
_MAGIC = 0x8374026B
#: The last six fields of the superblock, which are the same for all copies.
_LAYOUT = (8, 257, 72, _BLOCK, 1, 8)
#: Eight empty transactions: a magic number, their own number, a checksum, and their type.
_ACTIVITY_LOG = bytes.fromhex("69cb65a2 00000000 709cc651 ffff").ljust(_BLOCK, b"\0") * 8
#: The flag that all copies have: the activity log is clean.
_FLAGS = 0x80
#: The disk is consistent, and was up to date.
_CONSISTENT = 0x01 | 0x10
#: The flags of a volume's first copy, which also say that the peer is outdated.
_FIRST_FLAGS = _CONSISTENT | 0x20


def plain(meta_bytes: int) -> bytes:
    """Return what `drbdmeta create-md` writes into a file of `meta_bytes` zeros. Such a copy gets all blocks
    from its peer."""
    return _start(meta_bytes, 0, _JUST_CREATED, 0, _FLAGS)


def consistent(meta_bytes: int) -> bytes:
    """Return the metadata of a disk that knows nothing of its peer, so that DRBD asks the fence handler
    before a promotion."""
    return _start(meta_bytes, 0, ZEROS, 0, _FLAGS | _CONSISTENT)


def from_zeros(meta_bytes: int, *, size_bytes: int, generation: int, is_first: bool) -> bytes:
    """Return the metadata of a new copy of `size_bytes` that counts from zeros. `generation` is 60 random
    bits. With `is_first`, the copy is up to date; any other is Inconsistent."""
    # DRBD gives small generations and the lowest bit a special meaning, so this number avoids both.
    current = 1 << 63 | generation << 1
    flags = _FLAGS
    if is_first:
        flags |= _FIRST_FLAGS
    # Without a size, DRBD would set all bits of the bitmap.
    return _start(meta_bytes, size_bytes, current, ZEROS, flags)


def _start(meta_bytes: int, size_bytes: int, current: int, bitmap: int, flags: int) -> bytes:
    """Return the superblock and the activity log. `current` is the generation of the data, and `bitmap` the
    one that the bitmap counts from. A `size_bytes` or `bitmap` of 0 means that there is none."""
    sectors = size_bytes // _SECTOR
    meta_sectors = meta_bytes // _SECTOR
    superblock = _SUPERBLOCK.pack(sectors, current, bitmap, flags, _MAGIC, meta_sectors, *_LAYOUT)
    return superblock.ljust(_BLOCK, b"\0") + _ACTIVITY_LOG
