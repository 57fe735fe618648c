"""Columns of CertificateSigningRequests. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.presentation.columns.column import AGE, NAME, NONE, Column
from h9s.syntax.durations import human_duration


def _duration(request: CertificateSigningRequest) -> str:
    seconds = request.spec.expiration_seconds
    return human_duration(seconds) if seconds else NONE


def _condition(request: CertificateSigningRequest) -> str:
    types = {each.type for each in request.status.conditions}
    decision = next((each for each in ("Denied", "Approved") if each in types), "Pending")
    words = [decision]
    if "Failed" in types:
        words.append("Failed")
    if request.status.certificate:
        words.append("Issued")
    return ",".join(words)


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    CertificateSigningRequest: (
        NAME,
        AGE,
        Column("SignerName", lambda request: request.spec.signer_name),
        Column("Requestor", lambda request: request.spec.username),
        Column("RequestedDuration", _duration),
        Column("Condition", _condition),
    )
}
