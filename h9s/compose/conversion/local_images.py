"""Warns of images that only the Docker of the user's machine has, and that no node can pull."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from h9s.compose.conversion.context import Service
from h9s.compose.project import Project
from h9s.syntax.image_names import short_name

#: A name that says that the image is in no registry.
_LOCAL_NAME = re.compile(r"(local|localhost)/.*|.*:local")
_LOSS = (
    "it cannot be pulled, so the service runs only on a machine that has it: put it on all nodes with "
    "`docker save IMAGE | howbectl image load -`"
)


def local_images(project: Project) -> dict[str, str]:
    """Return the images that can be neither pulled nor built, by service."""
    built = {short_name(it["image"]) for it in project.services.values() if "build" in it and it.get("image")}
    found = {}
    for name, model in project.services.items():
        image = model.get("image")
        if not image or short_name(image) in built:
            continue
        if model.get("pull_policy") == "never" or _LOCAL_NAME.fullmatch(image):
            found[name] = image
    return found


def note_local_images(
    project: Project,
    services: Mapping[str, Service],
    replacements: Mapping[str, str],
    loaded: Collection[str],
) -> None:
    """Report each such image as a lost function.

    It is none if the service has an image in `replacements`, or if the image's short name is in `loaded`.
    """
    for name, image in local_images(project).items():
        if name in services and name not in replacements and short_name(image) not in loaded:
            services[name].keys.lose("image", _LOSS, about=image)
