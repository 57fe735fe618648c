"""Assigns each pod its own address in 127.0.0.0/8, unique on this machine.

The address follows from the pod's uid. All users share a directory with one file per address, which
resolves conflicts between pods of different howbelets. The file contains the path of the pod's directory, the
*holder* of the address. The address is free again when that directory is gone.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from h9s.kubelet.runtime.interface import SandboxError

_MAX_TRIES = 1000


def candidates(pod_uid: str) -> Iterator[str]:
    """Yield the addresses to try, in order; always the same for the same pod. Excluded are
    127.0.0.0/16, which the machine itself uses, everything from 127.128.0.0 on, which local clusters use for
    services, and addresses that end in 0 or 255."""
    for number in range(_MAX_TRIES):
        digest = hashlib.sha256(f"{pod_uid}/{number}".encode()).digest()
        yield f"127.{digest[0] % 127 + 1}.{digest[1]}.{digest[2] % 254 + 1}"


class Addresses:
    """The addresses of this machine's pods."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def reserve(self, pod_uid: str, holder: Path) -> str:
        """Reserve an address for the pod until `release`, or until the directory `holder` is gone. A pod that
        has an address gets the same one. Raises SandboxError."""
        try:
            with self._locked():
                for address in candidates(pod_uid):
                    if self._take(address, str(holder)):
                        return address
        except OSError as error:
            raise SandboxError(f"cannot reserve an address in {self._folder}: {error}") from error
        raise SandboxError(f"no free address for pod {pod_uid} in {self._folder}")

    def release(self, address: str, holder: Path) -> None:
        """Release an address, if this holder has it."""
        path = self._folder / address
        if _holder_of(path) == str(holder):
            path.unlink(missing_ok=True)

    def _take(self, address: str, holder: str) -> bool:
        path = self._folder / address
        known = _holder_of(path)
        if known == holder:
            return True
        if known is not None and _may_be_alive(known):
            return False
        try:
            path.unlink(missing_ok=True)
        except PermissionError:
            # The file belongs to another user, and only they may delete it.
            return False
        path.write_text(holder, encoding="utf-8")
        return True

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Lock out all other howbelets of this machine during the block."""
        if not self._folder.exists():
            self._folder.mkdir(parents=True, exist_ok=True)
            # All users share the directory, and may delete only their own files.
            self._folder.chmod(0o1777)
        lock = self._folder / ".lock"
        if not lock.exists():
            lock.touch(mode=0o644)
        with lock.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield


def _holder_of(path: Path) -> str | None:
    try:
        return path.read_text(encoding="utf-8")
    except FileNotFoundError:
        return None


def _may_be_alive(holder: str) -> bool:
    """Return whether the directory exists, or True if that cannot be checked."""
    try:
        os.stat(holder)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return True
