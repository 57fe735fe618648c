"""The fields that the server itself writes: uid, generated name, generation, deletion timestamp.

Pure. Semantics are Kubernetes': updates of the status do not change the spec, and other updates do not change
the status. An object with finalizers or a grace period is marked as being deleted first, and removed when the
last finalizer is gone.
"""

from __future__ import annotations

import copy
import random
from typing import Any, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, apps_pb2, batch_pb2, config_pb2, core_pb2, meta_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api import conditions
from h9s.api.cluster.components import LIVENESS
from h9s.api.custom_resources.custom_kinds import CLEANUP_FINALIZER
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.network.cluster_network import CLUSTER_NETWORK
from h9s.api.objects import object_reference
from h9s.api.scheduling import label_keys
from h9s.api.scheduling.priorities import SYSTEM_CLASSES
from h9s.api.workloads import pods
from h9s.api.workloads.config_changes import CONFIG_VERSIONS, Workload
from h9s.api.workloads.single_pods import may_be_replaced
from h9s.errors import ForbiddenError, InvalidError
from h9s.syntax import names
from h9s.syntax.cron_schedules import SCHEDULE_CHANGE_ANNOTATION

POD = kind_of(core_pb2.Pod)
NODE = kind_of(core_pb2.Node)
NAMESPACE = kind_of(core_pb2.Namespace)

#: The apiservers' own objects need these namespaces, and every cluster has had them from its first day.
FIRST_NAMESPACES = ("default", "h9s-system", "kube-system")
#: The leader creates these namespaces, and they cannot be deleted.
SYSTEM_NAMESPACES = (*FIRST_NAMESPACES, "kube-node-lease", "kube-public")
FOREGROUND_FINALIZER = "foregroundDeletion"
ORPHAN_FINALIZER = "orphan"
#: Some 68 years.
_LONGEST_GRACE_SECONDS = 2**31 - 1
_FINALIZER_OF_POLICY = {
    "": "",
    "Background": "",
    "Foreground": FOREGROUND_FINALIZER,
    "Orphan": ORPHAN_FINALIZER,
}


#: How many generated names are tried: with five random characters, the first is nearly always free.
GENERATED_NAME_ATTEMPTS = 8


def new_uid(rng: random.Random) -> str:
    """Return a version 4 UUID."""
    # Set the bits of the version and the variant, as `uuid.UUID(int=..., version=4)` does.
    bits = rng.getrandbits(128) & ~(0xF000 << 64 | 0xC000 << 48) | (0x4000 << 64 | 0x8000 << 48)
    digits = f"{bits:032x}"
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def generated_name(base: str, *, seed: bytes, operation: int, attempt: int) -> str:
    """Return the name of an object with generateName `base`; `attempt` counts from 0.

    It depends on the request's seed and the index of the operation alone. So a request gets the same names
    whenever its transaction is built again, and a retry finds the objects of the first attempt.
    """
    rng = random.Random(b"%b/%d/%d" % (seed, operation, attempt))
    return base[: names.LONGEST_PREFIX] + names.random_suffix(rng)


def prepare_create(kind: Kind, new: ApiObject, *, uid: str, now: Timestamp, keep_liveness: bool) -> None:
    """Set the fields that only the server writes, in place, before defaults and validation.

    The status starts empty, except for the condition of a pod with scheduling gates. A Node keeps its status,
    because its howbelet sends it with the new Node. `keep_liveness` is for writes by a node, which may not
    set the conditions that say which components are alive. They are then removed from that status.
    """
    metadata = new.metadata
    metadata.uid = uid
    metadata.resource_version = ""
    metadata.creation_timestamp.CopyFrom(now)
    metadata.ClearField("deletion_timestamp")
    metadata.ClearField("deletion_grace_period_seconds")
    if _clears_managed_fields(metadata):
        del metadata.managed_fields[:]
    metadata.generation = 1 if kind.has_spec else 0
    keep_config_versions(new, None)
    if kind.has_status and kind is not NODE:
        cast(Any, new).ClearField("status")
    if isinstance(new, core_pb2.Pod):
        new.ClearField("created_with_node")
        if new.spec.node_name:
            new.created_with_node = True
        label_keys.merge(new.spec, metadata.labels)
        if new.spec.scheduling_gates:
            gated = meta_pb2.Condition(
                type="PodScheduled", status="False", reason=conditions.GATED, message=conditions.GATED_MESSAGE
            )
            conditions.set_condition(new.status.conditions, gated, now)
    if isinstance(new, core_pb2.Node) and keep_liveness:
        for liveness in LIVENESS:
            conditions.remove(new.status.conditions, liveness)


def prepare_update(kind: Kind, new: ApiObject, old: ApiObject) -> None:
    """Keep the fields of `old` that an update cannot change, in place, before defaults and validation."""
    metadata, before = new.metadata, old.metadata
    metadata.uid = before.uid
    metadata.resource_version = ""
    metadata.generate_name = before.generate_name
    metadata.generation = before.generation
    _copy_field(metadata, before, "creation_timestamp")
    _copy_field(metadata, before, "deletion_timestamp")
    if before.HasField("deletion_grace_period_seconds"):
        metadata.deletion_grace_period_seconds = before.deletion_grace_period_seconds
    else:
        metadata.ClearField("deletion_grace_period_seconds")
    _keep_managed_fields(metadata, before)
    if kind.has_status:
        _copy_field(cast(Any, new), cast(Any, old), "status")
    if isinstance(new, config_pb2.Secret) and isinstance(old, config_pb2.Secret):
        new.type = new.type or old.type
    elif isinstance(new, core_pb2.Pod) and isinstance(old, core_pb2.Pod):
        label_keys.keep_merged(new.spec, old.spec)
        _keep_created_with_node(new, old)


def _keep_created_with_node(new: core_pb2.Pod, old: core_pb2.Pod) -> None:
    """Keep the record of who chose the pod's node, in place, whatever the client has sent.

    `created_with_node` is True if the pod's creator named the node, and False if the pod was bound later. A
    pod that an older version has placed lacks the field, and the answer is guessed from its generation. A
    change of the spec raises the generation, so the guess is stored before the first such change."""
    new.ClearField("created_with_node")
    if old.HasField("created_with_node"):
        new.created_with_node = old.created_with_node
    elif new.spec.node_name and new.spec != old.spec:
        known = pods.known_as_created_with_node(old)
        if known is not None:
            new.created_with_node = known


def _keep_managed_fields(metadata: meta_pb2.ObjectMeta, before: meta_pb2.ObjectMeta) -> None:
    """Keep the managed fields of `before` if the client sends none, in place. A client that does not know
    managed fields must not remove them by that."""
    if not metadata.managed_fields:
        metadata.managed_fields.extend(before.managed_fields)
    elif _clears_managed_fields(metadata):
        del metadata.managed_fields[:]


def _clears_managed_fields(metadata: meta_pb2.ObjectMeta) -> bool:
    """Return whether the managed fields are `[{}]`, Kubernetes' way to ask for none."""
    return len(metadata.managed_fields) == 1 and not metadata.managed_fields[0].ByteSize()


def keep_namespace_finalizers(new: ApiObject, old: ApiObject) -> None:
    """Keep the finalizers of a namespace that is being deleted, in place.

    An update by a client that has not seen the deletion would remove them otherwise, and so the namespace
    without its content.
    """
    if (
        isinstance(new, core_pb2.Namespace)
        and isinstance(old, core_pb2.Namespace)
        and old.metadata.HasField("deletion_timestamp")
    ):
        del new.spec.finalizers[:]
        new.spec.finalizers.extend(old.spec.finalizers)


def count_generation(kind: Kind, new: ApiObject, old: ApiObject) -> None:
    """Increase the generation if the spec changes, in place; `new` has its defaults."""
    if kind.has_spec and cast(Any, new).spec != cast(Any, old).spec:
        new.metadata.generation = old.metadata.generation + 1


def count_secret_change(new: ApiObject, old: ApiObject | None) -> None:
    """Increase the generation of a Secret if its data changes, in place. Kubernetes does not, but here
    controllers may not read the data itself."""
    if isinstance(new, config_pb2.Secret) and isinstance(old, config_pb2.Secret):
        new.metadata.generation = old.metadata.generation
        if new.data != old.data:
            new.metadata.generation += 1


def keep_config_versions(new: ApiObject, old: ApiObject | None) -> None:
    """Undo a change of the annotation with the versions of ConfigMaps and Secrets, in place. An exported
    manifest has stale versions, which would cause a rollout, and `replace` has none, which would hide a
    change."""
    if isinstance(new, Workload):
        new.metadata.annotations.pop(CONFIG_VERSIONS, None)
        if old is not None and (versions := old.metadata.annotations.get(CONFIG_VERSIONS)):
            new.metadata.annotations[CONFIG_VERSIONS] = versions


def note_schedule_change(new: ApiObject, old: ApiObject, now: Timestamp) -> None:
    """Store in an annotation of a CronJob, in place, when its schedule changed: earlier times of the new
    schedule are not missed runs. Only the server writes this annotation."""
    if not isinstance(new, batch_pb2.CronJob) or not isinstance(old, batch_pb2.CronJob):
        return
    changed_at = old.metadata.annotations.get(SCHEDULE_CHANGE_ANNOTATION)
    if (new.spec.schedule, new.spec.time_zone) != (old.spec.schedule, old.spec.time_zone):
        changed_at = str(now.seconds)
    if changed_at is None:
        new.metadata.annotations.pop(SCHEDULE_CHANGE_ANNOTATION, None)
    else:
        new.metadata.annotations[SCHEDULE_CHANGE_ANNOTATION] = changed_at


def with_status(old: ApiObject, new: ApiObject, *, keep_liveness: bool) -> ApiObject:
    """Return a copy of `old` with the status of `new`. This does not work for custom objects.

    With `keep_liveness`, a Node keeps the conditions that say which components are alive.
    """
    merged = cast(Any, type(old)())
    merged.CopyFrom(old)
    _copy_field(merged, cast(Any, new), "status")
    if keep_liveness and isinstance(merged, core_pb2.Node) and isinstance(old, core_pb2.Node):
        for liveness in LIVENESS:
            conditions.remove(merged.status.conditions, liveness)
            if (known := conditions.get(old.status.conditions, liveness)) is not None:
                merged.status.conditions.append(known)
    return cast(ApiObject, merged)


def with_owners(old: ApiObject, new: ApiObject) -> ApiObject:
    """Return a copy of `old` with the owner references and finalizers of `new`."""
    merged = copy.deepcopy(old)
    metadata = merged.metadata
    del metadata.owner_references[:]
    metadata.owner_references.extend(new.metadata.owner_references)
    metadata.finalizers[:] = new.metadata.finalizers
    return merged


def warning_event(
    about: ApiObject, reason: str, message: str, *, name: str, uid: str, now: Timestamp
) -> core_pb2.Event:
    """Return the apiserver's warning about an object. A warning about a cluster-scoped object is in
    `default`."""
    namespace = about.metadata.namespace or "default"
    return core_pb2.Event(
        metadata=meta_pb2.ObjectMeta(namespace=namespace, name=name, uid=uid, creation_timestamp=now),
        involved_object=object_reference(about),
        type="Warning",
        reason=reason,
        message=message,
        source=core_pb2.EventSource(component="apiserver"),
        reporting_component="apiserver",
        first_timestamp=now,
        last_timestamp=now,
        count=1,
    )


def take_status_metadata(obj: ApiObject, sent: meta_pb2.ObjectMeta, old: ApiObject) -> None:
    """Set the metadata that a write to Kubernetes' status subresource changes, in place."""
    metadata = obj.metadata
    # As in Kubernetes, it changes labels and annotations too, except for the labels of a Deployment and the
    # labels and annotations of a custom object.
    if not isinstance(obj, apps_pb2.Deployment | CustomObject):
        metadata.labels.clear()
        metadata.labels.update(sent.labels)
    if not isinstance(obj, CustomObject):
        metadata.annotations.clear()
        metadata.annotations.update(sent.annotations)
    del metadata.managed_fields[:]
    metadata.managed_fields.extend(sent.managed_fields)
    _keep_managed_fields(metadata, old.metadata)


def drop_empty_parts(kind: Kind, obj: ApiObject) -> None:
    """Remove an empty spec or status, in place: it means the same as none."""
    parts = cast(Any, obj)
    if kind.has_status and parts.HasField("status") and not parts.status.ByteSize():
        parts.ClearField("status")
    if kind.has_spec and parts.HasField("spec") and not parts.spec.ByteSize():
        parts.ClearField("spec")


def request_deletion(kind: Kind, obj: ApiObject, operation: api_pb2.Operation, *, now: Timestamp) -> None:
    """Mark the object as being deleted, in place; `is_gone` then says whether it can be removed at once.

    Raises InvalidError on a bad policy or grace period, ForbiddenError for what every cluster needs.
    """
    policy = operation.propagation_policy
    if policy not in _FINALIZER_OF_POLICY:
        raise InvalidError(f"propagationPolicy {policy!r} is not one of Background, Foreground, Orphan")
    if kind is NAMESPACE and obj.metadata.name in SYSTEM_NAMESPACES:
        raise ForbiddenError(f"namespace {obj.metadata.name!r} cannot be deleted")
    if isinstance(obj, PriorityClass) and obj.metadata.name in SYSTEM_CLASSES:
        raise ForbiddenError(f"the system's PriorityClass {obj.metadata.name!r} cannot be deleted")
    if kind is CLUSTER_NETWORK:
        raise ForbiddenError("the ClusterNetwork cannot be deleted: nodes and services use its addresses")
    metadata = obj.metadata
    if not metadata.HasField("deletion_timestamp"):
        for finalizer in (
            _FINALIZER_OF_POLICY[policy] if kind.is_owner else "",
            CLEANUP_FINALIZER if isinstance(obj, CustomResourceDefinition) else "",
        ):
            if finalizer and finalizer not in metadata.finalizers:
                metadata.finalizers.append(finalizer)
    grace = _grace_seconds(obj, operation)
    if not metadata.HasField("deletion_timestamp") or grace < metadata.deletion_grace_period_seconds:
        metadata.deletion_timestamp.CopyFrom(Timestamp(seconds=now.seconds + grace))
        metadata.deletion_grace_period_seconds = grace
    if isinstance(obj, core_pb2.Namespace):
        obj.status.phase = "Terminating"


def is_gone(obj: ApiObject) -> bool:
    """Return whether the object is being deleted and nothing delays that: no finalizer and no grace
    period."""
    metadata = obj.metadata
    if not metadata.HasField("deletion_timestamp") or metadata.finalizers:
        return False
    if isinstance(obj, core_pb2.Namespace) and obj.spec.finalizers:
        return False
    return metadata.deletion_grace_period_seconds == 0


def lacks_pod_range(obj: ApiObject) -> bool:
    """Return whether the object is a Node without a pod CIDR."""
    return isinstance(obj, core_pb2.Node) and not obj.spec.pod_cidr


def _grace_seconds(obj: ApiObject, operation: api_pb2.Operation) -> int:
    """Return the grace period of a deletion. Only a pod that is on a node and has not ended yet gets one.
    After its end, no howbelet is needed to end it, and a lost node would delay the deletion for ever.

    A grace period of 0 removes the Pod without waiting for its node, so it may still run there when its
    replacement starts. So unlike in Kubernetes, a pod that a controller may replace gets at least 1 second,
    unless a DELETE explicitly asks for 0. kubectl does that only with `--force`.
    """
    if operation.HasField("grace_period_seconds") and operation.grace_period_seconds < 0:
        raise InvalidError(f"gracePeriodSeconds {operation.grace_period_seconds} is negative")
    if not isinstance(obj, core_pb2.Pod) or not obj.spec.node_name or pods.is_terminal(obj):
        return 0
    wanted = obj.spec.termination_grace_period_seconds
    if operation.HasField("grace_period_seconds"):
        wanted = operation.grace_period_seconds
    is_forced = operation.verb == api_pb2.Operation.DELETE and operation.HasField("grace_period_seconds")
    least = 1 if may_be_replaced(obj) and not is_forced else 0
    return min(max(wanted, least), _LONGEST_GRACE_SECONDS)


def _copy_field(destination: Any, source: Any, field: str) -> None:
    """Copy a message field; remove it from `destination` if `source` does not have it."""
    if source.HasField(field):
        getattr(destination, field).CopyFrom(getattr(source, field))
    else:
        destination.ClearField(field)
