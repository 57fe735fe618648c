"""Recognizes and removes the compression around an archive, and describes what is wrong with a bad
archive."""

from __future__ import annotations

import importlib
import zlib
from collections.abc import Generator
from pathlib import Path

from h9s.api.images.loaded_images import CHUNK_BYTES
from h9s.errors import InvalidError

#: The first bytes of compressed files.
GZIP = b"\x1f\x8b"
ZSTD = b"\x28\xb5\x2f\xfd"
#: This many bytes suffice to tell the format.
HEAD_BYTES = 512
CUT_SHORT = "the archive is truncated: save or copy it again"
NO_ARCHIVE = "it is not an image archive, as docker save writes it"

#: The modules that decompress files, by the files' first bytes. They are imported when needed: some builds of
#: Python lack the last two.
_MODULES = {GZIP: "gzip", b"BZh": "bz2", b"\xfd7zXZ\x00": "lzma"}
_UTF16 = (b"\xff\xfe", b"\xfe\xff")


def damaged(cause: str) -> InvalidError:
    """Return the error for an archive whose content is wrong."""
    return InvalidError(f"the archive is damaged: {cause}")


def compression_of(head: bytes) -> str:
    """Return the module that decompresses a file with this beginning, or "" for a plain tar archive. Raises
    InvalidError if it is neither. `head` is the first `HEAD_BYTES`, or the whole file."""
    if not head:
        raise InvalidError("it is empty")
    for magic, module in _MODULES.items():
        if head.startswith(magic):
            return module
    if head.startswith(ZSTD):
        raise InvalidError("it is compressed with zstd: use `zstd -dc FILE | howbectl image load -`")
    if head.startswith(_UTF16):
        raise InvalidError("it is UTF-16 text, as PowerShell's > writes it: use `docker save -o FILE`")
    # A tar header has its magic word at this offset.
    if head[257:262] == b"ustar":
        return ""
    if len(head) < HEAD_BYTES:
        raise InvalidError(f"it has only {len(head)} bytes: it is truncated, or not an image archive")
    raise InvalidError(NO_ARCHIVE)


def decompressed(path: Path, module_name: str) -> Generator[bytes, None, None]:
    """Yield the content of a compressed file, in chunks. The call blocks. Raises InvalidError."""
    try:
        module = importlib.import_module(module_name)
    except ImportError as error:
        raise InvalidError(f"this node's Python lacks {module_name}: decompress the archive first") from error
    # gzip and bz2 raise OSError for bad data.
    problems = (OSError, zlib.error, getattr(module, "LZMAError", OSError))
    with module.open(path, "rb") as file:
        try:
            while chunk := file.read(CHUNK_BYTES):
                yield chunk
        except EOFError as error:
            raise InvalidError(CUT_SHORT) from error
        except problems as error:
            raise damaged(f"it cannot be decompressed ({error})") from error
