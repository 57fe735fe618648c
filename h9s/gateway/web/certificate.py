"""Follows the certificate for the host name that a cluster may give its web page (`api.ingress.page_name`).

An Ingress has the name, and a Secret has the certificate.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple, NoReturn, TypeVar

from h9s._pb.config_pb2 import Secret
from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.page_name import NAMESPACE, PAGE_INGRESS, PAGE_SECRET, certified_names
from h9s.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError, UsageError
from h9s.pki import ROLE_ADMIN, Credential, Identity

logger = logging.getLogger(__name__)

T = TypeVar("T", Ingress, Secret)

#: The identity on whose behalf the gateway reads the Ingress and the Secret.
_READER = Identity(name="system:page", role=ROLE_ADMIN)
_RETRY_SECONDS = 5.0


class PageCertificate(NamedTuple):
    """The certificate for the page. It is shown to clients that ask for one of the `names`."""

    names: tuple[str, ...]
    credential: Credential


async def follow_page_certificate(client: Client, show: Callable[[PageCertificate | None], None]) -> NoReturn:
    """Call `show` with the certificate, or None if there is none, after each change, until cancelled.

    If `show` refuses a certificate with UsageError, that is logged. `client` has the gateway's own identity.
    While the apiservers are unavailable, the last certificate stays.
    """
    while True:
        try:
            await _follow(client.on_behalf_of(_READER), show)
        except* H9sError as errors:
            logger.warning("cannot read the page's certificate, trying again: %s", errors.exceptions[0])
        await asyncio.sleep(_RETRY_SECONDS)


async def _follow(reader: Client, show: Callable[[PageCertificate | None], None]) -> NoReturn:
    changed = asyncio.Event()
    async with asyncio.TaskGroup() as group:

        async def watch(cls: type[T], name: str) -> Informer[T]:
            informer = Informer(reader, cls, namespace=NAMESPACE, field_selector=f"metadata.name={name}")
            informer.add_handler(lambda _old, _new: changed.set())
            group.create_task(informer.run(), name=name)
            await informer.synced.wait()
            return informer

        ingresses = await watch(Ingress, PAGE_INGRESS)
        # Watch the Secret only once the Ingress exists. Reads of Secrets are audited, and most clusters give
        # their page no name.
        while ingresses.get(NAMESPACE, PAGE_INGRESS) is None:
            show(None)
            await changed.wait()
            changed.clear()
        secrets = await watch(Secret, PAGE_SECRET)
        while True:
            changed.clear()
            try:
                show(_usable(ingresses.get(NAMESPACE, PAGE_INGRESS), secrets.get(NAMESPACE, PAGE_SECRET)))
            except UsageError as error:
                logger.warning("secret %s/%s: %s", NAMESPACE, PAGE_SECRET, error.message)
            await changed.wait()


def _usable(ingress: Ingress | None, secret: Secret | None) -> PageCertificate | None:
    if secret is None or not (names := certified_names(ingress, secret)):
        return None
    return PageCertificate(tuple(names), Credential(secret.data["tls.crt"], secret.data.get("tls.key", b"")))
