"""The time zones of the IANA's database, by name."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import tzinfo

_ZONE_NAME = re.compile(r"(?:[A-Za-z][A-Za-z_]{0,30}/){0,3}[A-Za-z][A-Za-z0-9_+-]{0,30}")


def find_zone(name: str) -> tzinfo | None:
    """Return the zone of a name such as `Europe/Berlin`; None if there is none."""
    from zoneinfo import ZoneInfo

    # ZoneInfo takes other names for modules of the package tzdata, and tries to import them.
    if _ZONE_NAME.fullmatch(name):
        with suppress(KeyError, ValueError, OSError):
            return ZoneInfo(name)
    return None
