"""Keeps a daemon's memory small: Python's heap, and that of the C library if it is GNU's."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import resource
import sys

_LIBC = ctypes.CDLL(None)
_IS_GNU = hasattr(_LIBC, "gnu_get_libc_version")
#: See mallopt(3).
_M_ARENA_MAX = -8
#: What `malloc(1)` takes from the heap.
_SMALLEST_BLOCK_BYTES = 32
_TRIM_SECONDS = 30.0
#: Trimming a larger process could hold up its event loop for a tenth of a second.
_LARGEST_TRIMMED_KIB = 200 * 1024
#: The time between two full garbage collections.
_COLLECT_SECONDS = 120.0
#: A full collection holds up the event loop. So this longer time applies to a process that has grown by more
#: than `_MANY_BLOCKS` blocks of Python's allocator.
_RARELY_SECONDS = 6 * 3600.0
_MANY_BLOCKS = 200_000


class _Statistics(ctypes.Structure):
    """The C library's statistics of its heap. See mallinfo(3)."""

    _fields_ = (("others", 8 * ctypes.c_int), ("free", ctypes.c_int), ("free_at_end", ctypes.c_int))


def prepare_for_forks() -> None:
    """Let the processes that are forked from now on share as much of the heap as they can."""
    if not _IS_GNU:
        return
    # By default, each of gRPC's threads gets a heap of its own, which hardly ever shrinks.
    _LIBC.mallopt(_M_ARENA_MAX, 1)
    # Loading modules leaves small gaps in hundreds of pages. Each process would fill them, and so copy
    # those pages. So the gaps are filled now, with blocks that are never freed.
    _LIBC.mallinfo.restype = _Statistics
    found = _LIBC.mallinfo()
    for _ in range((found.free - found.free_at_end) // _SMALLEST_BLOCK_BYTES):
        _LIBC.malloc(1)
    _LIBC.malloc_trim(0)


def trim_regularly(loop: asyncio.AbstractEventLoop) -> None:
    """Return free pages to the system every `_TRIM_SECONDS`.

    Without this, the process keeps all the memory that it needed at its busiest. The trimming stops for good
    once the process has reached the size `_LARGEST_TRIMMED_KIB`.
    """
    if _IS_GNU and resource.getrusage(resource.RUSAGE_SELF).ru_maxrss < _LARGEST_TRIMMED_KIB:
        _LIBC.malloc_trim(0)
        loop.call_later(_TRIM_SECONDS, trim_regularly, loop)


def collect_regularly(loop: asyncio.AbstractEventLoop) -> None:
    """Free reference cycles of any age.

    Python counts allocations to decide when it looks at old objects, and a daemon of a small cluster may
    never reach that count.
    """
    blocks_at_start = sys.getallocatedblocks()

    def collect(waited: float) -> None:
        if waited >= _RARELY_SECONDS or sys.getallocatedblocks() - blocks_at_start < _MANY_BLOCKS:
            gc.collect()
            waited = 0.0
        loop.call_later(_COLLECT_SECONDS, collect, waited + _COLLECT_SECONDS)

    loop.call_later(_COLLECT_SECONDS, collect, _COLLECT_SECONDS)
