"""Serves the manual of the installed version, below /ui/manual/.

A page's address is the path of its Markdown file, so the links between pages work as they are written.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from aiohttp import web

import h9s
from h9s import manual_files
from h9s.api.access.sessions import PAGE_PATH
from h9s.gateway.web.files import MEDIA_TYPES, Files

MANUAL_PATH = f"{PAGE_PATH}manual/"


class Manual(Files):
    """Turns each page into HTML when it is first asked for. `root` is as in `manual_files.root_of`."""

    def __init__(self, root: Path | None = None) -> None:
        self._sources = root or manual_files.root_of(Path(h9s.__file__).parent)
        super().__init__(self._sources / manual_files.PAGES, {".md": MEDIA_TYPES[".html"]})
        self._turns = asyncio.Lock()

    async def serve(self, http: web.BaseRequest, name: str) -> web.Response:
        """Answer with the page at the relative path `name`. Raises StatusError."""
        # Many requests for a long page must not all render it.
        async with self._turns:
            return await super().serve(http, name)

    def _content(self, name: str, path: Path) -> bytes:
        # Most gateways are never asked for the manual, and need not load the library.
        from h9s.gateway.web import manual_pages

        text = path.read_text(encoding="utf-8")
        contents = manual_pages.read_contents(self._sources)
        return manual_pages.page(name, text, contents, base=MANUAL_PATH).encode()
