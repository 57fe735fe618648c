"""The operations of a Commit."""

from __future__ import annotations

from google.protobuf.message import Message

from h9s._pb import api_pb2, core_pb2
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s._pb.rbac_pb2 import ClusterRole, Role
from h9s.api.kinds import ApiObject, ClassOrKind, M, kind_of
from h9s.api.objects import to_any

Operation = api_pb2.Operation


def create(obj: ApiObject) -> Operation:
    """Create the object; it must not exist."""
    return Operation(verb=Operation.CREATE, object=to_any(obj))


def update(obj: ApiObject, *, mod_revision: int | None = None, uid: str = "") -> Operation:
    """Replace everything but the status.

    The object's metadata.resourceVersion, `mod_revision` and `uid` are preconditions: each of them that is
    set must match the stored object.
    """
    return Operation(
        verb=Operation.UPDATE, object=to_any(obj), preconditions=_preconditions(mod_revision, uid)
    )


def update_status(obj: ApiObject, *, mod_revision: int | None = None, uid: str = "") -> Operation:
    """Replace only the status. The preconditions are those of `update`."""
    return Operation(
        verb=Operation.UPDATE_STATUS, object=to_any(obj), preconditions=_preconditions(mod_revision, uid)
    )


def update_owners(obj: ApiObject, *, mod_revision: int | None = None, uid: str = "") -> Operation:
    """Replace only the owner references and finalizers. The preconditions are those of `update`."""
    return Operation(
        verb=Operation.UPDATE_OWNERS, object=to_any(obj), preconditions=_preconditions(mod_revision, uid)
    )


def delete(
    target: M | ClassOrKind[M],
    name: str = "",
    namespace: str = "",
    *,
    uid: str = "",
    mod_revision: int | None = None,
    grace_period_seconds: int | None = None,
    propagation_policy: str = "",
) -> Operation:
    """Delete an object: pass either the object (its uid is then a precondition), or its class and name.

    `grace_period_seconds` is for pods: None means the pod's own; 0 deletes it at once, without waiting for
    its howbelet. `propagation_policy`: Background (default), Foreground or Orphan.
    """
    if isinstance(target, Message):
        uid = uid or target.metadata.uid
    operation = Operation(
        verb=Operation.DELETE,
        key=key_of(target, name, namespace),
        preconditions=_preconditions(mod_revision, uid),
        propagation_policy=propagation_policy,
    )
    if grace_period_seconds is not None:
        operation.grace_period_seconds = grace_period_seconds
    return operation


def evict(pod: core_pb2.Pod, *, grace_period_seconds: int | None = None) -> Operation:
    """Delete this pod (its uid is a precondition) unless a PodDisruptionBudget forbids it."""
    operation = delete(pod, grace_period_seconds=grace_period_seconds)
    operation.verb = Operation.EVICT
    return operation


def check(
    target: M | ClassOrKind[M],
    name: str = "",
    namespace: str = "",
    *,
    uid: str = "",
    mod_revision: int | None = None,
) -> Operation:
    """Change nothing, but fail the transaction unless the object has this uid and revision.

    Pass either the object or its class and name. A `mod_revision` of 0 means that the object must not exist.
    """
    return Operation(
        verb=Operation.CHECK,
        key=key_of(target, name, namespace),
        preconditions=_preconditions(mod_revision, uid),
    )


def unchanged(obj: ApiObject) -> Operation:
    """Change nothing, but fail the transaction if the object has changed since it was read."""
    return check(obj, mod_revision=int(obj.metadata.resource_version or 0))


def delete_unchanged(obj: ApiObject, *, propagation_policy: str = "") -> Operation:
    """Delete the object; fail the transaction if it has changed since it was read."""
    revision = int(obj.metadata.resource_version or 0)
    return delete(obj, mod_revision=revision, propagation_policy=propagation_policy)


def key_of(target: M | ClassOrKind[M], name: str = "", namespace: str = "") -> api_pb2.ObjectKey:
    """Return the key of an object, or of a class with a name; without a name, of its collection."""
    kind = kind_of(target)
    if isinstance(target, Message):
        name, namespace = target.metadata.name, target.metadata.namespace
    return api_pb2.ObjectKey(
        group=kind.group, kind=kind.kind, namespace=namespace if kind.namespaced else "", name=name
    )


def _preconditions(mod_revision: int | None, uid: str) -> api_pb2.Preconditions | None:
    if mod_revision is None and not uid:
        return None
    return api_pb2.Preconditions(mod_revision=mod_revision, uid=uid)


def creation_order(message: ApiObject) -> tuple[bool, bool, bool]:
    """Return a sort key that puts objects in an order in which one transaction can create them.

    Definitions come first, then cluster-scoped objects such as Namespaces. Roles come before their bindings,
    which are checked against them.
    """
    is_definition = isinstance(message, CustomResourceDefinition)
    # False sorts before True.
    return not is_definition, kind_of(message).namespaced, not isinstance(message, Role | ClusterRole)
