"""`backuptargetactions`: what `howbectl backup target add`, `set` and `rm` do, with the same code.

No answer and no error has a password or a key.
"""

from __future__ import annotations

import logging
import re
from dataclasses import replace

from aiohttp import web

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec
from h9s.api.manifests import json_mapping
from h9s.client.cluster.backup_target_actions import (
    NotTakenBackError,
    add_target,
    change_target,
    count_backups,
    remove_target,
)
from h9s.client.reporter import CollectingReporter
from h9s.errors import FieldCode, H9sError, InvalidError
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document
from h9s.gateway.own_api.progress import PARAMETER, UpdateAnswers
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, bad_request, invalid, status_of
from h9s.restic import credentials

logger = logging.getLogger(__name__)

_ADD, _TEST, _REMOVE = "Add", "Test", "Remove"
#: The fields of the spec that each action takes.
_FIELDS = {
    _ADD: ("action", "name", "settings", "credentials"),
    _TEST: ("action", "name", "credentials"),
    _REMOVE: ("action", "name"),
}
#: These credentials are files, and have several lines. All others have one.
_FILES = (credentials.SSH_KEY, credentials.KNOWN_HOSTS, credentials.CA)
_LONGEST_FILE, _LONGEST_LINE = 256 * 1024, 8 * 1024


async def serve(request: ApiRequest, *, answers: UpdateAnswers) -> web.StreamResponse:
    """Carry out the action. A client that leaves during the test of a target cancels it."""
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    dry_run = WriteOptions.of(request).dry_run
    document = await request.document()
    require_type(document, request.resource.kind, request.resource.api_version)
    action = _action_of(request, document)
    if dry_run and action != _REMOVE:
        raise bad_request(f"{action} has no dry run, because only a stored target can be tested")
    if not (name := field_of(document, "spec.name", str)):
        raise request.invalid("spec.name", "required", FieldCode.REQUIRED)
    settings, keys = _settings_of(request, document), _keys_of(request, document)
    if action == _ADD:
        _require_keys(request, settings.url, keys)

    async def carry_out() -> Document:
        client = request.client
        if action == _REMOVE:
            await remove_target(client, name, dry_run=dry_run)
            return {}
        act = add_target if action == _ADD else change_target
        target = await act(client, name, settings, keys)
        return {"warnings": list(target.status.warnings), "backups": await count_backups(client, name)}

    async def work(_reporter: CollectingReporter, _seconds: float) -> Document:
        request.timeout_advice = f"With the parameter {PARAMETER}=true, the test has no time limit"
        try:
            status = await carry_out()
        except H9sError as error:
            if isinstance(error, NotTakenBackError):
                # The client may have left, and then nobody reads the answer.
                logger.warning("backup target %s: %s", name, error.message)
            raise _status_of(request, error) from error
        head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
        return {
            **head,
            "metadata": {"name": name},
            "spec": {"action": action, "name": name},
            "status": status,
        }

    return await answers.answer(request, work)


def _action_of(request: ApiRequest, document: Document) -> str:
    """Return the action. Raises StatusError if it is unknown, or the spec has a field that it ignores."""
    action = field_of(document, "spec.action", str) or ""
    if action not in _FIELDS:
        raise request.invalid("spec.action", f"must be one of {', '.join(_FIELDS)}")
    if unknown := sorted(document["spec"].keys() - _FIELDS[action]):
        known = ", ".join(_FIELDS[action])
        raise request.invalid(f"spec.{unknown[0][:100]}", f"unknown field; {action} has {known}")
    return action


def _settings_of(request: ApiRequest, document: Document) -> BackupTargetSpec:
    settings = BackupTargetSpec()
    if errors := json_mapping.read(settings, field_of(document, "spec.settings", dict) or {}):
        raise request.invalid(f"spec.settings.{errors[0].path}", errors[0].message)
    return settings


def _keys_of(request: ApiRequest, document: Document) -> dict[str, bytes]:
    """Return the data for the target's Secret, without what pasting adds: a byte order mark, spaces around a
    value, and the line ends of Windows. An empty value counts as not given."""
    keys = {}
    for key, given in (field_of(document, "spec.credentials", dict) or {}).items():
        if key not in (credentials.PASSWORD, *_FILES) and not credentials.VARIABLES.fullmatch(key):
            # The key is not repeated, because it may be a misplaced password.
            known = f"{credentials.PASSWORD}, {', '.join(_FILES)}, or match {credentials.VARIABLES.pattern}"
            raise request.invalid("spec.credentials", f"each key must be {known}")
        path = f"spec.credentials.{key}"
        if not isinstance(given, str) or "\0" in given:
            raise request.invalid(path, "must be text")
        longest = _LONGEST_FILE if key in _FILES else _LONGEST_LINE
        if len(given) > longest:
            raise request.invalid(path, f"must have at most {longest:,} characters")
        text = re.sub("\r\n?", "\n", given).removeprefix("\ufeff").strip()
        if key not in _FILES and "\n" in text:
            raise request.invalid(path, "must have only one line")
        if text:
            keys[key] = (f"{text}\n" if key in _FILES else text).encode()
    return keys


def _require_keys(request: ApiRequest, url: str, keys: dict[str, bytes]) -> None:
    for key in (credentials.PASSWORD, *(credentials.S3_KEYS if url.startswith("s3:") else ())):
        if key not in keys:
            raise request.invalid(f"spec.credentials.{key}", "required", FieldCode.REQUIRED)


def _status_of(request: ApiRequest, error: H9sError) -> StatusError:
    """Return the Status for an error of the cluster. An invalid field has its path in the request."""
    if not (isinstance(error, InvalidError) and error.field_errors):
        return status_of(error)
    causes = []
    for each in error.field_errors:
        path = (
            "spec.name" if each.path == "metadata.name" else each.path.replace("spec.", "spec.settings.", 1)
        )
        causes.append(replace(each, path=path))
    return invalid(request.resource.group, request.resource.kind, "", causes)
