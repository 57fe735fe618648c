"""Tells whether the kernel can confine a process to some folders, as a sync does."""

from __future__ import annotations

import ctypes
import sys


def has_landlock() -> bool:
    """Ask for its version, as landlock_create_ruleset(2) describes."""
    return sys.platform == "linux" and int(ctypes.CDLL(None).syscall(444, None, ctypes.c_long(0), 1)) > 0
