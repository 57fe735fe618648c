"""Serves the web page's files, with the headers that confine what a browser lets them do.

The page uses strings only as text nodes and attribute values. The Content Security Policy forbids inline
scripts and other origins and, by Trusted Types, every way to parse a string as HTML.
"""

from __future__ import annotations

import asyncio
import gzip
import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from aiohttp import web

from h9s.gateway.negotiation import accepts_gzip
from h9s.gateway.status import StatusError, unknown_path
from h9s.gateway.web import vendor

STATIC = Path(__file__).with_name("static")

MEDIA_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".json": "application/json",
    ".mjs": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
_POLICY = (
    "default-src 'none'",
    "script-src 'self'",
    "connect-src 'self'",
    "img-src 'self' data:",
    "style-src 'self'",
    "frame-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
)
#: The terminal's frame has its own policy. The emulator is third-party code, and needs inline styles. The
#: sandbox gives its document no origin, so it cannot read the session's token.
_TERMINAL = "terminal/frame.html"
_TERMINAL_POLICY = (
    "sandbox allow-scripts",
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",
    "base-uri 'none'",
    "frame-ancestors 'self'",
)
_HEADERS = {
    # A browser asks each time, so that it never mixes the modules of two versions after an upgrade.
    "Cache-Control": "no-cache",
    "Content-Security-Policy": "; ".join(_POLICY),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "Vary": "Accept-Encoding",
    "X-Content-Type-Options": "nosniff",
}
#: No part begins with a dot, and nothing is percent-encoded, so a name cannot leave the directory.
_NAME = re.compile(r"(\w[-.\w]{0,99}/){0,8}\w[-.\w]{0,99}", re.ASCII)


@dataclass(frozen=True)
class _File:
    """One file of the page, as it is kept in memory."""

    path: Path
    #: Differs once the file on the disk has changed.
    version: tuple[int, ...]
    content: bytes
    compressed: bytes
    #: Made from the content, so it is the same on all gateways.
    digest: str


class Files:
    """Keeps the files of `root` and of `vendor.FILES` in memory, and reads again those that change.
    Only files with an ending in `media_types` are served."""

    def __init__(self, root: Path = STATIC, media_types: Mapping[str, str] = MEDIA_TYPES) -> None:
        self._root, self._media_types = root, media_types
        self._loaded: dict[str, _File] = {}

    async def serve(self, http: web.BaseRequest, name: str) -> web.Response:
        """Answer with the file at the relative path `name`. Raises StatusError."""
        media_type = self._media_types.get(PurePosixPath(name).suffix)
        if media_type is None or not _NAME.fullmatch(name):
            raise unknown_path()
        if http.method not in ("GET", "HEAD"):
            raise StatusError(405, "MethodNotAllowed", f"{http.path} can only be read", {})
        try:
            file = self._loaded[name] = await asyncio.to_thread(self._load, name)
        except (FileNotFoundError, IsADirectoryError, NotADirectoryError):
            raise unknown_path() from None
        # The ETag is weak (`W/`), because the plain and the compressed content share it.
        headers = {**_HEADERS, "ETag": f'W/"{file.digest}"'}
        if name == _TERMINAL:
            headers["Content-Security-Policy"] = "; ".join(_TERMINAL_POLICY)
        if any(tag.value in (file.digest, "*") for tag in http.if_none_match or ()):
            return web.Response(status=304, headers=headers)
        headers["Content-Type"] = media_type
        if accepts_gzip(http.headers.get("Accept-Encoding", "")):
            return web.Response(body=file.compressed, headers={**headers, "Content-Encoding": "gzip"})
        return web.Response(body=file.content, headers=headers)

    def _load(self, name: str) -> _File:
        if known := self._loaded.get(name):
            path = known.path
        else:
            path = vendor.locate(name) if name in vendor.FILES else self._root / name
        status = path.stat()
        version = (status.st_ino, status.st_ctime_ns, status.st_size)
        if known and known.version == version:
            return known
        content = self._content(name, path)
        digest = hashlib.sha256(content).hexdigest()[:32]
        return _File(path, version, content, gzip.compress(content, 6, mtime=0), digest)

    def _content(self, name: str, path: Path) -> bytes:  # noqa: ARG002 - the manual needs the name
        """Return what is served for a file. This runs in a thread."""
        return path.read_bytes()
