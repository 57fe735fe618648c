"""Columns of LoadedImages and ImagePins. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb import image_pins_pb2, images_pb2
from h9s.api.images.loaded_images import platforms_text, size_text
from h9s.presentation.columns.column import AGE, NAME, Column, joined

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
}
