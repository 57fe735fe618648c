"""Which nodes have the images of a pod, as far as StandbyImageSets and ImagePulls tell.

A StandbyImageSet lists the pinned images that one node keeps ready in case another node fails. An ImagePull
names the nodes that have got the images of an update.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pins_pb2 import StandbyImageSet
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api.images import image_pins, image_pulls
from h9s.api.objects import Key, key_of

#: What it costs that a node has to pull the images: more than any difference in load, and less than an unmet
#: preference of the pod.
PULL_COST = 1.0


class ImageLocality:
    """The nodes that have the images of each pin. `observe` keeps it current."""

    def __init__(self) -> None:
        #: By pin and standby node: whether that has all images, and the nodes that have had them.
        self._standbys: dict[Key, dict[str, tuple[bool, Sequence[str]]]] = {}
        #: By pin and ImagePull: the nodes that were chosen for the new pods, and have got their images.
        self._pulled: dict[Key, dict[Key, list[str]]] = {}

    def observe(self, old: StandbyImageSet | None, new: StandbyImageSet | None) -> None:
        """Note that a StandbyImageSet has been created, changed or deleted."""
        if old is not None:
            for key in {(each.namespace, each.pin) for each in old.spec.images}:
                del self._standbys[key][old.metadata.name]
                if not self._standbys[key]:
                    del self._standbys[key]
        if new is not None:
            states = image_pins.pin_states(new)
            for each in new.spec.images:
                key = each.namespace, each.pin
                is_present = states[key] == image_pins.PRESENT
                self._standbys.setdefault(key, {})[new.metadata.name] = is_present, each.recent_nodes[:]

    def observe_pull(self, old: ImagePull | None, new: ImagePull | None) -> None:
        """Note that an ImagePull has been created, changed or deleted."""
        if old is not None and (pin := _pin_of(old)) is not None and pin in self._pulled:
            self._pulled[pin].pop(key_of(old), None)
            if not self._pulled[pin]:
                del self._pulled[pin]
        if new is not None and (pin := _pin_of(new)) is not None:
            reports = (image_pulls.report_of(new, name) for name in new.status.nodes)
            present = [each.node_name for each in reports if each.state == image_pins.PRESENT]
            self._pulled.setdefault(pin, {})[key_of(new)] = present

    def prepared_for(self, pod: Pod) -> list[str]:
        """Return the nodes that have got the pod's images for the update that it belongs to."""
        key = image_pins.pin_key(pod) if self._pulled else None
        found = self._pulled.get(key, {}) if key else {}
        return sorted({name for names in found.values() for name in names})

    def nodes_for(self, pod: Pod) -> tuple[list[str], list[str]]:
        """Return the nodes that keep the pod's images, and those that have had them and may have them
        still."""
        key = image_pins.pin_key(pod) if self._standbys else None
        found = self._standbys.get(key, {}) if key else {}
        recent = {name for _, names in found.values() for name in names}
        return sorted(name for name, (is_present, _) in found.items() if is_present), sorted(recent)


def _pin_of(pull: ImagePull) -> Key | None:
    return image_pins.pin_key(image_pulls.future_pod(pull))
