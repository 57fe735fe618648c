"""Files that are in memory and on no disk. They need Linux."""

from __future__ import annotations

import os
from typing import BinaryIO

_MFD_CLOEXEC = 1


def open_memory_file(name: str) -> BinaryIO:
    """Return a new, empty file without a buffer, which ends when it is closed. Raises OSError."""
    return open(_memfd_create(name), "wb", buffering=0)


def _memfd_create(name: str) -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    # conda builds Python for a C library that lacks the function, but the system's own library has it.
    import ctypes

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
