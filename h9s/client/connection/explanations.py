"""Says why the cluster gave no answer, and what helps. Pure."""

from __future__ import annotations

import shlex

from h9s.api.access.oidc import BEARER_NAME
from h9s.api.details import Fault
from h9s.client.connection.transport import RefusedCertificateError
from h9s.errors import H9sError, InvalidError
from h9s.monitoring.certificates import date_of
from h9s.pki import ROLE_ADMIN, ROLE_USER, Identity


def explain(error: H9sError, servers: tuple[str, ...], certificate: bytes, *, now: float) -> str:
    """Return the message for a failed connection. `certificate` is the client's own, in PEM."""
    if isinstance(error, RefusedCertificateError):
        has_ended = error.fault == Fault.CERTIFICATE_EXPIRED
        clock = f" (this machine's clock says {date_of(now)})" if has_ended else ""
        return f"{error.message}{clock}. {_renewal_advice(certificate)}"
    if error.fault in (Fault.CERTIFICATE_EXPIRED, Fault.CERTIFICATE_NOT_YET_VALID):
        return (
            f"{error.message}. If it is not {date_of(now)} now, set this machine's clock, for example with "
            "`timedatectl set-ntp true`"
        )
    if error.fault == Fault.OTHER_AUTHORITY:
        return (
            f"the servers at {', '.join(servers)} do not belong to the cluster in this configuration: their "
            "certificate is signed by another CA. If the cluster was recreated, use its new howbectl.yaml"
        )
    # If the error names all servers already, do not list them again.
    named = error.details.get("servers", "").split(", ")
    if all(server in named for server in servers):
        return f"{error.message}; `howbectl why servers` shows which servers are failing, and what to do"
    return f"no response from the cluster (tried {', '.join(servers)}): {error.message}"


def _renewal_advice(certificate: bytes) -> str:
    """Return how the holder of a refused certificate gets a new one."""
    try:
        holder = Identity.of_certificate(certificate)
    except InvalidError:
        # The certificate cannot be read, so give the advice for users, with a placeholder for the name.
        holder = Identity("NAME", ROLE_USER)
    # All certificates of `howbectl login` have this name.
    if holder.name == BEARER_NAME:
        return "Run `howbectl login` again"
    if holder.role == ROLE_USER:
        return (
            "Ask an administrator to write new files for you: `howbectl user issue "
            f"{shlex.quote(holder.name)}`"
        )
    if holder.role == ROLE_ADMIN:
        return (
            "Get a valid howbectl.yaml from another administrator, from /etc/h9s on a server, or from the "
            "state directory of `h9s up`"
        )
    return "This is the configuration of a component: use an administrator's or a user's howbectl.yaml"
