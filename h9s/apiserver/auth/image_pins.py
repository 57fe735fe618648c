"""What a node may write into an ImagePin, and which pull secrets it may read before it has the pod."""

from __future__ import annotations

import copy
from collections.abc import Callable

from h9s._pb import core_pb2
from h9s._pb.image_pins_pb2 import ImagePin, PinnedImage, StandbyImageSet
from h9s.api.images import image_pins
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.objects import key_of, object_key
from h9s.errors import ForbiddenError
from h9s.pki import Identity
from h9s.store.protocol import View

#: How many more images a pin may have than the pod has containers. Some pods of a revision can have other
#: images, for example when a webhook begins to add a sidecar.
_SPARE_ENTRIES = 32


def restrict_pin(
    caller: Identity,
    new: ImagePin,
    old: ApiObject | None,
    *,
    read: Callable[[Kind, str, str], ApiObject | None],
) -> None:
    """Raise ForbiddenError unless the node only adds the images of one of its own pods. It may not change
    what is pinned already, because that decides what other nodes run."""
    pod = read(kind_of(core_pb2.Pod), new.metadata.namespace, new.spec.pod_name or "-")
    # The pod that the pin names must be on the caller's node, and this pin must be the one for that pod.
    expected = (caller.name, key_of(new))
    if not isinstance(pod, core_pb2.Pod) or (pod.spec.node_name, image_pins.pin_key(pod)) != expected:
        raise ForbiddenError(f"node {caller.name!r} may write only the imagepins of its own pods")
    before = old if isinstance(old, ImagePin) else image_pins.new_pin(pod)
    if old is None:
        # The pod's labels may have changed since the node has read it.
        before.spec.template_checksum = new.spec.template_checksum
    is_allowed = _without_images(new) == _without_images(before)
    is_allowed &= (
        len(before.spec.images) <= len(new.spec.images) <= len(image_pins.containers(pod)) + _SPARE_ENTRIES
    )
    # A new or changed entry must be for a container of the pod, and only some changes are allowed.
    for index, entry in enumerate(new.spec.images):
        earlier = before.spec.images[index] if index < len(before.spec.images) else None
        if entry != earlier:
            is_allowed &= any(image_pins.is_for(entry, each) for each in image_pins.containers(pod))
            is_allowed &= earlier is None or _may_become(earlier, entry)
    # No image may be listed twice for the same way of pulling it.
    names = {(each.image, each.pull_policy == image_pins.ALWAYS) for each in new.spec.images}
    is_allowed &= len(names) == len(new.spec.images)
    if not is_allowed:
        raise ForbiddenError(f"node {caller.name!r} may only add the images of its pod to an imagepin")


def _without_images(pin: ImagePin) -> tuple[object, ...]:
    """Return the parts of a pin that a node must leave as they are."""
    spec, metadata = copy.deepcopy(pin.spec), pin.metadata
    spec.ClearField("images")
    spec.ClearField("pod_name")
    labels = {key: value for key, value in metadata.labels.items() if key != image_pins.LOADED_LABEL}
    return spec, labels, dict(metadata.annotations), [*metadata.owner_references], [*metadata.finalizers]


def _may_become(old: PinnedImage, new: PinnedImage) -> bool:
    """Return whether a node may change an entry in this way. With the pull policy Always, it may change all
    but the image's name and the policy. Otherwise it may only add platforms that the entry does not cover
    yet."""
    if old.pull_policy == image_pins.ALWAYS:
        return (new.image, new.pull_policy) == (old.image, old.pull_policy)
    added = new.platforms[len(old.platforms) :]
    longer = copy.deepcopy(old)
    longer.platforms.extend(each for each in added if not image_pins.covers(old, each.platform))
    return new == longer


def is_needed_to_stand_by(node_name: str, namespace: str, secret: str, view: View) -> bool:
    """Return whether the node has yet to pull an image with this Secret."""
    found = view.get(object_key(kind_of(StandbyImageSet), "", node_name))
    return found is not None and any(
        wanted.namespace == namespace and secret in wanted.pull_secrets and report.state != image_pins.PRESENT
        for wanted, report in image_pins.reports(StandbyImageSet.FromString(found.value))
    )
