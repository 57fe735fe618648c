"""The service account that can be created for a sync, and what a sync's account may do. Pure."""

from __future__ import annotations

from h9s._pb.config_pb2 import ServiceAccount
from h9s._pb.rbac_pb2 import ClusterRoleBinding, RoleBinding
from h9s._pb.sync_pb2 import Sync
from h9s.api.kinds import RBAC_GROUP, ApiObject
from h9s.api.stacks import syncs


def own_account(sync: Sync) -> str:
    """Return the account to create for a sync, as NAMESPACE:NAME. It is in the sync's namespace, if that
    has one."""
    return f"{sync.spec.namespace or syncs.NAMESPACE}:{syncs.own_name(sync)}"


def account_objects(sync: Sync) -> list[ApiObject]:
    """Return the sync's service account and its binding. An account in `syncs.NAMESPACE` administers the
    whole cluster. Any other account administers only its own namespace."""
    namespace = syncs.account_of(sync)[0]
    is_cluster_wide = namespace == syncs.NAMESPACE
    binding = (
        ClusterRoleBinding(metadata=syncs.own_metadata(sync, ""))
        if is_cluster_wide
        else RoleBinding(metadata=syncs.own_metadata(sync, namespace))
    )
    role = binding.role_ref
    role.api_group = RBAC_GROUP
    role.kind = "ClusterRole"
    role.name = "cluster-admin" if is_cluster_wide else "admin"
    binding.subjects.add(kind="ServiceAccount", namespace=namespace, name=syncs.own_name(sync))
    return [ServiceAccount(metadata=syncs.own_metadata(sync, namespace)), binding]


def powers(sync: Sync, *, is_created: bool) -> str:
    """Describe what somebody who can push to the repository may do in the cluster. `is_created` is true
    if the account is created for the sync, and false if the user has named an account."""
    account, namespace = sync.spec.service_account, syncs.account_of(sync)[0]
    if not is_created:
        can = (
            "do everything that this account is allowed to do, which `howbectl auth can-i --list --as "
            f"system:serviceaccount:{account}` shows"
        )
    elif namespace == syncs.NAMESPACE:
        can = (
            "do anything in the cluster (the role cluster-admin): read all Secrets, delete data, and become"
            " root on every machine"
        )
    else:
        can = (
            f"do anything in namespace {namespace} (the role admin), including reading its Secrets and this"
            " sync's keys. Unless the namespace is confined, a privileged pod also makes them root on the"
            " machines"
        )
    return f"The sync acts as the service account {account}. Whoever can push to the branch can {can}."
