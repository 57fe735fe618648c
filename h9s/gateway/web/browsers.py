"""Recognizes browsers, and the name that a client asks for, by their TLS handshake. Pure.

A wrong guess gives nobody more rights: it only decides whether a client is asked for a certificate, and which
one it is shown.
"""

from __future__ import annotations

from collections.abc import Iterator

#: TLS extensions that browsers send, but no client library does: both numbers of Chromium's
#: application_settings, and Firefox's delegated_credential.
_BROWSER_EXTENSIONS = frozenset({17513, 17613, 34})
#: For a WebSocket, Chromium sends none of these, and gives up if it is asked for a certificate. It is known
#: by a reserved number (GREASE, RFC 8701), session_ticket, and Brotli in compress_certificate. Apple's TLS
#: library, which programs use too, may differ only in the last: it offers zlib.
_SESSION_TICKET = 35
_COMPRESS_CERTIFICATE = 27
_BROTLI = b"\0\2"
_SERVER_NAME = 0
_GREASE = frozenset(range(0x0A0A, 0x10000, 0x1010))
#: The headers of record and handshake, the version and the random bytes.
_FIXED_BYTES = 5 + 4 + 2 + 32


def is_browser(client_hello: bytes) -> bool:
    """Return whether a TLS connection that begins with these bytes comes from Chromium or Firefox."""
    sent = dict(_extensions(client_hello))
    if sent.keys() & _BROWSER_EXTENSIONS:
        return True
    offers_brotli = _BROTLI in sent.get(_COMPRESS_CERTIFICATE, b"")
    return offers_brotli and _SESSION_TICKET in sent and not _GREASE.isdisjoint(sent)


def server_name(client_hello: bytes) -> str:
    """Return the name that the client asks for (RFC 6066), or ""."""
    # Five bytes precede the name: the length of the list, and the type and length of its only entry.
    return dict(_extensions(client_hello)).get(_SERVER_NAME, b"")[5:].decode(errors="replace").lower()


def _extensions(hello: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and content of each extension, as far as the ClientHello has arrived (RFC 8446,
    4.1.2)."""
    offset = _FIXED_BYTES
    # Skip the session id, the cipher suites and the compression methods. Each begins with its length.
    for length_bytes in (1, 2, 1):
        offset += length_bytes + int.from_bytes(hello[offset : offset + length_bytes])
    end = min(len(hello), offset + 2 + int.from_bytes(hello[offset : offset + 2]))
    offset += 2
    while offset + 4 <= end:
        start = offset + 4
        size = int.from_bytes(hello[offset + 2 : offset + 4])
        yield int.from_bytes(hello[offset : offset + 2]), hello[start : start + size]
        offset = start + size
