"""Lists a folder of a claim, and streams one of its files or folders.

Each read has a helper pod of its own, as a transfer has, so it needs the same permissions. Unlike a transfer,
it stops no other one, and changes nothing in the claim. `kubelet/volumes/file_reader.py` does the work on the
node, and describes the output.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_volumes import ARCHIVE, BROWSE, READ, TOP
from h9s.api.workloads import pods
from h9s.client.reporter import Reporter
from h9s.errors import CommandError, NotFoundError, RefusedError, TooLargeError
from h9s.transfers.archives import RemoteContainer
from h9s.transfers.transfer import Transfer, temporary_pod, wait_for_pod

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How long the helper pod may need to start. The web page waits 30 s for a listing.
_START_SECONDS = 20.0
#: When a helper pod ends by itself. This is also the longest that a listing or a download can take.
_BROWSE_SECONDS, _DOWNLOAD_SECONDS = 120, 6 * 3600
_REFUSALS = {"NotFound": NotFoundError, "TooLarge": TooLargeError}


@dataclass(frozen=True)
class Download:
    """A file, or the .tar.gz of a folder, on its way from the node."""

    #: The bytes of a file. None for a folder.
    size: int | None
    #: How many sockets, pipes and devices the archive of a folder leaves out.
    skipped: int
    #: Raises H9sError unless everything has arrived.
    pieces: AsyncIterator[bytes]


@dataclass(frozen=True)
class ClaimFiles:
    """The files of one claim. A `path` is relative to the top of its volume. The methods raise H9sError."""

    client: Client
    namespace: str
    claim: str

    async def browse(self, path: bytes, search: str) -> dict[str, Any]:
        """Return the first `entries` of a folder whose names contain `search`, and their `total` number."""
        async with self._run(BROWSE, path, quote(search), seconds=_BROWSE_SECONDS) as (listing, _):
            return listing

    @asynccontextmanager
    async def download(self, path: bytes, max_bytes: int) -> AsyncIterator[Download]:
        """Yield a file or a folder. Raises TooLargeError, before anything is sent, if it has more than
        `max_bytes` (0: no limit)."""
        async with self._run(READ, path, str(max_bytes), seconds=_DOWNLOAD_SECONDS) as (answer, pieces):
            yield Download(answer.get("size"), answer.get("skipped", 0), pieces)

    @asynccontextmanager
    async def _run(
        self, verb: str, path: bytes, argument: str, *, seconds: int
    ) -> AsyncIterator[tuple[dict[str, Any], AsyncIterator[bytes]]]:
        """Run the reader in a new helper pod. Yield its first line, and the rest of its output."""
        await self._require_volume()
        manifest = Transfer(self.client, self.namespace, self.claim, _START_SECONDS, Reporter()).manifest()
        manifest.spec.active_deadline_seconds = seconds
        async with temporary_pod(self.client, manifest) as created:
            pod = await self._started(created)
            remote = RemoteContainer(self.client, self.namespace, pod.metadata.name, TOP)
            async with aclosing(remote.stream((ARCHIVE, verb, quote(path), argument))) as output:
                try:
                    line, rest = await _first_line(output)
                except RefusedError as error:
                    # A node of 0.4.0 refuses these verbs.
                    advice = f"If node {pod.spec.node_name} runs an older version of h9s, upgrade it"
                    raise CommandError(f"{error.message}. {advice}") from error
                answer = json.loads(line)
                if "refusal" in answer:
                    raise _REFUSALS.get(answer["refusal"], CommandError)(answer["message"])
                async with aclosing(_with_first(rest, output)) as pieces:
                    yield answer, pieces

    async def _require_volume(self) -> None:
        claim = await self.client.get(PersistentVolumeClaim, self.claim, self.namespace)
        if claim.metadata.HasField("deletion_timestamp"):
            raise CommandError(f"claim {self.claim} is being deleted")
        if claim.status.phase == "Lost":
            raise CommandError(f"claim {self.claim} has lost its volume")
        # The helper pod would be the claim's first user, and so decide on which node its volume is made.
        if claim.status.phase != "Bound":
            raise CommandError(f"claim {self.claim} has no volume yet, so it has no files")

    async def _started(self, pod: Pod) -> Pod:
        """Return the helper pod once it runs. If no node can run it, give up at once."""

        def is_decided(pod: Pod) -> bool:
            return pods.is_ready(pod) or pods.is_unschedulable(pod)

        failure = f"the files of claim {self.claim} cannot be read now"
        try:
            pod = await wait_for_pod(self.client, pod, is_decided, timeout=_START_SECONDS)
        except CommandError as error:
            raise CommandError(f"{failure}: {error.message}") from error
        except NotFoundError as error:
            raise CommandError(f"{failure}: pod {pod.metadata.name} was deleted. Try again") from error
        if not pods.is_ready(pod):
            fact = "the node that has its volume is down, or takes no new pod"
            raise CommandError(f"{failure}: {fact} ({pods.unscheduled_message(pod)})")
        return pod


async def _first_line(output: AsyncIterator[bytes]) -> tuple[bytes, bytes]:
    """Return the first line of the output, and what has arrived of the rest."""
    received = bytearray()
    async for piece in output:
        end_of_line, newline, rest = piece.partition(b"\n")
        received += end_of_line
        if newline:
            return bytes(received), rest
    raise CommandError("the node has not answered")


async def _with_first(first: bytes, others: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
    yield first
    async for piece in others:
        yield piece
