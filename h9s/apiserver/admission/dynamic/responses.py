"""Reads the answer of an admission webhook. Pure."""

from __future__ import annotations

import base64
from itertools import islice
from typing import Any, NamedTuple

import orjson

from h9s.apiserver.webhooks.envelope import CallError, Envelope, excerpt, field_of, printable, require_equal
from h9s.errors import AdmissionError, FieldCode, FieldError
from h9s.syntax import names

_MAX_MESSAGE_LENGTH = 8000
_MAX_REASON_LENGTH = 200
#: The longest warning, cause or audit annotation that is kept from an answer.
_MAX_TEXT_LENGTH = 1024
#: How many warnings, causes and audit annotations are kept, each. Further ones are dropped.
_MAX_TEXTS = 32


class Response(NamedTuple):
    """What a webhook has decided."""

    #: None if it allows the request.
    denial: AdmissionError | None = None
    #: A JSON list with at least one operation, or empty.
    patch: bytes = b""
    warnings: tuple[str, ...] = ()
    #: The keys of the annotations begin with the webhook's name.
    audit_annotations: tuple[tuple[str, str], ...] = ()


def read_response(name: str, is_mutating: bool, envelope: Envelope, answer: bytes) -> Response:
    """Return what the webhook called `name` has decided. Raises CallError if its answer cannot be
    understood."""
    response = envelope.unwrap(answer)
    warnings = _texts(field_of(response, "response.warnings", list), "response.warnings")
    annotations = field_of(response, "response.auditAnnotations", dict)
    keys = (f"{name}/{key}" for key in annotations)
    # `_texts` keeps only the first `_MAX_TEXTS` values, so there may be more keys than values.
    pairs = zip(keys, _texts(annotations.values(), "response.auditAnnotations"), strict=False)
    is_allowed = field_of(response, "response.allowed", bool)
    return Response(
        denial=None if is_allowed else _denial(name, field_of(response, "response.status", dict)),
        patch=_patch(response, envelope, is_mutating=is_mutating) if is_allowed else b"",
        warnings=tuple(filter(None, warnings)),
        audit_annotations=tuple(pair for pair in pairs if not names.label_key_problem(pair[0])),
    )


def _texts(values: Any, path: str) -> list[str]:
    """Return the first few of the values, each as one printable line. Raises CallError if one of them is no
    string."""
    texts = list(islice(values, _MAX_TEXTS))
    if not all(isinstance(text, str) for text in texts):
        raise CallError(f"in its answer, {path} must have only strings")
    return [" ".join(printable(text, _MAX_TEXT_LENGTH).split()) for text in texts]


def _denial(name: str, status: dict[str, Any]) -> AdmissionError:
    reason = field_of(status, "response.status.reason", str)
    cause = printable(field_of(status, "response.status.message", str) or reason, _MAX_MESSAGE_LENGTH)
    code = field_of(status, "response.status.code", int)
    details = field_of(status, "response.status.details", dict)
    causes = field_of(details, "response.status.details.causes", list)[:_MAX_TEXTS]
    return AdmissionError(
        f'admission webhook "{name}" denied the request'
        + (f": {cause}" if cause else " without explanation"),
        code=code if 400 <= code < 600 else 400,
        status_reason=printable(reason, _MAX_REASON_LENGTH),
        field_errors=[_field_error(each) for each in causes if isinstance(each, dict)],
    )


def _field_error(cause: dict[str, Any]) -> FieldError:
    path, message = (
        field_of(cause, f"response.status.details.causes.{name}", str) for name in ("field", "message")
    )
    code = next((each for each in FieldCode if each == cause.get("reason")), FieldCode.INVALID)
    return FieldError(printable(path, _MAX_REASON_LENGTH), printable(message, _MAX_TEXT_LENGTH), code)


def _patch(response: dict[str, Any], envelope: Envelope, *, is_mutating: bool) -> bytes:
    encoded = field_of(response, "response.patch", str)
    if not encoded:
        return b""
    if not envelope.is_beta:
        if not is_mutating:
            raise CallError("its answer has a patch, which only a mutating webhook may return")
        require_equal("response.patchType", response.get("patchType"), "JSONPatch")
    elif not is_mutating:
        # In v1beta1, the patch of a validating webhook is no error. It is ignored.
        return b""
    try:
        patch = base64.b64decode(encoded.replace("\n", "").replace("\r", ""), validate=True)
    except ValueError:
        raise CallError("in its answer, response.patch is not base64") from None
    try:
        operations = orjson.loads(patch)
    except orjson.JSONDecodeError:
        raise CallError(f"its patch is not JSON: {excerpt(patch)}") from None
    if operations is not None and not isinstance(operations, list):
        raise CallError(f"its patch is not a list of operations: {excerpt(patch)}")
    return patch if operations else b""
