"""Users write certificates and requests, and no reader of them may end its process for a damaged one."""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Iterator
from contextlib import suppress

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from h9s import pki
from h9s._pb.config_pb2 import Secret
from h9s.api.ingress.acme import ISSUED_ANNOTATION, TLS_TYPE, certificate_digest
from h9s.errors import InvalidError
from h9s.ingress.acme.tls_secrets import stored_in
from h9s.ingress.certificates import names_of
from h9s.monitoring.certificates import CertificateInfo

# For serial numbers and names that later versions of the library will refuse.
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

KEY = ec.generate_private_key(ec.SECP256R1())
KEY_PEM = KEY.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)
SUBJECT = x509.Name.from_rfc4514_string("CN=a,O=b")
EXTENSIONS = (
    x509.SubjectAlternativeName([x509.DNSName("a.example"), x509.DirectoryName(SUBJECT)]),
    x509.IssuerAlternativeName([x509.DNSName("b.example")]),
    x509.TLSFeature([x509.TLSFeatureType.status_request]),
)


def damaged(builder) -> Iterator[str]:
    """As PEM. The bytes give other versions, types of strings and names, and an extension twice."""
    for extension in EXTENSIONS:
        builder = builder.add_extension(extension, critical=False)
    der = builder.sign(KEY, hashes.SHA256()).public_bytes(serialization.Encoding.DER)
    yield ssl.DER_cert_to_PEM_cert(der.replace(b"20500101", b"00000101"))
    for at in range(len(der)):
        for byte in b"\x03\x07\x11\xa3":
            yield ssl.DER_cert_to_PEM_cert(der[:at] + bytes([byte]) + der[at + 1 :])


def test_a_damaged_certificate_is_read_or_refused():
    begin, end = (datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for year in (2020, 2050))
    names = set()
    for text in damaged(x509.CertificateBuilder(SUBJECT, SUBJECT, KEY.public_key(), 1, begin, end)):
        pem = text.encode()
        names |= {tuple(pki.dns_names_of(pem)), names_of(pem)}
        for read in (CertificateInfo.of, pki.Identity.of_certificate):
            with suppress(InvalidError):
                read(pem)
        stored_in(issued_secret(pem))
    assert {(), ("a.example",)} <= names


def issued_secret(pem: bytes) -> Secret:
    secret = Secret(type=TLS_TYPE, data={"tls.crt": pem, "tls.key": KEY_PEM})
    secret.metadata.annotations[ISSUED_ANNOTATION] = certificate_digest(pem)
    return secret


def test_a_damaged_request_is_refused():
    causes = set()
    for text in damaged(x509.CertificateSigningRequestBuilder(SUBJECT)):
        try:
            pki.read_csr(text.replace("CERTIFICATE", "CERTIFICATE REQUEST").encode())
        except InvalidError as error:
            causes.add(type(error.__cause__))
    assert {x509.InvalidVersion, x509.DuplicateExtension} <= causes
