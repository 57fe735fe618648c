"""The rights of the fixed roles. Pure. Each function named `authorize…` raises ForbiddenError or returns.

A fixed role is any role in a certificate but that of users. Users have none of these rights: `authorizer`
decides about them by their roles and bindings.

An admin may do everything, except that only the apiserver writes Allocations.

A component (the scheduler, the controllers, other clients of the control plane) may do everything, with these
exceptions:

- It has no access to join tokens, and a list or watch of all kinds leaves out Secrets.
- It does not write the ClusterNetwork, the ClusterSettings, Maintenances, Syncs, or the requests and Leases
  of upgrades.
- It may only delete Users, backups, and what intercepts requests (such as webhooks), or release them from
  their owners.
- h9s's own components have only the permissions that they need (`component_permissions`), and write no roles
  either. The notifier has the fewest (`notifier_role`). `permissions_of` returns these permissions, and None
  for any other caller, which only its role limits.

A node (a howbelet, and the howbe-proxy and howbe-ingress beside it) reads everything but join tokens, Users
and custom objects. It reads ConfigMaps and Secrets only by name, and only these:

- those that a pod bound to it refers to, and Secrets that an Ingress refers to;
- requests to upgrade machines;
- ACME accounts, and the credentials for the DNS provider while ACME is on;
- the pull secrets of pods that it would take over (`image_pins`), or whose images it has yet to get
  (`image_pulls`).

A node writes:

- its own Node, Events, and the status of pods bound to it, which it may also delete;
- volumes of its own that are being deleted;
- the states of its own volumes in a SnapshotGroup, and it deletes checkpoints that may go when a disk is
  full;
- the status of Ingresses and of its StandbyImageSet, and that of a ClaimSnapshot or ClaimRestore while it has
  to act on it;
- its own part of the status of a LoadedImage, ReplicatedVolume or Maintenance (`admission.node_restriction`);
- its own report in an ImagePull (`image_pulls`);
- the Leases of virtual addresses, upgrades, ACME and its disk (`node_leases`), but no others, because their
  holders run the scheduler and the controllers;
- the Secrets that `acme` allows, and the entries of ImagePins that `image_pins` allows.

A replica reads everything but join tokens, ConfigMaps, Secrets, Users and custom objects.

A gateway by itself only reads CustomResourceDefinitions and APIServices. A call that it makes for a user is
authorized as that user's call.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb import (
    access_pb2,
    api_pb2,
    cluster_backups_pb2,
    cluster_pb2,
    cluster_settings_pb2,
    config_pb2,
    coordination_pb2,
    core_pb2,
    extensions_pb2,
    image_pins_pb2,
    image_pulls_pb2,
    images_pb2,
    maintenance_pb2,
    network_pb2,
    networking_pb2,
    replication_pb2,
    snapshots_pb2,
    sync_pb2,
    volumes_pb2,
)
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s.api.ingress import acme
from h9s.api.ingress.ingress_secrets import secrets_of
from h9s.api.kinds import ADMISSION_GROUP, KINDS, RBAC_GROUP, ApiObject, Kind, kind_of
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE, controls_upgrades, is_upgrade_request
from h9s.api.network.cluster_network import CLUSTER_NETWORK
from h9s.api.network.virtual_ips import LEASE_PREFIX
from h9s.api.volumes import snapshot_groups, snapshots, storage
from h9s.api.volumes.replication_records import DISK_LEASE_PREFIX
from h9s.api.workloads.pods import references
from h9s.apiserver.auth import notifier_role
from h9s.apiserver.auth.acme_switch import is_acme_on
from h9s.apiserver.auth.component_permissions import is_notifier, permissions_of
from h9s.apiserver.auth.image_pins import is_needed_to_stand_by
from h9s.apiserver.auth.image_pulls import is_needed_to_pull
from h9s.apiserver.auth.user_info import SYSTEM, USER_ROLES
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_ADMIN, ROLE_COMPONENT, ROLE_GATEWAY, ROLE_NODE, ROLE_REPLICA, ROLE_USER, Identity
from h9s.store.protocol import View

JOIN_TOKEN_GROUP = "h9s.io"
JOIN_TOKEN_KIND = "JoinToken"

_NODE_KIND = kind_of(core_pb2.Node)
_POD_KIND = kind_of(core_pb2.Pod)
_VOLUME_KIND = kind_of(volumes_pb2.PersistentVolume)
_SNAPSHOT_KINDS = (kind_of(snapshots_pb2.ClaimSnapshot), kind_of(snapshots_pb2.ClaimRestore))
_GROUP_KIND = kind_of(SnapshotGroup)
_RECORD_KIND = kind_of(replication_pb2.ReplicatedVolume)
_TOKEN_KIND = kind_of(cluster_pb2.JoinToken)
_SECRET_KIND = kind_of(config_pb2.Secret)
_INGRESS_KIND = kind_of(networking_pb2.Ingress)
_ALLOCATION_KIND = kind_of(network_pb2.Allocation)
#: The kinds that a node reads only by name, and only where `authorize_reference` allows it.
_READ_BY_REFERENCE = (_SECRET_KIND, kind_of(config_pb2.ConfigMap))
_EVENT_KIND = kind_of(core_pb2.Event)
_LEASE_KIND = kind_of(coordination_pb2.Lease)
_NODE_LEASES = (UPGRADE, acme.ORDER_LEASE, acme.CHALLENGE_LEASE)
#: Administrators, and the apiserver itself.
_UNRESTRICTED = frozenset({ROLE_ADMIN, SYSTEM.role})
#: The roles that may read and write most kinds, whichever node an object belongs to.
_WRITERS = frozenset({*_UNRESTRICTED, ROLE_COMPONENT})
#: The roles that may call the methods for administrators. Users are among them because they reach such a
#: method only with the permission that `methods.METHODS` names for it.
_ADMINISTRATORS = frozenset({*_UNRESTRICTED, ROLE_USER})
_USER_KIND = kind_of(access_pb2.User)
#: The kinds that extend the API. They are all that a gateway may read for itself.
_API_KINDS = (kind_of(extensions_pb2.CustomResourceDefinition), kind_of(extensions_pb2.APIService))
_IMAGE_KIND = kind_of(images_pb2.LoadedImage)
_STANDBY_KIND = kind_of(image_pins_pb2.StandbyImageSet)
_PULL_KIND = kind_of(image_pulls_pb2.ImagePull)
_MAINTENANCE_KIND = kind_of(maintenance_pb2.Maintenance)
#: Components may not write these kinds.
_ADMINISTERED_KINDS = (
    CLUSTER_NETWORK,
    kind_of(cluster_settings_pb2.ClusterSettings),
    _MAINTENANCE_KIND,
    kind_of(sync_pb2.Sync),
)
#: Whoever writes these kinds decides where the cluster's keys go, and which data is replaced.
_BACKUP_KINDS = (
    kind_of(cluster_backups_pb2.BackupTarget),
    kind_of(cluster_backups_pb2.ClusterBackup),
    kind_of(cluster_backups_pb2.BackupRestore),
)
#: Kinds that give permissions, send the requests of others to a service, or decide what their pods run.
_PRIVILEGED_KINDS = frozenset(
    {
        _USER_KIND,
        _IMAGE_KIND,
        *_API_KINDS,
        *(kind for kind in KINDS if kind.group in (RBAC_GROUP, ADMISSION_GROUP)),
    }
)


def is_through_gateway(caller: Identity) -> bool:
    """Return whether a gateway makes the call for the caller."""
    return bool(caller.gateway) or caller.request is not None


def authorize_keep_alive(caller: Identity, lease: str) -> None:
    """Allow KeepAlive only to the administrators and components that could as well renew the Lease."""
    permissions = permissions_of(caller)
    may_renew = permissions is None or permissions.may_write(_LEASE_KIND, api_pb2.Operation.UPDATE)
    if caller.role not in (ROLE_ADMIN, ROLE_COMPONENT) or not may_renew:
        raise forbidden(caller, "keep identity leases alive")
    if is_notifier(caller):
        notifier_role.authorize_keep_alive(caller, lease)


def authorize_announcement(caller: Identity) -> None:
    """Check a call of AnnounceGateway. The announced address gets requests for the API."""
    if caller.role != ROLE_GATEWAY:
        raise forbidden(caller, "announce a gateway")


def authorize_sign_in_link(caller: Identity) -> None:
    """Allow CreateSignInLink for the owner of the certificate, and for nobody else."""
    if caller.impersonator is not None:
        raise forbidden(caller.impersonator, "make a sign-in link for a user whom it impersonates")
    if caller.role not in USER_ROLES:
        raise forbidden(caller, "make a sign-in link: only administrators and users sign in")
    # A caller has `extra` values only if a token has authenticated it, and not a certificate.
    if caller.extra:
        raise forbidden(caller, "make a sign-in link with an ID token: the page leads to the provider")


def authorize_provider_trial(caller: Identity) -> None:
    """Check a call of TryProvider, which makes the apiserver call whatever address the setting has."""
    if caller.role not in _ADMINISTRATORS:
        raise forbidden(caller, "try an OpenID Connect provider")


def authorize_browser_call(caller: Identity) -> None:
    """Check a call of SignIn, SignOut or AskProvider. Only gateways may make them, because the audit log
    records what the caller says about the browser without checking it."""
    if caller.role != ROLE_GATEWAY:
        raise forbidden(caller, "sign others in or out: it is not a gateway")


def authorize_renewal(caller: Identity, holder: Identity) -> None:
    """Check a call of RenewCertificate that is made with the certificate of `holder`."""
    if caller.gateway or caller.impersonator or (caller.name, caller.role) != (holder.name, holder.role):
        raise forbidden(holder, "renew a certificate on behalf of a user")


def may_read_join_tokens(caller: Identity) -> bool:
    """Return whether the caller may read join tokens."""
    return caller.role in _UNRESTRICTED


def hidden_kinds(caller: Identity) -> Sequence[Kind]:
    """Return the kinds that are left out when the caller reads all kinds at once.

    Secrets are hidden from all components: one that needs them asks for that kind by itself. So a Secret that
    cannot be decrypted does not make the reads of the other components fail.
    """
    if caller.role in _UNRESTRICTED or caller.role == ROLE_USER:
        return (_TOKEN_KIND,) if is_through_gateway(caller) else ()
    if is_notifier(caller):
        return [kind for kind in KINDS if kind not in notifier_role.READABLE_KINDS]
    if (permissions := permissions_of(caller)) is not None:
        return (_TOKEN_KIND, *{_SECRET_KIND, *permissions.unreadable})
    if caller.role in _WRITERS:
        return (_TOKEN_KIND, _SECRET_KIND)
    return (_TOKEN_KIND, _USER_KIND, *_READ_BY_REFERENCE)


def may_read_custom_objects(caller: Identity) -> bool:
    """Return whether a list or watch of all kinds may have custom objects."""
    return (caller.role in _WRITERS and not is_notifier(caller)) or caller.role == ROLE_USER


def sees_only_metadata(caller: Identity, kind: Kind | None) -> bool:
    """Return whether the caller gets objects of this kind without their content, whatever it asks for. The
    notifier gets a little more: see `notifier_role.visible_part`."""
    return kind is _SECRET_KIND and permissions_of(caller) is not None and not is_notifier(caller)


def authorize_read(caller: Identity, kind: Kind | None) -> None:
    """Check a Get, List or Watch of a kind. None stands for all kinds that the caller may read. See also
    `authorize_reference`."""
    # A user has no fixed rights. `Authorizer` decides about users without calling this function.
    if caller.role == ROLE_USER or (caller.role == ROLE_GATEWAY and kind not in _API_KINDS):
        raise forbidden(caller, f"read {kind.plural if kind else 'all kinds'} except on behalf of a user")
    if kind is not None and _is_for_control_plane(caller, kind):
        raise forbidden(caller, f"read {kind.plural}")
    if kind is not None and _is_join_token(kind) and not may_read_join_tokens(caller):
        raise forbidden(caller, f"read {kind.plural}")
    permissions = permissions_of(caller)
    if permissions is not None and kind in permissions.unreadable:
        assert kind is not None
        raise forbidden(caller, f"read {kind.plural}")


def authorize_collection(caller: Identity, kind: Kind | None) -> None:
    """Check a List, a Watch or a read of the history of a kind, which show more than the current version of
    one object."""
    if needs_reference(caller, kind):
        assert kind is not None
        raise forbidden(caller, f"read {kind.plural} except by name, and only those that its pods refer to")


def needs_reference(caller: Identity, kind: Kind | None) -> bool:
    """Return whether the caller may only read objects of this kind that its pods refer to."""
    return kind in _READ_BY_REFERENCE and caller.role not in _WRITERS and caller.role != ROLE_USER


def authorize_history(caller: Identity, kind: Kind | None, *, asked: bool) -> None:
    """Check a read of old versions, if the caller has `asked` for them. That a pod refers to an object now
    gives its node no right to the object's old versions."""
    if asked and needs_reference(caller, kind):
        assert kind is not None
        raise forbidden(caller, f"read old versions of {kind.plural}")


def authorize_reference(caller: Identity, kind: Kind, namespace: str, name: str, view: View) -> None:
    """Check a read of an object that a pod on the caller's node, or an Ingress, must refer to. Requests to
    upgrade machines are for all nodes."""
    if caller.role == ROLE_NODE:
        if namespace == NAMESPACE and is_upgrade_request(kind, name):
            return
        mentions = (caller.name.encode(), name.encode())
        for found in view.siblings(f"{_POD_KIND.key_prefix}{namespace}/"):
            # Rules out most pods before they are decoded.
            if all(mention in found.value for mention in mentions):
                pod = core_pb2.Pod.FromString(found.value)
                config_maps, secrets = references(pod)
                names = secrets if kind is _SECRET_KIND else config_maps
                if pod.spec.node_name == caller.name and name in names:
                    return
        if kind is _SECRET_KIND and _node_needs_secret(caller.name, namespace, name, view):
            return
    raise forbidden(caller, f"read {kind.singular} {name!r}: no pod that is bound to it refers to that")


def authorize_any_operation(caller: Identity, kind: Kind) -> None:
    """Check that the caller may send operations on the kind at all. Call this before anything of the kind is
    read.

    The answer to an operation contains the object, also if it is the answer to a retry. So a caller that may
    not read the kind freely may send no operation on it, not even a CHECK.
    """
    permissions = permissions_of(caller)
    is_unreadable = permissions is not None and kind in permissions.unreadable
    if (
        caller.role in (ROLE_USER, ROLE_GATEWAY)
        or needs_reference(caller, kind)
        or _is_for_control_plane(caller, kind)
        or is_unreadable
        or (_is_join_token(kind) and not may_read_join_tokens(caller))
    ):
        raise forbidden(caller, f"write {kind.plural}")


def authorize_write(
    caller: Identity, verb: api_pb2.Operation.Verb.ValueType, kind: Kind, name: str, current: ApiObject | None
) -> None:
    """Check one operation of a Commit. `current` is the object before the operation, if it exists."""
    authorize_any_operation(caller, kind)
    # A CHECK only tests a precondition, and writes nothing.
    if verb == api_pb2.Operation.CHECK:
        return
    permissions = permissions_of(caller)
    is_permitted = permissions is None or permissions.may_write(kind, verb)
    if caller.role in _WRITERS and is_permitted and _may_write(caller, verb, kind, name):
        return
    if caller.role == ROLE_NODE and _node_may_write(caller, verb, kind, name, current):
        return
    action = api_pb2.Operation.Verb.Name(verb).lower().replace("_", " ")
    raise forbidden(caller, f"{action} {kind.singular} {name!r}")


def authorize_heartbeat(caller: Identity, node_name: str) -> None:
    """Check a heartbeat of a node. No other node may send it."""
    if caller.role in _WRITERS or (caller.role == ROLE_NODE and caller.name == node_name):
        return
    raise forbidden(caller, f"send heartbeats for node {node_name!r}")


def authorize_docker_view(caller: Identity, node_name: str) -> None:
    """Check a call of ReadDockerView, with which a node asks for its own pods."""
    if caller.role not in _UNRESTRICTED and (caller.role, caller.name) != (ROLE_NODE, node_name):
        raise forbidden(caller, f"read the Docker view of a pod on node {node_name!r}")


def authorize_heartbeat_report(caller: Identity) -> None:
    """Check a call of ReportHeartbeats, with which replicas report the nodes that are connected to them."""
    if caller.role != ROLE_REPLICA and caller.role not in _UNRESTRICTED:
        raise forbidden(caller, "report heartbeats")


def authorize_proxies(caller: Identity) -> None:
    """Check a report of a proxy, or a call that waits for such reports."""
    if caller.role not in _WRITERS and caller.role != ROLE_NODE:
        raise forbidden(caller, "use the Proxies service")


def authorize_pod_access(caller: Identity, action: str) -> None:
    """Check a call of Logs, Exec or PortForward, or a read of the usage of containers. `action` completes the
    refusal "may not ACTION pods". h9s's own components may do only the actions in their `pod_access`."""
    permissions = permissions_of(caller)
    if caller.role not in _WRITERS or (permissions is not None and action not in permissions.pod_access):
        raise forbidden(caller, f"{action} pods")


def authorize_join_tokens(caller: Identity) -> None:
    """Allow CreateJoinToken only to administrators."""
    if caller.role not in _ADMINISTRATORS:
        raise forbidden(caller, "create join tokens")


def authorize_image_upload(caller: Identity) -> None:
    """Check a call of UploadImage, which takes room on the disks of nodes."""
    if caller.role not in _ADMINISTRATORS:
        raise forbidden(caller, "upload images")


def may_see_certificates(caller: Identity) -> bool:
    """Return whether the caller may read when the certificates of others expire."""
    return caller.role in _UNRESTRICTED or is_notifier(caller)


def authorize_backup(caller: Identity) -> None:
    """Check a call of Backup, whose answer contains everything, including join tokens."""
    if caller.role not in _ADMINISTRATORS:
        raise forbidden(caller, "save a state snapshot")


def authorize_members(caller: Identity) -> None:
    """Allow changes of the cluster's replicas only to administrators."""
    if caller.role not in _ADMINISTRATORS:
        raise forbidden(caller, "change the cluster's replicas")


def authorize_unknown(caller: Identity, verb: str, resource: str) -> None:
    """Check a verb or a resource that belongs to no stored kind, such as `impersonate`. Admins have them
    all."""
    if caller.role not in _UNRESTRICTED:
        raise forbidden(caller, f"{verb} {resource}")


def _may_write(caller: Identity, verb: api_pb2.Operation.Verb.ValueType, kind: Kind, name: str) -> bool:
    """Return whether a caller that may write most kinds may write this one."""
    if kind is _ALLOCATION_KIND:
        return caller.role == SYSTEM.role
    if kind in _BACKUP_KINDS and verb not in (api_pb2.Operation.DELETE, api_pb2.Operation.UPDATE_OWNERS):
        return caller.role in _UNRESTRICTED
    if controls_upgrades(kind, name) and verb != api_pb2.Operation.DELETE:
        return caller.role in _UNRESTRICTED
    if kind in _PRIVILEGED_KINDS and verb in (api_pb2.Operation.CREATE, api_pb2.Operation.UPDATE):
        # A program that has a component's certificate, but is not one of h9s's own components, may write
        # roles and bindings.
        return caller.role in _UNRESTRICTED or (kind.group == RBAC_GROUP and permissions_of(caller) is None)
    return kind not in _ADMINISTERED_KINDS or caller.role in _UNRESTRICTED


def _node_may_write(
    caller: Identity, verb: api_pb2.Operation.Verb.ValueType, kind: Kind, name: str, current: ApiObject | None
) -> bool:
    """Return whether a node may use this verb on the object. `Authorizer.authorize_change` also checks which
    fields it changes.

    `current` is None if the object does not exist. A rule that depends on the object then allows the write,
    so that the node gets NotFoundError.
    """
    leases = (*_NODE_LEASES, DISK_LEASE_PREFIX + caller.name)
    is_own_lease = kind is _LEASE_KIND and (name in leases or name.startswith(LEASE_PREFIX))
    if kind is _EVENT_KIND or is_own_lease:
        return verb in (api_pb2.Operation.CREATE, api_pb2.Operation.UPDATE)
    if kind is _STANDBY_KIND:
        return name == caller.name and verb == api_pb2.Operation.UPDATE_STATUS
    if kind is _NODE_KIND:
        return name == caller.name and verb != api_pb2.Operation.DELETE
    if kind is _VOLUME_KIND and verb == api_pb2.Operation.UPDATE:
        return not isinstance(current, volumes_pb2.PersistentVolume) or _is_being_deleted_on(
            current, caller.name
        )
    if kind is _POD_KIND and verb in (api_pb2.Operation.UPDATE_STATUS, api_pb2.Operation.DELETE):
        return not isinstance(current, core_pb2.Pod) or current.spec.node_name == caller.name
    if kind is _GROUP_KIND and verb == api_pb2.Operation.UPDATE_STATUS:
        return not isinstance(current, SnapshotGroup) or bool(
            snapshot_groups.volumes_on(current, caller.name)
        )
    if kind is _GROUP_KIND and verb == api_pb2.Operation.DELETE:
        return not isinstance(current, SnapshotGroup) or (
            snapshot_groups.is_expendable(current) and snapshot_groups.keeps_archive(current, caller.name)
        )
    if kind in _SNAPSHOT_KINDS and verb == api_pb2.Operation.UPDATE_STATUS:
        return (
            not isinstance(current, snapshots.SnapshotOrRestore)
            or snapshots.acting_node(current) == caller.name
        )
    return (
        kind in (_INGRESS_KIND, _IMAGE_KIND, _PULL_KIND, _RECORD_KIND, _MAINTENANCE_KIND)
        and verb == api_pb2.Operation.UPDATE_STATUS
    )


def _node_needs_secret(node_name: str, namespace: str, name: str, view: View) -> bool:
    """Return whether a node may read the Secret although none of its pods refers to it."""
    if acme.is_account(namespace, name):
        return True
    if (namespace, name) == (acme.NAMESPACE, acme.DNS_SECRET) and is_acme_on(view):
        return True
    return (
        _is_for_an_ingress(namespace, name, view)
        or is_needed_to_stand_by(node_name, namespace, name, view)
        or is_needed_to_pull(node_name, namespace, name, view)
    )


def _is_for_an_ingress(namespace: str, name: str, view: View) -> bool:
    """Return whether an Ingress of the namespace has its certificate or its passwords in this Secret."""
    mention = name.encode()
    return any(
        mention in found.value and name in secrets_of(networking_pb2.Ingress.FromString(found.value))
        for found in view.siblings(f"{_INGRESS_KIND.key_prefix}{namespace}/")
    )


def _is_being_deleted_on(volume: volumes_pb2.PersistentVolume, node_name: str) -> bool:
    """Return whether the volume is being deleted and has its directory on this node, which then removes
    it."""
    metadata = volume.metadata
    return (
        metadata.HasField("deletion_timestamp")
        and storage.is_local_path(volume)
        and metadata.labels.get(storage.HOSTNAME_LABEL) == node_name
    )


def _is_for_control_plane(caller: Identity, kind: Kind) -> bool:
    """Return whether the kind is closed to the caller because only administrators and components need it.
    That holds for Users and custom objects."""
    return caller.role not in _WRITERS and (kind is _USER_KIND or kind.is_custom)


def _is_join_token(kind: Kind) -> bool:
    return kind.group == JOIN_TOKEN_GROUP and kind.kind == JOIN_TOKEN_KIND


def forbidden(caller: Identity, action: str) -> ForbiddenError:
    """Return the refusal of a fixed role."""
    return ForbiddenError(f"{caller.role} {caller.name!r} may not {action}")
