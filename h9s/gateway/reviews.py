"""SelfSubjectReview, SelfSubjectAccessReview and SelfSubjectRulesReview. The apiservers decide them."""

from __future__ import annotations

from typing import Any

from aiohttp import web

from h9s._pb.cluster_pb2 import ResourceAccess
from h9s.errors import FieldFault
from h9s.gateway.negotiation import require_plain_form
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import field_of
from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import RESOURCES
from h9s.gateway.responses import respond
from h9s.gateway.status import bad_request, invalid

_Document = dict[str, Any]

#: Every verb of every resource and subresource that is served, as (group, resource, subresource, verb).
_EVERY_ACCESS = sorted(
    {
        (resource.group, resource.plural, subresource, verb)
        for resource in RESOURCES.values()
        for subresource, verbs in (
            ("", resource.verbs),
            *((each.name, each.verbs) for each in resource.subresources.values()),
        )
        for verb in verbs
    }
)


async def review(request: ApiRequest) -> web.StreamResponse:
    """Answer the creation of one of the three reviews. Nothing is stored."""
    document = await request.document()
    answer: _Document = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    require_type(document, request.resource.kind, request.resource.api_version)
    answer["metadata"] = {}
    if request.resource.kind == "SelfSubjectAccessReview":
        answer |= await _access(request, document)
    elif request.resource.kind == "SelfSubjectRulesReview":
        answer |= await _rules(request, document)
    else:
        user = await request.client.review_self()
        answer["status"] = {
            "userInfo": {"username": user.name, "groups": [user.role, "system:authenticated"]}
        }
    require_plain_form(request.http.headers.get("Accept", ""), request.resource.kind)
    return respond(request, answer, 201)


async def _access(request: ApiRequest, document: _Document) -> _Document:
    spec = field_of(document, "spec", dict) or {}
    given = [name for name in ("resourceAttributes", "nonResourceAttributes") if spec.get(name) is not None]
    if len(given) != 1:
        fault = FieldFault("spec.resourceAttributes", "give either this or spec.nonResourceAttributes")
        raise invalid(request.resource.group, request.resource.kind, "", [fault])
    (name,) = given
    if name == "resourceAttributes":
        attributes = _strings(document, name, *ResourceAccess.DESCRIPTOR.fields_by_name, "version")
        access = ResourceAccess(**{key: value for key, value in attributes.items() if key != "version"})
        (denial,) = (await request.client.review_self([access])).denials
    else:
        attributes = _strings(document, name, "path", "verb")
        # No path but those of resources is forbidden to a user whom the apiservers accept.
        await request.client.review_self()
        denial = ""
    status = {"allowed": False, "reason": denial} if denial else {"allowed": True}
    return {"spec": {name: attributes}, "status": status}


async def _rules(request: ApiRequest, document: _Document) -> _Document:
    namespace = field_of(document, "spec.namespace", str) or ""
    if not 0 < len(namespace) <= 63:
        raise bad_request("spec.namespace must be the name of a namespace")
    asked = [
        ResourceAccess(
            group=group, resource=resource, subresource=subresource, verb=verb, namespace=namespace
        )
        for group, resource, subresource, verb in _EVERY_ACCESS
    ]
    allowed: dict[tuple[str, str], list[str]] = {}
    for access, denial in zip(asked, (await request.client.review_self(asked)).denials, strict=True):
        if not denial:
            resource = f"{access.resource}/{access.subresource}".rstrip("/")
            allowed.setdefault((access.group, resource), []).append(access.verb)
    status = {
        "resourceRules": [
            {"verbs": verbs, "apiGroups": [group], "resources": [resource]}
            for (group, resource), verbs in allowed.items()
        ],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        "incomplete": False,
    }
    return {"spec": {"namespace": namespace}, "status": status}


def _strings(document: _Document, name: str, *keys: str) -> dict[str, str]:
    return {key: value for key in keys if (value := field_of(document, f"spec.{name}.{key}", str))}
