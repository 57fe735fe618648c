"""Columns and order of events. Pure."""

from __future__ import annotations

from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2
from h9s.presentation.columns.column import NONE, Cell, Column, cell_text, name, since


def event_time(event: core_pb2.Event) -> Timestamp:
    """Return when the event last happened."""
    for timestamp in (
        event.series.last_observed_time,
        event.last_timestamp,
        event.first_timestamp,
        event.event_time,
    ):
        if timestamp.seconds:
            return timestamp
    return event.metadata.creation_timestamp


def event_order(event: core_pb2.Event) -> tuple[int, int, str]:
    """Return a key that sorts events by their time, and within a second in the order in which they were
    written."""
    revision = event.metadata.resource_version
    return event_time(event).seconds, int(revision) if revision.isdecimal() else 0, event.metadata.name


def event_age(event: core_pb2.Event) -> Cell:
    """Return how long ago the event happened, and how often if it was repeated: `3s (x5 over 2m)`."""
    first = since(event.first_timestamp)
    last = since(event_time(event))
    count = event.count
    if count > 1 and event.first_timestamp.seconds:
        return lambda now: f"{cell_text(last, now)} (x{count} over {cell_text(first, now)})"
    return last


def _first_seen(event: core_pb2.Event) -> Cell:
    return since(
        next((each for each in (event.first_timestamp, event.event_time) if each.seconds), event_time(event))
    )


def event_object(event: core_pb2.Event) -> str:
    """Return the object of the event: `pod/web`."""
    return f"{event.involved_object.kind.lower()}/{event.involved_object.name}"


def event_source(event: core_pb2.Event) -> str:
    """Return who reported the event: `howbelet, n1`."""
    parts = event.source.component or event.reporting_component, event.source.host or event.reporting_instance
    return ", ".join(filter(None, parts)) or NONE


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    core_pb2.Event: (
        Column("Last Seen", event_age, only="howbectl"),
        Column("Last Seen", lambda event: since(event_time(event)), only="kubectl"),
        Column("Type", lambda event: event.type or NONE),
        Column("Reason", lambda event: event.reason or NONE),
        Column("Object", event_object),
        Column("Subobject", lambda event: event.involved_object.field_path, wide=True, only="kubectl"),
        Column("Source", event_source, wide=True),
        Column("Message", lambda event: event.message.strip()),
        Column("First Seen", _first_seen, wide=True, only="kubectl"),
        Column("Count", lambda event: event.series.count or event.count or 1, wide=True, only="kubectl"),
        Column("Name", name, wide=True),
    ),
}
