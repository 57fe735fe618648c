"""Tells systemd's journal how grave a line on standard error is, so that `journalctl -p` can select it."""

from __future__ import annotations

import logging
import os

#: Syslog's numbers, see sd-daemon(3).
_PRIORITIES = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.DEBUG: 7}


def with_priority(text: str, level: int) -> str:
    """Return the text with a prefix for this level of `logging` on each line, if standard error is the
    journal. The journal removes the prefix, and takes lines without one for information."""
    if level not in _PRIORITIES or not _writes_to_journal():
        return text
    return "\n".join(f"<{_PRIORITIES[level]}>{line}" for line in text.split("\n"))


def _writes_to_journal() -> bool:
    # The variable alone proves nothing: programs whose output goes elsewhere inherit it too. So the device
    # and inode in it are compared with those of standard error, see systemd.exec(5).
    if not (stream := os.environ.get("JOURNAL_STREAM")):
        return False
    found = os.fstat(2)
    return stream == f"{found.st_dev}:{found.st_ino}"
