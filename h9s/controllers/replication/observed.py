"""A replicated volume and everything that its controller bases a decision on, at one revision of the
store."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api import conditions
from h9s.api.cluster.components import NODE_SHUTDOWN, READY
from h9s.api.volumes import blackouts, replication
from h9s.api.volumes.replication import CONNECTED, CURRENT


class Member(NamedTuple):
    """A volume, and the pods that use it or wait for it."""

    record: ReplicatedVolume
    pods: tuple[core_pb2.Pod, ...] = ()

    @property
    def pod_nodes(self) -> set[str]:
        """The nodes that the volume's pods are bound to."""
        return {pod.spec.node_name for pod in self.pods if pod.spec.node_name}


@dataclass(frozen=True)
class ObservedVolume:
    """A replicated volume and everything that a decision about it depends on. `pods` are the pods that use
    its claim and have not ended."""

    record: ReplicatedVolume
    nodes: Mapping[str, core_pb2.Node]
    pods: tuple[core_pb2.Pod, ...] = ()
    #: The other volumes that pods use together with it, directly or through further pods.
    siblings: tuple[Member, ...] = ()
    #: The PersistentVolume and the claim are None while a restore fills the volume.
    volume: volumes_pb2.PersistentVolume | None = None
    claim: volumes_pb2.PersistentVolumeClaim | None = None
    storage_class: volumes_pb2.StorageClass = field(default_factory=volumes_pb2.StorageClass)
    #: The ports of all other records. This is filled in only while the volume has no copies.
    taken_ports: Collection[int] = ()
    #: While a restore or move fills it: the pods of the claim that is to get it.
    future_pods: tuple[core_pb2.Pod, ...] = ()
    #: The nodes that have current copies of the volumes of `future_pods`.
    future_nodes: tuple[str, ...] = ()
    #: The nodes of the local volumes that its pods use too.
    local_nodes: frozenset[str] = frozenset()
    #: Whether a quota limits the storage of its claim's namespace.
    has_quota: bool = False
    #: The largest requests that the LimitRanges of the claim's namespace allow. This and `others` are filled
    #: in only while the volume wants to grow by itself.
    limits: tuple[str, ...] = ()
    #: The records of all other volumes. This is also filled in while the volume is being moved, or has a
    #: `survivor`.
    others: tuple[ReplicatedVolume, ...] = ()
    #: Whether the cluster's transport is WireGuard, which decides the addresses of copies.
    is_wireguard: bool = False
    #: For how long this controller has seen its `absent_copy`.
    absent_seconds: float = 0.0
    #: For how long it has seen its `survivor`.
    survivor_seconds: float = 0.0
    #: The pods on the node of the second copy. This is filled in only while that copy is current.
    neighbors: tuple[core_pb2.Pod, ...] = ()
    #: A random id, in case a copy is added.
    new_id: str = ""
    now: Timestamp = field(default_factory=Timestamp)

    @property
    def group(self) -> tuple[Member, ...]:
        """The volume and its siblings. The first one leads: the copies of the others are placed on its
        nodes."""
        return tuple(sorted((Member(self.record, self.pods), *self.siblings), key=_seniority))

    @property
    def destination(self) -> str:
        """The node that the group is to be created on, or moved to; "" if none."""
        return next(filter(None, (each.record.spec.node_name for each in self.group)), "")

    def is_ready(self, name: str) -> bool:
        """Return whether the node exists and is ready."""
        return name in self.nodes and conditions.is_true(self.nodes[name].status.conditions, READY)

    def is_silent(self, name: str) -> bool:
        """Return whether the node's howbelet does not report: the node is missing, its readiness is unknown,
        or its machine shuts down."""
        ready = conditions.get(self.nodes[name].status.conditions, READY) if name in self.nodes else None
        return ready is None or ready.status == "Unknown" or ready.reason == NODE_SHUTDOWN

    def can_serve(self, copy: VolumeCopy) -> bool:
        """Return whether pods could use this copy."""
        return copy.state == CURRENT and self.is_ready(copy.node_name) and not is_broken(copy)

    @property
    def absent_copy(self) -> VolumeCopy | None:
        """The second copy, if it is neither current nor catching up."""
        primary = self.record.status.primary
        own = replication.copy_on(self.record, primary)
        peer = replication.peer_of(self.record, primary)
        if own is None or peer is None or peer.state == CURRENT:
            return None
        return peer if peer.failure or own.report.connection not in CONNECTED else None

    @property
    def survivor(self) -> VolumeCopy | None:
        """The current copy that has returned from a blackout, while the other one's node stays silent."""
        names = [each.node_name for each in self.record.status.copies]
        ready = [name for name in names if self.is_ready(name)]
        lost = [name for name in names if self.is_silent(name)]
        return blackouts.survivor_of(self.record, lost[0], ready) if lost else None


def is_broken(copy: VolumeCopy) -> bool:
    """Return whether the copy has failed, or its node cannot create or attach it."""
    return bool(copy.failure or (copy.report.problem and not copy.report.attachment))


def _seniority(member: Member) -> tuple[int, int, str]:
    """Return the key that sorts the volumes of a group, the one with the most bound pods first. So a volume
    that was in use stays first when a pod that shares it is bound, halfway through the move."""
    metadata, bound_pods = member.record.metadata, sum(bool(pod.spec.node_name) for pod in member.pods)
    return -bound_pods, metadata.creation_timestamp.seconds, metadata.name
