"""Finds, reads and changes the user's kubeconfig files, by kubectl's rules."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from h9s.errors import InvalidError, UsageError
from h9s.files.durable import replacing
from h9s.machine_parts.kubeconfigs.text import Document, KubeconfigText

_LARGEST_BYTES = 16 << 20
#: These attempts take three seconds in all. That is ample, since kubectl holds the lock for milliseconds.
_LOCK_ATTEMPTS = 100
_LOCK_PAUSE_SECONDS = 0.03


def user_files() -> list[Path]:
    """Return the files that kubectl reads: those in $KUBECONFIG, else ~/.kube/config."""
    named = [name for name in os.environ.get("KUBECONFIG", "").split(os.pathsep) if name]
    return [Path(os.path.expanduser(name)).absolute() for name in named or ["~/.kube/config"]]


def file_for_new_entries(paths: list[Path]) -> Path:
    """Return the first file that exists, else the last one."""
    return next(filter(os.path.exists, paths), paths[-1])


def read(path: Path) -> KubeconfigText:
    """Read a file; a missing one is empty. Raises UsageError."""
    with _explained(path):
        if not path.exists():
            return KubeconfigText(b"")
        if not path.is_file():
            raise InvalidError("it is not a regular file")
        if path.stat().st_size > _LARGEST_BYTES:
            raise InvalidError(f"it is larger than {_LARGEST_BYTES >> 20} MiB")
        return KubeconfigText(path.read_bytes())


@contextmanager
def editing(path: Path) -> Iterator[Document]:
    """Lock a file and yield its document; save it in one step if its top-level fields were changed.

    A symlink is followed, and the file keeps its mode and owner. A document without fields removes the file.
    Raises UsageError, and then the file is as before.
    """
    # Check that the file can be read before anything is created beside it.
    read(path)
    with _explained(path), _locked(path):
        text = read(path)
        document = dict(text.document)
        yield document
        if document == text.document:
            return
        if document:
            _replace(Path(os.path.realpath(path)), text.with_document(document))
        else:
            path.unlink()


@contextmanager
def _explained(path: Path) -> Iterator[None]:
    try:
        yield
    except InvalidError as error:
        raise UsageError(f"cannot use {path}: {error.message}") from error
    except OSError as error:
        raise UsageError(f"cannot use {path}: {error.strerror}") from error


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Hold the lock that kubectl uses too: a file NAME.lock, which exists while somebody changes the
    kubeconfig. Raises InvalidError if it stays locked."""
    lock = path.with_name(f"{path.name}.lock")
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    for _ in range(_LOCK_ATTEMPTS):
        try:
            lock.touch(exist_ok=False)
            break
        except FileExistsError:
            time.sleep(_LOCK_PAUSE_SECONDS)
    else:
        raise InvalidError(f"it is locked; if no program is changing it, remove {lock}")
    try:
        yield
    finally:
        lock.unlink(missing_ok=True)


def _replace(path: Path, content: bytes) -> None:
    before = path.stat() if path.exists() else None
    if before is not None and not (before.st_mode & stat.S_IWUSR and os.access(path, os.W_OK)):
        raise InvalidError("it is read-only")
    with replacing(path, sync="content", is_shared=True) as file:
        if before is not None:
            os.fchmod(file.fileno(), stat.S_IMODE(before.st_mode))
            if os.geteuid() == 0:
                os.fchown(file.fileno(), before.st_uid, before.st_gid)
        file.write(content)
