"""The TLS certificates of Ingresses, from Secrets to the files that HAProxy reads.

Each version of a Secret is checked once: parsing a key takes milliseconds, and HAProxy's check needs a
process.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import lru_cache

from cryptography import x509

from h9s._pb import config_pb2
from h9s.api.ingress.routing.rules import Key
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import H9sError, InvalidError
from h9s.ingress import metrics
from h9s.pki import UNREADABLE, is_pair

CERTIFICATE, KEY = "tls.crt", "tls.key"
MISSING = "there is no such secret"
#: The names that HAProxy's certificate list accepts; a certificate may have any text.
_NAME = re.compile(r"(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*")
#: How many certificates to check at a time.
_PARALLEL_CHECKS = 4


class BadCertificateError(Exception):
    """A Secret without a valid certificate and key; the message says why."""


def bundle_of(secret: config_pb2.Secret) -> bytes:
    """Return the certificates and the key in one PEM text. Raises BadCertificateError."""
    for name in (CERTIFICATE, KEY):
        if not secret.data.get(name):
            raise BadCertificateError(f"it has no {name}")
    certificate = secret.data[CERTIFICATE]
    key = secret.data[KEY]
    try:
        matches = is_pair(certificate, key)
    except InvalidError as error:
        raise BadCertificateError(f"its {CERTIFICATE} or {KEY} cannot be read") from error
    if not matches:
        raise BadCertificateError(f"its {KEY} belongs to another certificate")
    return b"\n".join([certificate.strip(), key.strip(), b""])


# Cached, because rendering each configuration needs the names of all certificates.
@lru_cache(maxsize=4096)
def names_of(bundle: bytes) -> tuple[str, ...]:
    """Return the DNS names of a bundle's certificate, including wildcards; none if it is damaged."""
    try:
        certificate = x509.load_pem_x509_certificate(bundle)
        common = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
        names = [str(each.value) for each in common]
        # The common name counts only if the certificate has no subject alternative names.
        with suppress(x509.ExtensionNotFound):
            found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
            names = found.value.get_values_for_type(x509.DNSName)
    except UNREADABLE:
        return ()
    return tuple(dict.fromkeys(name.lower() for name in names if _NAME.fullmatch(name.lower())))


class CertificateReader:
    """Reads and checks the Secrets that Ingresses refer to."""

    def __init__(self, secrets: ObjectReader, check: Callable[[bytes], Awaitable[str]]) -> None:
        """Begin without certificates. `check` returns why HAProxy rejects a bundle, or ""; see
        `Haproxy.check_certificate`."""
        self._secrets = secrets
        self._check = check
        #: The Secrets of the last `read`, which are being watched.
        self._named: set[Key] = set()
        #: The resourceVersion of the checked Secret, and its error or "".
        self._checked: dict[Key, tuple[str, str]] = {}
        self._parallel = asyncio.Semaphore(_PARALLEL_CHECKS)
        #: Valid certificates with their keys, by Secret.
        self.bundles: dict[Key, bytes] = {}
        #: Whether the last `read` could not check all Secrets.
        self.is_incomplete = False

    async def read(self, named: Collection[Key]) -> dict[Key, str]:
        """Update `bundles` to these Secrets. Return the errors, by Secret."""
        for secret in self._named - set(named):
            self._secrets.release("/".join(secret))
            self._remove(secret)
        self._named = set(named)
        self.is_incomplete = False
        errors = await asyncio.gather(*(self._read(secret) for secret in named))
        return {secret: error for secret, error in zip(named, errors, strict=True) if error}

    async def _read(self, secret: Key) -> str:
        try:
            # `user` names who needs the watch on the Secret. `read` ends that need under the same name.
            obj = await self._secrets.get(config_pb2.Secret, *secret, user="/".join(secret))
            if obj is None:
                self._remove(secret)
                return MISSING
            version = obj.metadata.resource_version
            checked = self._checked.get(secret)
            if checked is None or checked[0] != version:
                async with self._parallel:
                    checked = self._checked[secret] = version, await self._update(secret, obj)
            return checked[1]
        except H9sError as error:
            # Keep using the previous certificate.
            self.is_incomplete = True
            return error.message

    async def _update(self, secret: Key, obj: config_pb2.Secret) -> str:
        """Check a Secret and store its bundle. Return its error, or "". Raises H9sError if it cannot be
        checked."""
        try:
            bundle = await asyncio.to_thread(bundle_of, obj)
        except BadCertificateError as error:
            self._drop_bundle(secret)
            return str(error)
        reason = "" if bundle == self.bundles.get(secret) else await self._check(bundle)
        if reason:
            self._drop_bundle(secret)
        else:
            self.bundles[secret] = bundle
            expiry = x509.load_pem_x509_certificate(bundle).not_valid_after_utc
            metrics.CERTIFICATE_EXPIRY.labels(*secret).set(expiry.timestamp())
        return reason

    def _remove(self, secret: Key) -> None:
        self._checked.pop(secret, None)
        self._drop_bundle(secret)

    def _drop_bundle(self, secret: Key) -> None:
        if self.bundles.pop(secret, None) is not None:
            with suppress(KeyError):
                metrics.CERTIFICATE_EXPIRY.remove(*secret)
