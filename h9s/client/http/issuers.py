"""Checks whether an authority has issued a server's certificate. Pure.

This is for certificates that OpenSSL wrongly takes for self-signed. See `TlsClient.connect`.
"""

from __future__ import annotations

from datetime import datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID

from h9s.pki import UNREADABLE


def has_issued(authority: bytes, certificate: bytes, *, now: datetime) -> bool:
    """Return whether the authority has signed the certificate, and may vouch for any server now.

    Both are in DER.
    """
    try:
        issuer, issued = map(x509.load_der_x509_certificate, (authority, certificate))
        issued.verify_directly_issued_by(issuer)
        return (
            not isinstance(issued.signature_hash_algorithm, hashes.MD5 | hashes.SHA1)
            and issuer.not_valid_before_utc <= now <= issuer.not_valid_after_utc
            and not any(map(_restricts, issuer.extensions))
        )
    except (*UNREADABLE, InvalidSignature):
        return False


def _restricts(extension: x509.Extension[x509.ExtensionType]) -> bool:
    """Return whether an extension of an authority may limit the servers that it can vouch for."""
    match extension.value:
        case x509.ExtendedKeyUsage() as usages:
            return ExtendedKeyUsageOID.SERVER_AUTH not in usages
        case x509.NameConstraints():
            return True
        case x509.UnrecognizedExtension():
            return extension.critical
    return False
