"""Claims, volumes and pods that use them, and the controllers of storage at work on any state."""

from __future__ import annotations

from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.objects import from_any
from h9s.api.volumes import snapshots, storage
from h9s.client import operations
from h9s.controllers.decision import Decision
from h9s.controllers.volumes import claims, ephemeral, local_path, volumes
from h9s.controllers.volumes.classes import local_path_class
from h9s.controllers.volumes.snapshots import Surroundings
from h9s.errors import AlreadyExistsError, ConflictError, NotFoundError
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.builders.volumes import Claim, Volume, make_claim
from tests.unit.controllers.world import ModelCluster


def pod_using(name: str, *claim_names: str, node: str = "") -> core_pb2.Pod:
    """Return a pod that uses these claims."""
    return pod(name, node=node, containers=(), claims=claim_names)


def storage_node(name: str) -> core_pb2.Node:
    """Return a ready node that provides local volumes."""
    return node(
        name,
        ready="True",
        labels={storage.HOSTNAME_LABEL: name},
        annotations={storage.LOCAL_PATH_DIRECTORY: "/data/local-path"},
    )


class StorageWorld(ModelCluster):
    """`at`: the revision that a decision sees; -1 is now."""

    def __init__(self) -> None:
        super().__init__()
        self.put(local_path_class(), storage_node("n1"), storage_node("n2"))

    def decide_claim(self, claim: Claim, *, at: int = -1) -> Decision:
        classes = {each.metadata.name: each for each in self.all(volumes_pb2.StorageClass, at=at)}
        return claims.decide(
            claims.ClaimState(
                claim=claim,
                volumes={each.metadata.name: each for each in self.all(Volume, at=at)},
                nodes={each.metadata.name: each for each in self.all(core_pb2.Node, at=at)},
                storage_class=classes.get(storage.class_of(claim) or ""),
                default_class=storage.default_class(classes.values()),
                in_use=bool(self.users(claim.metadata.name, at=at)),
                now=Timestamp(seconds=self.now),
            )
        )

    def decide_volume(self, volume: Volume, *, at: int = -1) -> Decision:
        ref = volume.spec.claim_ref
        hostname = volume.metadata.labels.get(storage.HOSTNAME_LABEL)
        return volumes.decide(
            volumes.VolumeState(
                volume=volume,
                claim=self.get(Claim, ref.name, ref.namespace, at=at) if ref.name else None,
                has_node=hostname in {each.metadata.name for each in self.all(core_pb2.Node, at=at)},
                now=Timestamp(seconds=self.now),
            )
        )

    def decide_pod(self, pod: core_pb2.Pod, *, at: int = -1) -> Decision:
        return ephemeral.decide(pod, {each.metadata.name: each for each in self.all(Claim, at=at)})

    def users(self, claim_name: str, *, at: int = -1) -> list[core_pb2.Pod]:
        return [
            pod
            for pod in self.all(core_pb2.Pod, at=at)
            if pod.spec.node_name and claim_name in storage.claim_names(pod)
        ]

    def decisions(self, *, at: int = -1) -> list[Decision]:
        """What everybody would do, as things were then."""
        return [
            *(self.decide_claim(claim, at=at) for claim in self.all(Claim, at=at)),
            *(self.decide_volume(volume, at=at) for volume in self.all(Volume, at=at)),
            *(self.decide_pod(pod, at=at) for pod in self.all(core_pb2.Pod, at=at)),
        ]

    def carry_out(self, decision: Decision) -> bool:
        """Whether it went through."""
        if not decision.operations:
            return True
        try:
            self.commit(decision.operations)
        except (ConflictError, NotFoundError, AlreadyExistsError):
            return False
        return True

    def settle(self, limit: int = 100) -> None:
        """Run all controllers until none has anything to do."""
        for _ in range(limit):
            before = self.revision
            for claim in self.all(Claim):
                self.carry_out(self.decide_claim(claim))
            for volume in self.all(Volume):
                self.carry_out(self.decide_volume(volume))
            for each in self.all(core_pb2.Pod):
                self.carry_out(self.decide_pod(each))
            self.release_directories()
            if self.revision == before:
                return
        raise AssertionError("it does not settle")

    def release_directories(self) -> None:
        """What howbelets do: remove the directory, then the finalizer."""
        nodes = {each.metadata.name for each in self.all(core_pb2.Node)}
        for volume in self.all(Volume):
            finalizers = list(volume.metadata.finalizers)
            if (
                volume.metadata.HasField("deletion_timestamp")
                and finalizers == [storage.LOCAL_PATH_FINALIZER]
                and volume.metadata.labels[storage.HOSTNAME_LABEL] in nodes
            ):
                self.change(
                    volume, lambda each: each.metadata.finalizers.remove(storage.LOCAL_PATH_FINALIZER)
                )

    def claim(self, name: str = "data") -> Claim:
        found = self.get(Claim, name)
        assert found is not None
        return found

    def volume(self, name: str) -> Volume:
        found = self.get(Volume, name)
        assert found is not None
        return found

    def delete(self, obj: Claim | Volume) -> None:
        """What a user asks for."""
        self.commit([operations.delete(obj)])

    def select(self, name: str, node: str) -> None:
        """What the scheduler does for the first pod of a claim."""

        def choose(claim: Claim) -> None:
            claim.metadata.annotations[storage.SELECTED_NODE] = node

        self.change(self.claim(name), choose)


def settled(*objects) -> StorageWorld:
    world = StorageWorld()
    world.put(*objects)
    world.settle()
    return world


def told(world: StorageWorld, name: str = "data") -> list[tuple[str, str]]:
    return [(note.reason, note.message) for note in world.decide_claim(world.claim(name)).event_notes]


def surroundings(*, lost: str = "", old: str = "") -> Surroundings:
    """The claim `data` with a volume on n1. `old`: a node with an earlier version."""
    nodes = {name: storage_node(name) for name in ("n1", "n2", "n3")}
    for name, each in nodes.items():
        each.status.conditions[0].status = "Unknown" if name in lost.split() else "True"
        if name != old:
            each.metadata.annotations[snapshots.NODE_SUPPORT] = "true"
    claim = make_claim("data", cls="local-path", volume_name="pvc-1")
    claim.metadata.uid, claim.status.phase = "claim-uid", "Bound"
    claim.metadata.labels["h9s.io/stack"] = "shop"
    return Surroundings(
        claim, local_path.new_volume("pvc-1", claim, local_path_class(), nodes["n1"], "/v"), nodes
    )


def written(decision: Decision) -> list[Any]:
    return [from_any(each.object) for each in decision.operations]
