"""Binds PersistentVolumeClaims to volumes, and provisions volumes for them.

One commit binds a claim and its volume, and fails if either has changed. So no volume is bound to two claims
and no claim to two volumes, however many copies of this controller run.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.details import NO_DETAILS, Details, Fault
from h9s.api.volumes import external, host_folders, pools, replication, storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.events import EventSeverity
from h9s.client.informer import Index, Key, key_of
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.volumes import local_path, new_replicated_volumes
from h9s.controllers.volumes.changes import (
    BOUND,
    LOST,
    PENDING,
    bound_claim,
    bound_volume,
    operations_to,
    with_claim_phase,
    with_finalizer,
    without_finalizer,
)
from h9s.placement import volume_matching
from h9s.placement.volume_binding import UNCLAIMED, claim_ref_of


@dataclass(frozen=True)
class ClaimState:
    """A claim and all that its binding depends on, at one revision of the store. `now` is the time for
    conditions."""

    claim: volumes_pb2.PersistentVolumeClaim
    #: Unbound volumes, volumes reserved for a claim of this name, and the volume that the claim names.
    volumes: Mapping[str, volumes_pb2.PersistentVolume]
    nodes: Mapping[str, core_pb2.Node]
    #: The class that the claim names, if it exists.
    storage_class: volumes_pb2.StorageClass | None
    default_class: volumes_pb2.StorageClass | None
    #: Whether a pod that has a node uses the claim.
    in_use: bool
    now: Timestamp


def decide(observed: ClaimState) -> Decision:
    """Return one commit for the claim, or an event with the reason why it is pending."""
    claim = observed.claim
    if claim.metadata.HasField("deletion_timestamp"):
        if observed.in_use:
            return NOTHING_TO_DO
        return Decision(operations_to(claim, without_finalizer(claim, storage.CLAIM_PROTECTION)))
    if claim.spec.volume_name:
        return _bind_named_volume(observed)
    if storage.class_of(claim) is None and observed.default_class is not None:
        return Decision((operations.update(storage.with_class(claim, observed.default_class)),))
    return _find_or_provision(observed)


def _bind_named_volume(observed: ClaimState) -> Decision:
    """Bind a claim to the volume that it names, unless that volume belongs to another claim."""
    claim = observed.claim
    name, once_bound = claim.spec.volume_name, storage.BIND_COMPLETED in claim.metadata.annotations
    volume = observed.volumes.get(name)
    if volume is None:
        if once_bound:
            return _unbound(
                claim, LOST, "Warning", "ClaimLost", f"volume {name!r} not found: the claim has lost its data"
            )
        return _unbound(claim, PENDING, "Warning", "FailedBinding", f"volume {name!r} not found")
    if volume.spec.HasField("claim_ref") and not storage.refers_to(volume, claim):
        message = f"volume {name!r} is bound to a different claim"
        if once_bound:
            return _unbound(claim, LOST, "Warning", "ClaimMisbound", message)
        return _unbound(claim, PENDING, "Warning", "FailedBinding", message)
    if not once_bound and not volume_matching.satisfies(volume, claim):
        message = f"volume {name!r} does not have the requested size, access modes or volume mode"
        return _unbound(claim, PENDING, "Warning", "VolumeMismatch", message)
    return _bind(observed, volume)


def _find_or_provision(observed: ClaimState) -> Decision:
    """Bind an existing volume to a claim that has none yet, or provision one."""
    claim, storage_class = observed.claim, observed.storage_class
    choices = volume_matching.volumes_for_claim(observed.volumes.values(), claim)
    if choices and volume_matching.is_reserved_for(choices[0], claim):
        return _bind(observed, choices[0])
    # The claim stands for a host folder. `HostFolderController` creates its volume.
    if folder := host_folders.folder_of(claim):
        message = f"waiting for a pod that mounts {folder}"
        return _unbound(claim, PENDING, "Normal", "WaitForFirstConsumer", message)
    name = storage.class_of(claim)
    if storage_class is not None and storage.waits_for_first_consumer(storage_class):
        # A claim that can never get a replicated volume does not wait for a pod: `_provision` reports why at
        # once.
        is_refused = storage_class.provisioner == replication.PROVISIONER and replication.refusal(claim)
        if is_refused or storage.SELECTED_NODE in claim.metadata.annotations:
            return _provision(observed, storage_class)
        if unknown := _unknown_pool(observed, storage_class):
            return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", unknown)
        message = "waiting for first consumer to be created before binding"
        return _unbound(claim, PENDING, "Normal", "WaitForFirstConsumer", message)
    if choices:
        return _bind(observed, choices[0])
    if storage_class is not None:
        return _provision(observed, storage_class)
    if name:
        message = f'storageclass.storage.k8s.io "{name}" not found'
        details = Details(Fault.NOT_FOUND, "StorageClass", name)
        return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", message, details)
    message = "no persistent volumes available for this claim and no storage class is set"
    return _unbound(claim, PENDING, "Normal", "FailedBinding", message)


def _bind(observed: ClaimState, volume: volumes_pb2.PersistentVolume) -> Decision:
    claim = observed.claim
    wanted = with_finalizer(bound_claim(claim, volume), storage.CLAIM_PROTECTION)
    changes = operations_to(volume, bound_volume(volume, claim, observed.now))
    # The volume needs no write, but the binding must still fail if it has changed.
    if not changes and claim.status.phase != BOUND:
        changes = (operations.unchanged(volume),)
    return Decision((*changes, *operations_to(claim, wanted)))


def _provision(observed: ClaimState, storage_class: volumes_pb2.StorageClass) -> Decision:
    claim = observed.claim
    if external.is_external(storage_class.provisioner):
        return _ask_provisioner(claim, storage_class.provisioner)
    if not external.is_built_in(storage_class.provisioner):
        message = f"no free volume matches the claim, and {storage_class.provisioner!r} creates none"
        return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", message)
    is_replicated = storage_class.provisioner == replication.PROVISIONER
    if problem := storage.data_source_problem(claim.spec):
        # Validation refuses such a data source, but the claim or its template may be older than that rule.
        return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", problem)
    if unknown := _unknown_pool(observed, storage_class):
        return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", unknown)
    provision = new_replicated_volumes.provision if is_replicated else local_path.provision
    provisioned = provision(claim, storage_class, observed.nodes)
    if isinstance(provisioned, local_path.ProvisioningError):
        if provisioned.elsewhere and storage.SELECTED_NODE in claim.metadata.annotations:
            # Another node may take the volume. Without the annotation, the scheduler chooses again.
            changed = copy.deepcopy(claim)
            del changed.metadata.annotations[storage.SELECTED_NODE]
            note = EventNote(claim, "Warning", "ProvisioningFailed", provisioned.message)
            return Decision((operations.update(changed),), (note,))
        return _unbound(claim, PENDING, "Warning", "ProvisioningFailed", provisioned.message)
    volume, node = provisioned
    wanted = with_finalizer(bound_claim(claim, volume), storage.CLAIM_PROTECTION)
    message = f"Successfully provisioned volume {volume.metadata.name} on node {node.metadata.name}"
    notes = [EventNote(claim, "Normal", "ProvisioningSucceeded", message)]
    if set(storage_class.parameters) - {pools.PARAMETER}:
        # Validation refuses others, but the class may be older than that rule. This is only a warning,
        # because after a failover pods must not wait until somebody replaces the class.
        ignored = f"the parameters of class {storage_class.metadata.name!r} have no effect on the new volume"
        notes.append(EventNote(claim, "Warning", "ParametersIgnored", ignored))
    record = new_replicated_volumes.new_record(volume.metadata.name, claim, storage_class, node.metadata.name)
    return Decision(
        (
            operations.check(node, uid=node.metadata.uid),
            *([operations.create(record)] if is_replicated else []),
            operations.create(volume),
            operations.update_status(bound_volume(volume, claim, observed.now)),
            *operations_to(claim, wanted),
        ),
        tuple(notes),
    )


def _ask_provisioner(claim: volumes_pb2.PersistentVolumeClaim, provisioner: str) -> Decision:
    """Return the decision that hands the claim to an external provisioner."""
    wanted = with_claim_phase(external.with_provisioner(claim, provisioner), PENDING)
    message = (
        "waiting for a volume to be created either by the external provisioner "
        f"{provisioner!r} or manually by the system administrator"
    )
    return Decision(
        operations_to(claim, with_finalizer(wanted, storage.CLAIM_PROTECTION)),
        (EventNote(claim, "Normal", "ExternalProvisioning", message),),
    )


def _unknown_pool(observed: ClaimState, storage_class: volumes_pb2.StorageClass) -> str:
    """Return a sentence if the claim's volume is to be in a pool that no node has, and otherwise ""."""
    if not external.is_built_in(storage_class.provisioner):
        return ""
    return pools.unknown(observed.nodes.values(), pools.for_claim(observed.claim, storage_class))


def _unbound(
    claim: volumes_pb2.PersistentVolumeClaim,
    phase: str,
    severity: EventSeverity,
    reason: str,
    message: str,
    details: Details = NO_DETAILS,
) -> Decision:
    """Return the decision that leaves the claim without a usable volume, in this phase, with an event that
    says why."""
    wanted = with_finalizer(with_claim_phase(claim, phase), storage.CLAIM_PROTECTION)
    return Decision(
        operations_to(claim, wanted), (EventNote(claim, severity, reason, message, details=details),)
    )


class ClaimController(Controller[Key]):
    """Binds claims to volumes, and provisions volumes for them. Its keys are those of claims."""

    name: ClassVar[str] = "persistentvolumeclaim"
    events_on = volumes_pb2.PersistentVolumeClaim

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pods_by_claim = Index(cluster.pods, _claims_of_placed)
        self._volumes = Index(cluster.volumes, lambda volume: (claim_ref_of(volume),))
        #: By `spec.volumeName`; "" for claims without a volume.
        self._by_volume = Index(cluster.claims, lambda claim: (claim.spec.volume_name,))
        #: The uid and last event message of each pending claim: the same message is not recorded again.
        self._reported: dict[Key, tuple[str, str]] = {}

    def watches(self) -> Sequence[Watch[Key]]:
        """Watch the claims, the pods that use them, and the volumes, classes and nodes that pending claims
        may be waiting for."""
        return (
            watch_own(self._cluster.claims),
            Watch(self._cluster.volumes, self._keys_of_volume),
            Watch(self._cluster.storage_classes, lambda _old, _new: self._waiting()),
            Watch(self._cluster.nodes, self._keys_of_node),
            Watch(self._cluster.pods, _keys_of_deleted_user),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        claim = cluster.claims.get(*key)
        if claim is None:
            self._reported.pop(key, None)
            return NOTHING_TO_DO
        decision = decide(
            ClaimState(
                claim=claim,
                volumes={volume.metadata.name: volume for volume in self._volumes_for(claim)},
                nodes={node.metadata.name: node for node in cluster.nodes.items()},
                storage_class=cluster.storage_classes.get("", storage.class_of(claim) or ""),
                default_class=storage.default_class(cluster.storage_classes.items()),
                in_use=key in self._pods_by_claim,
                now=now_timestamp(self._clock),
            )
        )
        return Decision(
            decision.operations, self._unreported(key, claim, decision.event_notes), decision.requeue_after
        )

    def _volumes_for(self, claim: volumes_pb2.PersistentVolumeClaim) -> list[volumes_pb2.PersistentVolume]:
        own = self._cluster.volumes.get("", claim.spec.volume_name)
        found = [*self._volumes.get(key_of(claim)), *self._volumes.get(UNCLAIMED)]
        return found if own is None else [*found, own]

    def _unreported(
        self, key: Key, claim: volumes_pb2.PersistentVolumeClaim, event_notes: tuple[EventNote, ...]
    ) -> tuple[EventNote, ...]:
        """Return the notes that differ from the claim's last event, and remember the last of them in
        `_reported`."""
        fresh = []
        for note in event_notes:
            report = (claim.metadata.uid, note.message)
            if self._reported.get(key) != report:
                self._reported[key] = report
                fresh.append(note)
        return tuple(fresh)

    def _waiting(self) -> Iterable[Key]:
        """Return the claims that name no volume yet."""
        return [key_of(claim) for claim in self._by_volume.get("")]

    def _keys_of_volume(
        self, old: volumes_pb2.PersistentVolume | None, new: volumes_pb2.PersistentVolume | None
    ) -> Iterable[Key]:
        """Return the claims that name the volume, and those that it is or was reserved for. Also all pending
        claims, if the volume is unbound."""
        known = [each for each in (old, new) if each is not None]
        keys = [key_of(claim) for claim in self._by_volume.get(known[0].metadata.name)]
        keys += [
            (each.spec.claim_ref.namespace, each.spec.claim_ref.name)
            for each in known
            if each.spec.HasField("claim_ref")
        ]
        if new is None or new.spec.HasField("claim_ref"):
            return keys
        if old is not None and old.spec == new.spec:
            return keys
        return [*keys, *self._waiting()]

    def _keys_of_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        """Return all pending claims, when a node is created or deleted, or a change may affect provisioning
        there."""
        return () if old is not None and new is not None and _same_for_volumes(old, new) else self._waiting()


def _same_for_volumes(old: core_pb2.Node, new: core_pb2.Node) -> bool:
    return (
        local_path.can_provision(old) == local_path.can_provision(new)
        and old.metadata.labels == new.metadata.labels
        and replication.offer_of(old) == replication.offer_of(new)
        and pools.of_node(old) == pools.of_node(new)
    )


def _claims_of_placed(pod: core_pb2.Pod) -> Iterable[Key]:
    """Return the claims that a pod may be using. A pod without a node does not use its claims yet. A pod that
    only waits for finalizers does not use them any more, and may itself wait for the deletion of a claim."""
    if not pod.spec.node_name or not pod.spec.volumes or pods.is_deleted_for_good(pod):
        return ()
    return [(pod.metadata.namespace, name) for name in storage.claim_names(pod)]


def _keys_of_deleted_user(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
    """Return the claims of a pod that has stopped using them, so that deleted ones can lose their
    finalizer."""
    return () if old is None or (new is not None and _claims_of_placed(new)) else _claims_of_placed(old)
