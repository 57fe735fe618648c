"""Which pods a node cannot run, because one of their images lacks its architecture. Pure.

Nobody knows the architectures of an image before a node has asked for it, and a tag can later mean another
image. So a controller notes on each Node what has turned out: the *revisions* of workloads that have such an
image, and the loaded images that lack the node's platform. Whoever chooses a node for a pod asks `unfit_on`.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.details import Fault
from h9s.api.images import image_pins
from h9s.api.objects import eventual_controller_of
from h9s.api.workloads import pods
from h9s.syntax.image_names import short_name

#: On a Node: one line for each image that lacks its architecture. A line has a key, a space and the image.
ANNOTATION = "h9s.io/unfit-images"
#: A key is a revision such as `shop/db-1f2e3d4c5b6a`, or this prefix and the name of a loaded image.
LOADED = "loaded:"


def listed_on(node: Node) -> dict[str, str]:
    """Return the images that the node cannot run, by their keys."""
    images = {}
    for line in node.metadata.annotations.get(ANNOTATION, "").splitlines():
        key, _, image = line.partition(" ")
        if image:
            images[key] = image
    return images


def written(images: Mapping[str, str]) -> str:
    """Return the value of the annotation for these images by their keys."""
    return "\n".join(f"{key} {image}" for key, image in sorted(images.items()))


def revision_of(pod: Pod) -> str:
    """Return the key that the pod shares with its replacements, or "" if none of them could go to another
    node. The key has the name of the pod's ImagePin, or else the uid of its owner."""
    owner = eventual_controller_of(pod)
    if owner is None or owner.kind == "DaemonSet":
        return ""
    return "/".join(image_pins.pin_key(pod) or (pod.metadata.namespace, owner.uid))


def keys_of(pod: Pod) -> list[str]:
    """Return the keys under which a node may list an image of the pod."""
    return [revision_of(pod), *(LOADED + short_name(each.image) for each in image_pins.containers(pod))]


def unfit_on(node: Node, pod: Pod) -> str:
    """Return an image of the pod that is known to lack the node's architecture, or ""."""
    listed = listed_on(node)
    if not listed:
        return ""
    return next((listed[key] for key in keys_of(pod) if key in listed), "")


def refused_image(pod: Pod) -> str:
    """Return the image that the pod's node does not start because of its architecture, or ""."""
    for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        if status.state.waiting.fault == Fault.WRONG_PLATFORM and pods.is_active(pod):
            return next((each.image for each in image_pins.containers(pod) if each.name == status.name), "")
    return ""


def explanation(image: str) -> str:
    """Return why a node cannot run a pod with this image."""
    return f"the image {image} is not built for its architecture"
