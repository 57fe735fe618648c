"""Gets and keeps the images of pods that this node would take over, as its StandbyImageSet says."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s._pb.image_pins_pb2 import PinnedImage, StandbyImage, StandbyImageSet, StandbyImageSetStatus
from h9s.api.details import Details, Fault
from h9s.api.images import image_pins
from h9s.api.objects import Key
from h9s.client.caches.object_watches import ObjectWatches
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import H9sError, InvalidError, RefusedError
from h9s.kubelet.containers.pull_credentials import logins_of
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.pinned import PinnedImages
from h9s.kubelet.images.runnable import RunnableImages
from h9s.kubelet.runtime.configs import Login

logger = logging.getLogger(__name__)

#: How often the engine is asked whether it still has the images.
_CHECK_SECONDS = 120.0
#: How soon a failed round is repeated.
_AGAIN_SECONDS = 5.0
#: Few pulls run at a time, so that starting pods do not have to share the network and the disk. With two, one
#: that stalls holds up no others.
_MOST_PULLS = 2


@dataclass
class _Entry:
    """One image that the node should keep. `image_id` is "" while the engine lacks it. `problem` says why the
    last attempt failed."""

    wanted: StandbyImage
    image_id: str = ""
    checked_at: float = float("-inf")
    pull: asyncio.Task[None] | None = None
    problem: str = ""
    #: The code of the problem, if it has one.
    fault: str = ""
    failures: int = 0
    retry_at: float = float("-inf")

    @property
    def state(self) -> str:
        """The state of the image, as the StandbyImageSet's status reports it."""
        if self.image_id:
            return image_pins.PRESENT
        return image_pins.FAILED if self.problem else image_pins.PULLING


class StandbyImages:
    """The images that one node keeps ready for a failover. Pull secrets are read for one pull, and not
    kept."""

    def __init__(
        self,
        context: NodeContext,
        images: PinnedImages,
        runnable: RunnableImages,
        *,
        make_room: Callable[[int], Awaitable[bool]],
    ) -> None:
        """Create the object. `make_room` returns whether the disk has room for the given number of further
        bytes."""
        self._context, self._client, self._clock = context, context.client, context.clock
        self._images, self._make_room = images, make_room
        self._runnable = runnable
        self._name = context.settings.node_name
        self._changed = asyncio.Event()
        self._watches = ObjectWatches(
            context.client, node_name=self._name, on_change=lambda _: self._changed.set()
        )
        self._entries: dict[str, _Entry] = {}

    def ids(self) -> set[str]:
        """Return the engine's ids of the standby images that it has."""
        return {each.image_id for each in self._entries.values() if each.image_id}

    def ids_to_keep(self) -> set[str]:
        """Return those of `ids` that stay even if the node is short of disk. Their pods have a replicated
        volume, so no other node could take them over, and a full disk has no room for a pull."""
        kept = (each for each in self._entries.values() if each.wanted.follows_volume)
        return {each.image_id for each in kept if each.image_id}

    def entries(self, pin: Key) -> list[PinnedImage]:
        """Return what the node keeps for this ImagePin."""
        wanted = (each.wanted for each in self._entries.values())
        return [each.image for each in wanted if (each.namespace, each.pin) == pin]

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watches.run(), name="list of standby images")
            while True:
                self._changed.clear()
                try:
                    wait = await self._reconcile(group)
                except H9sError as error:
                    logger.info("cannot keep the images of other nodes' pods ready yet: %s", error.message)
                    wait = _AGAIN_SECONDS
                await is_set_within(self._changed, wait)

    async def _reconcile(self, group: asyncio.TaskGroup) -> float | None:
        """Update the status, start the pulls that are due, and return in how many seconds to look again."""
        stored = await self._watches.get(StandbyImageSet, "", self._name, user=self._name)
        listed_images = stored.spec.images if stored else ()
        wanted = {image_pins.standby_key(each): each for each in listed_images}
        for key in self._entries.keys() - wanted.keys():
            if pull := self._entries.pop(key).pull:
                pull.cancel()
        if stored is None:
            return None
        now = self._clock.monotonic()
        status = StandbyImageSetStatus()
        for key, each in wanted.items():
            entry = self._entries.setdefault(key, _Entry(each))
            entry.wanted = each
            if now >= entry.checked_at + _CHECK_SECONDS and entry.pull is None:
                # Look for the image by the id that it had last time, then by its pin. If the pods take any
                # build, its name is enough.
                found = await self._images.puller.find(entry.image_id) if entry.image_id else None
                found = found or await self._images.find(each.image)
                if found is None and each.image.any_build:
                    found = await self._images.puller.find(each.image.image)
                if found is not None and not self._runnable.is_known_to_run(found):
                    # A closer look may need the pull secrets, so it is left to the pull.
                    found = None
                entry.image_id = found.id if found else ""
                entry.checked_at = now
                if found:
                    entry.problem = ""
            fault = entry.fault if entry.problem else ""
            status.images.add(key=key, state=entry.state, message=entry.problem, fault=fault)
        # The status is written first, because only a node that reports an image as missing may read its pull
        # secrets.
        if status != stored.status:
            await self._client.update_status(StandbyImageSet(metadata=stored.metadata, status=status))
        return self._start_pulls(group)

    def _start_pulls(self, group: asyncio.TaskGroup) -> float:
        now = self._clock.monotonic()
        entries = self._entries.values()
        free = _MOST_PULLS - sum(each.pull is not None for each in entries)
        missing = [each for each in entries if not each.image_id and each.pull is None]
        due = sorted((each for each in missing if each.retry_at <= now), key=lambda each: each.retry_at)
        for entry in due[:free]:
            entry.pull = group.create_task(
                self._pull(entry), name=f"standby image {entry.wanted.image.image}"
            )
        return min([_CHECK_SECONDS, *(each.retry_at - now for each in missing if each.retry_at > now)])

    async def _pull(self, entry: _Entry) -> None:
        wanted = entry.wanted
        try:
            image = await self._images.find(wanted.image)
            if image is None:
                if not wanted.image.loaded and not await self._make_room(wanted.image.size_bytes):
                    raise Details(Fault.NO_ROOM).attach_to(RefusedError(image_pins.NO_ROOM))
                image = await self._images.provide(wanted.image, await self._logins(wanted))
            if not self._runnable.is_known_to_run(image):
                await self._runnable.require(wanted.image.image, image, await self._logins(wanted))
        except H9sError as error:
            if not entry.problem:
                message = f"{wanted.image.image} is not ready for a failover: {error.message}"
                self._context.recorder.record(self._context.node, "Warning", "StandbyImageMissing", message)
            # The first message of each fault is kept. The text of a failed pull differs each time, in a port
            # for example, and each change would cause a write of the status.
            if not entry.problem or error.fault != entry.fault:
                entry.problem, entry.fault = error.message[:500], error.fault
            entry.failures += 1
            entry.retry_at = self._clock.monotonic() + self._context.settings.worker.pull.delay(
                entry.failures
            )
        else:
            entry.image_id, entry.problem, entry.failures = image.id, "", 0
        finally:
            entry.pull = None
            self._changed.set()

    async def _logins(self, wanted: StandbyImage) -> list[Login]:
        logins = []
        for name in wanted.pull_secrets:
            secret, _ = await self._client.look_up(Secret, name, wanted.namespace)
            try:
                if secret is not None:
                    logins += logins_of(secret)
            except InvalidError as error:
                # The pod itself would do without the secret too, and its events say so.
                logger.info("%s is pulled without a secret: %s", wanted.image.image, error.message)
        return logins
