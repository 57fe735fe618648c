"""Gives a rehearsal its isolated namespace and its copies, and removes both when the rehearsal is over.

The program that updates a stack asks for a rehearsal in the StackUpdate, and renews it until it has a
verdict. This controller takes these steps:

1. Create the namespace together with its NetworkPolicy, and a SnapshotGroup of the original's claims.
2. Restore each snapshot into the namespace.
3. Report Ready, and delete the group. The program now starts the services.

In each phase, the rehearsal fails if a node cannot isolate it, or if a node with one of its pods is lost.
Whatever no StackUpdate asks for is deleted, so nothing outlasts a program that was killed.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar

from h9s._pb.api_pb2 import Operation
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.updates_pb2 import RehearsalStatus, StackUpdate
from h9s.api import conditions
from h9s.api.access.confinement import CONFINED, is_confined
from h9s.api.backups.backups import GUARD_MACHINE
from h9s.api.cluster.components import POLICIES_NOT_ENFORCED, SERVICE_PROXY_READY
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of, new_controller_ref
from h9s.api.stacks import rehearsals, updates
from h9s.api.stacks.rehearsals import COPYING, FAILED, READY
from h9s.api.stacks.shared_networks import SHARED_NETWORKS
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.client import operations
from h9s.client.informer import Index
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import Decision

POLICY_NAME = "h9s-rehearsal"
_POD_SECURITY = "pod-security.kubernetes.io/"


@dataclass(frozen=True)
class ObservedRehearsal:
    """All that belongs to the rehearsal whose namespace is called `name`."""

    name: str
    #: The StackUpdate that asks for it, and the namespace of that.
    update: StackUpdate | None = None
    original: Namespace | None = None
    namespace: Namespace | None = None
    group: SnapshotGroup | None = None
    restores: Sequence[ClaimRestore] = ()
    pods: Sequence[Pod] = ()
    nodes: Sequence[Node] = ()
    #: For how many seconds it has not been renewed.
    silence: float = 0.0


def decide(observed: ObservedRehearsal) -> Decision:
    """Return the next commit for a rehearsal."""
    update, original = observed.update, observed.original
    if update is None or original is None:
        return Decision(_deletions(observed.namespace, observed.group))
    if observed.silence >= rehearsals.EXPIRY_SECONDS:
        return Decision((_expiry(update),))
    decision = _next_step(observed, update, original)
    return replace(decision, requeue_after=rehearsals.EXPIRY_SECONDS - observed.silence)


def _next_step(observed: ObservedRehearsal, update: StackUpdate, original: Namespace) -> Decision:
    status = update.status.rehearsal
    phase = status.phase if status.id == update.spec.rehearsal.id else ""
    if phase == FAILED:
        return Decision(_deletions(observed.namespace, observed.group))
    if problem := _node_problem(observed):
        return _failure(update, problem)

    if not phase:
        changes = _begin(observed.name, update, original)
    elif observed.namespace is None or _is_deleted(observed.namespace):
        return _failure(update, "its namespace was deleted")
    elif _confinement(observed.namespace) != _confinement(original):
        return _failure(update, f"the confinement of namespace {original.metadata.name} has changed")
    elif phase == COPYING:
        changes = _copy(observed, update)
    else:
        changes = _deletions(observed.group)
    return Decision(changes, if_refused=lambda error: _failure(update, error.message))


def _node_problem(observed: ObservedRehearsal) -> str:
    """Return why the nodes cannot hold the rehearsal, or "" if they can."""
    used = {pod.spec.node_name for pod in observed.pods}
    for node in sorted(observed.nodes, key=lambda each: each.metadata.name):
        name, reported = node.metadata.name, node.status.conditions
        proxy = conditions.get(reported, SERVICE_PROXY_READY)
        if not conditions.is_true(reported, "Ready"):
            # A node that is down gets no pods. It is checked when it is back.
            if name in used:
                return f"node {name} was lost"
        elif not updates.is_supported_by(node):
            return f"node {name} runs an earlier version of h9s: upgrade it"
        # Only a node with the cluster's pod network has the condition NetworkUnavailable.
        elif proxy is None or conditions.get(reported, "NetworkUnavailable") is None:
            return f"node {name} does not enforce network policies, so nothing would isolate it"
        elif proxy.reason == POLICIES_NOT_ENFORCED:
            return f"the proxy of node {name} works in userspace, so nothing would isolate it"
        elif proxy.status != "True":
            return f"the proxy of node {name} does not work, so nothing would isolate it"
    return ""


def _begin(name: str, update: StackUpdate, original: Namespace) -> tuple[Operation, ...]:
    namespace = Namespace()
    namespace.metadata.name = name
    namespace.metadata.labels.update(_confinement(original))
    if is_confined(namespace.metadata):
        namespace.metadata.annotations[SHARED_NETWORKS] = ""
    created: list[ApiObject] = [namespace, _policy(name)]
    if not update.spec.rehearsal.claims:
        return (*map(operations.create, created), _report(update, RehearsalStatus(phase=READY)))
    created.append(_group(name, update))
    return (*map(operations.create, created), _report(update, RehearsalStatus(phase=COPYING)))


def _confinement(namespace: Namespace) -> dict[str, str]:
    """Return the labels that limit what the namespace's pods may do."""
    labels = namespace.metadata.labels
    return {key: labels[key] for key in labels if key == CONFINED or key.startswith(_POD_SECURITY)}


def _policy(namespace: str) -> NetworkPolicy:
    """Return the policy that allows connections only among the namespace's own pods."""
    policy = NetworkPolicy()
    policy.metadata.name, policy.metadata.namespace = POLICY_NAME, namespace
    policy.metadata.annotations[GUARD_MACHINE] = "true"
    policy.spec.policy_types.extend(("Ingress", "Egress"))
    # SetInParent makes a selector present although it is empty, and an empty one selects all pods.
    policy.spec.pod_selector.SetInParent()
    getattr(policy.spec.ingress.add(), "from").add().pod_selector.SetInParent()
    policy.spec.egress.add().to.add().pod_selector.SetInParent()
    return policy


def _group(namespace: str, update: StackUpdate) -> SnapshotGroup:
    group = SnapshotGroup()
    group.metadata.namespace, group.metadata.name = _group_key(namespace)
    group.metadata.owner_references.append(new_controller_ref(update))
    for claim in update.spec.rehearsal.claims:
        policy = snapshot_groups.INCLUDE if claim.any_size else snapshot_groups.IF_CHEAP
        group.spec.claims.add(name=claim.name, policy=policy)
    return group


def _copy(observed: ObservedRehearsal, update: StackUpdate) -> tuple[Operation, ...]:
    """Restore the snapshots once the group has them all, and report when every claim has its copy."""
    if failure := _copy_failure(observed):
        return (_report(update, failure),)
    group = observed.group
    if group is None or group.status.phase != snapshots.READY:
        return ()
    restores = {each.spec.claim_name: each for each in observed.restores}
    missing = [each for each in group.status.volumes if each.claim_name not in restores]
    if missing:
        return tuple(
            operations.create(_restore(observed.name, each.claim_name, each.snapshot_name))
            for each in missing
        )
    if all(each.status.phase == snapshots.SUCCEEDED for each in observed.restores):
        return (_report(update, RehearsalStatus(phase=READY)),)
    return ()


def _copy_failure(observed: ObservedRehearsal) -> RehearsalStatus | None:
    """Return the status of a rehearsal that cannot get all its copies, or None if it still can."""
    group = observed.group
    if group is None:
        return RehearsalStatus(phase=FAILED, message="its snapshots were deleted")
    for volume in filter(snapshot_groups.has_dropped_out, group.status.volumes):
        is_too_large = volume.state == snapshot_groups.LEFT_OUT
        return RehearsalStatus(
            phase=FAILED, message=volume.message, claim_name=volume.claim_name, is_too_large=is_too_large
        )
    if group.status.phase == snapshots.FAILED:
        return RehearsalStatus(phase=FAILED, message=group.status.message)
    for each in observed.restores:
        if each.status.phase == snapshots.FAILED:
            return RehearsalStatus(phase=FAILED, message=each.status.message, claim_name=each.spec.claim_name)
    return None


def _restore(namespace: str, claim: str, snapshot: str) -> ClaimRestore:
    restore = ClaimRestore()
    restore.metadata.namespace, restore.metadata.name = namespace, claim
    restore.spec.snapshot_name, restore.spec.claim_name = snapshot, claim
    restore.spec.create_only = True
    return restore


def _report(update: StackUpdate, status: RehearsalStatus) -> Operation:
    changed = copy.deepcopy(update)
    changed.status.rehearsal.CopyFrom(status)
    changed.status.rehearsal.id = update.spec.rehearsal.id
    return operations.update_status(changed)


def _failure(update: StackUpdate, message: str) -> Decision:
    return Decision((_report(update, RehearsalStatus(phase=FAILED, message=message)),))


def _expiry(update: StackUpdate) -> Operation:
    """Return the operation that takes back the request for a rehearsal. An earlier refusal stays."""
    if not update.spec.HasField("refusal"):
        return operations.delete_unchanged(update)
    changed = copy.deepcopy(update)
    changed.spec.ClearField("rehearsal")
    return operations.update(changed)


def _deletions(*objects: ApiObject | None) -> tuple[Operation, ...]:
    return tuple(operations.delete(each) for each in objects if each is not None and not _is_deleted(each))


def _is_deleted(obj: ApiObject) -> bool:
    return obj.metadata.HasField("deletion_timestamp")


def _group_key(namespace: str) -> tuple[str, str]:
    return rehearsals.original_of(namespace), rehearsals.group_name(namespace)


def _asked_for(update: StackUpdate) -> Iterable[str]:
    """Return the namespace of the rehearsal that the StackUpdate asks for, if any."""
    if not update.spec.HasField("rehearsal") or _is_deleted(update):
        return ()
    return (rehearsals.namespace_name(update.metadata.namespace, update.spec.rehearsal.id),)


def _made_for(group: SnapshotGroup) -> Iterable[str]:
    """Return the namespace of the rehearsal that the group was made for, if any."""
    owner = controller_of(group)
    if owner is None or owner.kind != StackUpdate.__name__:
        return ()
    rehearsal_id = group.metadata.name.rpartition("-")[2]
    return _if_rehearsal(rehearsals.namespace_name(group.metadata.namespace, rehearsal_id))


def _if_rehearsal(namespace: str) -> Iterable[str]:
    return (namespace,) if rehearsals.is_rehearsal(namespace) else ()


def _namespace_of(obj: ApiObject) -> Iterable[str]:
    return _if_rehearsal(obj.metadata.name if isinstance(obj, Namespace) else obj.metadata.namespace)


class RehearsalController(Controller[str]):
    """The controller of rehearsals. Its keys are the names of their namespaces."""

    name: ClassVar[str] = "rehearsal"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._updates = Index(cluster.cache.of(StackUpdate), _asked_for)
        self._groups = Index(cluster.cache.of(SnapshotGroup), _made_for)
        self._restores = Index(cluster.cache.of(ClaimRestore), _namespace_of)
        #: For each rehearsal: its count of renewals, and when this process first saw that count.
        self._renewed: dict[str, tuple[int, float]] = {}

    def watches(self) -> Sequence[Watch[str]]:
        cluster = self._cluster
        return (
            Watch(cluster.cache.of(StackUpdate), keys_of_old_and_new(_asked_for)),
            Watch(cluster.cache.of(SnapshotGroup), keys_of_old_and_new(_made_for)),
            Watch(cluster.cache.of(ClaimRestore), keys_of_old_and_new(_namespace_of)),
            Watch(cluster.namespaces, keys_of_old_and_new(_namespace_of)),
            Watch(cluster.nodes, lambda _old, _new: list(self._renewed)),
        )

    async def decide(self, key: str) -> Decision:
        cluster = self._cluster
        update = min(self._updates.get(key), key=lambda each: each.metadata.name, default=None)
        observed = ObservedRehearsal(
            key,
            update,
            original=cluster.namespaces.get("", rehearsals.original_of(key)),
            namespace=cluster.namespaces.get("", key),
            group=next(iter(self._groups.get(key)), None),
            restores=list(self._restores.get(key)),
            pods=list(cluster.pods_by_namespace.get(key)),
            nodes=list(cluster.nodes.items()),
            silence=self._silence(key, update),
        )
        return decide(observed)

    def _silence(self, key: str, update: StackUpdate | None) -> float:
        """Return for how long the rehearsal has not been renewed. Only this process's clock is used."""
        if update is None:
            self._renewed.pop(key, None)
            return 0.0
        now, renewals = self._clock.monotonic(), update.spec.rehearsal.renewals
        if key not in self._renewed or self._renewed[key][0] != renewals:
            self._renewed[key] = renewals, now
        return now - self._renewed[key][1]
