"""Lets the cluster's nodes get certificates."""

from __future__ import annotations

import asyncio
import logging

from h9s._pb import core_pb2
from h9s.api.ingress.acme import ACME_LABEL, NAMESPACE
from h9s.client import Client
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 2.0


async def allow_acme(admin: Client) -> None:
    """Set the label that lets nodes get certificates, unless an administrator has set it. Try until that is
    done."""
    while True:
        try:
            namespace = await admin.get(core_pb2.Namespace, NAMESPACE)
            if ACME_LABEL not in namespace.metadata.labels:
                namespace.metadata.labels[ACME_LABEL] = "true"
                await admin.update(namespace)
        except H9sError as error:
            logger.warning("cannot let nodes get certificates yet: %s", error.message)
            await asyncio.sleep(_RETRY_SECONDS)
        else:
            return
