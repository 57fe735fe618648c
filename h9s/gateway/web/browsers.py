"""Recognizes browsers by their TLS handshake. Pure.

A wrong guess gives nobody more rights: it only decides whether a client is asked for a certificate.
"""

from __future__ import annotations

from collections.abc import Iterator

#: TLS extensions that browsers send, but no client library does: both numbers of Chromium's
#: application_settings, and Firefox's delegated_credential.
_BROWSER_EXTENSIONS = frozenset({17513, 17613, 34})
#: For a WebSocket, Chromium sends none of these, and gives up if it is asked for a certificate. It is known
#: by compress_certificate and session_ticket together with a reserved number (GREASE, RFC 8701).
_CHROMIUM_EXTENSIONS = frozenset({27, 35})
_GREASE = frozenset(range(0x0A0A, 0x10000, 0x1010))
#: The headers of record and handshake, the version and the random bytes.
_FIXED_BYTES = 5 + 4 + 2 + 32


def is_browser(client_hello: bytes) -> bool:
    """Whether a TLS connection that begins with these bytes comes from Chromium or Firefox."""
    sent = set(_extensions(client_hello))
    return bool(sent & _BROWSER_EXTENSIONS or (sent & _GREASE and sent >= _CHROMIUM_EXTENSIONS))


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
