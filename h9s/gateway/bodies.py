"""Reads the body of a request, within limits of size and time, and parses it into JSON's types."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

import orjson
from aiohttp import web
from aiohttp.http import HttpProcessingError

from h9s.api.manifests import yaml_text
from h9s.concurrency.time_limit import time_limit
from h9s.errors import InvalidError
from h9s.gateway.status import StatusError, bad_request

#: Kubernetes' limit.
MAX_BODY_BYTES = 3 * 1024 * 1024
BODY_SECONDS = 30.0
_MAX_DEPTH = 100
#: At most this many duplicate keys are reported.
_MAX_DUPLICATES = 100


class Parsed(NamedTuple):
    """The value of a body, and the paths of its duplicate keys. Of duplicate keys, the last one wins."""

    value: Any
    duplicates: tuple[str, ...] = ()


def send_continue(http: web.BaseRequest) -> None:
    """Answer `Expect: 100-continue`, if the client waits for that."""
    if http.headers.get("Expect", "").lower() == "100-continue" and http.transport is not None:
        http.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")


async def read_body(http: web.BaseRequest, *, limit: int = MAX_BODY_BYTES) -> bytes:
    """Return the whole body. Raises StatusError if it is too large, too slow, compressed or broken."""
    if not http.body_exists:
        return b""
    if (encoding := http.headers.get("Content-Encoding", "identity")) != "identity":
        raise StatusError(415, "UnsupportedMediaType", f"a body cannot have Content-Encoding {encoding!r}")
    _require_size(http.content_length or 0, limit)
    body = bytearray()
    try:
        send_continue(http)
        if http.content.is_eof():
            # A short body comes with the head, and needs no timer.
            body += http.content.read_nowait()
            _require_size(len(body), limit)
            return bytes(body)
        async with time_limit(BODY_SECONDS):
            while chunk := await http.content.readany():
                body += chunk
                _require_size(len(body), limit)
    except TimeoutError:
        raise StatusError(504, "Timeout", f"the body did not arrive within {BODY_SECONDS:g} s") from None
    except (HttpProcessingError, web.RequestPayloadError) as error:
        raise bad_request(f"the body is not valid HTTP: {error}") from error
    return bytes(body)


def parse_json(body: bytes) -> Parsed:
    """Return the value of a JSON body. Raises StatusError."""
    return _parse_json(_text(body))


def parse_yaml(body: bytes) -> Parsed:
    """Return the only document of a YAML text, which may also be JSON. Raises StatusError."""
    text = _text(body)
    try:
        values = [
            each for each in yaml_text.documents(text, max_alias_bytes=MAX_BODY_BYTES) if each is not None
        ]
        if len(values) != 1:
            raise bad_request(f"the body must have one YAML document, not {len(values)}")
        # Convert to JSON and back, so that aliases become copies and the limits for JSON apply.
        return _parse_json(json.dumps(values[0], allow_nan=False))
    except (InvalidError, ValueError, RecursionError) as error:
        raise bad_request(f"the body cannot be read as YAML: {error}") from error


def _require_size(size: int, limit: int) -> None:
    if size > limit:
        raise StatusError(413, "RequestEntityTooLarge", f"Request entity too large: limit is {limit}")


def _text(body: bytes) -> str:
    try:
        return body.decode(json.detect_encoding(body))
    except UnicodeDecodeError as error:
        raise bad_request(f"the body is not UTF-8 text: {error.reason} at byte {error.start}") from error


def _parse_json(text: str) -> Parsed:
    duplicates: list[str] = []
    try:
        # orjson refuses NaN and halves of surrogate pairs; only the standard library shows duplicate keys.
        value = orjson.loads(text)
        if not _is_shallow_and_unique(text, value):
            # The second parse also checks the depth, and raises RecursionError if that is too great.
            _find_duplicates(json.loads(text, object_pairs_hook=tuple), "", 0, duplicates)
    except RecursionError:
        raise bad_request(f"the body is nested more than {_MAX_DEPTH} levels deep") from None
    except ValueError as error:
        raise bad_request(f"the body is not valid JSON: {error}") from error
    return Parsed(value, tuple(duplicates))


def _is_shallow_and_unique(text: str, value: Any) -> bool:
    """Return whether it is certain, without a second parse, that the text is not too deep and has no key
    twice."""
    if text.count("{") + text.count("[") > _MAX_DEPTH or "\\u0022" in text:
        return False
    # The parser drops a duplicate key, so the value serializes with fewer quotes than the text has. Only a
    # quote written as \u0022 could add quotes and hide that, and the test above has ruled it out.
    return orjson.dumps(value).count(b'"') == text.count('"')


def _find_duplicates(value: Any, path: str, depth: int, found: list[str]) -> None:
    """Add the paths of keys that an object has twice to `found`. `value` has its objects as tuples of
    pairs."""
    if depth > _MAX_DEPTH:
        raise RecursionError
    # A long key must not be copied once for each value below it.
    path = path[-256:]
    if isinstance(value, list):
        for index, item in enumerate(value):
            _find_duplicates(item, f"{path}[{index}]", depth + 1, found)
    elif isinstance(value, tuple):
        seen = set()
        for key, item in value:
            if key in seen and len(found) < _MAX_DUPLICATES:
                found.append(f"{path}.{key}".removeprefix("."))
            seen.add(key)
            if not isinstance(item, str):
                _find_duplicates(item, f"{path}.{key}", depth + 1, found)
