"""The metadata of all Secrets, for the garbage collector and for rollouts on a change.

They have a watch of their own, so that a Secret that cannot be decrypted stops no other controller. It may be
ahead of the shared cache, or behind it.
"""

from __future__ import annotations

import asyncio
import logging
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s.api.kinds import ApiObject
from h9s.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 10.0


class SecretMetadata:
    """The metadata of all Secrets, without their content."""

    def __init__(self, client: Client) -> None:
        # The garbage collector waits until this informer has reached the revision of other objects. With rare
        # bookmarks, its revision could lag by half a minute.
        self.informer = Informer(client, Secret, metadata_only=True, rare_bookmarks=False)
        self._client = client

    async def run(self) -> NoReturn:
        """Keep the metadata current until cancelled."""
        while True:
            try:
                await self.informer.run()
            except H9sError as error:
                logger.warning(
                    "owned Secrets are not collected, and changed ones cause no rollout: %s; will retry",
                    error.message,
                )
                await asyncio.sleep(_RETRY_SECONDS)

    async def read_dependents(self, owner: ApiObject) -> list[Secret]:
        """Return the Secrets that refer to the owner now, from an apiserver. Raises H9sError."""
        listing = await self._client.list(Secret, owner.metadata.namespace, metadata_only=True)
        return [
            secret
            for secret in listing.items
            if any(reference.uid == owner.metadata.uid for reference in secret.metadata.owner_references)
        ]
