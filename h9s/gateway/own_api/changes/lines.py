"""The lines of the stream of changes. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import orjson

from h9s.api.kubernetes.times import format_time
from h9s.diagnosis.verdict import Verdict
from h9s.gateway.status import StatusError

#: The size limit for the objects in one line. A larger object gets a line of its own. A browser parses this
#: much without dropping a frame.
MAX_LINE_BYTES = 64 * 1024
#: The most uids in one entry of a DIAGNOSES line.
_MAX_UIDS = 1000
_DIAGNOSES = b'{"type":"DIAGNOSES","diagnoses":[%b]}\n'
#: A line that says nothing. It only shows the client that the stream is alive.
NO_DIAGNOSES = _DIAGNOSES % b""


class Event(NamedTuple):
    """One change, in JSON."""

    revision: int
    text: bytes


def event(revision: int, event_type: str, resource: str, obj: bytes) -> Event:
    """Return the event of one change. `obj` is the object's JSON."""
    return Event(
        revision,
        b'{"type":"%b","resource":%b,"object":%b}' % (event_type.encode(), orjson.dumps(resource), obj),
    )


def lists(resource: str, items: Sequence[bytes]) -> Iterator[bytes]:
    """Yield the LIST lines with these objects; none without objects."""
    for start, end in _runs(items):
        yield b'{"type":"LIST","resource":%b,"items":[%b]}\n' % (
            orjson.dumps(resource),
            b",".join(items[start:end]),
        )


def changes(events: Sequence[Event], revision: int) -> Iterator[bytes]:
    """Yield the CHANGE lines with all events up to `revision`. The events of one revision may be split over
    two lines. So each line names the last revision whose events have all been sent, and a client that resumes
    there misses nothing."""
    texts = [each.text for each in events]
    for start, end in _runs(texts):
        complete = events[end].revision - 1 if end < len(events) else revision
        yield b'{"type":"CHANGE","revision":%d,"events":[%b]}\n' % (complete, b",".join(texts[start:end]))


def diagnoses(uids: Mapping[tuple[str, Verdict], Sequence[str]]) -> Iterator[bytes]:
    """Yield the DIAGNOSES lines, or nothing if there are no objects. `uids` maps a kind and a verdict to the
    objects of that kind which have that verdict."""
    texts = [
        orjson.dumps({"kind": kind, "uids": alike[start : start + _MAX_UIDS], **verdict.document()})
        for (kind, verdict), alike in uids.items()
        for start in range(0, len(alike), _MAX_UIDS)
    ]
    for start, end in _runs(texts):
        yield _DIAGNOSES % b",".join(texts[start:end])


def synced(revision: int, time: float, forbidden: Sequence[str]) -> bytes:
    """Return the SYNCED line. `time` is in seconds since 1970, and `forbidden` names the resources that the
    user may not list."""
    return _line(type="SYNCED", revision=revision, time=format_time(int(time)), forbidden=forbidden)


def bookmark(revision: int, problem: str) -> bytes:
    """Return a BOOKMARK line. `problem` says why no changes can come, or is "" if they can."""
    return _line(type="BOOKMARK", revision=revision, **({"problem": problem} if problem else {}))


def error(status: StatusError) -> bytes:
    """Return the line with an error, which is the last one."""
    return _line(type="ERROR", status=status.document())


def _line(**fields: object) -> bytes:
    return orjson.dumps(fields, option=orjson.OPT_APPEND_NEWLINE)


def _runs(texts: Sequence[bytes]) -> Iterator[tuple[int, int]]:
    """Divide the texts into lines of `MAX_LINE_BYTES`, and yield the start and end index of each line."""
    start = size = 0
    for index, text in enumerate(texts):
        if size and size + len(text) > MAX_LINE_BYTES:
            yield start, index
            start, size = index, 0
        size += len(text) + 1
    if texts:
        yield start, len(texts)
