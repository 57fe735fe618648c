"""LoadedImages: their names, and what nodes report about them. Pure."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable

from h9s._pb import core_pb2, images_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.syntax.image_names import SANDBOX_REPOSITORY, is_reference, short_name

#: The states of an image on a node. Kept means that the node has the archive, but cannot run the image.
FETCHING, LOADING, LOADED, KEPT, FAILED = STATES = ("Fetching", "Loading", "Loaded", "Kept", "Failed")
DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
#: This many nodes get an upload, and must have an archive before loading counts as done.
COPIES = 2
#: The most data in one message.
CHUNK_BYTES = 1024 * 1024
_MAX_NAME_LENGTH = 255
_FALLBACK_REPOSITORY = "h9s/loaded"


def name_problem(image: str) -> str:
    """Return why an image cannot be loaded under this name; "" if it can."""
    if len(image) > _MAX_NAME_LENGTH or not is_reference(image):
        return f"{image[:_MAX_NAME_LENGTH]!r} is not a valid image name, such as shop:1.4"
    if "@" in image or image.startswith("sha256:"):
        return f"{image} has a digest, and a loaded image is named by a tag"
    if short_name(image).startswith(f"{SANDBOX_REPOSITORY}:"):
        return f"{image} is the name of the sandbox image, which each node makes for itself"
    if short_name(image).startswith(f"{_FALLBACK_REPOSITORY}:"):
        return f"{image} is among the names that nodes use themselves: choose another"
    return ""


def object_name(image: str) -> str:
    """Return the name of the LoadedImage for an image's name, however that is written."""
    name = short_name(image)
    readable = re.sub("[^a-z0-9]+", "-", name.lower())[-50:].strip("-")
    return f"{readable}-{hashlib.sha256(name.encode(errors='replace')).hexdigest()[:10]}"


def fallback_tag(image: str) -> str:
    """Return the tag that a loaded image gets in an engine where another image already has its name."""
    return f"{_FALLBACK_REPOSITORY}:{object_name(image)}"


def report_of(image: images_pb2.LoadedImage, node_name: str) -> images_pb2.LoadedImageReport | None:
    """Return what the node says about the image's present spec; None if it has not seen that yet."""
    for report in image.status.nodes:
        if report.name == node_name and report.observed_generation == image.metadata.generation:
            return report
    return None


def holders(image: images_pb2.LoadedImage) -> list[str]:
    """Return the nodes that have reported the image's archive. They may be away or deleted."""
    return [report.name for report in image.status.nodes if report.archive == image.spec.archive]


def uses_image(pod: core_pb2.Pod, name: str) -> bool:
    """Return whether a container of the pod has the image with this short name."""
    return any(short_name(each.image) == name for each in pods.all_containers(pod))


def platform_of(node: core_pb2.Node) -> str:
    """Return the node's platform, such as `linux/amd64`."""
    return f"{node.status.node_info.operating_system}/{node.status.node_info.architecture}"


def ready_nodes(nodes: Iterable[core_pb2.Node]) -> list[core_pb2.Node]:
    """Return the nodes that are ready, sorted by name."""
    ready = (node for node in nodes if conditions.is_true(node.status.conditions, "Ready"))
    return sorted(ready, key=lambda node: node.metadata.name)


def platforms_text(spec: images_pb2.LoadedImageSpec) -> str:
    """Return the image's platforms as text, such as `linux/amd64,linux/arm64`."""
    return ",".join(each.platform for each in spec.platforms)


def size_text(count: int) -> str:
    """Return a number of bytes in decimal units, as Docker shows the size of images."""
    for unit, factor in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count >= factor:
            return f"{count / factor:.1f}{unit}"
    return f"{count}B"
