"""Answers calls of Docker's API from the last view of the cluster."""

from __future__ import annotations

import asyncio
import json
import math
import re
from collections import deque
from collections.abc import AsyncGenerator, Callable, Mapping
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

import re2

from h9s._pb.docker_view_pb2 import DockerView
from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.kubelet.docker_view.documents import (
    Entries,
    Entry,
    changes,
    entries_of,
    information,
    no_entries,
    service_changes,
)
from h9s.kubelet.docker_view.reader import Reader

API_VERSION = "1.47"
_VERSION = {
    "Platform": {"Name": "h9s"},
    "Version": "27.2.0-h9s",
    "ApiVersion": API_VERSION,
    "MinAPIVersion": "1.24",
    "Os": "linux",
}
#: The filters of each list, beside `label`.
_FILTERS = {
    "containers": {"id", "name", "status", "health", "network"},
    "services": {"id", "name", "mode"},
    "tasks": {"id", "name", "service", "node", "desired-state"},
    "nodes": {"id", "name", "role", "node.label"},
    "networks": {"id", "name", "scope", "driver"},
    "events": {"type", "event", "scope", "container", "service"},
}
_MAX_FILTER_VALUES = 50
_MAX_EVENTS = 2000
#: Traefik lists containers before it asks for events, and would miss the containers that start in between, as
#: many do after a failover. So a new event stream begins with the events since the earliest list request of
#: the last so many seconds.
_LISTING_SECONDS = 10.0
#: The options for the regular expressions in filters. Clients supply these, so their memory is limited.
_PATTERNS = re2.Options()
_PATTERNS.log_errors = False
_PATTERNS.max_mem = 1 << 18


class CallError(Exception):
    """A call fails with this status, and a message in Docker's form."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


class _Event(NamedTuple):
    """An event of the view, with its serial number and its time."""

    number: int
    at: float
    entry: Entry


class DockerApi:
    """The state of one socket. Until it has a view, it refuses calls, because empty lists would make a client
    such as Traefik drop all its routes."""

    def __init__(self, clock: Clock, reader: Reader | None = None) -> None:
        self._clock, self._reader = clock, reader
        #: The entries of each part of the view, by its digest. `_entries` has all of them merged.
        self._parts: dict[str, Entries] = {}
        self._entries = no_entries()
        self._events: deque[_Event] = deque(maxlen=_MAX_EVENTS)
        self._event_count = 0
        #: The recent requests to list containers. The key is `_event_count` at the request, and the value is
        #: its time.
        self._listings: dict[int, float] = {}
        self._changed = asyncio.Event()
        #: The error with which all calls are answered, or None while there is a view.
        self._refusal: tuple[HTTPStatus, str] | None = (
            HTTPStatus.SERVICE_UNAVAILABLE,
            "no apiserver has answered yet",
        )

    def show(self, view: DockerView) -> None:
        """Answer from this view, and send events for what differs from the last."""
        self._parts = {it.digest: self._parts.get(it.digest) or entries_of(it) for it in view.parts}
        before, self._entries = self._entries, no_entries()
        for part in self._parts.values():
            for name, entries in part.items():
                self._entries[name] |= entries
        if self._refusal is None:
            now = self._clock.wall()
            for action, container in changes(before["containers"], self._entries["containers"]):
                self._add_event(_container_event(action, container, now), now)
            for action, service in service_changes(before, self._entries):
                self._add_event(_service_event(action, service, now), now)
        self._refusal = None
        self._wake()

    def forbid(self, message: str) -> None:
        """Refuse all calls and end all streams, until the next view."""
        self._refusal = HTTPStatus.FORBIDDEN, message
        self._wake()

    def answer(self, method: str, target: str) -> object:
        """Answer an HTTP request. `target` is its path with the query. Return text, a value for JSON, or an
        AsyncGenerator of such values. Raises CallError."""
        if method not in ("GET", "HEAD"):
            raise CallError(
                HTTPStatus.FORBIDDEN,
                "this socket is a read-only view of an h9s cluster: use howbectl for changes",
            )
        if self._refusal is not None:
            raise CallError(*self._refusal)
        path, _, parameters = target.partition("?")
        query = dict(parse_qsl(parameters))
        match re.sub(r"^/v[0-9.]+/", "/", unquote(path)).strip("/").split("/"):
            case ["_ping"]:
                return "OK"
            case ["version"]:
                return _VERSION
            case ["info"]:
                return information(self._entries) | {"ServerVersion": _VERSION["Version"]}
            case ["containers", "json"]:
                self._listings = self._recent_listings() | {self._event_count: self._clock.monotonic()}
                is_all = query.get("all", "").lower() not in ("", "0", "no", "false", "none")
                return self._list("containers", ({} if is_all else {"status": ["running"]}) | _filters(query))
            case ["containers", name, "json"]:
                return self._find("containers", name).inspection
            case ["services" | "tasks" | "nodes" | "networks" as kind, name]:
                return self._find(kind, name).document
            case ["services" | "tasks" | "nodes" | "networks" as kind]:
                return self._list(kind, _filters(query))
            case ["configs"]:
                # Configs can hold passwords, so the view has none.
                return []
            case ["events"]:
                since = _seconds(query, "since", 0.0)
                until = _seconds(query, "until", math.inf)
                # Without `since`, the stream begins as `_LISTING_SECONDS` says, or else with the next event.
                after = 0 if query.get("since") else min(self._recent_listings(), default=self._event_count)
                return self._follow(_selector("events", _filters(query)), after, since, until)
        raise CallError(
            HTTPStatus.NOT_IMPLEMENTED,
            "this socket is a view of an h9s cluster, which only lists containers, events, networks,"
            " services, tasks and nodes",
        )

    def _add_event(self, event: Entry, now: float) -> None:
        self._event_count += 1
        self._events.append(_Event(self._event_count, now, event))

    def _recent_listings(self) -> dict[int, float]:
        now = self._clock.monotonic()
        return {count: at for count, at in self._listings.items() if now - at < _LISTING_SECONDS}

    def _list(self, kind: str, filters: Mapping[str, list[str]]) -> list[object]:
        return [each.document for each in filter(_selector(kind, filters), self._entries[kind].values())]

    def _find(self, kind: str, name: str) -> Entry:
        """Return the entry with this id, name or id prefix. Raises CallError unless there is exactly one."""
        entries = self._entries[kind]
        if name in entries:
            return entries[name]
        found = [each for each in entries.values() if name in each.terms["name"]]
        if not found and kind == "containers" and self._reader and self._reader.is_called(name):
            place = [self._reader.pod_uid, self._reader.container]
            found = [each for each in entries.values() if each.terms["place"] == place]
        found = found or [each for key, each in entries.items() if name and key.startswith(name)]
        if len(found) != 1:
            raise CallError(HTTPStatus.NOT_FOUND, f"No such {kind.removesuffix('s')}: {name}")
        return found[0]

    async def _follow(
        self, selects: Callable[[Entry], bool], after: int, since: float, until: float
    ) -> AsyncGenerator[object, None]:
        """Yield the selected events whose number is above `after` and whose time is from `since` to
        `until`."""
        while self._refusal is None:
            changed = self._changed
            new = [each for each in self._events if each.number > after]
            after = self._event_count
            for event in new:
                if since <= event.at <= until and selects(event.entry):
                    yield event.entry.document
            if until == math.inf:
                await changed.wait()
            elif not await is_set_within(changed, max(until - self._clock.wall(), 0)):
                return

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()


def _container_event(action: str, container: Entry, now: float) -> Entry:
    key = container.terms["id"][0]
    name = container.terms["name"][0]
    image = container.document["Image"]
    document = {
        "Type": "container",
        "Action": action,
        "Actor": {"ID": key, "Attributes": {**container.labels, "name": name, "image": image}},
        "status": action,
        "id": key,
        "from": image,
        "scope": "local",
        "time": int(now),
        "timeNano": int(now * 10**9),
    }
    terms = {
        "type": ["container"],
        "event": [action, action.partition(":")[0]],
        "scope": ["local"],
        "container": [key, name],
        "service": [],
    }
    return Entry(document, container.labels, terms)


def _service_event(action: str, service: Entry, now: float) -> Entry:
    key = service.terms["id"][0]
    name = service.terms["name"][0]
    document = {
        "Type": "service",
        "Action": action,
        "Actor": {"ID": key, "Attributes": {"name": name}},
        "scope": "swarm",
        "time": int(now),
        "timeNano": int(now * 10**9),
    }
    terms = {
        "type": ["service"],
        "event": [action],
        "scope": ["swarm"],
        "container": [],
        "service": [key, name],
    }
    return Entry(document, {}, terms)


def _seconds(query: Mapping[str, str], name: str, default: float) -> float:
    if name in query and not re.fullmatch(r"[0-9]{1,10}(\.[0-9]+)?", query[name]):
        raise CallError(HTTPStatus.BAD_REQUEST, f"{name} must be in seconds since 1970")
    return float(query.get(name, default))


def _filters(query: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the filters of a query. Clients write the values of a filter as a list, or as the keys of an
    object."""
    try:
        given = json.loads(query.get("filters", "{}"))
    except (ValueError, RecursionError):
        given = None
    if not isinstance(given, dict) or not all(isinstance(each, list | dict) for each in given.values()):
        raise CallError(HTTPStatus.BAD_REQUEST, "invalid filter")
    if sum(map(len, given.values())) > _MAX_FILTER_VALUES:
        raise CallError(HTTPStatus.BAD_REQUEST, f"filters have at most {_MAX_FILTER_VALUES} values")
    return {name: [*map(str, values)] for name, values in given.items() if values}


def _selector(kind: str, filters: Mapping[str, list[str]]) -> Callable[[Entry], bool]:
    tests = [_test(kind, name, values) for name, values in filters.items()]
    return lambda entry: all(test(entry) for test in tests)


def _test(kind: str, name: str, values: list[str]) -> Callable[[Entry], bool]:
    """Return a test for one filter. An entry must match all values of a label filter, but only one value of
    any other filter."""
    if name != "label" and name not in _FILTERS[kind]:
        raise CallError(HTTPStatus.BAD_REQUEST, f"invalid filter '{name}'")
    if name.endswith("label"):
        wanted = [each.partition("=") for each in values]
        return lambda it: all(
            it.labels.get(key) == value if equals else key in it.labels for key, equals, value in wanted
        )
    if name == "name" and kind in ("containers", "networks"):
        try:
            pattern = re2.compile("|".join(f"(?:{each})" for each in values), _PATTERNS)
        except (re2.error, UnicodeError) as error:
            raise CallError(HTTPStatus.BAD_REQUEST, "invalid filter 'name'") from error
        return lambda it: any(map(pattern.search, it.terms[name]))
    if name in ("id", "name", "container"):
        return lambda it: any(each.startswith(tuple(values)) for each in it.terms[name])
    return lambda it: any(each in values for each in it.terms[name])
