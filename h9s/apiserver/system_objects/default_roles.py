"""The roles and bindings that every cluster has: those of Kubernetes that people and charts rely on. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import deepcopy
from typing import TypeAlias

from h9s._pb.rbac_pb2 import ClusterRole, ClusterRoleBinding, PolicyRule, Role
from h9s.api.access.certificate_requests import CLIENT_SIGNER
from h9s.api.kinds import KINDS, RBAC_GROUP
from h9s.api.stacks import docker_view
from h9s.apiserver.auth.attributes import METRICS_GROUP, OWN_GROUP
from h9s.apiserver.auth.escalation import EVERYTHING
from h9s.apiserver.auth.user_info import AUTHENTICATED, MASTERS

DefaultObject: TypeAlias = ClusterRole | ClusterRoleBinding | Role

#: Marks the objects that the apiservers have created.
BOOTSTRAP_LABEL = "kubernetes.io/bootstrapping"
#: With "false", the apiservers leave the object as it is.
AUTOUPDATE_ANNOTATION = "rbac.authorization.kubernetes.io/autoupdate"

_READ = "get list watch"
_WRITE = "create delete deletecollection patch update"
#: By group: what `view` reads and `edit` also writes, beside the kinds whose `access` says so.
_OTHER_EDITABLE = {"events.k8s.io": ["events"], "extensions": ["ingresses"]}
#: By group: what both `view` and `edit` only read, beside the kinds whose `access` says so.
_OTHER_READ_ONLY = {
    "": ["bindings", "pods/log"],
    "extensions": ["ingresses/status"],
    "resource.k8s.io": ["resourceclaims", "resourceclaimtemplates"],
}
_PUBLIC_PATHS = "/healthz /livez /readyz /version /version/"


def default_objects() -> list[DefaultObject]:
    """Return new messages of all default roles and bindings.

    `admin`, `edit` and `view` have no rules yet. They are aggregated: each gets the rules of the roles that
    are labelled as part of it.
    """
    reader = Role(rules=[_rule(_READ, "", "configmaps", names=["extension-apiserver-authentication"])])
    reader.metadata.namespace, reader.metadata.name = (
        "kube-system",
        "extension-apiserver-authentication-reader",
    )
    objects: list[DefaultObject] = [*_roles_for_people(), *_roles_for_programs(), *_schedulers(), reader]
    for role, groups in (
        ("cluster-admin", [MASTERS]),
        ("system:basic-user", [AUTHENTICATED]),
        ("system:discovery", [AUTHENTICATED]),
        ("system:public-info-viewer", [AUTHENTICATED, "system:unauthenticated"]),
        ("system:monitoring", ["system:monitoring"]),
        ("system:service-account-issuer-discovery", ["system:serviceaccounts"]),
    ):
        objects.append(_binding(role, groups))
    for each in objects:
        each.metadata.labels[BOOTSTRAP_LABEL] = "rbac-defaults"
        each.metadata.annotations[AUTOUPDATE_ANNOTATION] = "true"
    return objects


def _resources_of_kinds() -> tuple[dict[str, list[str]], dict[str, list[str]]]:
    """Return, by group, the resources that `edit` writes, and those that it only reads. `view` reads both."""
    editable, read_only = (defaultdict(list, deepcopy(each)) for each in (_OTHER_EDITABLE, _OTHER_READ_ONLY))
    for kind in KINDS:
        if kind.access:
            names = [kind.plural, f"{kind.plural}/scale"] if kind.scalable else [kind.plural]
            (editable if kind.access == "edit" else read_only)[kind.group] += names
            if kind.has_status:
                read_only[kind.group].append(f"{kind.plural}/status")
    return editable, read_only


def _rules(verbs: str, by_group: dict[str, list[str]]) -> list[PolicyRule]:
    return [_rule(verbs, group, " ".join(sorted(names))) for group, names in sorted(by_group.items())]


def _roles_for_people() -> Iterator[ClusterRole]:
    editable, read_only = _resources_of_kinds()
    yield _role("cluster-admin", *EVERYTHING)
    for name, part_of in (("admin", ""), ("edit", "admin"), ("view", "edit")):
        role = _role(name, part_of=part_of)
        role.aggregation_rule.cluster_role_selectors.add(match_labels={_label(name): "true"})
        yield role
    yield _role(
        "system:aggregate-to-admin",
        _rule("create", "authorization.k8s.io", "localsubjectaccessreviews"),
        _rule(f"{_READ} {_WRITE}", RBAC_GROUP, "rolebindings roles"),
        _rule("get", OWN_GROUP, "secrethistory"),
        part_of="admin",
    )
    yield _role(
        "system:aggregate-to-edit",
        *_rules(_WRITE, editable),
        _rule(
            f"{_READ} {_WRITE}",
            "",
            "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy",
        ),
        _rule("create", "", "pods/eviction serviceaccounts/token"),
        _rule("impersonate", "", "serviceaccounts"),
        _rule(f"{_READ} {_WRITE}", "coordination.k8s.io", "leases"),
        part_of="edit",
    )
    yield _role(
        "system:aggregate-to-view",
        *_rules(_READ, editable),
        *_rules(_READ, read_only),
        _rule(_READ, METRICS_GROUP, "nodes pods"),
        _rule("get", OWN_GROUP, "history"),
        part_of="view",
    )


def _roles_for_programs() -> Iterator[ClusterRole]:
    yield _role(
        "system:basic-user",
        _rule("create", "authorization.k8s.io", "selfsubjectaccessreviews selfsubjectrulesreviews"),
        _rule("create", "authentication.k8s.io", "selfsubjectreviews"),
        _rule("get", OWN_GROUP, "clusterstatus"),
    )
    yield _role("system:discovery", _paths(f"/api /api/* /apis /apis/* /openapi /openapi/* {_PUBLIC_PATHS}"))
    yield _role(docker_view.ROLE, _rule("list", OWN_GROUP, docker_view.RESOURCE))
    yield _role("system:public-info-viewer", _paths(_PUBLIC_PATHS))
    yield _role("system:monitoring", _paths("/healthz /healthz/* /livez /livez/* /metrics /readyz /readyz/*"))
    yield _role(
        "system:service-account-issuer-discovery",
        _paths("/.well-known/openid-configuration /openid/v1/jwks"),
    )
    yield _role(
        "system:certificates.k8s.io:kube-apiserver-client-approver",
        _rule("approve", "certificates.k8s.io", "signers", names=[CLIENT_SIGNER]),
    )
    yield _role(
        "system:auth-delegator",
        _rule("create", "authentication.k8s.io", "tokenreviews"),
        _rule("create", "authorization.k8s.io", "subjectaccessreviews"),
    )


def _schedulers() -> Iterator[ClusterRole]:
    """Yield the roles that the manifests of other schedulers bind."""
    yield _role(
        "system:kube-scheduler",
        _rule(_READ, "", "namespaces nodes persistentvolumeclaims persistentvolumes pods"),
        _rule(_READ, "", "replicationcontrollers services"),
        _rule(_READ, "apps", "replicasets statefulsets"),
        _rule(_READ, "policy", "poddisruptionbudgets"),
        _rule(_READ, "storage.k8s.io", "csidrivers csinodes csistoragecapacities volumeattachments"),
        _rule(_READ, "resource.k8s.io", "deviceclasses devicetaintrules resourceclaims resourceslices"),
        _rule("create", "", "bindings pods/binding"),
        _rule("delete", "", "pods"),
        _rule("patch update", "", "pods/status"),
        *(_rule("create patch update", group, "events") for group in ("", "events.k8s.io")),
        _rule("create", "coordination.k8s.io", "leases"),
        _rule(f"{_READ} update", "coordination.k8s.io", "leases", names=["kube-scheduler"]),
        _rule("create", "authentication.k8s.io", "tokenreviews"),
        _rule("create", "authorization.k8s.io", "subjectaccessreviews"),
    )
    yield _role(
        "system:volume-scheduler",
        _rule(f"{_READ} patch update", "", "persistentvolumeclaims persistentvolumes"),
        _rule(_READ, "storage.k8s.io", "storageclasses"),
    )


def _role(name: str, *rules: PolicyRule, part_of: str = "") -> ClusterRole:
    role = ClusterRole(rules=rules)
    role.metadata.name = name
    if part_of:
        role.metadata.labels[_label(part_of)] = "true"
    return role


def _label(role: str) -> str:
    return f"{RBAC_GROUP}/aggregate-to-{role}"


def _rule(verbs: str, group: str, resources: str, *, names: Sequence[str] = ()) -> PolicyRule:
    """Return a rule. `verbs` and `resources` are words separated by spaces. The group "" is the core one."""
    return PolicyRule(
        verbs=verbs.split(), api_groups=[group], resources=resources.split(), resource_names=names
    )


def _paths(paths: str) -> PolicyRule:
    return PolicyRule(verbs=["get"], non_resource_urls=paths.split())


def _binding(role: str, groups: Sequence[str]) -> ClusterRoleBinding:
    binding = ClusterRoleBinding()
    binding.metadata.name = role
    binding.role_ref.api_group, binding.role_ref.kind, binding.role_ref.name = RBAC_GROUP, "ClusterRole", role
    for group in groups:
        binding.subjects.add(kind="Group", api_group=RBAC_GROUP, name=group)
    return binding
