"""The plugin for volumes: a pod goes where its volumes are, or where they can be provisioned.

A claim whose class waits for the first consumer is bound together with the pod: it gets a free volume that
the node can use, or one is provisioned on that node. An external provisioner may refuse the node, so a
pod is bound only after its volume exists.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeAlias, TypeVar

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.objects import controller_of
from h9s.api.volumes import external, pools, replication, storage
from h9s.placement import volume_matching
from h9s.placement.filters import Reason
from h9s.placement.node import ObservedNode
from h9s.placement.node_affinity import matches_any

#: The key by which the caller knows a pod.
K = TypeVar("K")
#: (namespace, name).
ClaimKey: TypeAlias = tuple[str, str]
Claim: TypeAlias = volumes_pb2.PersistentVolumeClaim
Volume: TypeAlias = volumes_pb2.PersistentVolume

#: The key of volumes without a claimRef.
UNCLAIMED: ClaimKey = ("", "")
#: The cost of a node that is not the primary of one of the pod's replicated volumes. It outweighs the nodes'
#: load.
_SWITCHOVER_COST = 1.5


class PodClaims(NamedTuple):
    """The claims of a pod. Those in `ephemeral` must have been created for the pod with this uid."""

    pod_uid: str
    claims: tuple[ClaimKey, ...]
    ephemeral: tuple[ClaimKey, ...] = ()


class ClaimBinding(NamedTuple):
    """The scheduler's decision for a claim: to reserve `volume` for it, or to `provision` one on the pod's
    node. Neither is set for a claim that is bound already."""

    claim: Claim
    volume: Volume | None = None
    provision: bool = False
    #: The provisioner that the pod has to wait for, if it is an external one.
    external_provisioner: str = ""


@dataclass(frozen=True)
class StorageObjects:
    """All claims, volumes and classes. `volumes_by_claim` has the same volumes by `claim_ref_of`."""

    claims: Mapping[ClaimKey, Claim]
    volumes: Mapping[str, Volume]
    classes: Mapping[str, volumes_pb2.StorageClass]
    volumes_by_claim: Mapping[ClaimKey, Mapping[str, Volume]]

    def volumes_for(self, claim: Claim) -> list[Volume]:
        """Return the volumes that the claim can be bound to, the best first."""
        key = (claim.metadata.namespace, claim.metadata.name)
        found = (
            *self.volumes_by_claim.get(key, {}).values(),
            *self.volumes_by_claim.get(UNCLAIMED, {}).values(),
        )
        return volume_matching.volumes_for_claim(found, claim)


def claim_ref_of(volume: Volume) -> ClaimKey:
    """Return the claim in the volume's claimRef, or `UNCLAIMED`."""
    if not volume.spec.HasField("claim_ref"):
        return UNCLAIMED
    return volume.spec.claim_ref.namespace, volume.spec.claim_ref.name


def claims_of_pod(pod: core_pb2.Pod) -> PodClaims | None:
    """Return the claims that the pod's volumes refer to; None if there are none."""
    if not (names := dict.fromkeys(storage.claim_names(pod))):
        return None
    namespace = pod.metadata.namespace
    claims = tuple((namespace, name) for name in names)
    ephemeral = tuple(
        (namespace, storage.ephemeral_claim_name(pod, volume))
        for volume in pod.spec.volumes
        if volume.HasField("ephemeral")
    )
    return PodClaims(pod.metadata.uid, claims, ephemeral)


class VolumeBinding(Generic[K]):
    """The plugin for volumes during one round. A volume that is reserved for one pod's claim is not given to
    another."""

    def __init__(
        self,
        objects: StorageObjects,
        pod_claims: Mapping[K, PodClaims],
        *,
        assumed: Iterable[tuple[str, ClaimBinding]] = (),
        nodes_using: Callable[[ClaimKey], Iterable[str]] = lambda _: (),
        nodes_keeping: Callable[[ClaimKey], Iterable[str]] = lambda _: (),
    ) -> None:
        """Begin a round.

        `pod_claims` has the claims of the pending pods that have any. `assumed` are the node names and
        bindings that are being written, and are not in `objects` yet. `nodes_using` returns the nodes of the
        pods that use a claim, and `nodes_keeping` those of them that a replicated volume cannot leave.
        """
        self._objects = objects
        self._pod_claims = pod_claims
        self._nodes_using = nodes_using
        self._nodes_keeping = nodes_keeping
        #: Volumes reserved here, and nodes on which a claim's volume will be provisioned.
        self._reserved_volumes: dict[str, ClaimKey] = {}
        self._provisioning_nodes: dict[ClaimKey, str] = {}
        #: For each claim of a pod that was placed in this round: that pod's node.
        self._used_claims: dict[ClaimKey, tuple[str]] = {}
        self._claim_bindings: dict[K, tuple[ClaimBinding, ...]] = {}
        for node_name, binding in assumed:
            self._assume(node_name, binding)

    def claim_bindings(self, pod: K) -> tuple[ClaimBinding, ...]:
        """Return what was decided for the claims of a pod that has been reserved."""
        return self._claim_bindings.get(pod, ())

    def pre_filter(self, pod: K) -> _VolumeBindingState | None:
        """Return the plugin's state for a pod, or None if the pod has no claims."""
        pod_claims = self._pod_claims.get(pod)
        if pod_claims is None:
            return None
        claims: list[_ClaimState] = []
        for key in pod_claims.claims:
            claim = self._claim_state(key, pod_claims)
            if isinstance(claim, str):
                return _VolumeBindingState(rejection=claim)
            claims.append(claim)
        # The smallest first, so that it does not take a volume that is the only one large enough for another.
        return _VolumeBindingState(
            claims=sorted(claims, key=lambda each: volume_matching.requested_bytes(each.claim))
        )

    def lacks_selected_node(self, pod: K) -> bool:
        """Return whether one of the pod's claims needs an external provisioner, and names no node for it."""
        state = self.pre_filter(pod)
        return state is not None and state.lacks_selected_node

    def reserve(self, pod: K, node: ObservedNode) -> None:
        """Reserve the volumes for a pod that gets this node."""
        state = self.pre_filter(pod)
        if state is None:
            return
        bindings, reasons = state.bind(node)
        assert not reasons
        self._claim_bindings[pod] = bindings
        self._used_claims.update(dict.fromkeys(self._pod_claims[pod].claims, (node.name,)))
        for binding in bindings:
            self._assume(node.name, binding)

    def _assume(self, node_name: str, binding: ClaimBinding) -> None:
        key = (binding.claim.metadata.namespace, binding.claim.metadata.name)
        if binding.volume is not None:
            self._reserved_volumes[binding.volume.metadata.name] = key
        elif binding.provision:
            self._provisioning_nodes[key] = node_name

    def _claim_state(self, key: ClaimKey, pod_claims: PodClaims) -> _ClaimState | str:
        """Return the claim with what it can be bound to, or why no node will do."""
        name = key[1]
        claim = self._objects.claims.get(key)
        if claim is None:
            return f'persistentvolumeclaim "{name}" not found'
        if claim.metadata.HasField("deletion_timestamp"):
            return f'persistentvolumeclaim "{name}" is being deleted'
        if key in pod_claims.ephemeral and not _is_owned_by(claim, pod_claims.pod_uid):
            return f'persistentvolumeclaim "{name}" was not created for the pod'
        placed_on = self._used_claims.get(key, ())
        if storage.ONE_POD_ONLY in claim.spec.access_modes and (placed_on or any(self._nodes_using(key))):
            return f'persistentvolumeclaim "{name}" is for one pod only (ReadWriteOncePod), and in use'
        if claim.spec.volume_name:
            return self._bound_claim(claim, frozenset({*placed_on, *self._nodes_keeping(key)}))
        if storage.class_of(claim) is None:
            # The controller is about to set the default class: no need to wait for that.
            default = storage.default_class(self._objects.classes.values())
            claim = storage.with_class(claim, default) if default is not None else claim
        candidates = self._objects.volumes_for(claim)
        # A volume may name this very claim already, although the claim does not name the volume yet.
        if candidates and candidates[0].spec.claim_ref.uid == claim.metadata.uid:
            return _ClaimState(claim, bound_volume=candidates[0])
        storage_class = self._objects.classes.get(storage.class_of(claim) or "")
        if storage_class is None or not storage.waits_for_first_consumer(storage_class):
            return f'persistentvolumeclaim "{name}" is not bound yet'
        if storage_class.provisioner == replication.PROVISIONER and (why := replication.refusal(claim)):
            return f'persistentvolumeclaim "{name}": {why}'
        free = [each for each in candidates if self._reserved_volumes.get(each.metadata.name, key) == key]
        selected = self._provisioning_nodes.get(key) or claim.metadata.annotations.get(storage.SELECTED_NODE)
        return _ClaimState(claim, candidates=free, storage_class=storage_class, selected_node=selected or "")

    def _bound_claim(self, claim: Claim, used_on: frozenset[str]) -> _ClaimState | str:
        volume = self._objects.volumes.get(claim.spec.volume_name)
        if volume is None:
            return f'persistentvolumeclaim "{claim.metadata.name}" is bound to a volume that does not exist'
        if not storage.refers_to(volume, claim):
            return f'persistentvolumeclaim "{claim.metadata.name}" is not bound yet'
        return _ClaimState(claim, bound_volume=volume, used_on=used_on)


@dataclass(frozen=True)
class _ClaimState:
    """A claim with its volume, or with the volumes that it can be bound to and the class to provision one."""

    claim: Claim
    bound_volume: Volume | None = None
    candidates: Sequence[Volume] = ()
    storage_class: volumes_pb2.StorageClass | None = None
    #: Where a volume is being provisioned.
    selected_node: str = ""
    #: The nodes on which other pods of the claim keep its volume, if that is replicated.
    used_on: frozenset[str] = frozenset()

    @property
    def external_provisioner(self) -> str:
        """The provisioner that would create the claim's volume, if it is an external one."""
        name = self.storage_class.provisioner if self.storage_class is not None else ""
        return name if external.is_external(name) else ""

    @property
    def pool(self) -> str:
        """The pool of the claim's volume, or of the one that a built-in provisioner would create for it."""
        if self.bound_volume is not None:
            return pools.of_volume(self.bound_volume)
        found = self.storage_class
        if found is None or not external.is_built_in(found.provisioner):
            return ""
        return pools.for_claim(self.claim, found)

    @property
    def needs_copy(self) -> bool:
        """Whether the claim would get a new replicated volume whose node is not chosen yet. The pod's node
        must then have room for a copy."""
        found = self.storage_class
        return found is not None and found.provisioner == replication.PROVISIONER and not self.selected_node


class _VolumeBindingState:
    """The `CycleState` of a pod's claims."""

    def __init__(self, *, rejection: str = "", claims: Sequence[_ClaimState] = ()) -> None:
        self.rejection = rejection
        # None says that the answers do not follow from pod counts; see `CycleState.counts`.
        self.counts = None
        self._claims = claims
        self.lacks_selected_node = any(it.external_provisioner and not it.selected_node for it in claims)

    def allows(self, node: ObservedNode) -> bool:
        return not self.reasons(node)

    def reasons(self, node: ObservedNode) -> Sequence[Reason]:
        return self.bind(node)[1]

    def score(self, nodes: Sequence[ObservedNode]) -> Sequence[float]:
        """Return an extra cost for each node; lower is better. A node costs more if one of the pod's
        replicated volumes has its primary on another node."""
        volumes = filter(
            replication.is_replicated, filter(None, (each.bound_volume for each in self._claims))
        )
        primaries = [each.metadata.labels.get(storage.HOSTNAME_LABEL) for each in volumes]
        return [_SWITCHOVER_COST if any(each != node.name for each in primaries) else 0.0 for node in nodes]

    def bind(self, node: ObservedNode) -> tuple[tuple[ClaimBinding, ...], list[Reason]]:
        """Return what the claims would be bound to on the node, and why some cannot be bound there."""
        bindings: list[ClaimBinding] = []
        reasons = []
        taken: set[str] = set()
        copy_bytes: dict[str, int] = {}
        for claim in self._claims:
            binding = _bind_claim(claim, node, taken)
            if isinstance(binding, Reason):
                reasons.append(binding)
                continue
            if binding.volume is not None:
                taken.add(binding.volume.metadata.name)
            elif why := _pool_obstacle(claim, node):
                need = f"use the pool of claim {claim.claim.metadata.name} ({why})"
                reasons.append(Reason("volumes", f"node(s) can't {need}", why, subject=need))
            elif claim.needs_copy:
                size = replication.volume_bytes(volume_matching.requested_bytes(claim.claim))
                copy_bytes[claim.pool] = copy_bytes.get(claim.pool, 0) + size
            bindings.append(binding)
        for pool, size in copy_bytes.items():
            if why := node.offer.in_pool(node.pools, pool).obstacle(size):
                need = f"take a replicated volume ({why})"
                reasons.append(Reason("volumes", f"node(s) can't {need}", why, subject=need))
        return tuple(bindings), reasons


def _pool_obstacle(state: _ClaimState, node: ObservedNode) -> str:
    """Return why the node's pool keeps the claim from being used there; "" if it does not. A full pool only
    takes no new volumes."""
    if state.bound_volume is None and not state.selected_node:
        return pools.obstacle(node.pools, state.pool)
    return pools.problem(node.pools, state.pool)


def _bind_claim(state: _ClaimState, node: ObservedNode, taken: set[str]) -> ClaimBinding | Reason:
    name = state.claim.metadata.name
    if state.bound_volume is not None and replication.is_replicated(state.bound_volume):
        return _bind_replicated(state, state.bound_volume, node)
    if state.bound_volume is not None:
        if _can_use(state.bound_volume, node):
            return ClaimBinding(state.claim)
        home = state.bound_volume.metadata.labels.get(storage.HOSTNAME_LABEL, node.name)
        place = "cannot be reached from this node" if home == node.name else f"is on {home}"
        return Reason(
            "volumes",
            "node(s) didn't match PersistentVolume's node affinity",
            f"the data of claim {name} {place}",
            subject="reach its volume",
            is_data_elsewhere=True,
        )
    if state.selected_node:
        if state.selected_node == node.name:
            return ClaimBinding(state.claim, provision=True, external_provisioner=state.external_provisioner)
        detail = f"the volume of claim {name} is being made on {state.selected_node}"
        return Reason(
            "volumes",
            "node(s) didn't match PersistentVolume's node affinity",
            detail,
            subject="reach its volume",
        )
    for volume in state.candidates:
        if volume.metadata.name not in taken and _can_use(volume, node):
            return ClaimBinding(state.claim, volume=volume)
    assert state.storage_class is not None
    if _can_provision(state.storage_class, node):
        return ClaimBinding(state.claim, provision=True, external_provisioner=state.external_provisioner)
    detail = f"no volume for claim {name} is free or can be made here"
    return Reason(
        "volumes",
        "node(s) didn't find available persistent volumes to bind",
        detail,
        subject="provide a volume for its claim",
    )


def _bind_replicated(state: _ClaimState, volume: Volume, node: ObservedNode) -> ClaimBinding | Reason:
    name = state.claim.metadata.name
    if not _can_use(volume, node):
        detail = f"no up-to-date copy of the volume of claim {name}"
        need = f"reach its volume ({detail})"
        return Reason("volumes", f"node(s) had {detail}", detail, subject=need, is_data_elsewhere=True)
    terms = volume_matching.node_affinity_terms(volume) or ()
    # A replicated volume is mounted on one node at a time. A pod on a node without a copy cannot be using it,
    # so that node does not count.
    busy = {each for each in state.used_on if matches_any(terms, each, {})}
    if busy and node.name not in busy:
        detail = f"claim {name} is in use on {min(busy)}"
        need = f"mount a replicated volume ({detail})"
        return Reason("volumes", f"node(s) can't {need}", detail, subject=need)
    return ClaimBinding(state.claim)


def _can_use(volume: Volume, node: ObservedNode) -> bool:
    terms = volume_matching.node_affinity_terms(volume)
    return terms is None or matches_any(terms, node.name, node.labels)


def _can_provision(storage_class: volumes_pb2.StorageClass, node: ObservedNode) -> bool:
    if not volume_matching.allows_node(storage_class, node.name, node.labels):
        return False
    if external.is_built_in(storage_class.provisioner):
        return node.provisions_volumes
    return external.is_external(storage_class.provisioner)


def _is_owned_by(claim: Claim, pod_uid: str) -> bool:
    owner = controller_of(claim)
    return owner is not None and owner.uid == pod_uid
