"""The released versions of h9s, from the project's history."""

from __future__ import annotations

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import pytest

from cluster.releases import unpack
from h9s.errors import UsageError
from tests.kubernetes.tools import cached


class Release(NamedTuple):
    """A commit that was released, with the version that it reports and its feature level."""

    commit: str
    version: str
    feature_level: int


#: The newest first. `tests/unit/test_releases.py` compares them with the changelog and the history.
RELEASES = (
    Release("4b34227b", "0.4.0", 15),
    Release("aa39fdc8", "0.3.0", 12),
    Release("9821862a", "0.2.0", 7),
    Release("fa971c2", "0.2.0", 2),
    Release("b0d66e36", "0.1.0", 1),
)
#: The "previous version" of all guarantees.
LAST_RELEASE = RELEASES[0]
#: The feature level of the first release that runs without the library immutables.
_WITHOUT_IMMUTABLES = 7
_CONSTRAINTS = Path(__file__).parents[1] / "h9s/constraints.txt"


def release_of(version: str) -> Release:
    """Return the newest release with this version."""
    return next(each for each in RELEASES if each.version == version)


def unpack_release(commit: str, folder: Path) -> None:
    """Write what a wheel of this release is built from. Without the history, skip the test; in CI, fail."""
    try:
        unpack(commit, folder)
    except UsageError as error:
        give_up = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        give_up(error.message)


def reported_version(release: Release) -> str:
    """Return the version that `python_of` reports. A checkout keeps the number of the last release until the
    next one, so the number alone would not tell them apart."""
    return f"{release.version}+{release.commit}"


def python_of(release: Release) -> tuple[str, ...]:
    """Return the command for a Python that imports this release, with the libraries that are installed."""

    def fill(_: Path, folder: Path) -> None:
        unpack_release(release.commit, folder)
        version = reported_version(release)
        metadata = folder / f"h9s-{version}.dist-info" / "METADATA"
        metadata.parent.mkdir()
        metadata.write_text(f"Metadata-Version: 2.1\nName: h9s\nVersion: {version}\n")

    # It is kept between runs, so that its modules are compiled only once.
    folders = [cached(f"h9s-{release.commit}", fill)]
    if release.feature_level < _WITHOUT_IMMUTABLES and find_spec("immutables") is None:
        folders.append(cached(f"immutables-{sys.implementation.cache_tag}", _build_immutables))
    return ("env", f"PYTHONPATH={os.pathsep.join(map(str, folders))}", "PYTHONSAFEPATH=1", sys.executable)


def _build_immutables(_: Path, folder: Path) -> None:
    """The library has no wheel for Python 3.14, so this needs a C compiler."""
    options = ["--quiet", "--no-deps", f"--constraint={_CONSTRAINTS}", f"--target={folder}"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, "immutables"], check=True)
