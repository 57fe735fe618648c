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
from typing import Any

from h9s.api.defaults import set_defaults
from h9s.api.manifests import yaml_text
from h9s.api.manifests.codec import read_documents
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.api.validation import validate_create
from h9s.errors import InvalidError

#: The apiserver compares these with the objects in the cluster, and quotes them if they do not match.
_COMPARED = ("uid", "resourceVersion", "ownerReferences", "managedFields")


def checked_manifests(stored: str, plain: str, name: str) -> Iterator[str]:
    """Yield the documents of a decrypted file. Raises InvalidError unless all that was encrypted is in valid
    Secrets."""
    try:
        pairs = list(zip(yaml_text.documents(stored), yaml_text.documents(plain), strict=True))
    except (InvalidError, ValueError):
        raise InvalidError(f"{name}: its decrypted content is not a list of manifests") from None
    for before, document in pairs:
        if not document:
            continue
        if _is_secret(document):
            if problem := _problem_of(document, before, stored):
                raise InvalidError(f"{name}: {problem}")
        elif _has_encrypted_values({**before, "sops": None}):
            raise InvalidError(
                f"{name}: only Secrets can be encrypted: move the other objects to an unencrypted file"
            )
        yield json.dumps(document)


def _is_secret(document: Any) -> bool:
    return isinstance(document, dict) and (document.get("apiVersion"), document.get("kind")) == (
        "v1",
        "Secret",
    )


def _has_encrypted_values(value: Any) -> bool:
    """Encrypted comments do not count, because decrypting drops them."""
    text = str(value)
    return SOPS_MARK in text and bool(re.search(r"type:(?!comment)\w+\]", text))


def _problem_of(secret: dict[str, Any], before: dict[str, Any], stored: str) -> str:
    """Return why a Secret cannot be applied, or "". `before`: the document as the file has it."""
    problems = [*_data_problems(secret), *_field_problems(secret), *_comparisons(secret, before)]
    if not problems:
        return ""
    path, problem = problems[0]
    # The keys are secret too if sops has encrypted the file as a whole.
    words = re.findall(r"\w+", re.sub(r"\[\d+\]", "", path))
    if words and all(word in stored for word in words):
        return f"{path} {problem}"
    return f"a field of a Secret {problem}"


def _data_problems(secret: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for part in ("data", "stringData"):
        values = secret.get(part) or {}
        if not isinstance(values, dict):
            yield part, "must be a mapping"
            continue
        for key, value in values.items():
            if not isinstance(value, str):
                yield f"{part}.{key}", "must be a string: put it in quotes"
            elif part == "data" and not _is_base64(value):
                yield f"data.{key}", "is not in base64: plain text belongs under stringData"


def _is_base64(text: str) -> bool:
    try:
        base64.b64decode(text.replace("\n", ""), validate=True)
    except ValueError:
        return False
    return True


def _field_problems(secret: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the fields that the parser or the apiserver's validation would refuse."""
    advice = "is not valid: to see why, run `sops --decrypt FILE | howbectl apply --dry-run=server -f -`"
    loaded, errors = read_documents([copy.deepcopy(secret)], unknown=[])
    for error in errors:
        yield error.path, advice
    for each in loaded:
        metadata = each.message.metadata
        # The sync chooses the namespace later, and an apply may name a version.
        metadata.namespace, metadata.resource_version = metadata.namespace or "default", ""
        set_defaults(each.message)
        for invalid in validate_create(each.message):
            yield invalid.path, advice


def _comparisons(secret: dict[str, Any], before: dict[str, Any]) -> Iterator[tuple[str, str]]:
    metadata, stored = secret.get("metadata"), before.get("metadata")
    for key in _COMPARED:
        is_readable = isinstance(stored, dict) and not _has_encrypted_values(stored.get(key))
        if isinstance(metadata, dict) and metadata.get(key) and not is_readable:
            yield f"metadata.{key}", "must not be encrypted: remove it, or encrypt only data and stringData"
