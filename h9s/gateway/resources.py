"""The built-in resources of the REST API: every stored kind in each of its versions, and those that are not
stored. Routing, discovery and OpenAPI all read this one table.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from h9s.api.kinds import KINDS, Kind
from h9s.api.kinds.absent import ABSENT_KINDS
from h9s.api.manifests.conversion import CONVERTED
from h9s.syntax.caches import cached_property

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
_READ_WRITE = ("get", "patch", "update")


@dataclass(frozen=True)
class Subresource:
    """What stands below an object's path. `kind` and `api_version` are those of its bodies, or "" if they are
    the object's own."""

    name: str
    verbs: tuple[str, ...]
    kind: str = ""
    api_version: str = ""


@dataclass(frozen=True, eq=False)
class Resource:
    """One resource in one version of a group."""

    api_version: str
    kind: str
    plural: str
    namespaced: bool
    verbs: tuple[str, ...]
    #: The kind that the apiservers store for it, if any.
    stored: Kind | None = None
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    subresources: Mapping[str, Subresource] = field(default_factory=dict)
    #: Why there never are objects of it; "" if there can be.
    absence: str = ""

    @cached_property
    def group(self) -> str:
        """The API group, such as `apps`. It is "" for the core group."""
        return self.api_version.rpartition("/")[0]

    @cached_property
    def version(self) -> str:
        """The version without the group, such as `v1`."""
        return self.api_version.rpartition("/")[2]

    @cached_property
    def qualified_name(self) -> str:
        """The resource as messages name it, such as `pods` or `deployments.apps`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def built_in_kind(self) -> str:
        """The same as `kind`. The subclass for custom kinds returns "" instead, so that a custom kind called
        Service or Job is not taken for the built-in one."""
        return self.kind

    @property
    def singular(self) -> str:
        """The name of one object, such as `pod`."""
        return self.kind.lower()

    @property
    def list_kind(self) -> str:
        """The kind of a list, such as `PodList`."""
        return f"{self.kind}List"

    @cached_property
    def deprecation_warning(self) -> str:
        """What each answer warns of; "" if the version is not deprecated."""
        if self.stored is None or "beta" not in self.version:
            return ""
        return f"{self.api_version} {self.kind} is deprecated; use {self.stored.api_version} {self.kind}"


STATUS = Subresource("status", _READ_WRITE)
SCALE = Subresource("scale", _READ_WRITE, "Scale", "autoscaling/v1")
_PROXY_VERBS = ("create", "delete", "get", "patch", "update")
#: The subresources of each kind, other than `status` and `scale`. Each needs a handler of its own.
_SUBRESOURCES = {
    "CertificateSigningRequest": (Subresource("approval", _READ_WRITE),),
    "Namespace": (Subresource("finalize", ("update",)),),
    "Node": (Subresource("proxy", _PROXY_VERBS, "NodeProxyOptions"),),
    "Pod": (
        Subresource("attach", ("create", "get"), "PodAttachOptions"),
        Subresource("binding", ("create",), "Binding"),
        Subresource("ephemeralcontainers", _READ_WRITE),
        Subresource("eviction", ("create",), "Eviction", "policy/v1"),
        Subresource("exec", ("create", "get"), "PodExecOptions"),
        Subresource("log", ("get",)),
        Subresource("portforward", ("create", "get"), "PodPortForwardOptions"),
        Subresource("proxy", _PROXY_VERBS, "PodProxyOptions"),
        Subresource("resize", _READ_WRITE),
    ),
    "Service": (Subresource("proxy", _PROXY_VERBS, "ServiceProxyOptions"),),
    "ServiceAccount": (Subresource("token", ("create",), "TokenRequest", "authentication.k8s.io/v1"),),
    "User": (Subresource("token", ("create",), "TokenRequest", "authentication.k8s.io/v1"),),
}
_NOT_STORED = (
    Resource("v1", "Binding", "bindings", True, ("create",)),
    Resource("authentication.k8s.io/v1", "SelfSubjectReview", "selfsubjectreviews", False, ("create",)),
    Resource("authentication.k8s.io/v1", "TokenReview", "tokenreviews", False, ("create",)),
    Resource(
        "authorization.k8s.io/v1", "LocalSubjectAccessReview", "localsubjectaccessreviews", True, ("create",)
    ),
    Resource(
        "authorization.k8s.io/v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews", False, ("create",)
    ),
    Resource(
        "authorization.k8s.io/v1", "SelfSubjectRulesReview", "selfsubjectrulesreviews", False, ("create",)
    ),
    Resource("authorization.k8s.io/v1", "SubjectAccessReview", "subjectaccessreviews", False, ("create",)),
    Resource("metrics.k8s.io/v1beta1", "NodeMetrics", "nodes", False, ("get", "list")),
    Resource("metrics.k8s.io/v1beta1", "PodMetrics", "pods", True, ("get", "list")),
)
OWN_VERSION = "h9s.io/v1"
#: The resources that `own_api` serves.
OWN_RESOURCES: tuple[Resource, ...] = (
    # Without `list`, so that tools which list every resource leave it out.
    Resource(OWN_VERSION, "Change", "changes", False, ("watch",)),
    Resource(OWN_VERSION, "Diagnosis", "diagnoses", True, ("get", "list")),
    Resource(OWN_VERSION, "Drain", "drains", False, ("create",)),
    Resource(OWN_VERSION, "Failover", "failovers", False, ("create", "get", "list")),
    Resource(OWN_VERSION, "BackupRemoval", "backupremovals", False, ("get",)),
    Resource(OWN_VERSION, "BackupTargetAction", "backuptargetactions", False, ("create",)),
    Resource(OWN_VERSION, "Plan", "plans", False, ("get",)),
    Resource(OWN_VERSION, "Recipient", "recipients", False, ("list",)),
    Resource(OWN_VERSION, "RecipientAction", "recipientactions", False, ("create",)),
    Resource(OWN_VERSION, "Replica", "replicas", False, ("get", "list")),
    Resource(OWN_VERSION, "NodeUsage", "nodeusages", False, ("get", "list")),
    Resource(OWN_VERSION, "PodUsage", "podusages", True, ("get", "list")),
    Resource(OWN_VERSION, "SavedLog", "savedlogs", True, ("get", "list")),
    Resource(OWN_VERSION, "Diff", "diffs", True, ("list",)),
    Resource(OWN_VERSION, "HistoryPoint", "history", False, ("get", "list")),
    Resource(OWN_VERSION, "Revision", "revisions", True, ("get", "list")),
    Resource(OWN_VERSION, "SettingGroup", "settinggroups", False, ("list",)),
    Resource(OWN_VERSION, "Stack", "stacks", True, ("get", "list")),
    Resource(OWN_VERSION, "StackAction", "stackactions", True, ("create",)),
    Resource(OWN_VERSION, "Submission", "submissions", False, ("create",)),
    Resource(OWN_VERSION, "SyncAction", "syncactions", False, ("create",)),
    Resource(OWN_VERSION, "Undo", "undos", False, ("create",)),
    Resource(OWN_VERSION, "VolumeFiles", "volumefiles", True, ("get",)),
)


def _resource(kind: Kind, api_version: str) -> Resource:
    common = (each for each, has in ((SCALE, kind.scalable), (STATUS, kind.has_status)) if has)
    subresources = (*_SUBRESOURCES.get(kind.kind, ()), *common)
    # A kind that is also served in a second group must not appear twice in `kubectl get all`.
    in_own_group = api_version.rpartition("/")[0] == kind.group
    verbs: tuple[str, ...] = ALL_VERBS
    if kind.kind == "Namespace":
        verbs = tuple(verb for verb in verbs if verb != "deletecollection")
    return Resource(
        api_version,
        kind.kind,
        kind.plural,
        kind.namespaced,
        verbs,
        stored=kind,
        short_names=kind.short_names if in_own_group else (),
        categories=("all",) if in_own_group and kind.in_all else (),
        subresources={each.name: each for each in subresources},
    )


def _resources() -> Iterator[Resource]:
    kinds = {kind.kind: kind for kind in KINDS if not kind.internal}
    for kind in kinds.values():
        yield _resource(kind, kind.api_version)
    other_versions = {("events.k8s.io/v1", "Event"), *((version, name) for version, name, _ in CONVERTED)}
    for api_version, name in sorted(other_versions):
        yield _resource(kinds[name], api_version)
    for group, name, plural, namespaced, reason in ABSENT_KINDS:
        yield Resource(f"{group}/v1", name, plural, namespaced, ("get", "list", "watch"), absence=reason)
    yield from _NOT_STORED
    yield from OWN_RESOURCES


#: By API version and plural. Preferred groups and versions come first: clients take the first match.
RESOURCES = {(resource.api_version, resource.plural): resource for resource in _resources()}
