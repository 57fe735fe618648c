"""The metadata of all Secrets, for the garbage collector and for rollouts on a change.

They have a watch of their own, so that a Secret that cannot be decrypted stops no other controller. It may be
ahead of the shared cache, or behind it.
"""

from __future__ import annotations

import asyncio
import logging
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s.api.kinds import EXTENSIONS_LEVEL, ApiObject, is_unknown_kind
from h9s.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError, InvalidError

logger = logging.getLogger(__name__)

_UPGRADE_CHECK_SECONDS = 2.0
_RETRY_SECONDS = 10.0


class SecretMetadata:
    """Empty until all apiservers are of a version that can leave out the content."""

    def __init__(self, client: Client) -> None:
        # The garbage collector waits until this has reached the revision of other objects.
        self.informer = Informer(client, Secret, metadata_only=True, rare_bookmarks=False)
        self._client = client
        self._is_supported = False

    async def run(self) -> NoReturn:
        """Keep the metadata current until cancelled."""
        while True:
            try:
                if await self.is_supported():
                    await self.informer.run()
                await asyncio.sleep(_UPGRADE_CHECK_SECONDS)
            except H9sError as error:
                logger.warning(
                    "owned Secrets are not collected, and changed ones cause no rollout: %s; will retry",
                    error.message,
                )
                await asyncio.sleep(_RETRY_SECONDS)

    async def read_dependents(self, owner: ApiObject) -> list[Secret]:
        """Return the Secrets that refer to the owner now, from an apiserver. Raises H9sError."""
        try:
            listing = await self._client.list(Secret, owner.metadata.namespace, metadata_only=True)
        except InvalidError as error:
            if is_unknown_kind(error):
                return []
            raise
        return [
            secret
            for secret in listing.items
            if any(reference.uid == owner.metadata.uid for reference in secret.metadata.owner_references)
        ]

    async def is_supported(self) -> bool:
        """Return whether all apiservers are upgraded, so that Secrets can be collected. Raises H9sError."""
        if not self._is_supported:
            self._is_supported = (await self._client.cluster_status()).feature_level >= EXTENSIONS_LEVEL
        return self._is_supported
