"""Roles, bindings and users for tests."""

from __future__ import annotations

from typing import Any

from h9s._pb import access_pb2, rbac_pb2
from h9s.api.kinds import RBAC_GROUP
from h9s.pki import ROLE_USER, Identity
from tests.unit.apiserver.support import meta

ALICE = Identity("alice", ROLE_USER, groups=("team",))


def rule(verbs: str, resources: str, group: str = "", names: str = "") -> rbac_pb2.PolicyRule:
    return rbac_pb2.PolicyRule(
        verbs=verbs.split(), api_groups=[group], resources=resources.split(), resource_names=names.split()
    )


def role(name: str, *rules: rbac_pb2.PolicyRule, ns: str = "default", **fields: Any) -> Any:
    """A Role; with an empty namespace a ClusterRole."""
    cls = rbac_pb2.Role if ns else rbac_pb2.ClusterRole
    return cls(metadata=meta(name, ns, **fields), rules=rules)


def binding(
    name: str, to: str, *, kind: str = "Role", ns: str = "default", subject: str = "User/alice"
) -> Any:
    """A RoleBinding; with an empty namespace a ClusterRoleBinding."""
    cls = rbac_pb2.RoleBinding if ns else rbac_pb2.ClusterRoleBinding
    subject_kind, subject_name = subject.split("/")
    return cls(
        metadata=meta(name, ns),
        role_ref=rbac_pb2.RoleRef(api_group=RBAC_GROUP, kind=kind if ns else "ClusterRole", name=to),
        subjects=[rbac_pb2.Subject(kind=subject_kind, name=subject_name)],
    )


def granted(*rules: rbac_pb2.PolicyRule, ns: str = "default", name: str = "granted") -> list[Any]:
    """A role with these rules, and its binding to alice."""
    return [role(name, *rules, ns=ns), binding(name, name, ns=ns)]


def behind_gateway(
    verb: str, resource: str, name: str = "", *, group: str = "", ns: str = "default"
) -> Identity:
    """Alice, with a REST request."""
    resource, _, subresource = resource.partition("/")
    request = access_pb2.RequestInfo(
        verb=verb, api_group=group, resource=resource, subresource=subresource, namespace=ns, name=name
    )
    return Identity("alice", ROLE_USER, groups=ALICE.groups, request=request, gateway="g1")
