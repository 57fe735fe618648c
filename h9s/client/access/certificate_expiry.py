"""When the certificates of a cluster expire, and how administrators renew theirs."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from h9s.errors import H9sError, UsageError
from h9s.monitoring.certificates import CertificateInfo, date_of, infos, merge
from h9s.pki import Identity, make_csr

if TYPE_CHECKING:
    from pathlib import Path

    from h9s._pb import cluster_pb2
    from h9s.client.client import Client

_HEADER = ["CERTIFICATE", "ENDS", "SIGNED-BY"]
_DAY = 86_400
#: Warn if a certificate expires within this many days. By then, automatic renewal should have replaced it.
_WARNING_DAYS = 30


@dataclass(frozen=True)
class Certificate:
    """A certificate of a component, an administrator or an authority."""

    holder: str
    not_after: float
    authority_key_id: str

    def expiry(self, now: float) -> str:
        """Return when the certificate expires, as text for people."""
        days = int((self.not_after - now) // _DAY)
        return (
            f"on {date_of(self.not_after)} (in {days} days)"
            if days >= 0
            else f"ended on {date_of(self.not_after)}"
        )

    def warning(self, now: float) -> str:
        """Return a sentence for whoever must renew the certificate."""
        verb = "ends " if now <= self.not_after else ""
        return f"the certificate of {self.holder} {verb}{self.expiry(now)}"


@dataclass(frozen=True)
class Certificates:
    """The certificates that the replicas know. `holders` has the current one of each client that is no
    administrator. `own` is the one in the configuration in use."""

    authorities: tuple[Certificate, ...]
    holders: tuple[Certificate, ...]
    own: Certificate

    def summary(self, now: float) -> str:
        """Return one sentence that says which certificate expires first."""
        authority = min(self.authorities, key=lambda each: each.not_after)
        text = f"your certificate ends {self.own.expiry(now)}, the authority's {authority.expiry(now)}"
        if self.holders:
            first = min(self.holders, key=lambda each: each.not_after)
            text = f"of the components' certificates {first.holder}'s ends first, {first.expiry(now)}; {text}"
        return text

    @property
    def everything(self) -> tuple[Certificate, ...]:
        """All certificates, of whichever sort."""
        return (*self.authorities, *self.holders, self.own)

    def ending(self, now: float) -> list[Certificate]:
        """Return the certificates that somebody must renew soon."""
        limit = now + _WARNING_DAYS * _DAY
        # `own` may be among `holders` too, so each holder is taken only once.
        return list({each.holder: each for each in self.everything if each.not_after < limit}.values())

    def warnings(self, now: float) -> list[str]:
        """Return one sentence for each certificate that somebody must renew soon."""
        return [each.warning(now) for each in self.ending(now)]

    def rows(self) -> list[list[str]]:
        """Return the rows of a table: the header, and then the certificates in the order in which they
        expire."""
        everything = {each.holder: each for each in (*self.holders, self.own, *self.authorities)}
        ordered = sorted(everything.values(), key=lambda each: each.not_after)
        return [
            _HEADER,
            *([each.holder, date_of(each.not_after), each.authority_key_id[:12]] for each in ordered),
        ]


async def read_certificates(client: Client, servers: Sequence[str], *, timeout: float) -> Certificates | None:
    """Ask all servers at once. Returns None if no replica answers, or the cluster has no TLS."""

    async def ask(server: str) -> cluster_pb2.CertificatesResponse | None:
        try:
            return await client.certificates.known_by(server, timeout=timeout)
        except H9sError:
            return None

    answers = [answer for answer in await asyncio.gather(*map(ask, servers)) if answer is not None]
    if not answers or not client.config.certificate:
        return None
    seen = sorted(
        (status for answer in answers for status in answer.certificates),
        key=lambda status: status.first_seen.seconds,
    )
    # Each replica knows the certificates that clients have shown it. A client's current certificate is the
    # one that was first seen most recently. Of the administrators' certificates, only the caller's is listed.
    newest = {
        each.holder: Certificate(each.holder, float(each.not_after.seconds), each.authority_key_id)
        for each in seen
        if not each.holder.startswith("admin/")
    }
    own = CertificateInfo.of(client.config.certificate)
    trusted = infos(merge(answer.trusted_ca_pem for answer in answers))
    return Certificates(
        authorities=tuple(
            Certificate(f"authority {one.key_id[:12]}", one.not_after, one.authority_key_id)
            for one in trusted
        ),
        holders=tuple(newest.values()),
        own=Certificate(_holder(client.config.certificate), own.not_after, own.authority_key_id),
    )


async def renew_admin_certificate(client: Client, path: Path) -> Certificate:
    """Renew the certificate in the configuration at `path`, which must be the one in use.

    Raises UsageError.
    """
    from h9s.config import ClientConfig

    config = ClientConfig.load(path)
    if not config.certificate:
        raise UsageError(f"{path} has no certificate")
    if config.login:
        raise UsageError(f"{path} is from `howbectl login`, which also renews its certificate")
    if config.certificate != client.config.certificate:
        raise UsageError(f"{path} is another cluster's configuration: leave out --server")
    key, request = make_csr(Identity.of_certificate(config.certificate).name)
    answer = await client.certificates.renew(request)
    trusted = merge([answer.trusted_ca_pem])
    replace(config, ca=trusted, certificate=answer.certificate_pem, key=key).save(path)
    info = CertificateInfo.of(answer.certificate_pem)
    return Certificate(_holder(answer.certificate_pem), info.not_after, info.authority_key_id)


def _holder(certificate_pem: bytes) -> str:
    identity = Identity.of_certificate(certificate_pem)
    return f"{identity.role.removeprefix('h9s:')}/{identity.name}"
