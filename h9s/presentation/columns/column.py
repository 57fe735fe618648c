"""A column of a table, and the text of cells that several kinds have. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Literal

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import meta_pb2
from h9s.api.labels import Selector
from h9s.syntax.durations import human_duration

NONE = "<none>"
UNKNOWN = "<unknown>"
UNSET = "<unset>"

#: A cell whose text changes with time. It is called with the seconds since 1970. The function must capture
#: only numbers, not the object, and must return nothing that JSON would escape.
TimedText = Callable[[float], str]
#: The value of a cell. None means that a custom object does not have the field.
Cell = str | int | float | TimedText | None
Program = Literal["howbectl", "kubectl"]


@dataclass(frozen=True)
class Column:
    """A column, with Kubernetes' `name` and `type`. A `wide` column is shown only with `-o wide`."""

    name: str
    cell: Callable[[Any], Cell]
    wide: bool = False
    type: str = "string"
    #: The only program that shows this column. None means that both do.
    only: Program | None = None
    #: Only the columns of custom kinds have these.
    description: str = ""
    format: str = ""


def cell_text(cell: Cell, now: float) -> str:
    """Return a cell as it is printed at a time."""
    if cell is None:
        return ""
    if isinstance(cell, bool):
        return str(cell).lower()
    return cell(now) if callable(cell) else str(cell)


def since(timestamp: Timestamp) -> Cell:
    """Return the cell that shows the time since a timestamp; `<unknown>` if it is not set."""
    start = timestamp.seconds + timestamp.nanos / 1e9
    return (lambda now: human_duration(now - start)) if timestamp.seconds else UNKNOWN


def age(timestamp: Timestamp, now: float) -> str:
    """Return the time since a timestamp; `<unknown>` if it is not set."""
    return cell_text(since(timestamp), now)


def label_text(labels: Mapping[str, str]) -> str:
    """Return `a=b,c=d`, sorted, or `<none>`."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or NONE


def selector_text(selector: meta_pb2.LabelSelector) -> str:
    """Return a selector in the format of `-l`, or `<none>`."""
    return str(Selector.from_label_selector(selector)) or NONE


def joined(values: Iterable[str]) -> str:
    """Return `a,b`, or `<none>`."""
    return ",".join(values) or NONE


def name(message: Any) -> str:
    """Return the name of an object."""
    return str(message.metadata.name)


def container_columns(template: str, *, wide: bool = True) -> tuple[Column, Column]:
    """Return the columns of the containers and their images in a pod template. `template` is the path of
    that template in the object, such as `spec.template`."""
    containers = attrgetter(f"{template}.spec.containers")
    return (
        Column("Containers", lambda found: joined(each.name for each in containers(found)), wide=wide),
        Column("Images", lambda found: joined(each.image for each in containers(found)), wide=wide),
    )


NAME = Column("Name", name)
AGE = Column("Age", lambda message: since(message.metadata.creation_timestamp))
CREATED_AT = Column(
    "Created At",
    lambda message: Timestamp(seconds=message.metadata.creation_timestamp.seconds).ToJsonString(),
    type="date",
)
