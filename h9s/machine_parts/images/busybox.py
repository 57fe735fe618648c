"""Finds a static busybox on this machine, or downloads Debian's package of it. It does not need root."""

from __future__ import annotations

import shutil
import struct
from pathlib import Path

from h9s.errors import H9sError
from h9s.machine_parts.images.debian import PackageError, debian_packages, package_files

#: The type of the ELF program header that names a dynamic loader.
_PT_INTERP = 3


class BusyboxError(H9sError):
    """A static busybox could not be found. The message says what to do."""


def is_static_elf(program: bytes) -> bool:
    """Return whether this is a 64-bit little-endian ELF program that needs no dynamic loader."""
    if program[:6] != b"\x7fELF\x02\x01" or len(program) < 64:
        return False
    # These are e_phoff, e_phentsize and e_phnum in elf(5), which locate the program headers.
    (offset,) = struct.unpack_from("<Q", program, 32)
    size, count = struct.unpack_from("<HH", program, 54)
    headers = [offset + size * index for index in range(count)]
    if any(header + 4 > len(program) for header in headers):
        return False
    return all(struct.unpack_from("<I", program, header)[0] != _PT_INTERP for header in headers)


def find_busybox() -> bytes:
    """Return a static busybox: the host's, else Debian's `busybox-static`, unpacked without installing it.

    Raises BusyboxError.
    """
    for place in (shutil.which("busybox"), "/bin/busybox", "/usr/bin/busybox"):
        if place is not None and Path(place).is_file() and is_static_elf(program := Path(place).read_bytes()):
            return program
    return _download()


def _download() -> bytes:
    try:
        with debian_packages() as packages:
            for package in packages.fetch(["busybox-static"]):
                for entry, content in package_files(package):
                    if content is not None and entry.name in ("bin/busybox", "usr/bin/busybox"):
                        return content.read()
        problem = "Debian's package holds none"
    except PackageError as error:
        problem = error.message
    raise BusyboxError(
        f"the example image needs a static busybox: this machine has none, and cannot get one ({problem}). "
        "Install the package busybox-static, or use --runtime process"
    )
