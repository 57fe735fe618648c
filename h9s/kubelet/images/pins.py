"""Chooses the image of each container, so that the pods of one revision run the same one.

The first node that needs an image looks its tag up, and writes the result into the revision's ImagePin before
it starts the container. If several nodes do so at once, one write succeeds, and the other nodes use that
image. This holds for pods that must *keep their version*: those that are in a stack or have a claim. Other
pods start without waiting for a pin. Their pin is written afterwards, and only says what standby nodes should
have, and what may run while the registry is down.

A pin has one *entry* for each image name of the pod, with the image's ids by platform.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NoReturn
from weakref import WeakValueDictionary

from h9s._pb.core_pb2 import Container, Pod
from h9s._pb.image_pins_pb2 import ImagePin, PinnedImage
from h9s._pb.image_pulls_pb2 import PulledImage
from h9s.api.details import Fault
from h9s.api.images import image_pins
from h9s.api.images.image_pins import ALWAYS, NEVER, covers, entry_of
from h9s.api.objects import Key, eventual_controller_of
from h9s.api.stacks.stack_labels import NEW_IMAGE
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.workloads import pods
from h9s.client.objects.updates import read_merge_write
from h9s.client.retry import is_retriable
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import H9sError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.pinned import PinnedImages, digest_of
from h9s.kubelet.images.runnable import PROOF_SECONDS, RunnableImages
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError, RuntimeFailureError
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod

logger = logging.getLogger(__name__)

#: How soon to retry a pin that could not be written, for example while the apiservers are upgraded.
_AGAIN_SECONDS = 10.0
#: How long a pod that could do without its pin waits for the apiservers.
_READ_SECONDS = 2.0


@dataclass
class _Revision:
    """What the pods of one revision share on this node: their pin, as it was last read or written."""

    pin: ImagePin | None = None


@dataclass
class _PodState:
    """What is known about the images of one pod. `revision` is None if the pod has no pin. The other fields
    are by the names of containers."""

    revision: _Revision | None
    #: The id of the image that was last seen running.
    seen: dict[str, str] = field(default_factory=dict)
    #: With imagePullPolicy Always: the id that the last lookup of the tag has returned. It replaces the image
    #: in the pin.
    fresh: dict[str, str] = field(default_factory=dict)


class ImagePins:
    """Chooses the images of one node's pods, and records them in their ImagePins."""

    def __init__(
        self,
        context: NodeContext,
        images: PinnedImages,
        runnable: RunnableImages,
        *,
        standby_entries: Callable[[Key], Sequence[PinnedImage]],
        was_pulled: Callable[[str], bool],
        pulled_for: Callable[[Pod, Container], PulledImage | None],
    ) -> None:
        """Create the object. `standby_entries` returns what the node keeps for a pin, `was_pulled` whether it
        has pulled the image with an id, and `pulled_for` what an ImagePull has got for a container."""
        self._context, self._client = context, context.client
        self._images, self._puller = images, images.puller
        self._standby_entries, self._was_pulled = standby_entries, was_pulled
        self._runnable, self._pulled_for = runnable, pulled_for
        self._states: dict[str, _PodState] = {}
        self._revisions = WeakValueDictionary[tuple[Key, str], _Revision]()
        #: By the pod's uid and the container's name: the runs whose image may be missing in their pin.
        self._unrecorded: dict[tuple[str, str], ObservedContainer] = {}
        self._changed = asyncio.Event()

    # -- the image of a container

    async def get(
        self, pod: Pod, container: Container, logins: Sequence[Login], last: ObservedContainer | None
    ) -> Image:
        """Return the image for a start of the container. `last` is the container's previous run. Raises
        RuntimeFailureError, also if the image lacks the node's architecture."""
        image = await self._choose(pod, container, logins, last)
        if not _has_worked(image, last):
            try:
                await self._runnable.require(container.image, image, logins)
            except ImagePullError as error:
                if error.fault == Fault.WRONG_PLATFORM:
                    raise
                # A start must not depend on a registry that is down. The next one asks again.
                logger.info("cannot tell whether this node can run %s: %s", container.image, error.message)
        return image

    async def _choose(
        self, pod: Pod, container: Container, logins: Sequence[Login], last: ObservedContainer | None
    ) -> Image:
        name, policy, state = container.image, container.image_pull_policy, self._state(pod)
        # An ephemeral container is in no pin, so its image name alone decides.
        if container not in image_pins.containers(pod):
            return await self._images.loaded(name) or await self._puller.ensure(name, policy, logins)
        previous_image = await self._image_of(last, container)
        # A pod that keeps its version first starts with the pinned image, and restarts with the one it ran.
        if state.revision and image_pins.keeps_version(pod) and policy != ALWAYS:
            return replace(previous_image or await self._pinned(pod, container, logins), by_id=True)
        image = await self._images.loaded(name)
        if image is None and last is None:
            image = await self._pulled_ahead(pod, container)
        if image is None and policy == ALWAYS:
            fallback = previous_image or await self._last_run_here(pod, container)
            image = await self._puller.ensure(name, policy, logins, fallback=fallback)
        elif image is None:
            is_name_missing = policy != NEVER and await self._puller.find(name) is None
            if is_name_missing:
                # The image may be here without its tag, as it is on a standby node.
                image = previous_image or await self._last_run_here(pod, container)
            return image or await self._puller.ensure(name, policy, logins)
        # An image with a warning is a substitute, and not what the tag stands for now.
        if policy == ALWAYS and not image.warning:
            state.fresh[container.name] = image.id
        return image

    async def get_ahead(self, pod: Pod, container: Container, logins: Sequence[Login]) -> Image:
        """Return the image that `get` would return for the first start of a pod that does not exist yet. No
        pin is written. Raises H9sError."""
        name, policy = container.image, container.image_pull_policy
        entry = before = None
        if image_pins.pin_key(pod) is not None:
            pin, before = await self._stored_or_new(pod)
            entry = entry_of(pin, container)
        if image_pins.keeps_version(pod) and policy != ALWAYS:
            if entry is not None and covers(entry, self._images.platform):
                return await self._images.provide(entry, logins)
            return await self._look_up(pod, container, logins, before)
        last_run = await self._images.find(entry) if entry else None
        loaded = await self._images.loaded(name)
        return loaded or await self._puller.ensure(name, policy, logins, fallback=last_run)

    async def _pulled_ahead(self, pod: Pod, container: Container) -> Image | None:
        """Return the image that an ImagePull has got for the container, if it is still here. Asking the
        registry again would delay a pod whose predecessor may have stopped."""
        pulled = self._pulled_for(pod, container)
        if pulled is None or await self._puller.find(pulled.id) is None:
            return None
        # With the policy Never, `ensure` only looks the image up, and notes that it is used.
        return replace(await self._puller.ensure(pulled.id, NEVER), by_id=True, warning=pulled.warning)

    async def newest(
        self,
        pod: Pod,
        container: Container,
        logins: Sequence[Login],
        last: ObservedContainer | None,
        pull: bool,
    ) -> Image:
        """Return the image that the container's image name now stands for on this node, or with `pull` in its
        registry."""
        name, policy = container.image, container.image_pull_policy
        if loaded := await self._images.loaded(name):
            return loaded
        if pull and policy != NEVER:
            return await self._puller.pull(name, logins)
        if policy != ALWAYS:
            since = pod.metadata.creation_timestamp.seconds
            if found := _current(await self._puller.find(name), await self._image_of(last, container), since):
                return found
        return await self._puller.ensure(name, policy, logins)

    async def _image_of(self, run: ObservedContainer | None, container: Container) -> Image | None:
        """Return the image of a run, if it is still here, and the container's image name has not changed
        since."""
        if run is None or not run.image_id or run.image not in (container.image, run.image_id):
            return None
        found = await self._puller.find(run.image_id)
        return None if found is None else replace(found, by_id=True)

    async def _last_run_here(self, pod: Pod, container: Container) -> Image | None:
        """Return the image that pods of this revision have run, if it is here."""
        revision = self._state(pod).revision
        if revision is None:
            return None
        entry = self._known_entry(pod, container)
        if entry is not None and (found := await self._images.find(entry)):
            return found
        try:
            async with time_limit(_READ_SECONDS):
                revision.pin = await self._stored(pod)
        except (H9sError, TimeoutError) as error:
            logger.info("cannot read which image %s has run: %r", pod.metadata.name, error)
        entry = entry_of(revision.pin, container) if revision.pin else None
        return None if entry is None else await self._images.find(entry)

    def _known_entry(self, pod: Pod, container: Container) -> PinnedImage | None:
        """Return the container's entry as far as it is known without asking an apiserver, because none may be
        reachable in a failover."""
        revision, key = self._state(pod).revision, image_pins.pin_key(pod)
        if revision is None or key is None:
            return None
        entries = revision.pin.spec.images if revision.pin else self._standby_entries(key)
        found = (each for each in entries if image_pins.is_for(each, container))
        return next((each for each in found if covers(each, self._images.platform)), None)

    async def _pinned(self, pod: Pod, container: Container, logins: Sequence[Login]) -> Image:
        """Return the image that the pin names for the container. If the pin has none for this platform yet,
        look the tag up and write the result into the pin first."""
        if entry := self._known_entry(pod, container):
            return await self._images.provide(entry, logins)
        looked_up_image: Image | None = None

        # `read` is the result of `_stored_or_new`: the pod's pin, and that of the previous revision.
        async def settle(read: tuple[ImagePin, ImagePin | None]) -> PinnedImage:
            nonlocal looked_up_image
            pin = copy.deepcopy(read[0])
            before = read[1]
            entry = entry_of(pin, container)
            if entry is None or not covers(entry, self._images.platform):
                looked_up_image = looked_up_image or await self._look_up(pod, container, logins, before)
                entry = _put(pin, container, self._images.describe(container, looked_up_image))
            await self._save(pod, pin, read[0])
            return entry

        try:
            entry = await read_merge_write(self._client, partial(self._stored_or_new, pod), settle)
        except RuntimeFailureError:
            raise
        except H9sError as error:
            if is_retriable(error):
                raise RuntimeFailureError(f"cannot agree on its image: {error.message}") from error
            if looked_up_image is None:
                raise RuntimeFailureError(f"cannot read which image it runs: {error.message}") from error
            # The pin cannot be stored. The image is recorded as soon as that is possible.
            return replace(
                looked_up_image,
                warning=f"other pods may get a different version of {container.image}: {error.message}",
            )
        image = await self._images.provide(entry, logins)
        return looked_up_image if looked_up_image is not None and looked_up_image.id == image.id else image

    async def _look_up(
        self, pod: Pod, container: Container, logins: Sequence[Login], before: ImagePin | None
    ) -> Image:
        """Return the image that the tag stands for in a new revision. `before` is the pin of the previous
        revision."""
        name, policy = container.image, container.image_pull_policy
        if loaded := await self._images.loaded(name):
            return loaded
        if pulled := await self._pulled_ahead(pod, container):
            return pulled
        entry = entry_of(before, container) if before else None
        # Only an image that the previous revision ran, or that a deploy has found changed (NEW_IMAGE), is
        # compared with its registry. For any other, the pull policy decides.
        if policy == NEVER or (entry is None and NEW_IMAGE not in pod.metadata.annotations):
            return await self._puller.ensure(name, policy, logins)
        since = before.metadata.creation_timestamp.seconds if before else 0
        previous_image = await self._images.find(entry) if entry else None
        local_image = _current(await self._puller.find(name), previous_image, since)
        if local_image is None:
            return await self._puller.ensure(name, policy, logins)
        # A pull must not take the name from an image that was built or tagged here. With containerd's image
        # store, such an image has a digest too, which is its id.
        digest = digest_of(local_image, name)
        is_tagged_anew = (
            previous_image is not None
            and previous_image.id != local_image.id
            and local_image.tagged_at >= since
        )
        if local_image.id_is_digest:
            is_from_registry = self._was_pulled(local_image.id)
        else:
            is_from_registry = bool(digest) and not is_tagged_anew
        if "@" in name or not is_from_registry:
            return local_image
        try:
            return await self._puller.pull(name, logins)
        except ImagePullError as error:
            return replace(local_image, warning=f"the image on this machine is used: {error.message}")

    # -- pins

    def _state(self, pod: Pod) -> _PodState:
        uid = pod.metadata.uid
        if uid not in self._states:
            for gone in self._states.keys() - self._context.desired.uids():
                del self._states[gone]
            revision = None
            key = None if is_helper(pod) else image_pins.pin_key(pod)
            if key is not None:
                # A workload that is deleted and created again has another pin under the same name.
                owner = eventual_controller_of(pod)
                revision = self._revisions.setdefault((key, owner.uid if owner else uid), _Revision())
            self._states[uid] = _PodState(revision)
        return self._states[uid]

    async def _stored(self, pod: Pod) -> ImagePin | None:
        namespace, name = image_pins.pin_key(pod) or ("", "")
        return (await self._client.look_up(ImagePin, name, namespace))[0]

    async def _stored_or_new(self, pod: Pod) -> tuple[ImagePin, ImagePin | None]:
        """Return the pod's pin, and that of the previous revision. A new pin may inherit its images."""
        new = image_pins.new_pin(pod)
        if not image_pins.keeps_version(pod):
            return await self._stored(pod) or new, None
        selector = f"{image_pins.WORKLOAD_LABEL}={new.metadata.labels[image_pins.WORKLOAD_LABEL]}"
        stored = await self._stored(pod)
        if stored is not None and all(entry_of(stored, each) for each in image_pins.containers(pod)):
            return stored, None
        pins = (await self._client.list(ImagePin, new.metadata.namespace, label_selector=selector)).items
        others = [each for each in pins if each.metadata.name != new.metadata.name]
        others.sort(key=image_pins.last_use, reverse=True)
        if others and (source := image_pins.inherits_from(new, others)):
            for container in image_pins.containers(pod):
                if (entry := entry_of(source, container)) and entry_of(new, container) is None:
                    new.spec.images.append(entry)
        return stored or new, next(iter(others), None)

    async def _save(self, pod: Pod, pin: ImagePin, read: ImagePin) -> None:
        """Write `pin` if it is new or differs from `read`, the version that was read, and remember it."""
        revision = self._state(pod).revision
        assert revision is not None
        if pin != read or not pin.metadata.uid:
            pin.spec.pod_name = pod.metadata.name
            if any(each.loaded for each in pin.spec.images):
                pin.metadata.labels[image_pins.LOADED_LABEL] = "true"
            pin = await (self._client.update(pin) if pin.metadata.uid else self._client.create(pin))
        revision.pin = pin

    # -- recording what runs

    def observe(self, observed: ObservedPod) -> None:
        """Note the images that a pod runs, also if an earlier version of h9s has started it."""
        pod = self._context.desired.get(observed.identity.uid)
        if pod is None or not observed.containers or not pods.is_active(pod):
            return
        state = self._state(pod)
        if state.revision is None:
            return
        for container in image_pins.containers(pod):
            run = observed.newest(container.name)
            if run is not None and state.seen.get(run.name) != run.image_id:
                state.seen[run.name] = run.image_id
                self._unrecorded[pod.metadata.uid, run.name] = run
                self._changed.set()

    async def run(self) -> NoReturn:
        """Record what `observe` has noted, until cancelled."""
        problem = ""
        while True:
            await is_set_within(self._changed, _AGAIN_SECONDS if self._unrecorded else None)
            self._changed.clear()
            for key, run in list(self._unrecorded.items()):
                try:
                    await self._record(key[0], run)
                except H9sError as error:
                    if error.message != problem:
                        problem = error.message
                        logger.info("cannot record yet which images pods run: %s", problem)
                    # The remaining runs would probably fail too, so this round ends. This run moves to the
                    # end, so that it cannot hold up the others forever.
                    self._unrecorded[key] = self._unrecorded.pop(key)
                    break
                if self._unrecorded[key] is run:
                    del self._unrecorded[key]

    async def _record(self, uid: str, run: ObservedContainer) -> None:
        """Put the image of a run into its pod's pin unless the pin has one. Record a Warning event if the pod
        should keep its version, but runs another image than the pin names."""
        pod = self._context.desired.get(uid)
        if pod is None or not pods.is_active(pod) or image_pins.pin_key(pod) is None:
            return
        container = next(each for each in image_pins.containers(pod) if each.name == run.name)
        state = self._state(pod)
        image = await self._image_of(run, container)
        if image is None or state.revision is None:
            return
        own_entry = self._images.describe(container, image)
        is_fresh = state.fresh.get(run.name) == image.id
        # `any_build` tells standby nodes that the pods take whichever image has this name on their node.
        own_entry.any_build = not (
            image_pins.keeps_version(pod) or own_entry.loaded or own_entry.pull_policy == ALWAYS
        )

        def is_recorded(pin: ImagePin) -> bool:
            entry = entry_of(pin, container)
            if entry is None or not covers(entry, self._images.platform):
                return False
            return not is_fresh or _are_same(entry, own_entry)

        async def write(read: tuple[ImagePin, ImagePin | None]) -> None:
            pin = copy.deepcopy(read[0])
            if not pin.metadata.uid:
                # A new pin may have inherited an entry from the previous revision. It is dropped, because the
                # pin must name the image that really runs.
                with suppress(ValueError):
                    pin.spec.images.remove(entry_of(pin, container) or own_entry)
            if not is_recorded(pin):
                _put(pin, container, own_entry)
            await self._save(pod, pin, read[0])

        if state.revision.pin is None or not is_recorded(state.revision.pin):
            await read_merge_write(self._client, partial(self._stored_or_new, pod), write)
        entry = entry_of(state.revision.pin, container) if state.revision.pin else None
        if (
            entry
            and image_pins.keeps_version(pod)
            and own_entry.pull_policy != ALWAYS
            and not _are_same(entry, own_entry)
        ):
            message = (
                f"container {run.name} runs a different version of {container.image} than its revision, "
                "whose image the next pod gets; `howbectl rollout restart` gives all pods one image"
            )
            self._context.recorder.record(pod, "Warning", "ImageDiffers", message)


def _has_worked(image: Image, last: ObservedContainer | None) -> bool:
    """Return whether the container's previous run shows that the node can run the image."""
    if last is None or last.image_id != image.id or last.started_at is None:
        return False
    return last.finished_at is None or last.finished_at - last.started_at >= PROOF_SECONDS


def _current(tagged: Image | None, ran: Image | None, since: float) -> Image | None:
    """Choose between `tagged`, the image that has the name on this node, and `ran`, the image that ran
    before.

    `tagged` is preferred unless it is a leftover: it was built before `ran`, and got its name before the time
    `since`.
    """
    if tagged is None or ran is None:
        return tagged or ran
    return ran if tagged.created_at < ran.created_at and tagged.tagged_at < since else tagged


def _are_same(entry: PinnedImage, own: PinnedImage) -> bool:
    """Return whether a pin's entry stands for the same image as `own`, the entry for this node's image."""
    here = own.platforms[0]
    return bool(own.digest and own.digest == entry.digest) or any(
        each.id == here.id or each.content == here.content or each in own.platforms
        for each in entry.platforms
    )


def _put(pin: ImagePin, container: Container, own: PinnedImage) -> PinnedImage:
    """Add this node's image to the pin, in place, and return the entry."""
    entry = entry_of(pin, container)
    if entry is None:
        pin.spec.images.append(own)
        return own
    # With the policy Always, this image replaces the entry, unless the entry is only for other platforms and
    # this image cannot stand for them. In all other cases, this node's platform is added.
    is_for_all_platforms = bool(own.digest) or own.loaded
    if entry.pull_policy == ALWAYS and (is_for_all_platforms or covers(entry, own.platforms[0].platform)):
        entry.CopyFrom(own)
    else:
        entry.platforms.append(own.platforms[0])
    return entry
