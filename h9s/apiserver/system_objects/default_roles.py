"""The roles and bindings that every cluster has: those of Kubernetes that people and charts rely on. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TypeAlias

from h9s._pb.rbac_pb2 import ClusterRole, ClusterRoleBinding, PolicyRule, Role
from h9s.api.kinds import RBAC_GROUP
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
_SCALABLE = "deployments deployments/scale replicasets replicasets/scale statefulsets statefulsets/scale"
#: By group: what `view` reads and `edit` also writes.
_WORKLOADS = {
    "": "configmaps events persistentvolumeclaims pods replicationcontrollers replicationcontrollers/scale "
    "serviceaccounts services",
    "apps": f"daemonsets {_SCALABLE}",
    "autoscaling": "horizontalpodautoscalers",
    "batch": "cronjobs jobs",
    "events.k8s.io": "events",
    "extensions": "ingresses",
    OWN_GROUP: "claimrestores claimsnapshots",
    "networking.k8s.io": "ingresses networkpolicies",
    "policy": "poddisruptionbudgets",
}
#: By group: what both only read. Who writes endpoints can send traffic to the pods of other namespaces.
_READ_ONLY = {
    "": "bindings endpoints limitranges namespaces namespaces/status persistentvolumeclaims/status pods/log "
    "pods/status replicationcontrollers/status resourcequotas resourcequotas/status services/status",
    "apps": "controllerrevisions daemonsets/status deployments/status replicasets/status statefulsets/status",
    "autoscaling": "horizontalpodautoscalers/status",
    "batch": "cronjobs/status jobs/status",
    "discovery.k8s.io": "endpointslices",
    "extensions": "ingresses/status",
    OWN_GROUP: "claimrestores/status claimsnapshots/status",
    "networking.k8s.io": "ingresses/status",
    "policy": "poddisruptionbudgets/status",
}
_PUBLIC_PATHS = "/healthz /livez /readyz /version /version/"


def default_objects() -> list[DefaultObject]:
    """New messages of all of them. The aggregated roles have no rules yet."""
    reader = Role(rules=[_rule(_READ, "", "configmaps", names=["extension-apiserver-authentication"])])
    reader.metadata.namespace, reader.metadata.name = (
        "kube-system",
        "extension-apiserver-authentication-reader",
    )
    objects: list[DefaultObject] = [*_roles_for_people(), *_roles_for_programs(), reader]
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


def _roles_for_people() -> Iterator[ClusterRole]:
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
        *(_rule(_WRITE, group, resources) for group, resources in _WORKLOADS.items()),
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
        *(_rule(_READ, group, resources) for group, resources in (*_WORKLOADS.items(), *_READ_ONLY.items())),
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
    yield _role("system:public-info-viewer", _paths(_PUBLIC_PATHS))
    yield _role("system:monitoring", _paths("/healthz /healthz/* /livez /livez/* /metrics /readyz /readyz/*"))
    yield _role(
        "system:service-account-issuer-discovery",
        _paths("/.well-known/openid-configuration /openid/v1/jwks"),
    )
    yield _role(
        "system:auth-delegator",
        _rule("create", "authentication.k8s.io", "tokenreviews"),
        _rule("create", "authorization.k8s.io", "subjectaccessreviews"),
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
