"""Which requests the rules and selectors of a webhook or policy select, and in which version. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import NamedTuple, TypeAlias

from h9s._pb import admission_policies_pb2, core_pb2, extensions_pb2, meta_pb2, webhooks_pb2
from h9s.api.kinds import Kind
from h9s.api.kubernetes import events
from h9s.api.labels import Selector
from h9s.api.manifests.conversion import CONVERTED
from h9s.apiserver.admission.dynamic.request import CONNECT, AdmissionRequest

Rule: TypeAlias = webhooks_pb2.RuleWithOperations | admission_policies_pb2.NamedRuleWithOperations

#: A request for one of these subresources carries a Scale, a Binding or an Eviction, which has no labels.
_OWN_KINDS = ("scale", "binding", "eviction")


class AdmissionRules(NamedTuple):
    """One list of rules for each webhook, or for each policy that has a binding."""

    mutating: Sequence[Sequence[Rule]]
    validating: Sequence[Sequence[Rule]]


def may_match(rules: Iterable[Rule], kind: Kind, operation: str, subresource: str) -> bool:
    """Return whether a rule selects such requests in any version."""
    return any(
        _selects_resource(rule, kind, operation, subresource)
        and any(_selects_version(rule, version) for version in _versions_of(kind, subresource))
        for rule in rules
    )


def matching_version(rules: Iterable[Rule], request: AdmissionRequest, *, equivalent: bool) -> str | None:
    """Return the API version in which a rule selects the request; None if none does. With `equivalent`, if no
    rule selects the requested version, another one of the kind will do."""
    kind, subresource = request.kind, request.subresource
    selecting = [
        rule
        for rule in rules
        if _selects_resource(rule, kind, request.operation, subresource) and _selects_name(rule, request.name)
    ]
    if not selecting:
        return None
    requested = requested_version(request)
    if any(_selects_version(rule, requested) for rule in selecting):
        return requested
    others = _versions_of(kind, subresource) if equivalent else ()
    return next((each for rule in selecting for each in others if _selects_version(rule, each)), None)


def requested_version(request: AdmissionRequest) -> str:
    """Return the API version that the client used."""
    kind, rest = request.kind, request.caller.request
    if rest is not None and rest.resource == kind.plural:
        version = f"{rest.api_group}/{rest.api_version}" if rest.api_group else rest.api_version
        if version in _versions_of(kind, ""):
            return version
    return (
        request.object.api_version
        if isinstance(request.object, extensions_pb2.CustomObject)
        else kind.api_version
    )


def selectors_match(
    namespace_selector: meta_pb2.LabelSelector,
    object_selector: meta_pb2.LabelSelector,
    request: AdmissionRequest,
) -> bool:
    """Return whether `namespace_selector` selects the request's namespace, and `object_selector` its new or
    its old object."""
    if namespace_selector.ByteSize():
        labels = _namespace_labels(request)
        if labels is not None and not Selector.from_label_selector(namespace_selector).matches(labels):
            return False
    if not object_selector.ByteSize():
        return True
    return any(map(Selector.from_label_selector(object_selector).matches, _object_labels(request)))


def _namespace_labels(request: AdmissionRequest) -> Mapping[str, str] | None:
    """Return the labels of the request's namespace, or None for an object that no namespaceSelector applies
    to."""
    if request.kind.message is core_pb2.Namespace:
        namespace = request.object or request.old_object
    elif request.kind.namespaced:
        namespace = request.namespace_object
    else:
        return None
    return namespace.metadata.labels if namespace else {}


def _object_labels(request: AdmissionRequest) -> list[Mapping[str, str]]:
    """Return the labels of each object that an objectSelector is tried on. A connection has no such object,
    so no selector matches it."""
    if request.operation == CONNECT:
        return []
    if request.subresource in _OWN_KINDS:
        return [{}]
    return [each.metadata.labels for each in (request.object, request.old_object) if each is not None]


def _selects_resource(rule: Rule, kind: Kind, operation: str, subresource: str) -> bool:
    other_scope = "Cluster" if kind.namespaced else "Namespaced"
    if not _lists(rule.operations, operation) or rule.scope == other_scope:
        return False
    for name in rule.resources:
        resource, _, part = name.partition("/")
        if resource in ("*", kind.plural) and part in ("*", subresource):
            return True
    return False


def _selects_name(rule: Rule, name: str) -> bool:
    """Return whether the rule is for this name. Only the rules of policies can be limited to names."""
    if isinstance(rule, webhooks_pb2.RuleWithOperations):
        return True
    return not rule.resource_names or name in rule.resource_names


def _selects_version(rule: Rule, api_version: str) -> bool:
    group, _, version = api_version.rpartition("/")
    return _lists(rule.api_groups, group) and _lists(rule.api_versions, version)


def _lists(values: Sequence[str], value: str) -> bool:
    return value in values or "*" in values


def _versions_of(kind: Kind, subresource: str) -> Sequence[str]:
    if not kind.is_custom:
        return _built_in_versions(kind)
    versions = kind.definition.spec.versions if kind.definition else ()
    return [
        f"{kind.group}/{version.name}"
        for version in versions
        if subresource != "scale" or version.subresources.HasField("scale")
    ]


@cache
def _built_in_versions(kind: Kind) -> tuple[str, ...]:
    """Return the kind's current API version, and then the old ones that h9s converts. Events also exist in
    the group events.k8s.io."""
    old = sorted({version for version, name, _ in CONVERTED if name == kind.kind})
    return (kind.api_version, *old, *([events.API_VERSION] if kind.message is core_pb2.Event else []))
