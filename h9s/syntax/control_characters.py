"""Makes text from elsewhere safe to show."""

from __future__ import annotations

import re

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def printable(text: str) -> str:
    """Return the text with its control characters escaped, so that a terminal does not obey them. Newlines
    and tabs are kept."""
    return _CONTROL.sub(lambda found: f"\\x{ord(found[0]):02x}", text)
