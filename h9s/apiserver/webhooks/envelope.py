"""What AdmissionReviews and ConversionReviews have in common: a request and a response with the same uid."""

from __future__ import annotations

import random
import re
import uuid
from collections.abc import Iterable
from typing import Any, NamedTuple, TypeVar

import orjson

from h9s.api.details import Details, Fault
from h9s.api.rules.webhooks import REVIEW_VERSIONS
from h9s.errors import AdmissionError, RefusedError

T = TypeVar("T")

_EXCERPT_BYTES = 120
_CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_TYPE_NAMES = {dict: "an object", list: "a list", str: "a string", int: "an integer", bool: "true or false"}


class CallError(RefusedError):
    """A webhook could not be called, or its answer cannot be understood."""


class Envelope(NamedTuple):
    """The type and uid of one review."""

    api_version: str
    kind: str
    uid: str

    @classmethod
    def new(cls, group: str, kind: str, accepted: Iterable[str], rng: random.Random) -> Envelope:
        """Return an envelope with a new uid, in the first version that the webhook accepts and h9s knows."""
        version = next(each for each in accepted if each in REVIEW_VERSIONS)
        return cls(f"{group}/{version}", kind, str(uuid.UUID(int=rng.getrandbits(128), version=4)))

    @property
    def is_beta(self) -> bool:
        """Whether the review is of v1beta1, whose answers Kubernetes checks less."""
        return self.api_version.endswith("/v1beta1")

    def wrap(self, request: bytes) -> bytes:
        """Return the review of a request, which is a JSON object with some fields but without uid."""
        head = f'{{"kind":"{self.kind}","apiVersion":"{self.api_version}","request":{{"uid":"{self.uid}",'
        # `head` has already opened the request's object, so the request's own `{` is skipped.
        return b"".join((head.encode(), memoryview(request)[1:], b"}"))

    def unwrap(self, answer: bytes) -> dict[str, Any]:
        """Return the response in a webhook's answer. Raises CallError."""
        try:
            review = orjson.loads(answer)
        except orjson.JSONDecodeError:
            raise CallError(f"its answer is not JSON: {excerpt(answer)}") from None
        response = review.get("response") if isinstance(review, dict) else None
        if not isinstance(response, dict):
            raise CallError(f"its answer has no response: {excerpt(answer)}")
        if not self.is_beta:
            require_equal("apiVersion", review.get("apiVersion"), self.api_version)
            require_equal("kind", review.get("kind"), self.kind)
            require_equal("response.uid", response.get("uid"), self.uid)
        return response


def require_equal(path: str, found: object, expected: str) -> None:
    """Raise CallError unless a field of an answer has this value. A missing one counts as ""."""
    if ("" if found is None else found) != expected:
        shown = repr(found[:_EXCERPT_BYTES]) if isinstance(found, str) else "missing or no string"
        raise CallError(f"in its answer, {path} must be {expected!r}, but is {shown}")


def field_of(parent: dict[str, Any], path: str, cls: type[T]) -> T:
    """Return a field of `parent`, or an empty `cls` if it is missing. Raises CallError for another type.

    `path` is the field's whole path in the answer, such as `response.allowed`. Its last part is the key in
    `parent`.
    """
    value = parent.get(path.rpartition(".")[2])
    if value is None:
        return cls()
    if type(value) is not cls:
        raise CallError(f"in its answer, {path} must be {_TYPE_NAMES[cls]}")
    return value


def excerpt(answer: bytes) -> str:
    """Return the beginning of an answer, quoted."""
    return repr(answer[:_EXCERPT_BYTES].decode(errors="replace")) + ("..." if answer[_EXCERPT_BYTES:] else "")


def printable(text: str, limit: int) -> str:
    """Return the beginning of a webhook's text, without what would control a terminal. Line breaks stay."""
    return _CONTROL_CHARACTERS.sub(" ", text[:limit])


def internal_error(cause: str) -> AdmissionError:
    """Return the error of a request that fails because a webhook has failed."""
    error = AdmissionError(f"Internal error occurred: {cause}", code=500, status_reason="InternalError")
    return Details(Fault.WEBHOOK_FAILED).attach_to(error)
