"""Checks decrypted manifests, so that no later error can quote what was encrypted. Pure.

The parser and the apiserver quote the values that they refuse, and a sync's status shows their messages. So
only Secrets may be encrypted, and each is checked here first, with messages that have no values. What a
valid Secret is called is no secret: statuses and errors show its name, its namespace and its type.
"""

from __future__ import annotations

import base64
import copy
import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from h9s.api.defaults import set_defaults
from h9s.api.manifests import yaml_text
from h9s.api.manifests.codec import read_documents
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.api.validation import validate_create
from h9s.errors import InvalidError

#: The apiserver compares these with the objects in the cluster, and quotes them if they do not match.
_COMPARED = ("uid", "resourceVersion", "ownerReferences", "managedFields")


class _Problem(NamedTuple):
    """Why a field of a Secret cannot be applied."""

    path: str
    #: The words that follow the path in a message. They quote no value.
    text: str


def checked_manifests(stored: str, plain: str, name: str) -> Iterator[str]:
    """Yield the documents of a file, whose text is `stored` when encrypted and `plain` when decrypted.

    Raises InvalidError unless all that was encrypted is in valid Secrets.
    """
    try:
        pairs = list(zip(yaml_text.documents(stored), yaml_text.documents(plain), strict=True))
    except (InvalidError, ValueError):
        raise InvalidError(f"{name}: its decrypted content is not a list of manifests") from None
    for encrypted, document in pairs:
        if not document:
            continue
        if _is_secret(document):
            if problem := _problem_of(document, encrypted, stored):
                raise InvalidError(f"{name}: {problem}")
        # The key `sops` has the checksum, which is encrypted in every document.
        elif _has_encrypted_values({**encrypted, "sops": None}):
            raise InvalidError(
                f"{name}: only Secrets can be encrypted: move the other objects to an unencrypted file"
            )
        yield json.dumps(document)


def _is_secret(document: Any) -> bool:
    if not isinstance(document, dict):
        return False
    return document.get("apiVersion") == "v1" and document.get("kind") == "Secret"


def _has_encrypted_values(value: Any) -> bool:
    """Encrypted comments do not count, because decrypting drops them."""
    text = str(value)
    return SOPS_MARK in text and bool(re.search(r"type:(?!comment)\w+\]", text))


def _problem_of(secret: dict[str, Any], encrypted: dict[str, Any], stored: str) -> str:
    """Return why a Secret cannot be applied, or "". `encrypted` is the same document as the file has it."""
    problems = [*_data_problems(secret), *_field_problems(secret), *_compared_problems(secret, encrypted)]
    if not problems:
        return ""
    path, problem = problems[0]
    # The keys are secret too if sops has encrypted the file as a whole.
    words = re.findall(r"\w+", re.sub(r"\[\d+\]", "", path))
    if words and all(word in stored for word in words):
        return f"{path} {problem}"
    return f"a field of a Secret {problem}"


def _data_problems(secret: dict[str, Any]) -> Iterator[_Problem]:
    for part in ("data", "stringData"):
        values = secret.get(part) or {}
        if not isinstance(values, dict):
            yield _Problem(part, "must be a mapping")
            continue
        for key, value in values.items():
            if not isinstance(value, str):
                yield _Problem(f"{part}.{key}", "must be a string: put it in quotes")
            elif part == "data" and not _is_base64(value):
                yield _Problem(f"data.{key}", "is not in base64: plain text belongs under stringData")


def _is_base64(text: str) -> bool:
    try:
        base64.b64decode(text.replace("\n", ""), validate=True)
    except ValueError:
        return False
    return True


def _field_problems(secret: dict[str, Any]) -> Iterator[_Problem]:
    """Yield the fields that the parser or the apiserver's validation would refuse."""
    advice = "is not valid: to see why, run `sops --decrypt FILE | howbectl apply --dry-run=server -f -`"
    loaded, errors = read_documents([copy.deepcopy(secret)], unknown=[])
    for error in errors:
        yield _Problem(error.path, advice)
    for each in loaded:
        metadata = each.message.metadata
        # The sync chooses the namespace later, and an apply may name a version.
        metadata.namespace = metadata.namespace or "default"
        metadata.resource_version = ""
        set_defaults(each.message)
        for invalid in validate_create(each.message):
            yield _Problem(invalid.path, advice)


def _compared_problems(secret: dict[str, Any], encrypted: dict[str, Any]) -> Iterator[_Problem]:
    """Yield the fields of `_COMPARED` that the Secret has, and that the file does not show openly."""
    metadata, stored_metadata = secret.get("metadata"), encrypted.get("metadata")
    if not isinstance(metadata, dict):
        return
    advice = "must not be encrypted: remove it, or encrypt only data and stringData"
    for key in _COMPARED:
        is_open = isinstance(stored_metadata, dict) and not _has_encrypted_values(stored_metadata.get(key))
        if metadata.get(key) and not is_open:
            yield _Problem(f"metadata.{key}", advice)
