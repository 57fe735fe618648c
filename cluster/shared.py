"""Where large files are that the repository does not have. Everything works without them, with less or
more slowly."""

from __future__ import annotations

import os
from pathlib import Path


def shared_folder() -> Path:
    """Return the folder `shared` beside the checkout, or the one that H9S_SHARED names. It may be absent."""
    return Path(os.environ.get("H9S_SHARED", Path(__file__).resolve().parents[2] / "shared"))
