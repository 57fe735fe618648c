"""Checks the validity and the issuer of certificates, and exports their expiry as metrics.

Several certificate authorities can be trusted at once, as one PEM bundle, so that a CA can be rotated
without downtime. The first one signs.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from prometheus_client import Counter, Gauge

from h9s.errors import InvalidError
from h9s.monitoring.metrics import PerComponent
from h9s.pki import UNREADABLE, Credential, is_pair

#: A certificate is renewed when it is in the last third of its validity and also has less than 122 days
#: left. The first condition alone is not enough: a certificate's validity begins with that of its CA, so even
#: a new certificate of an old CA can be in its last third.
_LAST_PART = 1 / 3
_LAST_SECONDS = 122 * 86_400

ENDS = PerComponent(
    Gauge,
    "h9s_certificate_expiration_timestamp_seconds",
    "When this process's own certificate and that of the CA expire, in seconds since 1970",
    ["certificate"],
)
RENEWALS = PerComponent(
    Counter,
    "h9s_certificate_renewals_total",
    "Number of times that this process requested a renewal of its certificate, by result",
    ["result"],
)
TLS_FAILURES = PerComponent(
    Counter,
    "h9s_tls_failures_total",
    "Number of connections that failed because of a certificate, by its owner: client, server or peer",
    ["certificate_of"],
)


@dataclass(frozen=True)
class CertificateInfo:
    """One certificate. Times are seconds since 1970. Keys are identified by their key identifier in hex."""

    not_before: float
    not_after: float
    key_id: str
    #: The key that signed the certificate; for a CA its own key.
    authority_key_id: str

    @classmethod
    def of(cls, certificate_pem: bytes) -> CertificateInfo:
        """Read the first certificate in a PEM text. Raises InvalidError."""
        try:
            return cls._of(_parse(certificate_pem)[0])
        except UNREADABLE as error:
            raise InvalidError(f"the certificate cannot be read: {error}") from error

    @classmethod
    def _of(cls, certificate: x509.Certificate) -> CertificateInfo:
        own = x509.SubjectKeyIdentifier.from_public_key(certificate.public_key()).digest.hex()
        return cls(
            not_before=certificate.not_valid_before_utc.timestamp(),
            not_after=certificate.not_valid_after_utc.timestamp(),
            key_id=own,
            authority_key_id=_authority_key_id(certificate) or own,
        )

    def is_due(self, now: float) -> bool:
        """Return whether the certificate must be renewed."""
        return self.not_after - now < min(_LAST_PART * (self.not_after - self.not_before), _LAST_SECONDS)


def split(pem: bytes) -> list[bytes]:
    """Return the single certificates of a PEM bundle, each as PEM. Raises InvalidError."""
    return [certificate.public_bytes(serialization.Encoding.PEM) for certificate in _parse(pem)]


def merge(bundles: Iterable[bytes]) -> bytes:
    """Return all certificates of several PEM bundles as one, in order and without duplicates."""
    return b"".join(dict.fromkeys(one for pem in bundles for one in split(pem)))


def infos(pem: bytes) -> list[CertificateInfo]:
    """Read all certificates in a PEM bundle. Raises InvalidError."""
    return [CertificateInfo.of(one) for one in split(pem)]


def lasting_problem_of(credential: Credential, authorities_pem: bytes) -> str:
    """Return why peers that trust these CAs reject this certificate and key, whatever the time is, or ""."""
    try:
        if not is_pair(credential.certificate, credential.key):
            return "its private key belongs to another certificate"
        CertificateInfo.of(credential.certificate)
        if not is_signed_by(credential.certificate, split(authorities_pem)):
            return "it is not signed by a trusted certificate authority"
    except InvalidError as error:
        return error.message
    return ""


def problem_of(credential: Credential, authorities_pem: bytes, *, now: float) -> str:
    """Return why peers that trust these CAs reject this certificate and key; "" if they accept it."""
    if problem := lasting_problem_of(credential, authorities_pem):
        return problem
    info = CertificateInfo.of(credential.certificate)
    if now >= info.not_after:
        return f"it ended on {date_of(info.not_after)}"
    if now < info.not_before:
        return f"it is not valid before {date_of(info.not_before)}: is this machine's clock correct?"
    return ""


def has_ended(certificate_pem: bytes, *, now: float) -> bool:
    """Return whether the certificate's validity is over. That is false for one that cannot be read."""
    try:
        return now >= CertificateInfo.of(certificate_pem).not_after
    except InvalidError:
        return False


def is_signed_by(certificate_pem: bytes, authorities: Sequence[bytes]) -> bool:
    """Return whether one of these CAs (PEM) has signed the certificate."""
    certificate = _parse(certificate_pem)[0]
    for authority in authorities:
        try:
            certificate.verify_directly_issued_by(_parse(authority)[0])
        except (ValueError, TypeError, InvalidSignature):
            continue
        return True
    return False


def date_of(moment: float) -> str:
    """Format a time for messages, in UTC."""
    return datetime.datetime.fromtimestamp(moment, tz=datetime.UTC).strftime("%Y-%m-%d %H:%M UTC")


def publish_expiry(certificate_pem: bytes, authorities_pem: bytes) -> None:
    """Set the metrics for the expiry of this process's certificate and of the first CA to expire."""
    ENDS.labels("own").set(CertificateInfo.of(certificate_pem).not_after)
    ENDS.labels("authority").set(min(info.not_after for info in infos(authorities_pem)))


def _parse(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except (ValueError, x509.InvalidVersion) as error:
        raise InvalidError(f"not a certificate in PEM: {error}") from error


def _authority_key_id(certificate: x509.Certificate) -> str:
    try:
        found = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except x509.ExtensionNotFound:
        return ""
    return (found.value.key_identifier or b"").hex()
