"""Turns the body of a create, update or patch, and the live object, into the object to store. No I/O.

The *live* object is the one that is stored now. It is None if the request creates the object.
"""

from __future__ import annotations

from typing import Any

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api import managed_fields, resource_versions
from h9s.api.custom_resources import objects as custom_objects
from h9s.api.kinds import ApiObject
from h9s.api.kubernetes.documents import from_document, keep_unchanged, to_stored_version
from h9s.api.kubernetes.notes import restore_notes, without_notes
from h9s.api.patch import json_patch, merge_patch, strategic_merge_patch
from h9s.errors import FieldError, InvalidError
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.objects.cache import SerializedObject
from h9s.gateway.objects.options import WriteOptions, field_of, parse_version
from h9s.gateway.objects.subresources import restrict, scale_of, workload_of
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, bad_request, conflict, invalid

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_MERGE_PATCH = "application/strategic-merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"

#: Kubernetes' own text for a conflict. Clients search for these words.
_MODIFIED = "the object has been modified; please apply your changes to the latest version and try again"
_MAX_LISTED_FIELDS = 100


class Change:
    """The change that one request asks for. Methods raise StatusError, and leave `body` as it is: they run
    again if the live object changes meanwhile."""

    def __init__(self, request: ApiRequest, body: Any, options: WriteOptions, *, now: float) -> None:
        self._request, self._body, self._options, self._now = request, body, options, now
        self._is_scale = request.subresource == "scale"

    def replace(self, live: SerializedObject | None) -> ApiObject:
        """Return the object to store if the body is the whole object."""
        request, resource = self._request, self._request.resource
        new, document = self._decode(self._body, live)
        # The update of a custom object must name the resourceVersion that it replaces.
        needs_version = live is not None and not resource.built_in_kind and not self._is_scale
        if needs_version and not parse_version(document["metadata"].get("resourceVersion") or ""):
            problem = FieldError(
                "metadata.resourceVersion", "Invalid value: 0: must be specified for an update"
            )
            raise invalid(resource.group, resource.kind, request.name, [problem])
        return self._updated(new, live)

    def patch(self, live: SerializedObject | None) -> ApiObject:
        """Return the object to store if the body is a JSON patch, a merge patch or a strategic merge
        patch."""
        assert live is not None
        request = self._request
        document = scale_of(live) if self._is_scale else live.document()
        try:
            if request.content_type == JSON_PATCH:
                patched = json_patch(document, self._body)
            elif request.content_type == MERGE_PATCH:
                patched = merge_patch(document, self._body)
            else:
                descriptor = None if self._is_scale else request.kind.message.DESCRIPTOR
                patched = strategic_merge_patch(document, self._body, descriptor)
            if not isinstance(patched, dict):
                raise InvalidError("its result is not an object")
        except InvalidError as error:
            if request.content_type == STRATEGIC_MERGE_PATCH:
                raise bad_request(error.message) from error
            raise self._unreadable(error.message) from error
        is_custom_status = isinstance(request.resource, CustomResource) and request.subresource == "status"
        ignores_type = request.content_type == STRATEGIC_MERGE_PATCH or is_custom_status
        for key in ("kind", "apiVersion"):
            given = patched.get(key) or document[key]
            # Some patches may name a wrong kind or version, which is then ignored. Clients rely on that:
            # Ansible's patch of a Scale has the kind of the workload.
            is_ignored = ignores_type or (self._is_scale and key == "apiVersion")
            if given != document[key] and not (is_ignored and isinstance(given, str)):
                raise self._unreadable(f"it cannot change the {key}, which is {document[key]}")
            patched = patched | {key: document[key]}
        return self._updated(self._decode(patched, live)[0], live)

    def apply(self, live: SerializedObject | None) -> ApiObject:
        """Return the object to store if the body has the fields that a field manager wants to own."""
        request, options = self._request, self._options
        if not self._body.get("kind") or not self._body.get("apiVersion"):
            raise bad_request("an apply patch must have kind and apiVersion")
        if field_of(self._body, "metadata.managedFields", list):
            raise bad_request("metadata.managedFields must be nil")
        _, config = self._decode(self._body, live)
        stored = live.message() if live else None
        current = None if stored is None else without_notes(stored)

        def read(document: dict[str, Any]) -> ApiObject:
            merged = from_document(document, request.kind).message
            if current is not None:
                # Fields that the client has not changed get their exact stored values back, as in `_updated`.
                keep_unchanged(merged, current, request.kind.api_version)
            return merged

        try:
            new = managed_fields.apply(
                current,
                to_stored_version(config),
                request.kind,
                manager=options.field_manager,
                force=options.force,
                now=self._now,
                subresource=request.subresource,
                read=read,
            )
        except managed_fields.ApplyConflictError as error:
            causes = [
                {"reason": "FieldManagerConflict", "message": problem.message, "field": problem.path}
                for problem in error.field_errors
            ]
            raise StatusError(409, "Conflict", error.message, {"causes": causes}) from error
        new = restrict(new, current, request.resource, request.subresource)
        if stored is not None:
            restore_notes(new, stored)
        return new

    def _updated(self, new: ApiObject, live: SerializedObject | None) -> ApiObject:
        """Return the part of `new` that this request may write, with its field managers recorded."""
        stored = live.message() if live else None
        current = None if stored is None else without_notes(stored)
        subresource = self._request.subresource
        if current is not None:
            # A document does not show all that is stored, such as fractions of seconds. Fields that the
            # client has not changed get their exact stored values back.
            keep_unchanged(new, current, self._request.resource.api_version)
        new = restrict(new, current, self._request.resource, subresource)
        managed_fields.record_update(
            new,
            current,
            manager=self._options.field_manager,
            now=self._now,
            subresource=subresource,
            kind=self._request.kind,
        )
        if stored is not None:
            restore_notes(new, stored)
        return new

    def _decode(
        self, document: dict[str, Any], live: SerializedObject | None
    ) -> tuple[ApiObject, dict[str, Any]]:
        """Return the message of a document, and the document completed with what the URL says."""
        request, resource = self._request, self._request.resource
        unknown: list[str] = []
        if self._is_scale:
            require_type(document, "Scale")
            document, unknown = workload_of(document, resource, partial=request.content_type == APPLY_PATCH)
            api_version = request.kind.api_version
        else:
            api_version = resource.api_version
            require_type(document, resource.kind, api_version)
        metadata = self._metadata(document)
        document = {**document, "kind": resource.kind, "apiVersion": api_version, "metadata": metadata}
        try:
            decoded = from_document(document, request.kind)
            unknown += self._prune(decoded.message)
        except InvalidError as error:
            raise self._unreadable(error.message) from error
        self._validate_fields([*unknown, *decoded.unknown])
        if request.name:
            require_preconditions(request, document, live)
        return decoded.message, document

    def _prune(self, message: ApiObject) -> list[str]:
        """Give a custom object its defaults, and remove the fields that its schema lacks, so that no manager
        owns them. Return the paths of the removed fields.

        A Scale or the body of an apply is not a whole object, so it stays as it is.
        """
        resource = self._request.resource
        if (
            not isinstance(resource, CustomResource)
            or self._is_scale
            or self._request.content_type == APPLY_PATCH
        ):
            return []
        assert isinstance(message, CustomObject)
        message.content, pruned = custom_objects.normalize(resource.serialized_version, message.content)
        return pruned

    def _metadata(self, document: dict[str, Any]) -> dict[str, Any]:
        """Return the document's metadata, checked against the URL and with the URL's namespace."""
        request = self._request
        metadata = dict(field_of(document, "metadata", dict) or {})
        if request.content_type == APPLY_PATCH:
            metadata.setdefault("name", request.name)
        require_name(request, {"metadata": metadata})
        metadata.pop("namespace", None)
        return metadata | ({"namespace": request.namespace} if request.namespace else {})

    def _validate_fields(self, unknown: list[str]) -> None:
        request, validation = self._request, self._options.field_validation
        field_errors = [f'duplicate field "{path}"' for path in request.duplicate_fields[:_MAX_LISTED_FIELDS]]
        field_errors += [f'unknown field "{path}"' for path in unknown[:_MAX_LISTED_FIELDS]]
        # An apply refuses unknown fields whatever fieldValidation says.
        applies_unknown_fields = unknown and request.content_type == APPLY_PATCH
        if field_errors and (validation == "Strict" or applies_unknown_fields):
            raise self._unreadable(f"strict decoding error: {', '.join(field_errors)}")
        if validation == "Warn":
            request.warnings += field_errors

    def _unreadable(self, cause: str) -> StatusError:
        request, resource = self._request, self._request.resource
        if request.http.method == "PATCH" and request.content_type != APPLY_PATCH:
            return invalid(resource.group, resource.kind, request.name, [FieldError("patch", cause)])
        kind = resource.kind
        return bad_request(f'{kind} in version "{resource.version}" cannot be handled as a {kind}: {cause}')


def require_type(document: dict[str, Any], kind: str, api_version: str = "") -> None:
    """Raise StatusError if the document says that it has another kind or API version."""
    for key, expected in (("kind", kind), ("apiVersion", api_version)):
        given = field_of(document, key, str)
        if given and expected and given != expected:
            raise bad_request(f"the {key} in the body ({given}) does not match that of the URL ({expected})")


def require_name(request: ApiRequest, document: dict[str, Any]) -> None:
    """Raise StatusError if the document names another object than the URL."""
    name = field_of(document, "metadata.name", str)
    namespace = field_of(document, "metadata.namespace", str)
    if request.name and name != request.name:
        raise bad_request(
            f"the name of the object ({name or ''}) does not match the name on the URL ({request.name})"
        )
    if request.namespace and namespace and namespace != request.namespace:
        raise bad_request(
            f"the namespace of the object ({namespace}) does not match that on the URL ({request.namespace})"
        )


def require_preconditions(
    request: ApiRequest, document: dict[str, Any], live: SerializedObject | None
) -> None:
    """Raise StatusError if the document has another uid or resourceVersion than the live object."""
    uid = field_of(document, "metadata.uid", str)
    if uid and (live is None or uid != live.uid):
        actual = f"the object's uid is {live.uid}" if live else "the object does not exist"
        raise conflict(
            request.resource, request.name, f"Precondition failed: uid {uid} was given, but {actual}"
        )
    version = parse_version(field_of(document, "metadata.resourceVersion", str) or "")
    revision = resource_versions.object_revision(version, request.namespace, request.name)
    # The revision is 0 if the document names no resourceVersion, and then any will do.
    if live is not None and revision not in (0, live.revision):
        raise conflict(request.resource, request.name, _MODIFIED)
