"""Fetches the archive of a loaded image from the nodes that have it.

A *holder* is a node that has the archive. Each holder serves one node at a time, and refuses the rest. The
refused nodes retry, and then also ask the nodes that have become holders meanwhile. So the number of holders
doubles with each round.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from typing import TypeAlias

from h9s._pb import core_pb2, images_pb2, images_pb2_grpc
from h9s.client.client import Client
from h9s.concurrency.time_limit import time_limit
from h9s.errors import DamagedError, H9sError, OverloadedError, UnavailableError
from h9s.kubelet.images.store import ArchiveStore, PartialArchive
from h9s.kubelet.rpc.peers import peer_channel

logger = logging.getLogger(__name__)

#: Yields the chunks of an archive. Its arguments are a node's name, the archive's digest, and an offset.
#: Raises H9sError.
Download: TypeAlias = Callable[[str, str, int], AsyncGenerator[bytes, None]]

#: How long to go on asking while no holder sends anything or says that it is busy.
TIMEOUT_SECONDS = 20.0
#: How long a holder may take for one chunk.
_STALL_SECONDS = 60.0
#: The average pause between two rounds.
_PAUSE_SECONDS = 0.3


async def download(client: Client, node_name: str, digest: str, offset: int) -> AsyncGenerator[bytes, None]:
    """Yield the chunks of an archive from another howbelet. With `client` bound, this is a `Download`."""
    node = await client.get(core_pb2.Node, node_name, stale_ok=True)
    async with peer_channel(node, client.config) as channel:
        request = images_pb2.FetchArchiveRequest(digest=digest, offset=offset)
        async for response in images_pb2_grpc.ImageArchivesStub(channel).FetchArchive(request):
            yield response.data


class Fetcher:
    """Fetches archives into a store."""

    def __init__(self, client: Client, store: ArchiveStore, download: Download) -> None:
        self._clock, self._rng = client.clock, client.rng
        self._store = store
        self._download = download

    async def fetch(self, spec: images_pb2.LoadedImageSpec, holders: Callable[[], Sequence[str]]) -> None:
        """Return when the store has the archive. `holders` returns the other nodes that have it now.

        Raises UnavailableError if none of them delivers it, and DamagedError if all of them have contributed
        to an archive that does not match the digest. This node's own disk may cause DiskFullError and
        OSError.
        """
        # The holders that have contributed to an archive with a wrong digest. They are not asked again.
        suspects: set[str] = set()
        while True:
            async with self._store.receiving(spec.size_bytes) as partial:
                senders = await self._fill(partial, spec, lambda: sorted({*holders()} - suspects))
                if partial.digest == spec.archive:
                    await self._store.keep(partial)
                    logger.info("fetched the archive of %s from %s", spec.image, ", ".join(senders))
                    return
            suspects.update(senders)
            message = f"the archive from {', '.join(sorted(suspects))} does not match its digest"
            logger.warning("%s: %s", spec.image, message)
            if suspects.issuperset(holders()):
                raise DamagedError(f"{message}: load the image again")

    async def _fill(
        self, partial: PartialArchive, spec: images_pb2.LoadedImageSpec, holders: Callable[[], list[str]]
    ) -> list[str]:
        """Fill the archive from its holders, each continuing where the last one has stopped. Return those
        that have sent something."""
        senders: list[str] = []
        last_progress = self._clock.monotonic()
        while True:
            candidates = holders()
            self._rng.shuffle(candidates)
            for holder in candidates:
                before = partial.size
                error = await self._continue_from(holder, partial, spec)
                if partial.size > before:
                    senders.append(holder)
                if partial.size >= spec.size_bytes:
                    return senders
                if partial.size > before or isinstance(error, OverloadedError):
                    last_progress = self._clock.monotonic()
                logger.debug("%s did not send the archive of %s: %s", holder, spec.image, error)
            if self._clock.monotonic() - last_progress > TIMEOUT_SECONDS:
                raise _unavailable(candidates)
            await asyncio.sleep(_PAUSE_SECONDS * self._rng.uniform(0.5, 1.5))

    async def _continue_from(
        self, holder: str, partial: PartialArchive, spec: images_pb2.LoadedImageSpec
    ) -> Exception | None:
        """Append what one holder sends. An error of the holder is returned, and one of this node is
        raised."""
        async with aclosing(self._download(holder, spec.archive, partial.size)) as chunks:
            while partial.size < spec.size_bytes:
                try:
                    async with time_limit(_STALL_SECONDS):
                        chunk = await anext(chunks)
                except (H9sError, TimeoutError, StopAsyncIteration) as error:
                    return error
                await partial.write(chunk)
        return None


def _unavailable(holders: Sequence[str]) -> UnavailableError:
    if not holders:
        return UnavailableError("no node has its archive: load the image again")
    return UnavailableError(
        f"the nodes that have its archive ({', '.join(sorted(holders)[:5])}) do not send it: are they"
        " running, and is their howbelet's port open to this node?"
    )
