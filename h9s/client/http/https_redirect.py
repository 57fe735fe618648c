"""Sends a browser to https:// that has opened the web page with http://. Pure."""

from __future__ import annotations

import re

from h9s.api.access.sessions import page_url

_PAGE_REQUEST = re.compile(rb"GET /(ui/?)? HTTP/1\.1\r\n")
_WANTS_HTML = re.compile(rb"\r\nAccept: text/html", re.IGNORECASE)
_HOST = re.compile(rb"\r\nHost: ((?:[-.\w]{1,253}|\[[0-9a-f:.]{2,45}\]):[0-9]{1,5})\r\n", re.IGNORECASE)


def redirect_to_https(request: bytes) -> bytes | None:
    """Return the whole response for a browser that asks for the page without TLS; None for other requests."""
    host = _HOST.search(request)
    if not (host and _PAGE_REQUEST.match(request) and _WANTS_HTML.search(request)):
        return None
    headers = f"Location: {page_url(host[1].decode())}\r\nContent-Length: 0\r\nConnection: close\r\n"
    return f"HTTP/1.1 302 Found\r\n{headers}\r\n".encode()
