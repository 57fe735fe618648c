"""Says what becomes of the cluster's work when the user stops waiting for it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from h9s.cli.errors import print_warning


@contextmanager
def if_interrupted(consequence: str) -> Iterator[None]:
    """Print the consequence if the user presses Ctrl-C during the block."""
    try:
        yield
    except (asyncio.CancelledError, KeyboardInterrupt):
        print_warning(f"interrupted; {consequence}")
        raise
