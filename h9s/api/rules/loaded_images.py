"""Rules for LoadedImages.

Nodes put these fields into file names and into their requests to the container engine, so the fields are
checked strictly.
"""

from __future__ import annotations

from h9s._pb import images_pb2
from h9s.api import rules
from h9s.api.images import loaded_images
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.syntax.image_names import short_name


@rules.spec
def spec_errors(image: images_pb2.LoadedImage) -> FieldErrors:
    """Return the errors of a LoadedImage.

    The object's name must follow from the image's name, so that no two objects are for the same image.
    """
    spec = image.spec
    errors = check.error("spec.image", loaded_images.name_problem(spec.image))
    if not errors and spec.image != short_name(spec.image):
        errors += check.error("spec.image", f"must be written as {short_name(spec.image)}")
    if not errors:
        name = loaded_images.object_name(spec.image)
        if image.metadata.name != name:
            errors += check.error("metadata.name", f"must be {name} for the image {spec.image}")
    errors += _digest_errors("spec.archive", spec.archive) + check.at_least(
        "spec.sizeBytes", spec.size_bytes, 1
    )
    errors += check.required("spec.platforms", spec.platforms)
    for index, each in enumerate(spec.platforms):
        errors += check.required(f"spec.platforms[{index}].platform", each.platform)
        errors += _digest_errors(f"spec.platforms[{index}].id", each.id)
    return errors + check.unique("spec.platforms", "platform", (each.platform for each in spec.platforms))


@rules.status
def status_errors(image: images_pb2.LoadedImage) -> FieldErrors:
    """Return the errors in the nodes' reports."""
    errors = check.unique("status.nodes", "name", (report.name for report in image.status.nodes))
    for index, report in enumerate(image.status.nodes):
        errors += check.enum(f"status.nodes[{index}].state", report.state, loaded_images.STATES)
    return errors


def _digest_errors(path: str, text: str) -> FieldErrors:
    if loaded_images.DIGEST.fullmatch(text):
        return []
    return check.error(path, "must be sha256: and 64 hex digits")
