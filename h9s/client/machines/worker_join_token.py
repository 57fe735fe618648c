"""The join token that `howbectl worker join` prints. Pure.

The tokens that people choose themselves are in `join_tokens`.
"""

from __future__ import annotations

import base64
import binascii
import re
from dataclasses import dataclass

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from h9s.client.machines.join_tokens import WITH_CA_PREFIX
from h9s.errors import UsageError
from h9s.pki import UNREADABLE

_TOKEN_PART = re.compile(r"[A-Za-z0-9_-]+")


@dataclass(frozen=True)
class JoinToken:
    """The token for `howbelet --join`: a secret, and the CA certificate that the apiserver must have.

    Its text is `h9s1.<id>.<secret>.<CA certificate, DER, base64url>`.
    """

    id: str
    secret: str
    ca: bytes

    def format(self) -> str:
        """Return the token as text. `ca` is PEM in this object and DER in the text."""
        certificate = x509.load_pem_x509_certificate(self.ca)
        der = certificate.public_bytes(serialization.Encoding.DER)
        return WITH_CA_PREFIX + ".".join((self.id, self.secret, _to_base64url(der)))

    @classmethod
    def parse(cls, text: str) -> JoinToken:
        """Parse the text. Raises UsageError; its message does not contain the secret."""
        parts = text.strip().split(".")
        if len(parts) != 4 or f"{parts[0]}." != WITH_CA_PREFIX:
            raise UsageError("a join token has the form h9s1.ID.SECRET.CERTIFICATE; copy it whole")
        _, token_id, secret, encoded = parts
        if not _TOKEN_PART.fullmatch(token_id) or not _TOKEN_PART.fullmatch(secret):
            raise UsageError("the join token's id or secret is damaged; copy it whole")
        try:
            certificate = x509.load_der_x509_certificate(_from_base64url(encoded))
        except UNREADABLE as error:
            raise UsageError("the join token's certificate is damaged; copy it whole") from error
        return cls(id=token_id, secret=secret, ca=certificate.public_bytes(serialization.Encoding.PEM))


def _to_base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


def _from_base64url(text: str) -> bytes:
    padded = text + "=" * (-len(text) % 4)
    try:
        return base64.b64decode(padded, altchars=b"-_", validate=True)
    except binascii.Error as error:
        raise ValueError(str(error)) from error
