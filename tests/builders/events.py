"""Events."""

from __future__ import annotations

from h9s._pb import core_pb2
from tests.builders.metadata import START


def event(
    name: str,
    *,
    about: str = "web",
    kind: str = "Pod",
    reason: str = "Started",
    message: str = "Started container app",
    seconds_ago: int = 10,
    count: int = 1,
    type: str = "Normal",  # noqa: A002
) -> core_pb2.Event:
    """Return an event about an object, which last happened so many seconds before START."""
    result = core_pb2.Event()
    result.metadata.name, result.metadata.namespace = name, "default"
    result.involved_object.kind, result.involved_object.name = kind, about
    result.involved_object.namespace = "default"
    result.reason, result.message, result.type, result.count = reason, message, type, count
    result.first_timestamp.seconds = START - seconds_ago - 60 * (count - 1)
    result.last_timestamp.seconds = START - seconds_ago
    result.source.component, result.source.host = "howbelet", "n1"
    return result
