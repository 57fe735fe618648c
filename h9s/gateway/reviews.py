"""Requests that are answered but not stored: TokenRequest, and the reviews of tokens, users and permissions.
The apiservers decide them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web

from h9s._pb.access_pb2 import BoundObject, RequestInfo, ReviewAccessResponse, UserInfo
from h9s.api.kubernetes.documents import user_document
from h9s.api.kubernetes.times import format_time
from h9s.client import previous_release
from h9s.errors import InvalidError
from h9s.gateway.negotiation import require_plain_form
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import field_of
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import StatusError, bad_request, invalid

_Document = dict[str, Any]

_AUTHENTICATION = "authentication.k8s.io"
#: The fields of a review's attributes -> those of RequestInfo.
_ATTRIBUTES = {
    "resourceAttributes": {
        **{name: name for name in ("namespace", "verb", "resource", "subresource", "name")},
        "group": "api_group",
        "version": "api_version",
    },
    "nonResourceAttributes": {"path": "path", "verb": "verb"},
}
_MAX_BODY_BYTES = 128 * 1024


async def review(request: ApiRequest) -> web.StreamResponse:
    """Answer the creation of an object of one of `KINDS`."""
    kind, api_version = request.resource.kind, request.resource.api_version
    # The only subresource that arrives here is the `token` of a ServiceAccount or a User.
    if request.subresource:
        kind, api_version = "TokenRequest", f"{_AUTHENTICATION}/v1"
    if len(await request.body()) > _MAX_BODY_BYTES:
        raise StatusError(413, "RequestEntityTooLarge", f"a {kind} has at most {_MAX_BODY_BYTES} bytes")
    document = await request.document()
    require_type(document, kind, api_version)
    require_plain_form(request.http.headers.get("Accept", ""), kind)
    answer = await KINDS[kind](request, document)
    return respond(request, {"kind": kind, "apiVersion": api_version, "metadata": {}, **answer}, 201)


async def _token_request(request: ApiRequest, document: _Document) -> _Document:
    seconds = field_of(document, "spec.expirationSeconds", int)
    reference = _strings(document, "spec.boundObjectRef", "kind", "apiVersion", "name", "uid")
    bound = None
    if field_of(document, "spec.boundObjectRef", dict) is not None:
        if reference.get("apiVersion", "v1") != "v1":
            raise bad_request("spec.boundObjectRef.apiVersion must be v1")
        bound = BoundObject(**{key: value for key, value in reference.items() if key != "apiVersion"})
    try:
        created = await request.client.access.create_token(
            request.name,
            request.namespace,
            audiences=_list(document, "spec.audiences"),
            # To the apiservers, 0 means the default lifetime. An explicit 0 or less must not get the default,
            # so it is sent as 1.
            expiration_seconds=0 if seconds is None else min(max(seconds, 1), 2**62),
            bound_object=bound,
        )
    except InvalidError as error:
        if not error.field_errors:
            raise
        raise invalid(_AUTHENTICATION, "TokenRequest", request.name, error.field_errors) from error
    spec: _Document = {"audiences": list(created.audiences), "expirationSeconds": created.expiration_seconds}
    spec["boundObjectRef"] = None if bound is None else {**reference, "uid": created.bound_object.uid}
    return {
        "metadata": _without_empty(name=request.name, namespace=request.namespace),
        "spec": spec,
        "status": {"token": created.token, "expirationTimestamp": format_time(created.expires_at.seconds)},
    }


async def _token_review(request: ApiRequest, document: _Document) -> _Document:
    token = field_of(document, "spec.token", str)
    audiences = _list(document, "spec.audiences")
    if not token:
        raise bad_request("token is required for TokenReview in authentication")
    answer = await request.client.access.review_token(token, audiences)
    status: _Document = {"user": {}, "error": answer.error}
    if answer.HasField("user"):
        status = {
            "authenticated": True,
            "user": user_document(answer.user),
            "audiences": list(answer.audiences),
        }
    return {"spec": _without_empty(token=token, audiences=audiences), "status": status}


async def _self(request: ApiRequest, _document: _Document) -> _Document:
    user = await request.client.access.identify()
    return {"status": {"userInfo": user_document(user)}}


async def _own_access(request: ApiRequest, document: _Document) -> _Document:
    spec, access = _access_in(request, document)
    answer = await request.client.access.review_access(access)
    return {"spec": spec, "status": _decision(answer)}


async def _subject_access(request: ApiRequest, document: _Document) -> _Document:
    spec, access = _access_in(request, document)
    named = _strings(document, "spec", "user", "uid")
    groups = _list(document, "spec.groups")
    if "user" not in named and not groups:
        raise request.invalid("spec.user", "at least one of user or group must be specified")
    user = UserInfo(username=named.get("user", ""), uid=named.get("uid", ""), groups=groups)
    extra = field_of(document, "spec.extra", dict) or {}
    for key, values in extra.items():
        user.extra.add(key=key, values=_list_of_strings(values, f"spec.extra[{key}]"))
    if request.namespace and (access.path or access.namespace != request.namespace):
        raise request.invalid("spec.resourceAttributes.namespace", "must match metadata.namespace")
    answer = await request.client.access.review_access(access, user=user, local=bool(request.namespace))
    return {
        "metadata": _without_empty(namespace=request.namespace),
        "spec": spec | named | _without_empty(extra=extra, groups=groups),
        "status": _decision(answer),
    }


async def _rules(request: ApiRequest, document: _Document) -> _Document:
    namespace = field_of(document, "spec.namespace", str) or ""
    if not 0 < len(namespace) <= 63:
        raise bad_request("spec.namespace must be the name of a namespace")
    answer = await request.client.access.review_rules(namespace)
    status = {
        "resourceRules": [
            _without_empty(
                verbs=list(rule.verbs),
                apiGroups=list(rule.api_groups),
                resources=list(rule.resources),
                resourceNames=list(rule.resource_names),
            )
            for rule in answer.rules
            if rule.resources
        ],
        "nonResourceRules": [
            {"verbs": list(rule.verbs), "nonResourceURLs": list(rule.non_resource_urls)}
            for rule in answer.rules
            if rule.non_resource_urls
        ],
        "incomplete": answer.incomplete,
    }
    return {"spec": {"namespace": namespace}, "status": status}


def _access_in(request: ApiRequest, document: _Document) -> tuple[_Document, RequestInfo]:
    """Return the attributes of a review: for the answer's spec, and for the apiservers."""
    spec = field_of(document, "spec", dict) or {}
    given = [name for name in _ATTRIBUTES if spec.get(name) is not None]
    if len(given) != 1:
        raise request.invalid("spec.resourceAttributes", "give either this or spec.nonResourceAttributes")
    (name,) = given
    attributes = _strings(document, f"spec.{name}", *_ATTRIBUTES[name])
    return {name: attributes}, RequestInfo(
        **{_ATTRIBUTES[name][key]: value for key, value in attributes.items()}
    )


def _decision(answer: ReviewAccessResponse) -> _Document:
    # As in Kubernetes, a denial has no reason if the user just lacks a rule. `kubectl auth can-i` would print
    # a reason after its "no", and scripts compare that output.
    # An apiserver of the previous release sends no `short_reason`, so it is derived from the full one.
    reason = answer.short_reason if answer.HasField("short_reason") else previous_release.short_reason(answer)
    return {"allowed": answer.allowed, **_without_empty(reason=reason)}


def _strings(document: _Document, path: str, *keys: str) -> dict[str, str]:
    return {key: value for key in keys if (value := field_of(document, f"{path}.{key}", str))}


def _list(document: _Document, path: str) -> list[str]:
    return _list_of_strings(field_of(document, path, list), path)


def _list_of_strings(value: object, path: str) -> list[str]:
    if value is None:
        return []
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise bad_request(f"{path} must be a list of strings")
    return value


def _without_empty(**fields: object) -> _Document:
    return {name: value for name, value in fields.items() if value}


#: What makes the spec and the status of each kind.
KINDS: dict[str, Callable[[ApiRequest, _Document], Awaitable[_Document]]] = {
    "LocalSubjectAccessReview": _subject_access,
    "SelfSubjectAccessReview": _own_access,
    "SelfSubjectReview": _self,
    "SelfSubjectRulesReview": _rules,
    "SubjectAccessReview": _subject_access,
    "TokenRequest": _token_request,
    "TokenReview": _token_review,
}
