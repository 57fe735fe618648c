"""Turns the lines that restic writes to standard error, its *complaints*, into one error with the cause.
Pure.

Version 0.14 ends nearly every failure with code 1, so only the words tell them apart.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

from h9s.api.details import NO_DETAILS, Details, Fault
from h9s.errors import (
    ConflictError,
    DamagedError,
    DiskFullError,
    H9sError,
    NotFoundError,
    RefusedError,
    UnauthenticatedError,
)


class RemovalRefusedError(RefusedError):
    """The target does not allow its files to be deleted."""


_FULL = (
    r"no space left|quota exceeded|exceeded.*quota|insufficient storage|"
    r"storage ?full|minimum free|\(507\)|file too large"
)
_MISSING = r"no such file|does not exist|not found|\(404\)"
_DENIED = r"access ?denied|permission denied|not permitted|\(403\)"
TARGET_FULL = "the target is full"
#: If this complaint keeps coming, a pack file is too short. A single one only means that a connection broke.
CUT_OFF = "unexpected EOF"
UNUSABLE = Details(Fault.TARGET_UNUSABLE)
#: Each cause has a pattern, the class of its error, its message and its details. The first cause whose
#: pattern matches a complaint counts.
_CAUSES: tuple[tuple[str, type[H9sError], str, Details], ...] = (
    (r"^wrong password or no key", UnauthenticatedError, "the password is wrong", NO_DETAILS),
    (
        r"^cannot dump file: .*(not found in snapshot|should be a)",
        RefusedError,
        "there is no such file or folder",
        NO_DETAILS,
    ),
    (r"repository is already locked", ConflictError, "the target is locked", UNUSABLE),
    (r"^subprocess ssh: (?!warning)", RefusedError, "ssh has failed", UNUSABLE),
    # restic sometimes ends before it has passed on what ssh said.
    (
        r"unable to start the sftp session",
        RefusedError,
        "ssh has failed: check the server, the user, the private key and the host key",
        UNUSABLE,
    ),
    (
        r"x509: certificate signed by unknown authority",
        RefusedError,
        "the target is not trusted: provide its CA certificate (in a command, with --ca-file)",
        UNUSABLE,
    ),
    (rf"^Remove\(<(?!lock).*({_DENIED})", RemovalRefusedError, "the target refuses to delete", NO_DETAILS),
    (
        r"access denied|signature we calculated|access key|\(40[13]\)",
        RefusedError,
        "the target refuses the keys",
        UNUSABLE,
    ),
    (
        rf"unable to open config file.*({_MISSING})|<config.*bucket does not exist",
        NotFoundError,
        "there is no repository",
        UNUSABLE,
    ),
    (
        rf"^(Save\(|unable to (create lock|save)|create repository)(?!.*restic-(temp|cache)).*({_FULL})",
        RefusedError,
        TARGET_FULL,
        UNUSABLE,
    ),
    (_FULL, DiskFullError, "a disk is full", NO_DETAILS),
    (
        r"ciphertext verification|invalid data returned|wrong data returned|hash does not match|"
        r"file is too short|"
        rf"not found in (repository|index)|unknown blob|no matching ID|<data/.*({_MISSING}|{CUT_OFF})",
        DamagedError,
        "the target has damaged data",
        NO_DETAILS,
    ),
)
_RETRY = re.compile(r"(.*?) returned error, retrying after \S+:")
#: A password in the URL of a REST server or a proxy. It is masked, because restic prints a URL that it cannot
#: parse.
_PASSWORD = re.compile(r"(://[^:/@\s]*:)\S*@")
_LONGEST = 300


def complaint_of(line: bytes) -> tuple[str, str]:
    """Return the text of a line, which may be JSON, and the file that it is about, if it names one."""
    text, item = line.decode(errors="replace").strip(), ""
    if text.startswith('{"message_type"') and text.endswith("}"):
        fields = json.loads(text)
        item = fields.get("item", "")
        error = fields.get("error") or {}
        text = fields.get("message") or f"{item}: {error.get('message', 'it cannot be read')}"
    return _PASSWORD.sub(r"\1***@", text.removeprefix("Fatal: ").partition("\n")[0]), item


def retried_operation(complaint: str) -> str:
    """Return what restic says it will try again, such as `Save(<data/4d15f29e6f>)`; else ""."""
    found = _RETRY.match(complaint)
    return found[1] if found else ""


def known_cause(complaints: Sequence[str]) -> H9sError | None:
    """Return the error for a cause that waiting would not remove."""
    for pattern, error, cause, details in _CAUSES:
        for complaint in complaints:
            if re.search(pattern, complaint, re.IGNORECASE):
                return details.attach_to(error(f"{cause} ({_short(complaint)})"))
    return None


def failure(complaints: Sequence[str], otherwise: str, details: Details = NO_DETAILS) -> H9sError:
    """Return the error for a restic that has failed. If the complaints show no known cause, it is a
    RefusedError with the message `otherwise` and with `details`."""
    detail = f" ({_short(complaints[0])})" if complaints else ""
    return known_cause(complaints) or details.attach_to(RefusedError(otherwise + detail))


def unreadable(complaint: str) -> H9sError:
    """Return the error for a backup that lacks a file."""
    return RefusedError(f"restic has left out files ({_short(complaint)})")


def is_targets_fault(error: H9sError) -> bool:
    """Return whether the target is unusable, so that any other upload from the same machine would fail
    too."""
    return Details.of_error(error).fault == Fault.TARGET_UNUSABLE


def _short(complaint: str) -> str:
    text = "".join(each if each.isprintable() else "?" for each in _RETRY.sub(r"\1:", complaint))
    return text if len(text) <= _LONGEST else f"{text[: _LONGEST // 2]}...{text[-_LONGEST // 2 :]}"
