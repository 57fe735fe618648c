"""The sandbox image. It has one program, assembled here, so that no registry is needed.

The program is a static ELF executable of some 200 bytes that calls pause(2) forever, or ppoll(2) on
machines without it. As process 1 it ignores every signal but SIGKILL, which is therefore the sandboxes'
stop signal. If a pod's containers share their processes, it is the parent of all orphans. It sets SIGCHLD to
SIG_IGN, so that the kernel reaps them.
"""

from __future__ import annotations

import hashlib
import io
import struct
import tarfile
from collections.abc import Mapping

from h9s.errors import UnsupportedError
from h9s.syntax.image_names import SANDBOX_IMAGE, SANDBOX_REPOSITORY, SANDBOX_TAG

_BASE_ADDRESS = 0x400000
_HEADER_SIZE = 64
_PROGRAM_HEADER_SIZE = 56
#: By the architecture's name in Docker and in uname: the family, and ELF's number for it.
_MACHINES = {
    "x86_64": ("x86_64", 62),
    "amd64": ("x86_64", 62),
    "aarch64": ("aarch64", 183),
    "arm64": ("aarch64", 183),
}


def executable(architecture: str, code: Mapping[str, bytes]) -> bytes:
    """Return an ELF file for Linux with the instructions in `code`, by architecture family (x86_64, aarch64).
    Raises UnsupportedError for other architectures."""
    family, machine = _MACHINES.get(architecture, ("", 0))
    if family not in code:
        raise UnsupportedError(
            f"no program for architecture {architecture!r}; there is one for {', '.join(_MACHINES)}"
        )
    instructions = code[family]
    offset = _HEADER_SIZE + _PROGRAM_HEADER_SIZE
    size = offset + len(instructions)
    # 64 bits, little endian, ELF version 1, System V.
    identification = b"\x7fELF" + bytes([2, 1, 1, 0]) + bytes(8)
    header = identification + struct.pack(
        "<HHIQQQIHHHHHH",
        2,  # an executable
        machine,
        1,  # the version of ELF
        _BASE_ADDRESS + offset,  # the entry point
        _HEADER_SIZE,  # where the program header starts
        0,  # no section headers
        0,  # no flags
        _HEADER_SIZE,
        _PROGRAM_HEADER_SIZE,
        1,  # the number of program headers
        0,  # the size of a section header
        0,  # the number of section headers
        0,  # the index of the section with the sections' names
    )
    # One segment: the whole file, readable and executable, aligned for the largest page size.
    segment = struct.pack("<IIQQQQQQ", 1, 5, 0, _BASE_ADDRESS, _BASE_ADDRESS, size, size, 0x10000)
    return header + segment + instructions


REPOSITORY = SANDBOX_REPOSITORY
TAG = SANDBOX_TAG
IMAGE = SANDBOX_IMAGE
DIGEST_LABEL = "h9s.pause"

#: The kernel's sigaction: SIG_IGN, no flags, no restorer, no mask.
_IGNORE = struct.pack("<4Q", 1, 0, 0, 0)
_X86_64 = (
    bytes.fromhex(
        "b80d000000 bf11000000 488d3513000000"  # rt_sigaction(SIGCHLD, ignore,
        "31d2 41ba08000000 0f05"  # 0, 8)
        "b822000000 0f05 ebf7"  # loop: pause(); goto loop
    )
    + _IGNORE
)
# rt_sigaction(SIGCHLD, ignore, 0, 8); loop: ppoll(0, 0, 0, 0); goto loop
_AARCH64 = (
    struct.pack("<6I", 0xD2800220, 0x10000181, 0xD2800002, 0xD2800103, 0xD28010C8, 0xD4000001)
    + struct.pack("<7I", 0xD2800000, 0xD2800001, 0xD2800002, 0xD2800003, 0xD2800928, 0xD4000001, 0x17FFFFFA)
    + _IGNORE
)


def program(architecture: str) -> bytes:
    """Return the executable. Raises UnsupportedError for other architectures."""
    return executable(architecture, {"x86_64": _X86_64, "aarch64": _AARCH64})


def archive(architecture: str) -> bytes:
    """Return the image's file system, as `docker import` takes it; the same every time."""
    content = program(architecture)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        entry = tarfile.TarInfo("pause")
        entry.size, entry.mode = len(content), 0o755
        tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def digest(architecture: str) -> str:
    """Return a digest that distinguishes this image from those of earlier versions."""
    return hashlib.sha256(program(architecture)).hexdigest()[:16]


def changes(architecture: str) -> list[str]:
    """Return the image's settings, as `docker import --change` takes them."""
    return ['ENTRYPOINT ["/pause"]', f"LABEL {DIGEST_LABEL}={digest(architecture)}"]
