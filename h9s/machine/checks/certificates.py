"""Checks the certificates in this machine's own files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from h9s.apiserver.settings import PkiSettings
from h9s.config import ClientConfig
from h9s.diagnosis.clocks import SET_THE_CLOCK
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.errors import H9sError
from h9s.monitoring.certificates import (
    CertificateInfo,
    date_of,
    has_ended,
    infos,
    lasting_problem_of,
    problem_of,
)
from h9s.pki import Credential, read_pem

#: Certificates are renewed much earlier than this before they expire. With less time left, renewal has
#: failed.
_SOON_SECONDS = 30 * 86_400
_NEW_WORKER = (
    "remove {identity} and run `h9s agent` again with a token: the machine then gets a new certificate"
)
_EXPIRED_SERVER = "run `systemctl restart h9s`, which replaces expired certificates"
_BROKEN_SERVER = (
    "restore this file from a backup. Otherwise move this machine's volumes away, because `h9s uninstall` "
    "deletes them, run that, and then `h9s server --join ADDRESS`"
)


@dataclass(frozen=True)
class HeldCertificate:
    """A certificate with its key, and the authorities that this machine trusts (PEM). `source` is its
    file."""

    source: Path
    credential: Credential
    authorities: bytes


def replica_certificate(pki: PkiSettings) -> HeldCertificate:
    """Return the certificate of this machine's apiserver. Raises UsageError."""
    credential = Credential(read_pem(pki.certificate), read_pem(pki.key))
    return HeldCertificate(pki.certificate, credential, read_pem(pki.ca))


def client_certificates(paths: Iterable[Path]) -> Iterator[HeldCertificate]:
    """Yield the certificates of those client configurations that exist. Raises UsageError."""
    for path in paths:
        if path.exists():
            config = ClientConfig.load(path)
            yield HeldCertificate(path, Credential(config.certificate, config.key), config.ca)


def certificate_findings(
    held: HeldCertificate, *, now: float, identity: Path, is_server: bool
) -> Iterator[Verdict]:
    """Judge one certificate. `identity` is the file that makes this machine a member of its cluster."""
    if reason := problem_of(held.credential, held.authorities, now=now):
        remedy = _remedy(held, now=now, identity=identity, is_server=is_server)
        yield fault(f"other machines reject the certificate in {held.source}: {reason}", remedy)
        return
    end = CertificateInfo.of(held.credential.certificate).not_after
    if end - now < _SOON_SECONDS:
        yield warning(
            f"the certificate in {held.source} expires on {date_of(end)} and has not been renewed",
            "start h9s while a server is reachable, and it renews its certificates automatically (for an "
            "administrator's certificate, run `howbectl cluster renew-certificate`)",
        )


def _remedy(held: HeldCertificate, *, now: float, identity: Path, is_server: bool) -> str:
    """Return what mends a certificate that is rejected. If only its time is wrong, the clock may be, and
    nothing must be given up for that."""
    new_worker = _NEW_WORKER.format(identity=identity)
    if lasting_problem_of(held.credential, held.authorities):
        return _BROKEN_SERVER if is_server else new_worker
    step = f"set this machine's clock if it is not {date_of(now)} now ({SET_THE_CLOCK})"
    if has_ended(held.credential.certificate, now=now):
        step += f"; if the clock is right, {_EXPIRED_SERVER if is_server else new_worker}"
    return step


def authority_findings(authorities: bytes, *, now: float) -> Iterator[Verdict]:
    """Judge the cluster's authorities (PEM)."""
    try:
        end = max(info.not_after for info in infos(authorities))
    except H9sError as error:
        yield fault(
            f"the certificate authority cannot be read: {error.message}", "copy ca.crt from another server"
        )
        return
    # The warning begins 180 days before the last of the authorities expires.
    if end - now < 6 * _SOON_SECONDS:
        yield (warning if end > now else fault)(
            f"the certificate authority expires on {date_of(end)}",
            "replace it before then, as described in docs/operating/certificates.md",
        )
