"""Provides the wheel of the h9s that runs, however it was installed, and without a download."""

from __future__ import annotations

import hashlib
from base64 import urlsafe_b64encode
from collections.abc import Iterator, Mapping
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

import h9s
from h9s import git_commit, manual_files
from h9s.errors import UsageError
from h9s.machine.launchers import kept_wheel, own_version

_WHEEL = b"Wheel-Version: 1.0\nGenerator: h9s\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def own_wheel(scratch: Path) -> Path:
    """Return the wheel that `scripts/install` has kept. After another kind of installation, such as with pipx
    or in a checkout, pack the installed files into a wheel in `scratch`. The same files always give a wheel
    with the same digest. Raises UsageError if h9s is not installed."""
    if folder := own_version():
        return kept_wheel(folder)
    try:
        installed = distribution("h9s")
    except PackageNotFoundError:
        raise UsageError("h9s runs from a source tree here: install it first") from None
    information = f"h9s-{installed.version}.dist-info"
    files = dict(_package_files(Path(h9s.__file__).parent))
    files |= {f"{information}/{name}": content for name, content in _metadata(installed)}
    files[f"{information}/RECORD"] = _record(files) + f"{information}/RECORD,,\n".encode()
    path = scratch / f"h9s-{installed.version}-py3-none-any.whl"
    with ZipFile(path, "w", ZIP_DEFLATED) as wheel:
        for name, content in files.items():
            wheel.writestr(name, content)
    return path


def _package_files(package: Path) -> Iterator[tuple[str, bytes]]:
    for path in sorted(package.rglob("*")):
        inside = path.relative_to(package)
        if path.is_file() and not any(part == "__pycache__" or part.startswith(".") for part in inside.parts):
            yield f"h9s/{inside}", path.read_bytes()
    for name, path in manual_files.files_of(package).items():
        yield f"h9s/{name}", path.read_bytes()
    yield f"h9s/{git_commit.RECORD}", str(git_commit.commit_of(package)).encode()


def _metadata(installed: Distribution) -> Iterator[tuple[str, bytes]]:
    yield "WHEEL", _WHEEL
    # In a checkout, the metadata may be found in h9s.egg-info, where the file has an older name.
    yield "METADATA", (installed.read_text("METADATA") or installed.read_text("PKG-INFO") or "").encode()
    for name in ("entry_points.txt", "licenses/LICENSE"):
        if (text := installed.read_text(name)) is not None:
            yield name, text.encode()


def _record(files: Mapping[str, bytes]) -> bytes:
    """Return the lines of RECORD for these files, as the wheel format defines them."""
    lines = []
    for name, content in files.items():
        digest = urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        lines.append(f"{name},sha256={digest},{len(content)}\n")
    return "".join(lines).encode()
