"""Serves documents that stay the same while the gateway runs: choice of the media type, ETags, gzip."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from aiohttp import web
from isal import isal_zlib

from h9s.gateway.negotiation import JSON, accepts_gzip, ranked
from h9s.gateway.status import StatusError

#: Adding 16 to the window size makes zlib use the gzip format.
_GZIP = 16 + isal_zlib.MAX_WBITS


class StaticBody:
    """The body of a response. It is kept compressed, which is how most clients ask for it."""

    def __init__(self, body: bytes, content_type: str = JSON) -> None:
        self.hash = hashlib.sha256(body).hexdigest().upper()
        self._compressed = isal_zlib.compress(body, wbits=_GZIP)
        self._content_type = content_type

    def response(self, http: web.BaseRequest, *, immutable: bool = False) -> web.Response:
        """Return the body, or 304 if the client has it. With `immutable`, the client need not ask for this
        URL again."""
        headers = {
            "ETag": f'"{self.hash}"',
            "Vary": "Accept, Accept-Encoding",
            "Cache-Control": "private, immutable, max-age=31536000" if immutable else "no-cache, private",
        }
        if any(tag.value in (self.hash, "*") for tag in http.if_none_match or ()):
            return web.Response(status=304, headers=headers)
        headers["Content-Type"] = self._content_type
        if accepts_gzip(http.headers.get("Accept-Encoding", "")):
            return web.Response(body=self._compressed, headers={**headers, "Content-Encoding": "gzip"})
        return web.Response(body=isal_zlib.decompress(self._compressed, _GZIP), headers=headers)


def choose_media_type(http: web.BaseRequest, offered: Sequence[str]) -> str:
    """Return the offered media type that the client likes best. Raises StatusError if it takes none of them,
    or if the request is not one that reads."""
    if http.method not in ("GET", "HEAD"):
        raise StatusError(
            405, "MethodNotAllowed", f"{http.method} is not allowed: {http.path} can only be read"
        )
    for name, parameters in ranked(",".join(http.headers.getall("Accept", ())) or "*/*"):
        wanted = JSON if name in ("*/*", "application/*") else name
        wanted += "".join(f";{key}={parameters[key]}" for key in ("g", "v", "as") if key in parameters)
        if wanted in offered:
            return wanted
    raise StatusError(406, "NotAcceptable", f"{http.path} is served as {', '.join(offered)}")
