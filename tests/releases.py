"""The released versions of h9s, from the project's history."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.releases import unpack
from h9s.errors import UsageError

#: Their commits, the newest first.
RELEASES = ("aa39fdc8", "9821862a", "fa971c2")


def unpack_release(commit: str, folder: Path) -> None:
    """Write what a wheel of this release is built from. Without the history, skip the test; in CI, fail."""
    try:
        unpack(commit, folder)
    except UsageError as error:
        give_up = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        give_up(error.message)
