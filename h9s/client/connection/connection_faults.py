"""Classifies what gRPC and TLS libraries say about a connection that has failed. Pure.

These libraries have no error codes for such causes. So only this module reads their message texts, and other
code looks at the `fault` of the error.
"""

from __future__ import annotations

from h9s.api.details import Fault

#: The first entry that matches decides. gRPC names the dates of a certificate together with
#: CERTIFICATE_VERIFY_FAILED, and it may close the socket after any other cause.
_SIGNS = {
    Fault.CERTIFICATE_EXPIRED: ("certificate has expired",),
    Fault.CERTIFICATE_NOT_YET_VALID: ("certificate is not yet valid",),
    Fault.OTHER_AUTHORITY: ("CERTIFICATE_VERIFY_FAILED",),
    Fault.OTHER_SERVER_NAME: ("Hostname Verification Check failed",),
    Fault.OTHER_PROTOCOL: ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "missing selected ALPN property"),
    Fault.HANDSHAKE_TOO_SLOW: ("Endpoint closing", "Handshake timed out", "before receiving SETTINGS frame"),
    Fault.CONNECTION_REFUSED: ("Connection refused",),
    Fault.CONNECTION_CLOSED: ("Socket closed",),
    Fault.HANDSHAKE_FAILED: ("Connection reset by peer", "Failed to create security handshaker"),
}


def classify(library_text: str) -> str:
    """Return the fault that a text of gRPC or of a TLS library describes, or "" for any other text."""
    for fault, signs in _SIGNS.items():
        if any(sign in library_text for sign in signs):
            return fault
    return ""
