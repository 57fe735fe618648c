"""Packs h9s into a tar archive that installs it on a machine.

The archive has one folder, with the wheel of h9s and a script. That of `h9s bundle` also has the wheels of
all libraries, and its script uses no package index.
"""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable, Sequence
from pathlib import Path

from h9s.errors import UsageError, usage_error_from_os
from h9s.machine.installation import Pip, Wheel
from h9s.machine.libraries import for_python

FOLDER = "h9s-bundle"
INSTALLER = "install"
ARCHITECTURES = ("x86_64", "aarch64")
#: The versions of glibc that wheels may need, up to that of Debian 12. pip prefers the first.
_GLIBC_MINORS = range(17, 37)
_SCRIPT = """\
#!/bin/sh
# Installs h9s for all users of this machine. Run it as root. $PYTHON chooses another interpreter.
cd "$(dirname "$0")" || exit
PYTHONPATH=$PWD/{wheel} {variables}exec "${{PYTHON:-python3}}" -P -m h9s.machine.installation {options}
"""


def download_libraries(
    wheel: Wheel, folder: Path, pip: Pip, *, minors: Iterable[int], architectures: Sequence[str]
) -> None:
    """Fill a folder with the wheels of all libraries, for these versions of Python 3 on these architectures.
    Each download is checked against its hash. Raises InstallationError."""
    libraries = wheel.libraries
    assert libraries is not None, "this version has the files"
    pip.build_sources(libraries, folder)
    # With this, a checkout can be installed from the same folder.
    pip.download(libraries.build, folder)
    for minor in minors:
        for architecture in architectures:
            platforms = ["manylinux2014", *(f"manylinux_2_{each}" for each in _GLIBC_MINORS)]
            options = [f"--platform={each}_{architecture}" for each in platforms]
            pip.download(for_python(libraries.wheels, minor), folder, f"--python-version=3.{minor}", *options)


def pack(wheel: Path, libraries: Sequence[Path] = ()) -> bytes:
    """Return the archive with these wheels."""
    variables, options = ("PIP_NO_INDEX=1 ", "--find-links .") if libraries else ("", "")
    script = _SCRIPT.format(wheel=wheel.name, variables=variables, options=options)
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        _add(archive, INSTALLER, script.encode(), mode=0o755)
        for path in (wheel, *libraries):
            _add(archive, path.name, path.read_bytes(), mode=0o644)
    return content.getvalue()


def _add(archive: tarfile.TarFile, name: str, content: bytes, *, mode: int) -> None:
    entry = tarfile.TarInfo(f"{FOLDER}/{name}")
    entry.size, entry.mode = len(content), mode
    archive.addfile(entry, io.BytesIO(content))


def read(path: Path, wheel: Wheel) -> bytes:
    """Return the content of an archive of `h9s bundle`. Raises UsageError unless it has this same wheel."""
    again = "create it with `h9s bundle`"
    with usage_error_from_os(f"cannot read {path}"):
        content = path.read_bytes()
    try:
        with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
            names = archive.getnames()
            packed = archive.extractfile(name) if (name := f"{FOLDER}/{wheel.path.name}") in names else None
            digest = Wheel.read(wheel.path, file=packed).digest if packed else ""
    except tarfile.TarError as error:
        raise UsageError(f"{path} is damaged, or is not an uncompressed bundle ({error}): {again}") from error
    if digest != wheel.digest:
        raise UsageError(f"{path} does not contain the h9s that this computer has: {again}")
    return content
