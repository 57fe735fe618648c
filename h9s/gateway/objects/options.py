"""The options of requests, checked by Kubernetes' rules. Each `of` raises StatusError."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from h9s._pb import api_pb2
from h9s.api import resource_versions
from h9s.api.kubernetes.documents import stored_field_selector
from h9s.errors import FieldCode
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.custom.selection import ServedSelector, split_selector
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request, invalid_option

T = TypeVar("T")

_MAX_MANAGER_LENGTH = 128
_JSON_TYPES = {str: "a string", int: "an integer", bool: "true or false", list: "a list", dict: "an object"}


def key_of(request: ApiRequest, name: str = "") -> api_pb2.ObjectKey:
    """Return the key of the request's collection, or of an object in it."""
    kind = request.kind
    return api_pb2.ObjectKey(group=kind.group, kind=kind.kind, namespace=request.namespace, name=name)


def parse_version(text: str) -> int:
    """Return the number of a resourceVersion; 0 for ""."""
    if not re.fullmatch(r"[0-9]{0,20}", text):
        raise bad_request(f"invalid resourceVersion {text[:40]!r}: it must be a number")
    return int(text or 0)


def requested_version(request: ApiRequest) -> int:
    """Return the parameter `resourceVersion`; 0 if any will do. A plain revision, as howbectl prints it, is
    converted to a resourceVersion of the REST API."""
    version = parse_version(request.query.get("resourceVersion", ""))
    return version and resource_versions.normalized(version)


def field_of(document: dict[str, Any], path: str, expected: type[T]) -> T | None:
    """Return the value at a path such as `spec.replicas`; None if there is none."""
    parent_path, _, name = path.rpartition(".")
    parent = field_of(document, parent_path, dict) if parent_path else document
    value = (parent or {}).get(name)
    if value is not None and type(value) is not expected:
        raise bad_request(f"{path} must be {_JSON_TYPES[expected]}")
    return value


@dataclass(frozen=True)
class ListOptions:
    """The options of a list or a watch."""

    label_selector: str
    field_selector: str
    #: The part of the field selector that the gateway applies itself, after it has converted custom objects
    #: to the requested version.
    after_conversion: ServedSelector | None
    limit: int
    continue_token: str
    #: See `requested_version`. The list must not be older; if `exact`, not newer either.
    version: int
    exact: bool
    #: The parameter sendInitialEvents, if it is given.
    initial_events: bool | None

    @classmethod
    def of(cls, request: ApiRequest, *, watch: bool = False) -> ListOptions:
        query, resource = request.query, request.resource
        version = requested_version(request)
        match = query.get("resourceVersionMatch", "")
        limit = max(0, request.integer("limit") or 0)
        token = query.get("continue", "")
        initial_events = request.flag("sendInitialEvents") if "sendInitialEvents" in query else None
        if initial_events is not None and not watch:
            raise invalid_option("ListOptions", "sendInitialEvents", "is only for watches")
        if problem := _match_problem(request, match, watch=watch):
            raise invalid_option("ListOptions", "resourceVersionMatch", problem)
        if token and version:
            raise bad_request("a resourceVersion cannot be given together with continue")
        fields, after_conversion = query.get("fieldSelector", ""), None
        if isinstance(resource, CustomResource):
            fields, after_conversion = split_selector(resource, fields)
        # As in Kubernetes, a list with a resourceVersion and a limit is exact unless it says otherwise.
        is_implicitly_exact = bool(version and limit and not match and not watch)
        return cls(
            label_selector=query.get("labelSelector", ""),
            field_selector=stored_field_selector(resource.api_version, resource.built_in_kind, fields),
            after_conversion=after_conversion,
            limit=0 if watch else limit,
            continue_token="" if watch else token,
            version=version,
            exact=match == "Exact" or is_implicitly_exact,
            initial_events=initial_events,
        )


def _match_problem(request: ApiRequest, match: str, *, watch: bool) -> str:
    """Return what is wrong with the parameter resourceVersionMatch, or "" if it is valid."""
    query = request.query
    if watch and "sendInitialEvents" in query:
        return "" if match == "NotOlderThan" else "must be NotOlderThan with sendInitialEvents"
    if not match:
        return ""
    if watch:
        return "is allowed for a watch only with sendInitialEvents"
    if match not in ("Exact", "NotOlderThan"):
        return f"is Exact or NotOlderThan, not {match!r}"
    if query.get("continue"):
        return "cannot be given together with continue"
    if not query.get("resourceVersion"):
        return "needs a resourceVersion"
    if match == "Exact" and not requested_version(request):
        return 'cannot be Exact for resourceVersion "0"'
    return ""


@dataclass(frozen=True)
class WriteOptions:
    """The options of a create, an update or a patch."""

    dry_run: bool
    field_manager: str
    #: Ignore, Warn or Strict.
    field_validation: str
    force: bool

    @classmethod
    def of(cls, request: ApiRequest, *, apply: bool = False) -> WriteOptions:
        query = request.query
        kind = {"POST": "CreateOptions", "PUT": "UpdateOptions"}.get(request.http.method, "PatchOptions")
        manager = query.get("fieldManager", "")
        validation = query.get("fieldValidation") or "Warn"
        if apply and not manager:
            raise invalid_option(kind, "fieldManager", "required for an apply patch", FieldCode.REQUIRED)
        if len(manager) > _MAX_MANAGER_LENGTH or not manager.isprintable():
            raise invalid_option(
                kind, "fieldManager", f"must be at most {_MAX_MANAGER_LENGTH} printable characters"
            )
        if kind == "PatchOptions" and "force" in query and not apply:
            raise invalid_option(kind, "force", "is only for apply patches")
        if validation not in ("Ignore", "Warn", "Strict"):
            raise invalid_option(kind, "fieldValidation", f"is Ignore, Warn or Strict, not {validation!r}")
        program = request.http.headers.get("User-Agent", "").partition("/")[0][:_MAX_MANAGER_LENGTH]
        return cls(
            dry_run=_is_dry_run(kind, query.getall("dryRun", [])),
            field_manager=manager or "".join(filter(str.isprintable, program)) or "unknown",
            field_validation=validation,
            force=request.flag("force"),
        )


@dataclass(frozen=True)
class DeleteOptions:
    """The options of a deletion or an eviction."""

    dry_run: bool
    grace_period_seconds: int | None
    #: An empty policy means the default of the kind.
    propagation_policy: str
    #: The preconditions: the object's uid, or "" for any, and its resourceVersion, or None for any.
    uid: str
    version: int | None

    @classmethod
    def of(cls, request: ApiRequest, document: dict[str, Any]) -> DeleteOptions:
        """Read the options from a DeleteOptions object, and from the query for what that leaves out."""
        query = request.query
        grace = field_of(document, "gracePeriodSeconds", int)
        if grace is None:
            grace = request.integer("gracePeriodSeconds")
        policy = field_of(document, "propagationPolicy", str) or query.get("propagationPolicy", "")
        orphan = field_of(document, "orphanDependents", bool)
        if orphan is None and "orphanDependents" in query:
            orphan = request.flag("orphanDependents")
        if policy not in ("", "Background", "Foreground", "Orphan"):
            problem = f"is Background, Foreground or Orphan, not {policy!r}"
            raise invalid_option("DeleteOptions", "propagationPolicy", problem)
        if orphan is not None:
            if policy:
                problem = "cannot be given together with orphanDependents"
                raise invalid_option("DeleteOptions", "propagationPolicy", problem)
            policy = "Orphan" if orphan else "Background"
        if grace is not None:
            # Kubernetes takes a negative period for one second.
            grace = 1 if grace < 0 else min(grace, 2**63 - 1)
        version = field_of(document, "preconditions.resourceVersion", str)
        dry_run = [*(field_of(document, "dryRun", list) or ()), *query.getall("dryRun", ())]
        return cls(
            dry_run=_is_dry_run("DeleteOptions", dry_run),
            grace_period_seconds=grace,
            propagation_policy=policy,
            uid=field_of(document, "preconditions.uid", str) or "",
            version=None if version is None else min(parse_version(version), 2**63 - 1),
        )


def _is_dry_run(kind: str, values: Sequence[object]) -> bool:
    for value in values:
        if value != "All":
            raise invalid_option(kind, "dryRun", f"can only be All, not {value!r}")
    return bool(values)
