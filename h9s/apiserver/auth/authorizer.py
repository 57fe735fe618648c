"""Decides what a caller may do: users by their RBAC roles, fixed roles by the module `authorization`.

Methods named `authorize…` raise ForbiddenError or return. They decide by the state that this replica has
applied, which may be old, so after a refusal `confirmed` lets the replica catch up (a read barrier) and
decides again. For a user, all of them may raise UnavailableError for a moment, while `RoleIndex` reads many
new roles.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from h9s._pb import api_pb2, cluster_pb2, coordination_pb2, core_pb2, network_pb2, rbac_pb2
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.sync_pb2 import Sync
from h9s.api.access import oidc
from h9s.api.kinds import RBAC_GROUP, ApiObject, Kind, is_unknown_kind, kind_of
from h9s.api.machines.upgrades import NAMESPACE, controls_upgrades, is_upgrade_request
from h9s.api.objects import object_key
from h9s.api.stacks import syncs
from h9s.apiserver.admission.node_restriction import (
    restrict_group_reports,
    restrict_image_reports,
    restrict_maintenance,
    restrict_node,
    restrict_snapshot_reports,
    restrict_volume_record,
)
from h9s.apiserver.admission.policies.params import NAMING_PARAMS, needed_to_write
from h9s.apiserver.applied_state import AppliedState, FixedState
from h9s.apiserver.auth import (
    access_review,
    acme,
    authorization,
    gateway_requests,
    notifier_role,
    session_leases,
)
from h9s.apiserver.auth.attributes import (
    ANY,
    OWN_GROUP,
    Attributes,
    MissingPermissionError,
    forbidden_error,
    refusal,
    subject_of,
)
from h9s.apiserver.auth.authorization import is_through_gateway
from h9s.apiserver.auth.component_permissions import is_notifier
from h9s.apiserver.auth.escalation import EVERYTHING, GRANTING, ReadObject, has_same_effect, refuse_escalation
from h9s.apiserver.auth.image_pins import restrict_pin
from h9s.apiserver.auth.image_pulls import restrict_pull_reports
from h9s.apiserver.auth.methods import METHODS, SET_PROVIDER
from h9s.apiserver.auth.node_leases import restrict_lease
from h9s.apiserver.auth.role_index import RoleIndex
from h9s.apiserver.auth.rules import Grants
from h9s.apiserver.auth.subresources import require_within, reserved_changes
from h9s.apiserver.auth.user_info import MASTERS, SYSTEM
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.errors import not_leader
from h9s.apiserver.stored_objects import find
from h9s.errors import ForbiddenError, InvalidError
from h9s.pki import ROLE_ADMIN, ROLE_COMPONENT, ROLE_GATEWAY, ROLE_NODE, ROLE_USER, Identity

T = TypeVar("T")

_Op = api_pb2.Operation
_JOIN_TOKEN = kind_of(cluster_pb2.JoinToken)
_NAMESPACE_KIND = kind_of(core_pb2.Namespace)
_ALLOCATION = kind_of(network_pb2.Allocation)
#: Whoever writes the request to upgrade decides what all machines run.
_UPGRADES = Attributes("create", OWN_GROUP, "upgrades")
#: Any one of these verbs on a custom object lets a user have it converted.
_CONVERTING_VERBS = ("get", "list", "watch", "create", "update", "patch", "delete")
_MAX_MISSING_ROLES = 3


class Authorizer:
    """Decides on one replica what callers may do."""

    def __init__(
        self, store: AppliedState, *, roles: RoleIndex | None = None, definitions: Definitions | None = None
    ) -> None:
        self._store = store
        self._roles = roles or RoleIndex(store)
        self.definitions = definitions or Definitions(store)

    def snapshot(self, state: FixedState) -> Authorizer:
        """Return an authorizer for another thread, which decides on `state`. `state` must be the present
        state."""
        roles = RoleIndex(state, in_turns=False)
        return Authorizer(state, roles=roles, definitions=self.definitions.snapshot())

    # Questions. They return an answer, while the methods named `authorize...` raise ForbiddenError. For a
    # user, RBAC decides and `denial` only adds the words. For a fixed role, the code that words the denial
    # also decides, and `allows` asks it.

    def allows(self, caller: Identity, attributes: Attributes) -> bool:
        """Return whether the caller, of any role, has exactly this permission. Unlike with `allows_call`, the
        permission for a gateway's REST request does not stand in for it."""
        if caller.role != ROLE_USER:
            return not self.denial(caller, attributes)
        return MASTERS in caller.groups or self.grants(caller, attributes.namespace).allows(attributes)

    def denial(self, caller: Identity, attributes: Attributes) -> str:
        """Return why the caller does not have the permission; "" if it has."""
        if caller.role != ROLE_USER:
            return access_review.denial_of(caller, attributes, self._store.view(), self.definitions)
        if self.allows(caller, attributes):
            return ""
        message = refusal(caller.name, attributes)
        if missing := self.missing_roles(caller, attributes.namespace):
            message += f": {missing}"
        return message

    def denial_details(self, caller: Identity, attributes: Attributes) -> dict[str, str]:
        """Return the details for an error whose message is the denial.

        The detail `subject` names what was denied, as `pods "web"` does in `pods "web" is forbidden`. Only a
        denial to a user has that form, and only if it is about a resource and not a path.
        """
        if caller.role != ROLE_USER or attributes.path:
            return {}
        return {"subject": subject_of(attributes)}

    def missing_roles(self, user: Identity, namespace: str) -> str:
        """Return the words for the roles that are bound to the user but do not exist, or ""."""
        missing = self.grants(user, namespace).missing_roles[:_MAX_MISSING_ROLES]
        return f"RBAC: {', '.join(missing)}" if missing else ""

    def grants(self, user: Identity, namespace: str) -> Grants:
        """Return the rules of a user in a namespace, or for the whole cluster if `namespace` is ""."""
        return self._roles.grants(user, namespace)

    def rules_of(self, caller: Identity, namespace: str) -> list[rbac_pb2.PolicyRule]:
        """Return all that the caller, of any role, may do in the namespace."""
        if caller.role == ROLE_ADMIN or MASTERS in caller.groups:
            return list(EVERYTHING)
        if caller.role == ROLE_USER:
            return [rule.message() for rule in self.grants(caller, namespace).rules]
        return access_review.rules_of(caller, namespace, self._store.view())

    def oldest_revision(self, user: Identity, attributes: Attributes) -> int:
        """Return the oldest revision that the user may read with this permission, or 0 for no limit.

        A permission that the user has only in one namespace does not cover an earlier, deleted namespace of
        the same name. So it begins just before the present namespace was created.
        """
        if not attributes.namespace or self.allows(user, attributes._replace(namespace="")):
            return 0
        namespace = self._store.view().get(object_key(_NAMESPACE_KIND, "", attributes.namespace))
        return self._store.revision if namespace is None else namespace.create_revision - 1

    async def confirmed(self, caller: Identity, decide: Callable[[], T], *, timeout: float) -> T:
        """Return the result of `decide`. If that refuses a user or does not know a kind, this replica may
        only be behind, so `decide` is called once more after a read barrier. Raises UnavailableError without
        a leader."""
        try:
            return decide()
        except ForbiddenError:
            if caller.role != ROLE_USER:
                raise
        except InvalidError as error:
            if not is_unknown_kind(error):
                raise
        await self._store.read_barrier(timeout=timeout)
        return decide()

    # Calls

    def authorize(self, caller: Identity, attributes: Attributes) -> None:
        """Raise ForbiddenError unless the caller may make a call that amounts to these attributes. For a user
        behind a gateway, the permission for the REST request covers the calls that it needs."""
        self._require(caller, _permission_for(caller, attributes))

    def allows_call(self, caller: Identity, attributes: Attributes) -> bool:
        """Return whether `authorize` would allow the call."""
        return self.allows(caller, _permission_for(caller, attributes))

    def authorize_method(self, caller: Identity, name: str) -> None:
        """Check the method of a call, and the REST request for which it is made. Every call passes this
        before any other check.

        1. A gateway that calls under its own identity may call only the few methods for gateways.
        2. A call that a gateway makes on behalf of somebody must be one that gateways may pass on.
        3. A user also needs the permission of the method. If the call is made for a REST request, which
           `caller.request` then describes, the user needs the permission for that request too.
        """
        if is_notifier(caller):
            notifier_role.authorize_method(caller, name)
        role = caller.role
        # The direct calls of the other fixed roles are checked by the handler of each method.
        if role != ROLE_USER and role != ROLE_GATEWAY and not is_through_gateway(caller):
            return
        method = METHODS.get(name)
        if role == ROLE_GATEWAY:
            if method is None or not method.for_gateways:
                raise authorization.forbidden(caller, f"call {name} except on behalf of a user")
            return
        if is_through_gateway(caller) and (method is None or not method.through_gateways):
            raise authorization.forbidden(caller, f"call {name} through a gateway")
        if method is None:
            raise authorization.forbidden(caller, f"call {name}: no role can allow that")
        if role == ROLE_USER:
            if caller.request is not None:
                self._require(caller, Attributes.of_request(caller.request))
            if method.permission is not None:
                self._require(caller, method.permission)

    def authorize_read(
        self, caller: Identity, verb: str, kind: Kind | None, key: api_pb2.ObjectKey, *, selected: str = ""
    ) -> None:
        """Check a `get`, `list` or `watch`. `kind` is None for all kinds, and `selected` is the name in a
        field selector.

        Nodes also need `authorize_reference`.
        """
        if kind is _JOIN_TOKEN:
            _refuse_gateways(caller, "read jointokens")
        if is_notifier(caller):
            notifier_role.authorize_read(caller, kind, key)
        if caller.role != ROLE_USER:
            authorization.authorize_read(caller, kind)
            if not key.name and verb != "get":
                authorization.authorize_collection(caller, kind)
        elif kind is None:
            self.authorize(caller, Attributes(verb, ANY, ANY))
        else:
            self.authorize(caller, Attributes.of_kind(verb, kind, key.namespace, key.name or selected))

    def authorize_pod_access(
        self, caller: Identity, subresource: str, namespace: str, name: str
    ) -> Attributes:
        """Check a `log`, `exec`, `attach` or `portforward` of a pod, and return what was allowed."""
        verb = "get" if subresource == "log" else "create"
        attributes = Attributes(verb, "", "pods", subresource, namespace, name)
        if caller.role == ROLE_USER:
            self.authorize(caller, attributes)
        else:
            authorization.authorize_pod_access(caller, access_review.POD_ACTIONS[subresource])
        return attributes

    def authorize_conversion(self, caller: Identity, kind: Kind, namespace: str, name: str = "") -> None:
        """Allow the conversion of a custom object to whoever may read or write it."""
        if caller.role != ROLE_USER:
            authorization.authorize_read(caller, kind)
            return
        request = caller.request
        if request is not None and (request.api_group, request.resource) == (kind.group, kind.plural):
            self._require(caller, Attributes.of_request(request))
            return
        get = Attributes.of_kind("get", kind, namespace, name)
        if not any(self.allows(caller, get._replace(verb=verb)) for verb in _CONVERTING_VERBS):
            self._require(caller, get)

    # Writes

    def authorize_operation(
        self, caller: Identity, operation: api_pb2.Operation, kind: Kind, namespace: str, name: str
    ) -> None:
        """Check one operation of a Commit, before anything is read. `authorize_change` has the checks that
        follow."""
        if kind is _JOIN_TOKEN:
            _refuse_gateways(caller, "write jointokens")
        if is_notifier(caller):
            notifier_role.authorize_operation(caller, kind, namespace, name)
        is_creation = operation.verb == _Op.CREATE and caller.role != SYSTEM.role
        if is_creation and session_leases.is_reserved(kind, namespace, name):
            raise ForbiddenError(
                "only the apiservers create the Leases of sign-in links: `howbectl web` prints a new link"
            )
        if caller.role != ROLE_USER:
            if not acme.is_secret_of_node(caller, operation, kind):
                authorization.authorize_any_operation(caller, kind)
            return
        if kind.is_custom and kind.definition is None:
            # The plural of this kind comes from the client, so it cannot be trusted. Roles are matched
            # against the plural in the definition.
            kind = self.definitions.kind(kind.group, kind.kind)
        try:
            self._authorize_user_operation(caller, operation, kind, namespace, name)
        except ForbiddenError:
            # A new leader may not have applied the binding yet.
            if not (leadership := self._store.leadership()).ready:
                raise not_leader(leadership) from None
            raise

    def _authorize_user_operation(
        self, user: Identity, operation: api_pb2.Operation, kind: Kind, namespace: str, name: str
    ) -> None:
        wanted = operation_attributes(operation, kind, namespace, name)
        # `user.request` is the REST request if the user calls through a gateway, and None for a direct call.
        has_name_in_path = user.request and user.request.name
        if wanted.verb == "create" and not wanted.subresource and not has_name_in_path:
            # The path of a POST has no name, so a rule with resourceNames does not allow it.
            wanted = wanted._replace(name="")
        self.authorize(user, wanted)
        # An update of the status with `with_metadata` also writes labels and annotations. So a direct caller
        # needs the permission to update the object itself too.
        if operation.with_metadata and user.request is None:
            self._require(user, wanted._replace(subresource=""))
        # A CHECK writes nothing. The rest is about writes that need more than the permission for their kind.
        if operation.verb == _Op.CHECK:
            return
        if kind is _ALLOCATION:
            raise forbidden_error(wanted, "only the apiservers write allocations")
        if namespace == NAMESPACE and controls_upgrades(kind, name) and operation.verb != _Op.DELETE:
            self._require(user, _UPGRADES)
            if is_upgrade_request(kind, name):
                # Machines install what these ConfigMaps name and hold, and run it as root.
                self._require_administrator(user, wanted, "upgrade machines")
        if (kind.group, kind.kind, namespace, name) == ("", "Secret", oidc.NAMESPACE, oidc.SECRET_NAME):
            self._require(user, SET_PROVIDER)
        if kind.message is Maintenance:
            self._require_administrator(user, wanted, "order, change or delete reboots, drills and upgrades")

    def _require_administrator(self, user: Identity, wanted: Attributes, action: str) -> None:
        """Raise ForbiddenError unless the user has all permissions. A role that merely matches the kind by a
        wildcard, as those of operators do, is not enough."""
        if not self.allows(user, Attributes(ANY, ANY, ANY)):
            reason = f"only administrators may {action}: that needs all permissions of the role cluster-admin"
            raise forbidden_error(wanted, reason)

    def authorize_change(
        self,
        caller: Identity,
        operation: api_pb2.Operation,
        kind: Kind,
        new: ApiObject | None,
        old: ApiObject | None,
        *,
        read: ReadObject | None = None,
    ) -> None:
        """Check what an operation does to an object.

        `new` is None if the operation has only a key, and `old` if there is no such object. If a precondition
        of an update has failed, the stored object is passed as both, so that only the caller's right to write
        it is checked. `read` finds the role of a binding, by default among the stored ones.

        Raises InvalidError if the update of a subresource changes more than that.
        """
        name = operation.key.name
        if new is not None:
            name = new.metadata.name or new.metadata.generate_name
        read = read or self._read
        # Two writes of nodes have rules of their own, which take the place of those of the role.
        if acme.is_secret_of_node(caller, operation, kind):
            acme.authorize_secret(caller, operation, old, self._store.view())
        elif (
            caller.role == ROLE_NODE
            and isinstance(new, ImagePin)
            and operation.verb in (_Op.CREATE, _Op.UPDATE)
        ):
            # `new` is `old` if a precondition has failed, which is then the error to report. The pod is read
            # without a guard, since its status changes all the time.
            if new is not old:
                restrict_pin(caller, new, old, read=self._read)
        elif caller.role == ROLE_USER:
            self._restrict_user(caller, operation, kind, name, new, old, read)
        else:
            _authorize_fixed_role(caller, operation, kind, name, new, old)
            if caller.role == ROLE_NODE:
                self._restrict_node(caller, operation, new, old, read)
        if new is not None and old is not None:
            self._authorize_subresources(caller, operation, kind, name, new, old)

    def _restrict_node(
        self,
        node: Identity,
        operation: api_pb2.Operation,
        new: ApiObject | None,
        old: ApiObject | None,
        read: ReadObject,
    ) -> None:
        """Raise ForbiddenError if a node writes more than its own part of an object that it may write."""
        if new is not None and _writes_metadata(operation, old):
            restrict_node(node, new, old)
        restrict_image_reports(node, new, old)
        restrict_pull_reports(node, new, old)
        restrict_snapshot_reports(node, new, old)
        restrict_group_reports(node, new, old)
        restrict_volume_record(node, new, old)
        restrict_maintenance(node, new, old)
        # `new` is `old` if a precondition has failed, which is then the error to report.
        if isinstance(new, coordination_pb2.Lease) and new is not old:
            restrict_lease(node, new, old, view=self._store.view(), read=read)

    def _restrict_user(
        self,
        user: Identity,
        operation: api_pb2.Operation,
        kind: Kind,
        name: str,
        new: ApiObject | None,
        old: ApiObject | None,
        read: ReadObject,
    ) -> None:
        """Raise ForbiddenError if a user could gain rights through an object that its roles let it write.

        Each case is about other kinds, so their order does not matter.
        """
        if isinstance(new, GRANTING) and MASTERS not in user.groups:
            held = self.grants(user, new.metadata.namespace if kind.namespaced else "")
            refuse_escalation(user, held, new, old, read=read)
        elif isinstance(new, ClusterSettings) and _changes_window(operation, new, old):
            wanted = operation_attributes(operation, kind, "", name)
            self._require_administrator(user, wanted, "change the reboot window")
        elif kind.message is Sync and operation.verb != _Op.CHECK:
            for sync in (new, old):
                if isinstance(sync, Sync):
                    self._require_use(user, sync)
        elif new is not None and type(new) in NAMING_PARAMS:
            # A policy can show its parameters in its messages.
            needed = needed_to_write(new, old, self._store.view(), self.definitions.custom_kinds())
            if needed is not None:
                self._require(user, needed)

    def _authorize_subresources(
        self,
        caller: Identity,
        operation: api_pb2.Operation,
        kind: Kind,
        name: str,
        new: ApiObject,
        old: ApiObject,
    ) -> None:
        """Check that an update of a subresource stays within it, and that no other update goes around one."""
        # A gateway builds the whole object from the subresource, so it changes nothing else. An update of the
        # status takes only the status anyway.
        if caller.request is not None or operation.verb == _Op.UPDATE_STATUS:
            return
        # `new` is `old` if a precondition has failed, which is then the error to report.
        if operation.subresource and new is not old:
            require_within(operation.subresource, kind, new, old)
        elif caller.role == ROLE_USER:
            for subresource in reserved_changes(kind, new, old):
                # The update changes a field of this subresource, so it needs the subresource's permission.
                through = _Op(verb=_Op.UPDATE, patch=operation.patch, subresource=subresource)
                self._require(caller, operation_attributes(through, kind, new.metadata.namespace, name))

    def _require_use(self, user: Identity, sync: Sync) -> None:
        """Raise ForbiddenError unless the user may impersonate the sync's account and read its Secret.
        Whoever chooses a sync's URL acts as its account, and can have its token sent anywhere."""
        namespace, name = syncs.account_of(sync)
        self._require(user, Attributes("impersonate", "", "serviceaccounts", "", namespace, name))
        self._require(user, Attributes("get", "", "secrets", "", namespace, syncs.own_name(sync)))

    def _require(self, user: Identity, attributes: Attributes) -> None:
        if not self.allows(user, attributes):
            details = self.denial_details(user, attributes)
            raise MissingPermissionError(self.denial(user, attributes), attributes).with_details(**details)

    def _read(self, kind: Kind, namespace: str, name: str) -> ApiObject | None:
        return find(self._store.view(), kind, namespace, name)


def operation_attributes(operation: api_pb2.Operation, kind: Kind, namespace: str, name: str) -> Attributes:
    """Return an operation in Kubernetes' terms."""
    verb = operation.verb
    update = "patch" if operation.patch else "update"
    if verb == _Op.UPDATE:
        subresource = operation.subresource
        update = "create" if subresource == "binding" else update
        return Attributes.of_kind(update, kind, namespace, name, subresource)
    if verb == _Op.UPDATE_STATUS:
        return Attributes.of_kind(update, kind, namespace, name, operation.subresource or "status")
    if verb == _Op.EVICT:
        return Attributes.of_kind("create", kind, namespace, name, "eviction")
    return Attributes.of_kind(_VERBS.get(verb, update), kind, namespace, name)


_VERBS = {_Op.CREATE: "create", _Op.DELETE: "delete", _Op.CHECK: "get", _Op.UPDATE_OWNERS: "patch"}


def _permission_for(caller: Identity, call: Attributes) -> Attributes:
    """Return the permission that a call needs: that of the user's REST request if the gateway needs the call
    for that request, and otherwise the call's own."""
    if caller.role == ROLE_USER and caller.request is not None:
        request = Attributes.of_request(caller.request)
        if gateway_requests.needs(request, call):
            return request
    return call


def _changes_window(operation: api_pb2.Operation, new: ClusterSettings, old: ApiObject | None) -> bool:
    """Return whether the write changes the reboot window, or the status' record of the last one."""
    before = old if isinstance(old, ClusterSettings) else ClusterSettings()
    if operation.verb == _Op.UPDATE_STATUS:
        return new.status.last_reboot_window != before.status.last_reboot_window
    return new.spec.reboot_window != before.spec.reboot_window


def _authorize_fixed_role(
    caller: Identity,
    operation: api_pb2.Operation,
    kind: Kind,
    name: str,
    new: ApiObject | None,
    old: ApiObject | None,
) -> None:
    """Raise ForbiddenError unless the role of a caller that is no user allows the write."""
    verb = operation.verb
    # The garbage collector of the previous release, 0.4.0, changes the owners of roles and bindings with a
    # plain update. That is allowed as a change of the owners if the object grants the same as before.
    may_be_collector = verb == _Op.UPDATE and caller.role == ROLE_COMPONENT and kind.group == RBAC_GROUP
    if may_be_collector and (new is None or old is None or has_same_effect(new, old)):
        verb = _Op.UPDATE_OWNERS
    authorization.authorize_write(caller, verb, kind, name, old)
    if operation.with_metadata:
        authorization.authorize_write(caller, _Op.UPDATE, kind, name, old)


def _writes_metadata(operation: api_pb2.Operation, old: ApiObject | None) -> bool:
    """Return whether the operation can set labels and annotations."""
    if operation.verb == _Op.CREATE:
        return True
    return old is not None and (operation.verb != _Op.UPDATE_STATUS or operation.with_metadata)


def _refuse_gateways(caller: Identity, action: str) -> None:
    if is_through_gateway(caller):
        raise authorization.forbidden(caller, f"{action} through a gateway")
