"""Content negotiation: which media type and which form of objects a client gets. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from h9s.gateway.status import StatusError

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"

TABLE = "Table"
METADATA = "PartialObjectMetadata"

_MEDIA_TYPES = {JSON: JSON, YAML: YAML, PROTOBUF: PROTOBUF, "*/*": JSON, "application/*": JSON}


class Accepted(NamedTuple):
    """The media type and the form of an answer. `form` is TABLE or METADATA, in the API version
    `form_version`, or "" for the objects themselves."""

    media_type: str = JSON
    form: str = ""
    form_version: str = ""


@lru_cache(maxsize=64)
def negotiate(accept: str) -> Accepted:
    """Return the best offer for an Accept header. Raises StatusError 406.

    A client that takes both protobuf and JSON gets JSON, because the gateway caches objects as JSON.
    """
    offers = []
    for name, parameters in ranked(accept or JSON):
        media_type = _MEDIA_TYPES.get(name)
        # A client asks for a form with parameters, as in `application/json;as=Table;g=meta.k8s.io;v=v1`.
        form = parameters.get("as", "").removesuffix("List")
        version = f"{parameters.get('g')}/{parameters.get('v')}"
        is_known = form == METADATA or (form == TABLE and media_type != PROTOBUF)
        if media_type and not form:
            offers.append(Accepted(media_type))
        elif media_type and is_known and version in ("meta.k8s.io/v1", "meta.k8s.io/v1beta1"):
            offers.append(Accepted(media_type, form, version))
    if not offers:
        message = f"cannot answer with {accept!r}: the media types are {JSON}, {YAML} and {PROTOBUF}"
        raise StatusError(406, "NotAcceptable", message)
    as_json = offers[0]._replace(media_type=JSON)
    return as_json if offers[0].media_type == PROTOBUF and as_json in offers else offers[0]


def require_plain_form(accept: str, kind: str) -> None:
    """Raise StatusError 406 if the client takes only Tables or metadata, which this kind does not have."""
    if all(parameters.get("as") for _, parameters in ranked(accept or JSON)):
        raise StatusError(406, "NotAcceptable", f"a {kind} cannot be sent as {accept!r}")


def accepts_gzip(accept_encoding: str) -> bool:
    """Return whether an Accept-Encoding header allows gzip."""
    return any(name == "gzip" for name, _ in ranked(accept_encoding))


def ranked(header: str) -> list[tuple[str, dict[str, str]]]:
    """Return the acceptable values of a header with their parameters, the preferred one first."""
    values = []
    for clause in header.split(","):
        name, *pairs = (part.strip() for part in clause.split(";"))
        parameters = {key: value for key, _, value in (pair.partition("=") for pair in pairs)}
        if _quality(parameters) > 0:
            values.append((name.lower(), parameters))
    return sorted(values, key=lambda value: (-_quality(value[1]), "*" in value[0]))


def _quality(parameters: dict[str, str]) -> float:
    try:
        return float(parameters.get("q", 1))
    except ValueError:
        return 0.0
