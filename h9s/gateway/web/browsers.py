"""Recognizes browsers by the first bytes of a connection. Pure.

A wrong guess gives nobody more rights: it only decides which of two answers is the more helpful one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from h9s.api.sessions import page_url

#: TLS extensions that browsers send, but no client library does: both numbers of Chromium's
#: application_settings, and Firefox's delegated_credential.
_BROWSER_EXTENSIONS = frozenset({17513, 17613, 34})
#: For a WebSocket, Chromium sends none of these, and gives up if it is asked for a certificate. It is known
#: by compress_certificate and session_ticket together with a reserved number (GREASE, RFC 8701).
_CHROMIUM_EXTENSIONS = frozenset({27, 35})
_GREASE = frozenset(range(0x0A0A, 0x10000, 0x1010))
#: The headers of record and handshake, the version and the random bytes.
_FIXED_BYTES = 5 + 4 + 2 + 32
_PAGE_REQUEST = re.compile(rb"GET /(ui/?)? HTTP/1\.1\r\n")
_WANTS_HTML = re.compile(rb"\r\nAccept: text/html", re.IGNORECASE)
_HOST = re.compile(rb"\r\nHost: ((?:[-.\w]{1,253}|\[[0-9a-f:.]{2,45}\]):[0-9]{1,5})\r\n", re.IGNORECASE)


def is_browser(client_hello: bytes) -> bool:
    """Whether a TLS connection that begins with these bytes comes from Chromium or Firefox."""
    sent = set(_extensions(client_hello))
    return bool(sent & _BROWSER_EXTENSIONS or (sent & _GREASE and sent >= _CHROMIUM_EXTENSIONS))


def redirect_to_https(request: bytes) -> bytes | None:
    """The whole response for a browser that asks for the page without TLS; None for other requests."""
    host = _HOST.search(request)
    if not (host and _PAGE_REQUEST.match(request) and _WANTS_HTML.search(request)):
        return None
    headers = f"Location: {page_url(host[1].decode())}\r\nContent-Length: 0\r\nConnection: close\r\n"
    return f"HTTP/1.1 302 Found\r\n{headers}\r\n".encode()


def _extensions(hello: bytes) -> Iterator[int]:
    """The types of the extensions, as far as the ClientHello has arrived (RFC 8446, 4.1.2)."""
    offset = _FIXED_BYTES
    # Session id, cipher suites, compression methods.
    for length_bytes in (1, 2, 1):
        offset += length_bytes + int.from_bytes(hello[offset : offset + length_bytes])
    end = min(len(hello), offset + 2 + int.from_bytes(hello[offset : offset + 2]))
    offset += 2
    while offset + 4 <= end:
        yield int.from_bytes(hello[offset : offset + 2])
        offset += 4 + int.from_bytes(hello[offset + 2 : offset + 4])
