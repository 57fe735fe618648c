"""A request for a resource: what its path names, who asks, and its options and body."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, NamedTuple, TypeVar
from urllib.parse import unquote

from aiohttp import web
from multidict import MultiMapping

from h9s.api.kinds import Kind, is_custom_group
from h9s.client import Client
from h9s.errors import FieldCode, FieldError, InvalidError
from h9s.gateway.bodies import Parsed, parse_json, parse_yaml, read_body
from h9s.gateway.encoding import protobuf
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.resources import RESOURCES, Resource
from h9s.gateway.status import StatusError, bad_request, invalid, unknown_path

T = TypeVar("T")

#: Work on more input than this leaves the event loop, so that other clients do not wait for it.
INLINE_BYTES = 16 * 1024
_INTEGER = re.compile(r"[-+]?[0-9]{1,19}")
_DEFINITION_NAME = re.compile(r"[a-z][-.a-z0-9]{0,252}")
_NAMESPACES = RESOURCES["v1", "namespaces"]


class ResourcePath(NamedTuple):
    """The parts of a path. With `watch`, it has the old prefix `/watch/`. See `ApiRequest` for the others."""

    resource: Resource
    namespace: str
    name: str
    subresource: str
    rest: str
    watch: bool


class Segments(NamedTuple):
    """A path below an API version. Only the namespace is decoded."""

    api_version: str
    watch: bool
    namespace: str
    #: The plural and what follows it.
    below: tuple[str, ...]


def custom_resource_in(raw_path: str) -> tuple[str, str] | None:
    """Return the API version and the plural in a path, if only a custom resource can have them."""
    found = split_path(raw_path)
    if found is None or not is_custom_group(group := found.api_version.rpartition("/")[0]):
        return None
    plural = found.below[0] if found.below else ""
    return (found.api_version, plural) if _DEFINITION_NAME.fullmatch(f"{plural}.{group}") else None


# A cache of one entry is enough, because each request splits its path three times in a row.
@lru_cache(maxsize=1)
def split_path(raw_path: str) -> Segments | None:
    """Return the segments of a path, or None if it does not lead below an API version. Raises StatusError."""
    parts = raw_path.split("/")[1:]
    # This many segments come before the resource: /api/VERSION or /apis/GROUP/VERSION.
    start = {"api": 2, "apis": 3}.get(parts[0]) if parts else None
    if start is None or not any(parts[start:]):
        return None
    api_version = "/".join(parts[1:start])
    parts = parts[start:]
    watch = parts[0] == "watch"
    if watch:
        parts = parts[1:]
    namespace = ""
    # In /api/v1/namespaces/NAME/status, NAME is the object that is asked for, and not its namespace.
    below_namespaces = _NAMESPACES.subresources if api_version == "v1" else ()
    if len(parts) > 2 and parts[0] == "namespaces" and parts[2] not in ("", *below_namespaces):
        namespace = _segment(parts[1])
        parts = parts[2:]
    return Segments(api_version, watch, namespace, tuple(parts))


def parse_path(raw_path: str, custom: Resource | None = None) -> ResourcePath | None:
    """Return what a percent-encoded path names; None if it does not lead below an API version. `custom` is
    the custom resource that the caller has found for the result of `custom_resource_in`, if any.

    Raises StatusError if there is no such resource.
    """
    if (found := split_path(raw_path)) is None:
        return None
    api_version, watch, namespace, parts = found
    plural, name, subresource = [*parts, "", "", ""][:3]
    resource = custom or RESOURCES.get((api_version, plural))
    if resource is None or (namespace and not resource.namespaced):
        raise unknown_path()
    if name and resource.namespaced and not namespace:
        raise unknown_path()
    if subresource and (not name or subresource not in resource.subresources):
        raise unknown_path()
    if any(parts[3:]) and subresource != "proxy":
        raise unknown_path()
    rest = "".join(f"/{part}" for part in parts[3:])
    return ResourcePath(resource, namespace, _segment(name), subresource, rest, watch)


def _segment(raw: str) -> str:
    name = unquote(raw)
    if "/" in name or "%" in name or name in (".", "..") or not name.isprintable():
        raise bad_request(f"{name!r} cannot be the name of an object")
    return name


@dataclass(kw_only=True)
class ApiRequest:
    """What a handler gets. Methods raise StatusError for what the client got wrong."""

    http: web.BaseRequest
    #: Calls the apiservers on behalf of the user.
    client: Client
    resource: Resource
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    #: The path below the subresource, percent-encoded: "", or with a leading slash.
    rest: str = ""
    #: For the Warning headers of the response.
    warnings: list[str] = field(default_factory=list)
    #: Paths of the keys that the body has twice, once it is parsed.
    duplicate_fields: tuple[str, ...] = ()
    #: A short body may stand for megabytes: it has YAML aliases, or is a JSON patch that copies.
    body_may_expand: bool = False
    #: The time limit of the request, if it has one.
    time_limit: asyncio.Timeout | None = None
    #: What to tell the client when that limit is reached. A handler sets it if the request may be repeated.
    timeout_advice: str = ""
    _body: bytes | None = None

    @property
    def query(self) -> MultiMapping[str]:
        """The parameters of the URL."""
        return self.http.query

    @property
    def kind(self) -> Kind:
        """The kind that is stored for the resource."""
        assert self.resource.stored is not None
        return self.resource.stored

    @property
    def content_type(self) -> str:
        """The media type of the body."""
        return self.http.headers.get("Content-Type", "").partition(";")[0].strip().lower() or JSON

    def lift_time_limit(self) -> None:
        """Let the request take as long as its client stays."""
        if self.time_limit is not None:
            self.time_limit.reschedule(None)

    def flag(self, name: str) -> bool:
        """Return a boolean parameter. As in Kubernetes, every value but `false` and `0` is true."""
        return self.query.get(name, "false").lower() not in ("false", "0")

    def integer(self, name: str) -> int | None:
        """Return an integer parameter of 64 bits; None if it is not given."""
        text = self.query.get(name)
        if not text:
            return None
        if not _INTEGER.fullmatch(text) or abs(int(text)) >= 2**63:
            raise bad_request(f"the parameter {name} must be an integer, not {text!r}")
        return int(text)

    async def body(self) -> bytes:
        """Return the bytes of the body."""
        if self._body is None:
            self._body = await read_body(self.http)
        return self._body

    async def parse(self, parser: Callable[[bytes], Parsed]) -> Any:
        """Return the value of the body."""
        body = await self.body()
        self.body_may_expand = parser is parse_yaml and b"&" in body and b"*" in body
        value, self.duplicate_fields = await self.compute(lambda: parser(body))
        return value

    async def document(self) -> dict[str, Any]:
        """Return the object in the body, which is JSON, YAML or Kubernetes' protobuf."""
        parser = _PARSERS.get(self.content_type)
        if parser is None:
            raise self.unsupported_media_type(*_PARSERS)
        document = await self.parse(parser)
        if not isinstance(document, dict):
            raise bad_request("the body must be an object")
        return document

    async def compute(self, work: Callable[[], T], *, size: int = 0) -> T:
        """Run `work`, a pure function that processes the body and `size` more bytes.

        It runs in a thread if that input is large, so that it does not block the event loop.
        """
        is_large = self.body_may_expand or len(self._body or b"") + size > INLINE_BYTES
        return await asyncio.to_thread(work) if is_large else work()

    def unsupported_media_type(self, *supported: str) -> StatusError:
        """Return the error for a body of none of these types."""
        message = f"the body has the media type {self.content_type!r}; supported are {', '.join(supported)}"
        return StatusError(415, "UnsupportedMediaType", message)

    def invalid(self, path: str, message: str, code: FieldCode = FieldCode.INVALID) -> StatusError:
        """Return the error about a field of the body, for a kind whose objects have no name."""
        return invalid(self.resource.group, self.resource.kind, "", [FieldError(path, message, code)])


def _parse_protobuf(body: bytes) -> Parsed:
    try:
        return Parsed(protobuf.decode(body))
    except InvalidError as error:
        raise bad_request(error.message) from error


_PARSERS = {JSON: parse_json, YAML: parse_yaml, PROTOBUF: _parse_protobuf}
