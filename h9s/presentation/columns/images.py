"""Columns of LoadedImages, ImagePins and ImagePulls. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from h9s._pb import image_pins_pb2, image_pulls_pb2, images_pb2
from h9s.api.images.loaded_images import platforms_text, size_text
from h9s.presentation.columns.column import AGE, NAME, Column, joined

if TYPE_CHECKING:
    from h9s.api.images.image_pulls import Standing


def _standing_of(pull: image_pulls_pb2.ImagePull) -> Standing:
    # This is imported late, because every `howbectl get` loads the columns, and few show ImagePulls.
    from h9s.api.images.image_pulls import standing_of

    return standing_of(pull)


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    images_pb2.LoadedImage: (
        NAME,
        Column("Image", lambda image: image.spec.image),
        Column("Platforms", lambda image: platforms_text(image.spec)),
        Column("Size", lambda image: size_text(image.spec.size_bytes)),
        AGE,
    ),
    image_pins_pb2.ImagePin: (
        NAME,
        Column("Workload", lambda pin: f"{pin.spec.workload_kind.lower()}/{pin.spec.workload_name}"),
        Column("Images", lambda pin: joined(each.image for each in pin.spec.images)),
        Column("Standby", lambda pin: joined(pin.spec.standby_nodes)),
        AGE,
    ),
    image_pulls_pb2.ImagePull: (
        NAME,
        Column("Workload", lambda pull: f"{pull.spec.workload_kind.lower()}/{pull.spec.workload_name}"),
        Column("State", lambda pull: _standing_of(pull).state),
        Column("Nodes", lambda pull: joined((*pull.status.nodes, *pull.status.standby_nodes))),
        AGE,
        Column("Message", lambda pull: _standing_of(pull).text),
    ),
}
