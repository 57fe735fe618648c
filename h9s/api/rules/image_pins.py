"""Rules for ImagePins and StandbyImageSets.

Nodes put these fields into their requests to the container engine, so the fields are checked strictly.
"""

from __future__ import annotations

from h9s._pb import image_pins_pb2
from h9s.api import rules
from h9s.api.images import image_pins
from h9s.api.images.loaded_images import DIGEST
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.containers import PULL_POLICIES
from h9s.syntax.image_names import is_reference


@rules.spec
def pin_errors(pin: image_pins_pb2.ImagePin) -> FieldErrors:
    """Return the errors of an ImagePin."""
    return check.each("spec.images", pin.spec.images, _image_errors)


@rules.spec
def set_errors(images: image_pins_pb2.StandbyImageSet) -> FieldErrors:
    """Return the errors of a StandbyImageSet."""
    return check.each(
        "spec.images", images.spec.images, lambda each, path: _image_errors(each.image, f"{path}.image")
    )


@rules.status
def report_errors(images: image_pins_pb2.StandbyImageSet) -> FieldErrors:
    """Return the errors in a node's reports."""
    return check.each(
        "status.images",
        images.status.images,
        lambda each, path: check.enum(f"{path}.state", each.state, image_pins.STATES),
    )


def _image_errors(entry: image_pins_pb2.PinnedImage, path: str) -> FieldErrors:
    errors = check.error(f"{path}.image", "" if is_reference(entry.image) else "must name an image")
    errors += check.enum(f"{path}.pullPolicy", entry.pull_policy, PULL_POLICIES)
    errors += check.if_set(_digest_errors, f"{path}.digest", entry.digest)
    errors += check.required(f"{path}.platforms", entry.platforms)
    return errors + check.each(
        f"{path}.platforms", entry.platforms, lambda each, place: _digest_errors(f"{place}.id", each.id)
    )


def _digest_errors(path: str, text: str) -> FieldErrors:
    return check.error(path, "" if DIGEST.fullmatch(text) else "must be sha256: and 64 hex digits")
