"""Certificate rotation without a restart, for every daemon that is a client of the API.

A daemon renews its certificate long before it expires, and authenticates the request with that certificate.
It also trusts the same CAs as the replicas, so that a CA can be replaced. The configuration file has
priority: if an administrator or another process changes the file, the daemon uses the change within seconds.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NoReturn

from h9s.api.backups import generations
from h9s.client.client import Client
from h9s.client.daemons.configuration import load_checked, with_generation
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.monitoring.certificates import RENEWALS, CertificateInfo, date_of, infos, merge, publish_expiry
from h9s.pki import Identity, make_csr

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class RenewalTimings:
    """The intervals and time limits of certificate renewal, in seconds."""

    #: How often to check the file, and whether the certificate must be renewed.
    check: float = 10.0
    #: How often to ask all replicas which CAs they trust.
    ca_check: float = 600.0
    #: How long to wait after a failed renewal.
    retry: float = 60.0
    #: How long one replica may take to answer.
    timeout: float = 5.0


class CertificateRenewal:
    """The renewal of the certificate in one client configuration file, for all clients of the process that
    use it."""

    def __init__(
        self,
        path: Path,
        client: Client,
        *others: Client,
        on_change: Callable[[ClientConfig], object] = lambda _: None,
        timings: RenewalTimings = RenewalTimings(),
    ) -> None:
        """Prepare the renewal. `client` makes its calls, and the `others` get each new certificate too.

        `on_change` gets the new configuration after every change of the certificate or the CAs.
        """
        self._path = path
        self._client = client
        self._others = others
        self._on_change = on_change
        self._timings = timings
        self._clock, self._rng = client.clock, client.rng
        #: The file's content when it was last read or written.
        self._stored = client.config
        # Jitter: the processes that share a file, and the nodes of a cluster, must not all renew at once.
        # Each renews earlier by a random fraction of the certificate's remaining time.
        self._early_fraction = self._rng.uniform(0.0, 0.1)
        self._ca_check_at = self._clock.monotonic() + self._rng.uniform(0.0, timings.ca_check)
        #: The earliest time for the next attempt to renew.
        self._renew_at = self._clock.monotonic()
        #: Whether the CA that signed the certificate was replaced.
        self._is_outdated = False

    async def run(self) -> NoReturn:
        """Run until cancelled. Failures are logged and retried."""
        if self._client.config.certificate:
            publish_expiry(self._client.config.certificate, self._client.config.ca)
        while True:
            if self._client.config.certificate:
                self._reload_file()
                await self._update_trusted_cas()
                await self._renew_if_due()
            await asyncio.sleep(self._timings.check)

    def _reload_file(self) -> None:
        """Use the file if somebody else has changed it."""
        try:
            # Compare first, because `load_checked` verifies the key, which is much slower than reading.
            if replace(ClientConfig.load(self._path), generation=self._stored.generation) == self._stored:
                return
            changed = load_checked(self._path)
            self._stored = changed
            # A certificate for another identity is ignored, so that a running process keeps its identity.
            if changed.certificate and _identity(changed) == _identity(self._client.config):
                self._use(changed)
        except H9sError as error:
            logger.warning("keeping the previous certificate: %s", error.message)

    async def _update_trusted_cas(self) -> None:
        now = self._clock.monotonic()
        if now < self._ca_check_at:
            return
        self._ca_check_at = now + self._timings.ca_check * self._rng.uniform(0.8, 1.0)
        answers = await asyncio.gather(*map(self._trusted_by, self._client.servers))
        config = self._client.config
        trusted = trusted_cas(config.ca, answers)
        self._is_outdated = is_outdated(config.certificate, answers)
        if infos(trusted) != infos(config.ca):
            logger.info("the cluster's CAs have changed: %d are trusted now", len(infos(trusted)))
            self.save(replace(config, ca=trusted))

    async def _trusted_by(self, server: str) -> bytes | None:
        try:
            answer = await self._client.certificates.known_by(server, timeout=self._timings.timeout)
        except H9sError as error:
            logger.debug("cannot get the CAs that %s trusts: %s", server, error.message)
            return None
        return answer.trusted_ca_pem

    async def _renew_if_due(self) -> None:
        config, now = self._client.config, self._clock.wall()
        info = CertificateInfo.of(config.certificate)
        early = self._early_fraction * max(info.not_after - now, 0.0)
        is_due = self._is_outdated or info.is_due(now + early)
        if not is_due or self._clock.monotonic() < self._renew_at:
            return
        key, request = make_csr(_identity(config).name)
        try:
            answer = await self._client.certificates.renew(request)
        except H9sError as error:
            RENEWALS.labels(error.reason).inc()
            self._renew_at = self._clock.monotonic() + self._timings.retry
            if now >= info.not_after:
                logger.error(
                    "this certificate expired on %s: let a node join again with a new token; "
                    "any other client needs a new %s (%s)",
                    date_of(info.not_after),
                    self._path,
                    error.message,
                )
            else:
                logger.warning(
                    "cannot renew the certificate yet, it is valid until %s: %s",
                    date_of(info.not_after),
                    error.message,
                )
            return
        RENEWALS.labels("OK").inc()
        self._is_outdated = False
        trusted = merge([answer.trusted_ca_pem, config.ca])
        self.save(replace(config, ca=trusted, certificate=answer.certificate_pem, key=key))
        new_end = CertificateInfo.of(answer.certificate_pem).not_after
        logger.info("renewed the certificate: it is valid until %s", date_of(new_end))

    def save(self, config: ClientConfig) -> None:
        """Write the certificate, its key and the CAs into the file, and use them. The file's other settings
        are kept as they are now, because somebody may have edited them."""
        try:
            stored = ClientConfig.load(self._path)
            if generations.of_certificate(stored.certificate) > generations.of_certificate(
                config.certificate
            ):
                # Another process has just moved this machine into a restored cluster.
                config = stored
            config = replace(stored, ca=config.ca, certificate=config.certificate, key=config.key)
            config.save(self._path)
            self._stored = config
        except (H9sError, OSError) as error:
            logger.warning(
                "cannot write %s, so the new certificate is lost when this process ends: %s",
                self._path,
                error,
            )
        self._use(config)

    def _use(self, config: ClientConfig) -> None:
        publish_expiry(config.certificate, config.ca)
        for client in (self._client, *self._others):
            renewed = replace(client.config, ca=config.ca, certificate=config.certificate, key=config.key)
            # A client that is bound to a generation of the cluster moves to that of the new certificate.
            client.use(renewed if renewed.generation is None else with_generation(renewed))
        try:
            self._on_change(config)
        except H9sError as error:
            logger.warning("%s", error.message)


def trusted_cas(own: bytes, answers: Sequence[bytes | None]) -> bytes:
    """Return the CAs to trust, given the CAs of each replica, or None for one that has not answered.

    `own` has the CAs that are trusted so far. One of them is dropped only if all replicas have answered and
    none trusts it, because a replica that did not answer may still use a certificate from that CA.
    """
    known = [each for each in answers if each]
    if not known:
        return own
    return merge(known if len(known) == len(answers) else [*known, own])


def is_outdated(certificate: bytes, answers: Sequence[bytes | None]) -> bool:
    """Return whether the certificate's CA was replaced: most replicas answer, and none signs with that CA."""
    # The first CA in a replica's answer is the one that it signs with.
    signing = {infos(each)[0].key_id for each in answers if each}
    answering = sum(each is not None for each in answers)
    return 2 * answering > len(answers) and CertificateInfo.of(certificate).authority_key_id not in signing


def _identity(config: ClientConfig) -> Identity:
    return Identity.of_certificate(config.certificate)
