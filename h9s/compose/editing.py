"""Changes the text of a Compose file as a person would: all comments and all other lines stay. Pure.

An edit has three steps:

1. Find the place in the text, from the positions that the YAML parser reports.
2. Replace only that part of the text.
3. Read the result back, and refuse it if it differs from the original in anything but the wanted value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import yaml

from h9s.api.manifests import yaml_text
from h9s.compose.conversion.hosts import HOST_KEY, parse_host
from h9s.compose.files import MAX_BYTES, within_limit
from h9s.errors import InvalidError
from h9s.syntax.suggestions import suggestion

_SOURCE = "the Compose file"
_BYTE_ORDER_MARK = "\ufeff"
_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
#: What Compose accepts and the parser does not: tabs before a comment or the end of a line, and anchors such
#: as `&a.b`.
_BEYOND_THE_PARSER = re.compile(r"\t[\t ]{0,99}(?=[#\r\n]|\Z)|[&*][\w-]++[./][\w./-]*")
#: A host that YAML reads as text without quotes.
_NEEDS_NO_QUOTES = re.compile(r"[a-z][\w:/-]*\.[\w.:/~-]+")
_LINE_BREAK = re.compile(r"\r\n|\n|\r")
_MAX_VALUES = 200_000


def with_host(text: str, service: str, host: str, port: int | None = None) -> str:
    """Return the text of a Compose file in which `x-h9s-host` of the service is this host and no other.

    `host` is an entry of that key, so it may have a path, or `http://`. `port` is the port in the container.
    Services that inherit from this one, by an anchor or by `extends`, get a key that keeps what they had.

    Raises InvalidError for an invalid host, port or file, and for a file that has to be edited by hand.
    """
    entry = _entry(host, port)
    within_limit(text.encode(errors="replace"), _SOURCE)
    body = text.removeprefix(_BYTE_ORDER_MARK)
    before = _documents(body)
    index = _document_with(service, before)
    try:
        wanted: dict[str, Any] = {service: entry}
        edited = _with_values(body, index, wanted)
        if heirs := _heirs(service, before[index]["services"], _read_back(edited)[index]["services"]):
            wanted |= heirs
            edited = _with_values(body, index, wanted)
        if _read_back(edited) != _expected(before, index, wanted):
            raise _CannotEditError("that would change other parts of the file too, as through an anchor")
    except _CannotEditError as error:
        raise InvalidError(
            f"cannot set the host of the service {service}, because {error}: write `{HOST_KEY}: {entry}` "
            "into the file yourself"
        ) from None
    return text.removesuffix(body) + edited


def has_service(text: str, service: str) -> bool:
    """Return whether the text of a Compose file has the service. Raises InvalidError."""
    for document in _documents(text.removeprefix(_BYTE_ORDER_MARK)):
        services = document.get("services") if isinstance(document, dict) else None
        if isinstance(services, dict) and service in services:
            return True
    return False


class _CannotEditError(Exception):
    """The file is valid, but is written in a way that cannot be edited. The message is the reason."""


def _entry(host: str, port: int | None) -> str:
    """Return the value of the key. Raises InvalidError."""
    try:
        parsed = parse_host(host)
        if port and parsed.port not in (0, port):
            raise ValueError(f"it names another port than {port}")
        # The second parse checks the port.
        return parse_host(parsed._replace(port=port or parsed.port).text).text
    except ValueError as error:
        raise InvalidError(f"the host {host[:100]!r}: {error}") from error


# What the text means.


def _parsable(text: str) -> str:
    """Return a text that the parser accepts, and in which everything has the same position."""
    replacements = str.maketrans("\t./", " __")
    return _BEYOND_THE_PARSER.sub(lambda found: found[0].translate(replacements), text)


def _documents(text: str) -> list[Any]:
    """Return the values of the documents, with aliases and `<<` resolved. Raises InvalidError.

    Scalars stay as they are written, so this needs no variables.
    """
    count = 0

    def value_of(loader: Any, node: yaml.Node) -> Any:
        nonlocal count
        count += 1
        if count > _MAX_VALUES:
            raise InvalidError(f"{_SOURCE} has more than {_MAX_VALUES} values")
        if isinstance(node, yaml.ScalarNode):
            return None if node.tag.endswith(":null") else node.value
        if isinstance(node, yaml.SequenceNode):
            return [value_of(loader, item) for item in node.value]
        loader.flatten_mapping(node)
        return {key.value: value_of(loader, item) for key, item in node.value}

    return list(
        yaml_text.built_documents(
            _parsable(text), value_of, source=_SOURCE, max_alias_bytes=4 * MAX_BYTES, reuses_anchors=True
        )
    )


def _read_back(text: str) -> list[Any]:
    try:
        return _documents(text)
    except InvalidError as error:
        raise _CannotEditError(f"the file would become invalid ({error.message})") from error


def _document_with(service: str, documents: list[Any]) -> int:
    """Return the index of the last document that has the service, since later ones win."""
    known: list[str] = []
    for index in reversed(range(len(documents))):
        services = documents[index].get("services") if isinstance(documents[index], dict) else None
        if isinstance(services, dict):
            if service in services:
                return index
            known += services
    raise InvalidError(f"{_SOURCE} has no service {service[:100]!r}{suggestion(service, known)}")


def _heirs(service: str, before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    """Return the other services whose hosts an edit has changed, each with the value that it had."""
    return {
        name: _hosts_of(name, before)
        for name in before
        if name != service and _hosts_of(name, before) != _hosts_of(name, after)
    }


def _hosts_of(name: str, services: Mapping[str, Any]) -> Any:
    """Return the value of the key in a service, or else in the one that it extends; "" if there is none."""
    seen = set()
    while name not in seen and isinstance(service := services.get(name), dict):
        seen.add(name)
        if service.get(HOST_KEY) is not None:
            return service[HOST_KEY]
        extends = service.get("extends")
        if isinstance(extends, dict) and "file" not in extends:
            extends = extends.get("service")
        if not isinstance(extends, str):
            break
        name = extends
    return ""


def _expected(documents: list[Any], index: int, values: Mapping[str, Any]) -> list[Any]:
    """Return what the documents must be after the key has got these values, by service."""
    services = dict(documents[index]["services"])
    for name, value in values.items():
        services[name] = (services[name] or {}) | {HOST_KEY: value}
    return [*documents[:index], documents[index] | {"services": services}, *documents[index + 1 :]]


# Where things are in the text.


@dataclass
class _Node:
    """A YAML node as it is written. Unlike in PyYAML's nodes, an alias has a place of its own."""

    event: Any
    #: Its first character, which may be that of an anchor or a tag, and the one after its last.
    start: int
    end: int
    #: The items of a list. In a mapping, keys and values alternate.
    children: list[_Node] = field(default_factory=list)

    @property
    def is_mapping(self) -> bool:
        return isinstance(self.event, yaml.MappingStartEvent)

    @property
    def is_block_scalar(self) -> bool:
        return isinstance(self.event, yaml.ScalarEvent) and self.event.style in ("|", ">")

    def entry(self, name: str) -> _Entry | None:
        """Return the entry that is written in this mapping itself, and not merged into it."""
        if self.is_mapping:
            for key, value in zip(self.children[::2], self.children[1::2], strict=True):
                if isinstance(key.event, yaml.ScalarEvent) and key.event.value == name:
                    return _Entry(key, value)
        return None

    def scalars(self) -> Iterator[_Node]:
        if isinstance(self.event, yaml.ScalarEvent):
            yield self
        for child in self.children:
            yield from child.scalars()


class _Entry(NamedTuple):
    key: _Node
    value: _Node


def _roots(text: str) -> list[_Node]:
    """Return the top node of each document of a valid text."""
    stream = _Node(None, 0, 0)
    unfinished = [stream]
    for event in yaml.parse(_parsable(text), Loader=_Loader):
        if isinstance(event, yaml.NodeEvent):
            node = _Node(event, _position(event.start_mark), _position(event.end_mark))
            unfinished[-1].children.append(node)
            if isinstance(event, yaml.CollectionStartEvent):
                unfinished.append(node)
        elif isinstance(event, yaml.CollectionEndEvent):
            node = unfinished.pop()
            # The parser ends a block only at the next key, which is after any comments.
            is_flow = node.event.flow_style or not node.children
            node.end = _position(event.end_mark) if is_flow else node.children[-1].end
    return stream.children


def _position(mark: Any) -> int:
    return int(mark.index)


def _end_of_line(text: str, position: int) -> int:
    found = _LINE_BREAK.search(text, position)
    return found.start() if found else len(text)


def _line_break(text: str) -> str:
    found = _LINE_BREAK.search(text)
    return found[0] if found else "\n"


# The changes to the text.


class _Change(NamedTuple):
    """The text that takes the place of the characters from `start` to before `end`."""

    start: int
    end: int
    text: str


def _with_values(text: str, index: int, values: Mapping[str, Any]) -> str:
    """Return the text in which the key has these values, by service, in the document with this index."""
    services = _roots(text)[index].entry("services")
    changes = []
    for name, value in values.items():
        service = services.value.entry(name) if services else None
        if service is None:
            raise _CannotEditError(f"{name} comes into `services` through an anchor")
        changes.append(_setting(text, service, value))
    # Changes from the end to the start leave the positions of the remaining ones valid.
    for change in sorted(changes, reverse=True):
        text = text[: change.start] + change.text + text[change.end :]
    return text


def _setting(text: str, service: _Entry, value: Any) -> _Change:
    """Return the change that gives the service's key this value."""
    body = service.value
    quoted = json.dumps(value)
    if isinstance(body.event, yaml.AliasEvent):
        return _Change(body.start, body.end, f"{{<<: {text[body.start : body.end]}, {HOST_KEY}: {quoted}}}")
    if not body.is_mapping:
        if text[body.start : body.end] not in ("", "~", "null"):
            raise _CannotEditError("the service is not a mapping")
        return _replacing(text, service, f"{{{HOST_KEY}: {quoted}}}")
    is_plain = not body.event.flow_style and isinstance(value, str) and _NEEDS_NO_QUOTES.fullmatch(value)
    written = value if is_plain else quoted
    if present := body.entry(HOST_KEY):
        return _replacing(text, present, written)
    if body.event.flow_style:
        return _adding_in_braces(text, body, written)
    return _adding_line(text, service, written)


def _adding_in_braces(text: str, body: _Node, written: str) -> _Change:
    """Return the change that adds the key as the first one of a mapping such as `{image: a}`."""
    if not body.children:
        return _Change(body.end - 1, body.end - 1, f"{HOST_KEY}: {written}")
    start = body.children[0].start
    # A file in JSON has to stay JSON.
    key = json.dumps(HOST_KEY) if text[start] == '"' else HOST_KEY
    return _Change(start, start, f"{key}: {written}, ")


def _adding_line(text: str, service: _Entry, written: str) -> _Change:
    """Return the change that adds the key as a line: below `image`, or else as the service's first."""
    body = service.value
    first_key = body.children[0]
    image = body.entry("image")
    if image and not image.value.is_block_scalar:
        after = image.value.end
    elif body.start < first_key.start:
        # The service has an anchor or a tag, which may be on a line of its own.
        after = body.start
    else:
        after = service.key.end
    position = _end_of_line(text, after)
    indentation = " " * first_key.event.start_mark.column
    return _Change(position, position, f"{_line_break(text)}{indentation}{HOST_KEY}: {written}")


def _replacing(text: str, entry: _Entry, written: str) -> _Change:
    """Return the change that replaces the value of an entry. The comments within the old value stay."""
    colon = re.compile(r"[ \t]*:").match(text, entry.key.end)
    if not colon or any(each.is_block_scalar for each in entry.value.scalars()):
        raise _CannotEditError("its present value is written in an unusual way")
    start, end = colon.end(), max(entry.value.end, colon.end())
    # With its scalars blanked out, every `#` in the old value begins a comment.
    blanked = list(text[start:end])
    for scalar in entry.value.scalars():
        blanked[scalar.start - start : scalar.end - start] = " " * (scalar.end - scalar.start)
    first_line, *further_lines = _LINE_BREAK.split("".join(blanked))
    new_line = _line_break(text) + " " * entry.key.event.start_mark.column
    new = f" {written}"
    if comment := re.search(r"[ \t]{1,99}#.*", first_line):
        new += comment[0]
    for line in further_lines:
        if "#" in line:
            new += new_line + line[line.index("#") :]
    # What follows the old value on its last line must not become part of a comment.
    rest = text[end : _end_of_line(text, end)]
    if "#" in new.removeprefix(f" {written}") and rest.strip():
        new += new_line
        end += len(rest) - len(rest.lstrip())
    return _Change(start, end, new)
