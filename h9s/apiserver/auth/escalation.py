"""Nobody grants what they do not have: the checks of written roles, bindings and users. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeAlias

from h9s._pb import access_pb2, rbac_pb2
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.apiserver.auth.attributes import ANY, Attributes, forbidden_error, quoted, refusal
from h9s.apiserver.auth.role_index import CLUSTER_ROLE, ROLE, missing_role
from h9s.apiserver.auth.rules import Grants, Rule
from h9s.apiserver.auth.user_info import user_info
from h9s.errors import ForbiddenError
from h9s.pki import Identity

#: Finds an object by kind, namespace and name.
ReadObject: TypeAlias = Callable[[Kind, str, str], ApiObject | None]

#: A rule grants every combination of its verbs, groups and resources. Comparing this many combinations with a
#: user's rules takes some 10 ms.
_MAX_COMBINATIONS = 2000
#: Each combination is compared with each rule of the user, who can add any number of those.
_MAX_COMPARISONS = 100_000
#: How many missing permissions a refusal lists, and how many values in each of them.
_MAX_LISTED = 10
EVERYTHING = (
    rbac_pb2.PolicyRule(verbs=[ANY], api_groups=[ANY], resources=[ANY]),
    rbac_pb2.PolicyRule(verbs=[ANY], non_resource_urls=[ANY]),
)
_ROLES = (rbac_pb2.Role, rbac_pb2.ClusterRole)
_BINDINGS = (rbac_pb2.RoleBinding, rbac_pb2.ClusterRoleBinding)
#: The objects that can give permissions.
GRANTING = (*_ROLES, *_BINDINGS, access_pb2.User)


def refuse_escalation(
    user: Identity, held: Grants, new: ApiObject, old: ApiObject | None, *, read: ReadObject
) -> None:
    """Raise ForbiddenError if the object gives permissions that the user may not give. `held` are the user's
    own permissions in the object's namespace."""
    if old is not None and has_same_effect(new, old):
        return
    # Refusals use `target` to name the object that is being written. For a role, it is also the permission
    # `escalate` that is checked next.
    target = Attributes.of_kind("escalate", kind_of(new), new.metadata.namespace, new.metadata.name)
    if isinstance(new, _ROLES):
        # The permission `escalate` on a role lets a user put any rule into it.
        if not held.allows(target):
            # An aggregation rule can collect any rule.
            aggregates = any(
                isinstance(each, rbac_pb2.ClusterRole) and each.HasField("aggregation_rule")
                for each in (new, old)
            )
            _require_held(user, held, EVERYTHING if aggregates else new.rules, target)
    elif isinstance(new, _BINDINGS):
        kind = ROLE if new.role_ref.kind == "Role" else CLUSTER_ROLE
        name = new.role_ref.name
        # The permission `bind` on a role lets a user bind it without having its rules.
        if not held.allows(Attributes("bind", kind.group, kind.plural, "", target.namespace, name)):
            role = read(kind, target.namespace if kind.namespaced else "", name)
            if not isinstance(role, _ROLES):
                reason = f"{missing_role(kind.kind, name)}: create it first, or get the permission to bind it"
                raise forbidden_error(target, reason)
            _require_held(user, held, role.rules, target)
    elif isinstance(new, access_pb2.User):
        # Adding a group to a User gives that user's credentials the group's permissions.
        old_groups = old.spec.groups if isinstance(old, type(new)) else ()
        for group in sorted({*new.spec.groups} - {*old_groups}):
            needed = Attributes("impersonate", resource="groups", name=group)
            if not held.allows(needed):
                raise forbidden_error(target, refusal(user.name, needed))


def has_same_effect(new: ApiObject, old: ApiObject) -> bool:
    """Return whether two versions of an object differ only in metadata other than labels. Labels count,
    because they decide which roles a ClusterRole is aggregated into."""
    return _effective_parts(new) == _effective_parts(old)


def _effective_parts(obj: ApiObject) -> list[object]:
    return [dict(obj.metadata.labels), *(pair for pair in obj.ListFields() if pair[0].name != "metadata")]


def _require_held(
    user: Identity, held: Grants, rules: Sequence[rbac_pb2.PolicyRule], target: Attributes
) -> None:
    """Raise ForbiddenError unless the user has every permission in `rules`, or if there are too many to
    compare. `target` is the role or binding that would grant them."""
    if len(rules) > _MAX_COMBINATIONS:
        raise _too_large(user, _MAX_COMBINATIONS, target)
    missing: list[str] = []
    limit = min(_MAX_COMBINATIONS, _MAX_COMPARISONS // max(len(held.rules), 1))
    for count, wanted in enumerate(_to_compare(held, rules)):
        if count == limit:
            raise _too_large(user, limit, target)
        if wanted is not None and not _is_held(held, wanted):
            missing.append(_describe(wanted))
            if len(missing) > _MAX_LISTED:
                missing[-1] = "and more"
                break
    if missing:
        reason = (
            f"user {quoted(user.name)} (groups={_list(user_info(user).groups)}) is attempting to grant RBAC "
            "permissions not currently held:"
        )
        raise forbidden_error(target, "\n".join((reason, *missing)))


def _too_large(user: Identity, limit: int, target: Attributes) -> ForbiddenError:
    reason = (
        f"the role has more than {limit} combinations of verbs, resources and names to compare with the "
        f"permissions of user {quoted(user.name)}: split it, or get the permission to escalate or bind it"
    )
    return forbidden_error(target, reason)


def _to_compare(held: Grants, rules: Iterable[rbac_pb2.PolicyRule]) -> Iterator[Rule | None]:
    """Yield each single permission in the rules, for `_require_held` to compare with those of the user.

    Each yielded item counts towards the limit on the work. A rule that one of the user's rules includes as a
    whole needs no further comparison, and yields a single None. A rule that is equal to one of the user's
    yields nothing, because an aggregated role can have hundreds of them.
    """
    same = frozenset(held.rules)
    for rule in map(Rule.of, rules):
        if rule in same:
            continue
        if any(own.includes(rule) for own in held.rules):
            yield None
            continue
        none: frozenset[str] = frozenset()
        verbs = _singletons(rule.verbs)
        groups = _singletons(rule.groups)
        resources = _singletons(rule.resources)
        paths = _singletons(rule.paths)
        for group, resource, verb in itertools.product(groups, resources, verbs):
            yield Rule(verbs=verb, groups=group, resources=resource, names=rule.names, paths=none)
        for path, verb in itertools.product(paths, verbs):
            yield Rule(verbs=verb, groups=none, resources=none, names=none, paths=path)


def _singletons(texts: frozenset[str]) -> list[frozenset[str]]:
    """Return a set of one for each text, in sorted order."""
    return [frozenset({text}) for text in sorted(texts)]


def _is_held(held: Grants, wanted: Rule) -> bool:
    """Return whether the user has a single permission: one verb, on one path or on one resource."""
    (verb,) = wanted.verbs
    if wanted.paths:
        (path,) = wanted.paths
        return any(rule.matches_path(verb, path) for rule in held.rules)
    (group,), (full_resource,) = wanted.groups, wanted.resources
    resource, _, subresource = full_resource.partition("/")
    names = held.allowed_names(Attributes(verb, group, resource, subresource))
    # None means that the user has the permission for all objects. Otherwise it has it only for `names`, which
    # is not enough for a rule without names, because such a rule is for all objects.
    return names is None or bool(wanted.names and wanted.names <= names)


def _describe(rule: Rule) -> str:
    parts = {
        "APIGroups": rule.groups,
        "Resources": rule.resources,
        "ResourceNames": rule.names,
        "NonResourceURLs": rule.paths,
        "Verbs": rule.verbs,
    }
    listed = (f"{name}:{_list(sorted(values)[:_MAX_LISTED])}" for name, values in parts.items() if values)
    return "{" + ", ".join(listed) + "}"


def _list(texts: Sequence[str]) -> str:
    return f"[{' '.join(map(quoted, texts))}]"
