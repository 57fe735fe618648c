"""Lets the kernel refuse to open any file that a run does not need. See landlock(7).

This is the second line of defence, behind `checkout_disk`. It matters most on a cluster without root, where
the run has the same user as the cluster's keys and as all other syncs.
"""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
import struct
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import h9s

#: The system calls, and their constants in linux/landlock.h.
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_RULE_PATH_BENEATH = 1
_READ_FILE = 1 << 2
#: The kernel is older than 5.13, has Landlock turned off, or a container's filter forbids the call.
_UNAVAILABLE = (errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM)
#: Programs and libraries, and what they read to find servers by name. /proc is not among them.
_SYSTEM_FILES = (
    *("/usr", "/bin", "/lib", "/lib64", "/nix/store", "/gnu/store", "/etc/ld.so.cache"),
    *("/etc/hosts", "/etc/resolv.conf", "/etc/nsswitch.conf", "/etc/host.conf", "/etc/gai.conf"),
    *("/etc/passwd", "/etc/group", "/etc/localtime", "/etc/ssl/openssl.cnf"),
    *("/dev/null", "/dev/urandom", "/sys/devices/system/cpu"),
)


def read_only_from(scratch: Path, *, private: Path) -> None:
    """Let this thread, and all that it starts, read only software and the files in `scratch` from now on.

    `private` is a folder with the cluster's keys. Without Landlock, this does nothing. Raises OSError.
    """
    if sys.platform == "linux":
        _restrict([scratch, *_SYSTEM_FILES, *_software(keep_closed=(private, scratch))])


def _software(keep_closed: Sequence[Path]) -> Iterator[str]:
    """Yield the paths of h9s, sops, Python and its libraries, except those around a folder in
    `keep_closed`."""
    yield from h9s.__path__
    if sops := shutil.which("sops"):
        yield sops
    for folder in (sys.base_prefix, *sys.path):
        # `python -m` puts the current folder among the modules, and that may be the user's home.
        real_folder = os.path.realpath(folder)
        if not any(closed.is_relative_to(real_folder) for closed in keep_closed):
            yield folder


def _restrict(readable: Iterable[str | Path]) -> None:
    """Forbid reading any file that is not at or below these paths."""
    forbidden_access = struct.pack("=Q", _READ_FILE)
    try:
        ruleset = _system_call(_CREATE_RULESET, forbidden_access, len(forbidden_access), 0)
    except OSError as error:
        if error.errno in _UNAVAILABLE:
            return
        raise
    try:
        for path in readable:
            _allow(ruleset, path)
        _system_call(_RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)


def _allow(ruleset: int, path: str | Path) -> None:
    """Add the rule that a path may be read, unless it is missing or closed anyway."""
    try:
        opened = os.open(path, os.O_PATH)
    except (FileNotFoundError, PermissionError):
        return
    try:
        _system_call(_ADD_RULE, ruleset, _RULE_PATH_BENEATH, struct.pack("=Qi", _READ_FILE, opened), 0)
    finally:
        os.close(opened)


def _system_call(*arguments: int | bytes) -> int:
    words = [each if isinstance(each, bytes) else ctypes.c_long(each) for each in arguments]
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"Landlock: {os.strerror(ctypes.get_errno())}")
    return result
