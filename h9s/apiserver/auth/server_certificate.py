"""The certificates of an apiserver, which are reloaded and renewed while it serves.

The files are read every few seconds, so new ones are used without a restart. The replica renews its own
certificate with the key of the CA.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import NoReturn

import grpc

from h9s.apiserver.settings import PkiSettings
from h9s.clock import Clock
from h9s.errors import H9sError, UsageError
from h9s.monitoring.certificates import (
    RENEWALS,
    CertificateInfo,
    date_of,
    is_signed_by,
    problem_of,
    publish_expiry,
    split,
)
from h9s.pki import Credential, is_pair, read_pem, renew

logger = logging.getLogger(__name__)

_RELOAD_SECONDS = 10.0


@dataclass(frozen=True)
class Pki:
    """The server's certificate (`credential`), and the CA that signs those of others (`ca`). The first
    certificate of `ca` signs; further ones are trusted too."""

    ca: Credential
    credential: Credential

    @classmethod
    def load(cls, settings: PkiSettings) -> Pki:
        """Read the files. Raises UsageError, also if a key does not belong to its certificate."""
        loaded = cls(
            ca=Credential(certificate=read_pem(settings.ca), key=read_pem(settings.ca_key)),
            credential=Credential.load(settings.certificate, settings.key),
        )
        for credential, certificate, key in (
            (loaded.ca, settings.ca, settings.ca_key),
            (loaded.credential, settings.certificate, settings.key),
        ):
            try:
                belong_together = is_pair(credential.certificate, credential.key)
            except H9sError as error:
                raise UsageError(f"{certificate} or {key}: {error.message}") from error
            if not belong_together:
                raise UsageError(f"{key} is not the private key of the certificate in {certificate}")
        return loaded

    @property
    def authority(self) -> bytes:
        """The certificate that signs."""
        return split(self.ca.certificate)[0]


class ServerIdentity:
    """The current `Pki` of this process. `settings` has the paths of its files; without them, it never
    changes."""

    def __init__(self, pki: Pki, *, settings: PkiSettings | None, clock: Clock) -> None:
        self.current = pki
        self._settings = settings
        self._clock = clock
        self._callbacks: list[Callable[[Pki], None]] = []
        #: Whether all callbacks have been called for `current`.
        self._is_announced = False
        self._last_warning = ""

    def on_change(self, callback: Callable[[Pki], None]) -> None:
        """Call `callback` after every change."""
        self._callbacks.append(callback)

    def server_credentials(self, *, mutual: bool) -> grpc.ServerCredentials:
        """Return the TLS credentials for one port of one server, which follow every change. With `mutual`,
        callers need a certificate too."""
        used = self.current

        def changed() -> grpc.ServerCertificateConfiguration | None:
            """Return the new certificates, or None if they have not changed. gRPC calls this for every
            connection. A result makes it build a new TLS context, so each change is returned only once. That
            is why servers cannot share credentials: only one of them would learn of a change."""
            nonlocal used
            if self.current is used:
                return None
            used = self.current
            return _configuration(used, mutual=mutual)

        first = _configuration(used, mutual=mutual)
        return grpc.dynamic_ssl_server_credentials(first, changed, mutual)  # type: ignore[arg-type]  # or None

    async def run(self) -> NoReturn:
        """Reload the files periodically, until cancelled."""
        self._announce()
        while True:
            if self._settings is not None:
                try:
                    self.reload(self._settings)
                    self._last_warning = ""
                except (H9sError, OSError) as error:
                    if str(error) != self._last_warning:
                        self._last_warning = str(error)
                        logger.warning("cannot load new certificates, the old ones stay in use: %s", error)
            await asyncio.sleep(_RELOAD_SECONDS)

    def reload(self, settings: PkiSettings) -> None:
        """Load the files, and renew this replica's certificate if it is due.

        Raises UsageError if they do not belong together, as while an administrator replaces them.
        """
        loaded = Pki.load(settings)
        own = loaded.credential.certificate
        # A certificate of another CA is renewed too: that is how a replica follows a change of the CA.
        if CertificateInfo.of(own).is_due(self._clock.wall()) or not is_signed_by(own, [loaded.authority]):
            loaded = Pki(
                ca=loaded.ca, credential=renew(loaded.ca, loaded.credential.certificate, clock=self._clock)
            )
            loaded.credential.save(settings.certificate, settings.key)
            RENEWALS.labels("OK").inc()
            end = CertificateInfo.of(loaded.credential.certificate).not_after
            logger.info("renewed this replica's certificate: it expires on %s", date_of(end))
        if loaded != self.current:
            self.current, self._is_announced = loaded, False
        if not self._is_announced:
            self._announce()

    def _announce(self) -> None:
        """Update the metrics of the current certificates, log if they are not valid, and call the
        callbacks."""
        own, ca = self.current.credential, self.current.ca
        publish_expiry(own.certificate, ca.certificate)
        if problem := problem_of(own, ca.certificate, now=self._clock.wall()):
            logger.error("this replica's certificate is not valid: %s", problem)
        for callback in self._callbacks:
            callback(self.current)
        self._is_announced = True


def _configuration(pki: Pki, *, mutual: bool) -> grpc.ServerCertificateConfiguration:
    own = pki.credential
    return grpc.ssl_server_certificate_configuration(
        [(own.key, own.certificate)], root_certificates=pki.ca.certificate if mutual else None
    )
