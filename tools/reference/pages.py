"""Which pages there are, and what they should have."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

from tools.reference import commands, compose, events, fields, glossary, limits, metrics, settings
from tools.reference.access import entries, page
from tools.reference.sources import ROOT

_NOTICE = "<!-- scripts/reference writes this page: do not edit it -->\n"

PAGES: Mapping[str, Callable[[], str]] = {
    "commands": commands.page,
    "settings": settings.page,
    "metrics": metrics.page,
    "fields": fields.page,
    "events": events.page,
    "limits": limits.page,
    "compose": compose.page,
    "glossary": glossary.page,
    "access": lambda: page.render(asyncio.run(entries.all_entries())),
}


def path_of(name: str) -> Path:
    """The file of one of `PAGES`."""
    return ROOT / "docs" / "reference" / f"{name}.md"


def wanted_text(name: str) -> str:
    """What the code says now."""
    return _NOTICE + PAGES[name]()
