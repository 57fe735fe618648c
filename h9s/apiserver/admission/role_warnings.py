"""Warnings about roles and bindings that grant nothing, which is mostly a slip in a name. Pure.

They are no errors, as in Kubernetes: a role may come after its binding, and a chart may name kinds that h9s
does not have.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from h9s._pb import api_pb2, rbac_pb2
from h9s.api.kinds import KINDS, ApiObject, is_custom_group, kind_of
from h9s.api.suggestions import suggestion
from h9s.api.validation.rbac import VERBS
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_RESOURCES = {(kind.group, kind.plural) for kind in KINDS} | {("", "bindings"), ("", "groups"), ("", "users")}
#: Their resources are not all stored kinds.
_OPEN_GROUPS = (
    "*",
    "h9s.io",
    *(f"{name}.k8s.io" for name in ("authentication", "authorization", "events", "metrics")),
)
#: Of a role's rules and of their lists. The rest is not looked at, so the size of a role does not matter.
_MAX_ITEMS = 50
_MAX_WARNINGS = 3
_MAX_NAME_LENGTH = 64


def role_warnings(obj: ApiObject, keys: ReadWriteSet, operation: int) -> Iterator[api_pb2.Warning]:
    """The warnings about a valid role or binding, after all operations of its transaction."""
    if isinstance(obj, rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding):
        role = obj.role_ref
        kind = kind_of(rbac_pb2.Role if role.kind == "Role" else rbac_pb2.ClusterRole)
        if not keys.exists(kind, obj.metadata.namespace if kind.namespaced else "", role.name):
            message = f"grants nothing until the {role.kind} {role.name!r} exists"
            yield api_pb2.Warning(operation=operation, path="roleRef", message=message)
    elif isinstance(obj, rbac_pb2.Role | rbac_pb2.ClusterRole):
        causes = ((index, _what_is_unknown(rule)) for index, rule in enumerate(obj.rules[:_MAX_ITEMS]))
        for index, cause in itertools.islice((each for each in causes if each[1]), _MAX_WARNINGS):
            yield api_pb2.Warning(
                operation=operation, path=f"rules[{index}]", message=f"grants nothing: {cause}"
            )


def _what_is_unknown(rule: rbac_pb2.PolicyRule) -> str:
    """Why the rule matches no request; "" if it may. Custom groups may get their kinds later."""
    groups = rule.api_groups
    if rule.non_resource_urls or max(len(groups), len(rule.resources), len(rule.verbs)) > _MAX_ITEMS:
        return ""
    if any(group in _OPEN_GROUPS or is_custom_group(group) for group in groups):
        return ""
    resources = [resource.partition("/")[0] for resource in rule.resources]
    if "*" not in resources and _RESOURCES.isdisjoint(itertools.product(groups, resources)):
        group, resource = groups[0][:_MAX_NAME_LENGTH], resources[0][:_MAX_NAME_LENGTH]
        others = [f", but there is in {each!r}" for each, plural in sorted(_RESOURCES) if plural == resource]
        hint = others[0] if others else suggestion(resource, [plural for _, plural in _RESOURCES])
        return f"there is no resource {resource!r} in the API group {group!r}{hint}"
    if not any(verb in VERBS for verb in rule.verbs):
        verb = rule.verbs[0][:_MAX_NAME_LENGTH]
        return f"there is no verb {verb!r}{suggestion(verb, VERBS)}"
    return ""
