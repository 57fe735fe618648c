"""What the rules of roles allow. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from h9s._pb.rbac_pb2 import PolicyRule
from h9s.apiserver.auth.attributes import ANY, Attributes

_MAX_DECISIONS = 256
#: A decision is cached only if its verb, group, resource and subresource together are at most this long,
#: because callers choose them.
_MAX_KEY_LENGTH = 512


class Rule(NamedTuple):
    """A PolicyRule as sets."""

    verbs: frozenset[str]
    groups: frozenset[str]
    resources: frozenset[str]
    #: The names of the objects. If this is empty, the rule is for all objects.
    names: frozenset[str]
    paths: frozenset[str]

    @classmethod
    def of(cls, rule: PolicyRule) -> Rule:
        """Return the rule that has the lists of the message as sets."""
        lists = (rule.verbs, rule.api_groups, rule.resources, rule.resource_names, rule.non_resource_urls)
        return cls(*map(frozenset, lists))

    def message(self) -> PolicyRule:
        """Return the rule as a message, with sorted lists."""
        verbs, groups, resources, names, paths = map(sorted, self)
        return PolicyRule(
            verbs=verbs, api_groups=groups, resources=resources, resource_names=names, non_resource_urls=paths
        )

    def matches(self, verb: str, group: str, resource: str, subresource: str) -> bool:
        """Return whether the rule allows the verb on the resource, for the objects that the rule names."""
        if verb not in self.verbs and ANY not in self.verbs:
            return False
        if group not in self.groups and ANY not in self.groups:
            return False
        resources = self.resources
        if ANY in resources:
            return True
        if not subresource:
            return resource in resources
        return f"{resource}/{subresource}" in resources or f"{ANY}/{subresource}" in resources

    def matches_path(self, verb: str, path: str) -> bool:
        """Return whether the rule allows the verb on a path that names no resource."""
        return (verb in self.verbs or ANY in self.verbs) and any(
            path == each or (each.endswith(ANY) and path.startswith(each.rstrip(ANY))) for each in self.paths
        )

    def includes(self, other: Rule) -> bool:
        """Return whether this rule alone allows all that the other does. It understands only a whole "*", and
        not patterns such as `*/scale` or `/api/*`, so False does not prove the opposite."""
        return (
            (ANY in self.resources or other.resources <= self.resources)
            and (ANY in self.verbs or other.verbs <= self.verbs)
            and (ANY in self.groups or other.groups <= self.groups)
            and (not self.names or bool(other.names and other.names <= self.names))
            and (ANY in self.paths or other.paths <= self.paths)
        )


class Grants:
    """The rules that apply to one user in one namespace. Repeated decisions take constant time."""

    __slots__ = ("_names", "missing_roles", "rules")

    def __init__(self, rules: Iterable[Rule], missing_roles: Sequence[str] = ()) -> None:
        self.rules = tuple(dict.fromkeys(rules))
        #: Roles that bindings of the user refer to, and that do not exist.
        self.missing_roles = missing_roles
        #: The cache of `allowed_names`.
        self._names: dict[tuple[object, ...], frozenset[str] | None] = {}

    def allows(self, attributes: Attributes) -> bool:
        """Return whether a rule allows these attributes."""
        if attributes.path:
            return any(rule.matches_path(attributes.verb, attributes.path) for rule in self.rules)
        names = self.allowed_names(attributes)
        return names is None or attributes.name in names

    def allowed_names(self, attributes: Attributes) -> frozenset[str] | None:
        """Return the names of the objects on which the verb is allowed, or None if it is allowed on all."""
        # The key has the verb, the group, the resource and the subresource.
        key = attributes[:4]
        try:
            return self._names[key]
        except KeyError:
            matching = [rule.names for rule in self.rules if rule.matches(*key)]
        # A rule without names is for all objects.
        names = frozenset().union(*matching) if all(matching) else None
        if sum(map(len, key)) <= _MAX_KEY_LENGTH:
            if len(self._names) >= _MAX_DECISIONS:
                self._names.clear()
            self._names[key] = names
        return names
