"""Warnings about roles and bindings with parts that grant nothing, which is mostly a slip in a name. Pure.

They are no errors, as in Kubernetes: a role may come after its binding, and a chart may name kinds that h9s
does not have. An API group is *open* if it may have resources and verbs that are not known here.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from h9s._pb import rbac_pb2
from h9s.api.kinds import KINDS, ApiObject, is_custom_group, kind_of
from h9s.api.kinds.absent import ABSENT_KINDS
from h9s.api.manifests.conversion import CONVERTED
from h9s.api.rules.rbac import VERBS
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import FieldError
from h9s.syntax.suggestions import suggestion

_PLURALS = {kind.kind: kind.plural for kind in KINDS}
#: The known resources, as pairs of group and plural. That includes the groups of old API versions.
_RESOURCES = {
    *((kind.group, kind.plural) for kind in KINDS),
    *((kind.group, kind.plural) for kind in ABSENT_KINDS),
    *((version.rpartition("/")[0], _PLURALS[kind]) for version, kind, _ in CONVERTED),
    ("certificates.k8s.io", "signers"),
    *(("", plural) for plural in ("bindings", "groups", "users")),
}
_GROUPS = {group for group, _ in _RESOURCES}
_URL_VERBS = (*VERBS, "head", "options", "post", "put")
#: The groups that have other resources beside stored kinds, so that an unknown resource need not be a
#: mistake.
_OPEN_GROUPS = (
    "*",
    "h9s.io",
    *(f"{name}.k8s.io" for name in ("authentication", "authorization", "events", "metrics")),
)
#: How many of a role's rules, and of the items in their lists, are looked at. This bounds the work.
_MAX_ITEMS = 50
_MAX_WARNINGS = 4
_MAX_NAME_LENGTH = 64


def role_warnings(obj: ApiObject, keys: ReadWriteSet) -> list[FieldError]:
    """Return the first warnings about a valid role or binding, after all operations of its transaction. If
    there are more, the last warning says so. `keys` is that transaction's view of the store."""
    found: Iterator[FieldError] = iter(())
    if isinstance(obj, rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding):
        found = _of_binding(obj, keys)
    elif isinstance(obj, rbac_pb2.Role | rbac_pb2.ClusterRole):
        found = _of_role(obj)
    first = list(itertools.islice(found, _MAX_WARNINGS + 1))
    if len(first) > _MAX_WARNINGS:
        first[_MAX_WARNINGS - 1 :] = [FieldError("", "more parts grant nothing: fix these to see them")]
    return first


def _of_binding(
    binding: rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding, keys: ReadWriteSet
) -> Iterator[FieldError]:
    role = binding.role_ref
    kind = kind_of(rbac_pb2.Role if role.kind == "Role" else rbac_pb2.ClusterRole)
    if not keys.exists(kind, binding.metadata.namespace if kind.namespaced else "", role.name):
        yield FieldError("roleRef", f"the {role.kind} {role.name!r} does not exist yet")
    if not binding.subjects:
        yield FieldError("", f"the {kind_of(binding).kind} has no subjects, so it grants nothing")


def _of_role(role: rbac_pb2.Role | rbac_pb2.ClusterRole) -> Iterator[FieldError]:
    if not role.rules and not (isinstance(role, rbac_pb2.ClusterRole) and role.HasField("aggregation_rule")):
        yield FieldError("", f"the {kind_of(role).kind} has no rules, so it grants nothing")
    for index, rule in enumerate(role.rules[:_MAX_ITEMS]):
        if max(map(len, (rule.api_groups, rule.resources, rule.verbs, rule.non_resource_urls))) <= _MAX_ITEMS:
            yield from _of_rule(rule, f"rules[{index}]")


def _of_rule(rule: rbac_pb2.PolicyRule, path: str) -> Iterator[FieldError]:
    for index, group in enumerate(rule.api_groups):
        if group not in _GROUPS and not _is_open(group):
            yield FieldError(f"{path}.apiGroups[{index}]", _no_group(group))
    groups = [group for group in rule.api_groups if group in _GROUPS]
    is_open = any(map(_is_open, rule.api_groups))
    known = {"*", *(plural for group, plural in _RESOURCES if group in groups)}
    for index, written in enumerate(rule.resources if groups and not is_open else ()):
        if (resource := written.partition("/")[0]) not in known:
            yield FieldError(f"{path}.resources[{index}]", _no_resource(groups[0], resource))
    for index, url in enumerate(rule.non_resource_urls):
        if not url.startswith(("/", "*")):
            yield FieldError(f"{path}.nonResourceURLs[{index}]", "a path must begin with /")
    verbs = _URL_VERBS if rule.non_resource_urls else VERBS
    unknown = [(index, verb[:_MAX_NAME_LENGTH]) for index, verb in enumerate(rule.verbs) if verb not in verbs]
    if is_open and unknown:
        # Extensions may have verbs of their own. So only the first unknown verb is reported, and only if it
        # resembles a known one.
        unknown = [unknown[0]]
    for index, verb in unknown:
        hint = suggestion(verb, verbs) if verb else ""
        if hint or not is_open:
            yield FieldError(f"{path}.verbs[{index}]", f"there is no verb {verb!r}{hint}")


def _is_open(group: str) -> bool:
    # Custom groups may get their kinds later.
    return group in _OPEN_GROUPS or is_custom_group(group)


def _no_group(group: str) -> str:
    group = group[:_MAX_NAME_LENGTH]
    name, slash, _ = group.partition("/")
    if name in ("v1", "core"):
        hint = ", the core group is written ''"
    elif slash:
        hint = ", a group is written without a version"
    else:
        hint = suggestion(group, _GROUPS)
    return f"there is no API group {group!r}{hint}"


def _no_resource(group: str, resource: str) -> str:
    resource = resource[:_MAX_NAME_LENGTH]
    others = [f", but there is in {each!r}" for each, plural in sorted(_RESOURCES) if plural == resource]
    hint = others[0] if others else suggestion(resource, [plural for _, plural in _RESOURCES])
    return f"there is no resource {resource!r} in the API group {group!r}{hint}"
