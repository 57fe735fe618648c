"""Sets the host name under which the cluster's web page is reached, and puts that name into links."""

from __future__ import annotations

from h9s._pb.config_pb2 import Secret
from h9s._pb.networking_pb2 import Ingress
from h9s.api.access.sessions import CA_NOTE
from h9s.api.ingress import page_name
from h9s.api.ingress.page_name import NAMESPACE, PAGE_INGRESS, PAGE_SECRET
from h9s.client import Client
from h9s.client.cluster.settings import save_settings
from h9s.errors import ForbiddenError, InvalidError, UsageError
from h9s.monitoring.certificates import CertificateInfo, date_of
from h9s.settings.table import Page

_PROGRESS = (
    f"it is issued once a machine runs with --ingress and --acme-email; see `howbectl -n {NAMESPACE} "
    f"describe ingress {PAGE_INGRESS}`"
)


async def set_name(client: Client, name: str) -> str:
    """Save the name of the web page, and return what to tell the user. Raises UsageError, H9sError."""
    field = Page.fields["name"]
    name = field.type.parse(name)
    if problem := field.check(name):
        raise UsageError(f"--set-name: {problem}")
    await save_settings(client, Page, Page(name))
    return f"the page is named {name}, which must resolve to a server\nit needs a certificate: {_PROGRESS}"


async def named_address(client: Client, address: str, *, is_fixed: bool) -> tuple[str, str]:
    """Return the "host:port" for a link, and a note about its certificate, or "". The page's name replaces
    the host if it has a valid certificate, unless `is_fixed` says that the user has chosen the address."""
    try:
        ingress, _ = await client.look_up(Ingress, PAGE_INGRESS, NAMESPACE)
        secret = None if ingress is None else (await client.look_up(Secret, PAGE_SECRET, NAMESPACE))[0]
    except ForbiddenError:
        return address, f"{CA_NOTE}, unless --address has the page's name"
    host, _, port = address.rpartition(":")
    names = [name for name in page_name.certified_names(ingress, secret) if "*" not in name]
    if secret is not None and names and (problem := _date_problem(secret, client.clock.wall())):
        return address, f"{CA_NOTE}\nthe certificate for the page's name {problem}"
    if host.lower() in names:
        return address, ""
    if is_fixed or ingress is None:
        return address, CA_NOTE
    if not names:
        return address, f"{CA_NOTE}\nthe page's name has no certificate yet: {_PROGRESS}"
    return f"{names[0]}:{port}", ""


def _date_problem(secret: Secret, now: float) -> str:
    try:
        info = CertificateInfo.of(secret.data["tls.crt"])
    except InvalidError:
        return "cannot be read"
    if now < info.not_before:
        return f"is not valid before {date_of(info.not_before)}"
    return f"expired on {date_of(info.not_after)}" if now >= info.not_after else ""
