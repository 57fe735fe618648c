"""Reads the files, folders and URLs that `-f` names, and standard input."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from h9s.api.manifests import text_encoding
from h9s.errors import CommandError, InvalidError

_EXTENSIONS = (".yaml", ".yml", ".json")
_STDIN = "-"
_URL_PREFIXES = ("http://", "https://")
#: For a URL, in seconds and bytes.
_DOWNLOAD_TIMEOUT = 10.0
_DOWNLOAD_LIMIT = 16 * 1024 * 1024


def read_manifest_files(named: Sequence[str], *, recursive: bool) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of every file, in order.

    `named` are the values of -f. A folder stands for the manifests in it and, if `recursive`, for those in
    its subfolders. Raises CommandError.
    """
    paths = [path for text in named for path in _split(text)]
    if paths.count(_STDIN) > 1:
        raise CommandError("standard input can be read only once")
    for path in paths:
        if path == _STDIN:
            yield "standard input", decode_text(sys.stdin.buffer.read(), "standard input")
        elif path.startswith(_URL_PREFIXES):
            yield path, decode_text(_download(path), path)
        else:
            for file in _files(Path(path), recursive=recursive):
                yield str(file), decode_text(_read(file), str(file))


def source_name(path: str) -> str:
    """Return how messages name one of the values of -f."""
    return "standard input" if path == _STDIN else path


def _split(text: str) -> list[str]:
    """Split `a.yaml,b.yaml`, unless there is a file of that name. Refuse an empty value instead of reading
    the current folder: it may come from an empty variable of a script."""
    if not text:
        raise CommandError("-f names no file")
    # Before Python 3.14, `Path.exists` raises an error for a list that is too long to be a name.
    if "," not in text or os.path.exists(text):
        return [text]
    return [part for part in text.split(",") if part]


def _files(path: Path, *, recursive: bool) -> list[Path]:
    if not path.is_dir():
        return [path]
    entries = _walk(path) if recursive else path.iterdir()
    found = sorted(file for file in entries if file.suffix in _EXTENSIONS and file.is_file())
    if not found:
        deeper = "" if recursive or not _has_subfolders(path) else "; use -R to also read its subfolders"
        raise CommandError(f"the folder {path} has no manifests ({', '.join(_EXTENSIONS)}){deeper}")
    return found


def _walk(path: Path) -> Iterator[Path]:
    """Yield all files below a folder, but none in hidden folders: `.git` and `.github` have no manifests."""
    for entry in path.rglob("*"):
        if not any(part.startswith(".") for part in entry.relative_to(path).parts[:-1]):
            yield entry


def _has_subfolders(path: Path) -> bool:
    return any(entry.is_dir() and not entry.name.startswith(".") for entry in path.iterdir())


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        raise CommandError(f"the file {file} does not exist") from None
    except OSError as error:
        raise CommandError(f"cannot read {file}: {error.strerror}") from error


def _download(address: str) -> bytes:
    # Imported here because these modules load slowly and few commands need them.
    from http.client import HTTPException
    from urllib.error import HTTPError
    from urllib.request import urlopen

    try:
        with urlopen(address, timeout=_DOWNLOAD_TIMEOUT) as response:
            data: bytes = response.read(_DOWNLOAD_LIMIT + 1)
    except (OSError, HTTPException, ValueError) as error:
        if isinstance(error, HTTPError):
            # It is also the response, and keeps the connection open.
            error.close()
        raise CommandError(f"cannot read {address}: {error}") from error
    if len(data) > _DOWNLOAD_LIMIT:
        raise CommandError(f"{address} is longer than {_DOWNLOAD_LIMIT} bytes")
    return data


def decode_text(data: bytes, source: str) -> str:
    """Decode a text file: UTF-8, or the encoding of its byte-order mark. `source` names the file in
    errors. Raises CommandError."""
    try:
        return text_encoding.decode(data, source)
    except InvalidError as error:
        raise CommandError(error.message) from error
