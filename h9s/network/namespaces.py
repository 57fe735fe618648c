"""Runs code in another network namespace, such as a container's. Needs root."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

_CLONE_NEWNET = 0x40000000


def namespace_of(process_id: int) -> Path:
    """Return the file of a process's network namespace."""
    return Path(f"/proc/{process_id}/ns/net")


def run_inside(namespace: Path, work: Callable[[], T]) -> T:
    """Run `work` in the network namespace, and wait for it. A socket that it creates stays there.

    It runs in a new thread, since a thread has one namespace. Raises FileNotFoundError if there is no such
    namespace (any more), PermissionError, and what `work` raises.
    """
    with ThreadPoolExecutor(1, thread_name_prefix="namespace") as thread:
        return thread.submit(_enter_and_do, namespace, work).result()


def enter(namespace: Path) -> None:
    """Move this thread to the network namespace. Raises OSError."""
    libc = ctypes.CDLL(None, use_errno=True)
    with namespace.open("rb") as there:
        if libc.setns(there.fileno(), _CLONE_NEWNET) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))


def enter_new() -> None:
    """Move this thread to a new, empty network namespace. Raises OSError."""
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def _enter_and_do(namespace: Path, work: Callable[[], T]) -> T:
    enter(namespace)
    return work()
