"""Keys, signing requests, and the Secrets with issued certificates. No I/O."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Sequence
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from h9s._pb import api_pb2, config_pb2
from h9s.api.ingress.acme import HOSTS_ANNOTATION, ISSUED_ANNOTATION, TLS_TYPE, certificate_digest, is_issued
from h9s.api.ingress.routing.rules import Key
from h9s.client import operations as ops
from h9s.errors import InvalidError
from h9s.ingress.acme.authority import AuthorityError
from h9s.ingress.certificates import CERTIFICATE, KEY, BadCertificateError, bundle_of, names_of
from h9s.pki import UNREADABLE, is_pair


class Stored(NamedTuple):
    """The certificate in a Secret.

    `hosts` is empty if the Secret is missing or damaged. `is_foreign` says that h9s must leave the Secret
    alone, for example because it has not issued the certificate.
    """

    hosts: frozenset[str] = frozenset()
    not_before: float = 0.0
    not_after: float = 0.0
    is_foreign: bool = False
    #: The id by which the authority knows the certificate (RFC 9773, 4.1), or "" if it has none.
    certificate_id: str = ""


def stored_in(secret: config_pb2.Secret | None) -> Stored:
    """Return what this Secret has."""
    if secret is None:
        return Stored()
    if not is_issued(secret) or secret.metadata.HasField("deletion_timestamp"):
        return Stored(is_foreign=True)
    try:
        certificate = x509.load_pem_x509_certificate(bundle_of(secret))
    except (BadCertificateError, ValueError):
        return Stored()
    return Stored(
        frozenset(filter(None, secret.metadata.annotations.get(HOSTS_ANNOTATION, "").split(","))),
        certificate.not_valid_before_utc.timestamp(),
        certificate.not_valid_after_utc.timestamp(),
        certificate_id=certificate_id(certificate),
    )


def certificate_id(certificate: x509.Certificate) -> str:
    """Return the id of a certificate, which is made of the id of its issuer's key and its serial number.
    Return "" if it does not name that key."""
    try:
        key = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except (x509.ExtensionNotFound, *UNREADABLE):
        return ""
    if not key:
        return ""
    number = certificate.serial_number
    serial = number.to_bytes(number.bit_length() // 8 + 1, signed=True)
    return ".".join(urlsafe_b64encode(part).decode().rstrip("=") for part in (key, serial))


def new_key() -> bytes:
    """Return a private key on the curve P-256, in PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def signing_request(key: bytes, hosts: Sequence[str]) -> x509.CertificateSigningRequest:
    """Return the request for a certificate. It has no common name, which could have only 64 characters."""
    private = serialization.load_pem_private_key(key, password=None)
    assert isinstance(private, ec.EllipticCurvePrivateKey)
    names = x509.SubjectAlternativeName([x509.DNSName(host) for host in hosts])
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.add_extension(names, critical=False).sign(private, hashes.SHA256())


def checked_expiry(chain: bytes, key: bytes, hosts: Sequence[str], now: float) -> float:
    """Return when the certificate expires. Raises AuthorityError unless it is the one that was ordered."""
    try:
        expiry = x509.load_pem_x509_certificates(chain)[0].not_valid_after_utc.timestamp()
        is_ordered = is_pair(chain, key) and set(hosts) <= set(names_of(chain))
    except (ValueError, x509.InvalidVersion, InvalidError):
        raise AuthorityError("the authority's certificate cannot be read", kind="garbage") from None
    if not is_ordered:
        raise AuthorityError("the authority's certificate is for another key or other hosts", ends_order=True)
    if expiry <= now:
        raise AuthorityError(
            "the authority's certificate has expired, according to this machine's clock", ends_order=True
        )
    return expiry


def write_secret(
    name: Key, before: config_pb2.Secret | None, chain: bytes, key: bytes, hosts: Sequence[str]
) -> api_pb2.Operation:
    """Return the operation that stores a certificate. It fails unless the Secret is still as `before`."""
    secret = config_pb2.Secret(type=TLS_TYPE)
    if before is not None:
        secret.CopyFrom(before)
    secret.metadata.namespace, secret.metadata.name = name
    secret.metadata.annotations[ISSUED_ANNOTATION] = certificate_digest(chain)
    secret.metadata.annotations[HOSTS_ANNOTATION] = ",".join(hosts)
    secret.data[CERTIFICATE], secret.data[KEY] = chain, key
    return ops.create(secret) if before is None else ops.update(secret)
