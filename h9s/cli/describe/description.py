"""The text of `howbectl describe`: aligned keys and values, and the parts that all kinds have."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, meta_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import controller_of
from h9s.cli.describe.related import Related
from h9s.cli.printers.tables import ColumnWidths
from h9s.presentation.columns.column import NONE, UNKNOWN, age, cell_text
from h9s.presentation.columns.events import event_age, event_order, event_source
from h9s.syntax.control_characters import printable
from h9s.syntax.names import LAST_APPLIED

_INDENT = "  "


class Section:
    """A part of a description: keys with their values, in the order in which they were added."""

    def __init__(self) -> None:
        self._entries: list[tuple[str, list[str] | Section]] = []

    def add(self, key: str, value: object) -> None:
        """Add one value; it may have several lines."""
        self._entries.append((key, str(value).split("\n")))

    def add_if_set(self, key: str, value: str) -> None:
        """Add a value unless it is empty."""
        if value:
            self.add(key, value)

    def add_lines(self, key: str, lines: Iterable[str]) -> None:
        """Add several values, one below the other, or `<none>`."""
        self._entries.append((key, list(lines) or [NONE]))

    def add_map(self, key: str, values: Mapping[str, str], *, separator: str = "=") -> None:
        """Add the entries of a map, sorted, or `<none>`."""
        self.add_lines(key, (f"{name}{separator}{values[name]}" for name in sorted(values)))

    def add_section(self, key: str) -> Section:
        """Add an indented section and return it."""
        section = Section()
        self._entries.append((key, section))
        return section

    def add_table(self, key: str, header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        """Add a table, or `<none>` if it has no rows."""
        if not rows:
            self.add(key, NONE)
            return
        rule = ["-" * len(title) for title in header]
        self._entries.append((key, _Table(ColumnWidths().align([header, rule, *rows]))))

    def lines(self, indent: str = "") -> list[str]:
        """Return the text, line by line, with control characters written out."""
        widths = [len(key) for key, value in self._entries if not isinstance(value, Section)]
        width = max(widths, default=0) + 3
        result: list[str] = []
        for key, value in self._entries:
            title = f"{key}:"
            if isinstance(value, Section):
                result.append(indent + title)
                result.extend(value.lines(indent + _INDENT))
            else:
                result.append((indent + title.ljust(width) + value[0]).rstrip())
                result.extend((indent + " " * width + line).rstrip() for line in value[1:])
        return [printable(line) for line in result]


class _Table(Section):
    """Lines that are aligned already."""

    def __init__(self, aligned: Sequence[str]) -> None:
        super().__init__()
        self._aligned = aligned

    def lines(self, indent: str = "") -> list[str]:
        return [(indent + line).rstrip() for line in self._aligned]


class Description(Section):
    """The description of one object, with the parts that all kinds have.

    `related` has the other objects that the description needs. `now` is in seconds since 1970.
    """

    def __init__(self, related: Related, now: float) -> None:
        super().__init__()
        self.related = related
        self.now = now

    def add_identity(self, message: ApiObject) -> None:
        """Add the name and the namespace."""
        self.add("Name", message.metadata.name)
        if kind_of(message).namespaced:
            self.add("Namespace", message.metadata.namespace)

    def add_labels(self, message: ApiObject) -> None:
        """Add labels and annotations, without the long annotation that `apply` writes."""
        self.add_map("Labels", message.metadata.labels)
        annotations = {
            key: " ".join(value.split())
            for key, value in message.metadata.annotations.items()
            if key != LAST_APPLIED
        }
        self.add_map("Annotations", annotations, separator=": ")

    def add_creation_time(self, message: ApiObject) -> None:
        """Add when the object was created."""
        self.add("Created", format_time(message.metadata.creation_timestamp))

    def add_owner(self, message: ApiObject) -> None:
        """Add the object that controls this one, if there is one."""
        owner = controller_of(message)
        if owner is not None:
            self.add("Controlled By", f"{owner.kind}/{owner.name}")

    def add_conditions(self, conditions: Iterable[meta_pb2.Condition]) -> None:
        """Add the table of conditions."""
        rows = [
            [item.type, item.status, age(item.last_transition_time, self.now), item.reason, item.message]
            for item in conditions
        ]
        self.add_table("Conditions", ["Type", "Status", "Since", "Reason", "Message"], rows)

    def add_events(self, events: Sequence[core_pb2.Event]) -> None:
        """Add the table of events, oldest first."""
        rows = [
            [
                event.type,
                event.reason,
                cell_text(event_age(event), self.now),
                event_source(event),
                event.message.strip(),
            ]
            for event in sorted(events, key=event_order)
        ]
        self.add_table("Events", ["Type", "Reason", "Age", "From", "Message"], rows)


def format_time(timestamp: Timestamp) -> str:
    """Format a time in UTC, as `Mon, 02 Jan 2006 15:04:05 +0000`. Return `<unknown>` if it is not set."""
    if not timestamp.seconds:
        return UNKNOWN
    return datetime.fromtimestamp(timestamp.seconds, UTC).strftime("%a, %d %b %Y %H:%M:%S +0000")
