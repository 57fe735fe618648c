"""Chooses the nodes and storage classes that get the data of a restore. Pure.

The invariant: data that pods use together goes to one node. Unless the user has named that node, it is one on
which those pods could run. As far as the nodes allow, what was on one node stays together and what was apart
stays apart, so that the pods' affinities hold again. A ClaimRestore of an earlier attempt keeps its node and
its class.

A *group* is the parts of a backup that pods use together, with those pods. A restore whose spec has no
`namespace` is that of the whole cluster.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.cluster_backups_pb2 import (
    BackupPart,
    BackupRestoreSpec,
    RestoreStep,
)
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.backups import backups, restore_steps
from h9s.api.backups.restore_steps import CREATE, FILL, REPLACE_DATA
from h9s.api.images.loaded_images import size_text
from h9s.api.objects import controller_of
from h9s.api.patch.undo import new_from_old
from h9s.api.volumes import host_folders, pools, replication, storage
from h9s.backups.inventory import Group, node_problem
from h9s.backups.present import Present
from h9s.backups.state import SavedState
from h9s.errors import RefusedError
from h9s.placement import filters
from h9s.placement.node import observed_node
from h9s.placement.node_affinity import matches_any
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.volume_matching import node_affinity_terms


@dataclass
class Delivery:
    """A part of a backup, and the node that gets it."""

    part: BackupPart
    node: str = ""
    #: The ClaimRestore through which the part becomes a claim's new volume. A folder has none.
    claim_restore: ClaimRestore | None = None
    #: The claim that exists under the part's name, if there is one.
    claim_uid: str = ""

    @property
    def is_host_path(self) -> bool:
        """Whether the part goes into a folder of the node that is not h9s' own."""
        return self.claim_restore is None and not self.part.source.HasField("nfs")

    @property
    def path(self) -> PurePosixPath:
        """The path of the host path or the NFS export that the part goes into."""
        source = self.part.source
        return PurePosixPath(source.nfs.path or source.host_path.path or source.local.path)

    def fills(self, claim: PersistentVolumeClaim) -> bool:
        """Return whether the claim's host folder gets files, so that its services must follow to this
        node."""
        part, folder = self.part, host_folders.folder_of(claim)
        if (
            not self.is_host_path
            or not host_folders.is_tie(claim)
            or claim.metadata.namespace != part.namespace
        ):
            return False
        # The part is either a folder within the claim's folder on the same machine, or the claim's own.
        is_inside = self.path.is_relative_to(folder) and part.node_name == host_folders.node_of(claim)
        return is_inside or part.name == claim.metadata.name


def queues_of(deliveries: Iterable[Delivery]) -> list[list[Delivery]]:
    """Return a queue of deliveries for each node and each NFS server.

    Only an empty folder is filled, so a folder comes before those inside it.
    """
    queues: dict[str, list[Delivery]] = {}
    for each in sorted(deliveries, key=lambda each: len(each.path.parts)):
        queues.setdefault(each.part.source.nfs.server or each.node, []).append(each)
    return list(queues.values())


def require_class(spec: BackupRestoreSpec, present: Present) -> None:
    """Raise RefusedError if the restore asks for a storage class whose volumes h9s cannot fill."""
    if spec.storage_class_name and not present.built_in_provisioner(spec.storage_class_name):
        raise RefusedError(f"there is no class {spec.storage_class_name!r} of local or replicated volumes")


class Placement:
    """The choice of nodes and classes for the deliveries of one restore, which it changes in place.

    `deliveries` has them by the namespaces and names of their parts.
    """

    def __init__(
        self,
        spec: BackupRestoreSpec,
        state: SavedState,
        present: Present,
        deliveries: Mapping[tuple[str, str], Delivery],
    ) -> None:
        self._spec, self._state, self._present = spec, state, present
        self._deliveries = deliveries
        #: The node of each claim's present volume, by the saved claim's namespace and name.
        self._places = present.nodes_of_claims(spec)
        #: The node that gets the data of each node of the backup.
        self._homes: dict[str, str] = {}
        before = {node.metadata.name for node in state.of(Node)}
        gone = sorted(before - present.nodes.keys())
        new = sorted(present.nodes.keys() - before)
        #: The new node that replaces each node that is gone. They are paired only if there are equally many,
        #: so that no later attempt pairs them differently.
        self._successors = dict(zip(gone, new, strict=True)) if len(gone) == len(new) else {}
        #: A step for each delivery that has got a node.
        self.steps: list[RestoreStep] = []
        #: The parts that no node can take, and the reasons.
        self.unplaced: list[BackupPart] = []
        self.missing: list[str] = []

    def place_all(self, groups: Iterable[Group]) -> list[list[Delivery]]:
        """Place the groups, and return the deliveries of each one that has got a node."""
        nodes = self._present.nodes
        # Groups whose host paths are in use come first, and then those whose old node still exists. So these
        # nodes keep their own volumes before the other groups are spread.
        ordered = sorted(
            groups, key=lambda it: (not self._settled_on(it), it.parts[0].node_name not in nodes)
        )
        return [placed for group in ordered if (placed := self._place(group))]

    def _place(self, group: Group) -> list[Delivery]:
        """Give the deliveries of a group their node, and return them, or none if no node can take them."""
        deliveries = [self._deliveries[key] for key in _keys_of(group) if key in self._deliveries]
        if not deliveries:
            return []
        old_node = group.parts[0].node_name

        # A delivery has a node already only if an earlier attempt has created its ClaimRestore. The group
        # stays on that node, even if it is lost: the ClaimRestore then fails.
        earlier = next((each.node for each in deliveries if each.node), "")
        if earlier:
            self._homes[old_node] = earlier
            for each in deliveries:
                self._assign(each, each.node or earlier)
            return deliveries

        # Find the nodes that can take them, and choose the best.
        obstacles = self._obstacles(group, deliveries)
        possible = [name for name, why in obstacles.items() if not why]
        if not possible:
            self._note_unplaced(group, obstacles)
            return []
        node = self._best_node(possible, group, deliveries)
        self._homes[old_node] = node
        for each in deliveries:
            self._assign(each, node)
        return deliveries

    def _obstacles(self, group: Group, deliveries: Sequence[Delivery]) -> dict[str, str]:
        """Return for each candidate node why it cannot take the group, or "" if it can."""
        obstacles = {
            name: self._obstacle(node, group)
            or self._rival_on(name, deliveries)
            or _pool_problem(node, deliveries)
            for name, node in self._present.nodes.items()
        }
        # A node that the user has named is the only choice. The exception is a restore of the whole cluster,
        # for a group whose host paths pods use already.
        wanted = self._spec.node_name
        if wanted and (self._spec.namespace or not self._settled_on(group)):
            return {wanted: obstacles.get(wanted, "there is no such node")}
        return self._awaited_disk(group, deliveries) or obstacles

    def _awaited_disk(self, group: Group, deliveries: Sequence[Delivery]) -> dict[str, str]:
        """Return the obstacle of a working node that has the group's volumes in a pool that it cannot use.
        Their data may only seem to be lost, so no other node takes its place unasked."""
        if self._spec.copy_to:
            return {}
        for key in _keys_of(group):
            name = self._places.get(key) or ""
            node = self._present.nodes.get(name)
            if node is None or node_problem(node, name):
                continue
            if why := _pool_problem(node, deliveries):
                return {name: f"{why}. Its data may still be there: mount the disk, or use --node"}
        return {}

    def _note_unplaced(self, group: Group, obstacles: Mapping[str, str]) -> None:
        causes = "; ".join(f"{name}: {why}" for name, why in list(obstacles.items())[:3])
        part = backups.part_name(group.parts[0])
        self.missing.append(f"no node can take {part} ({causes or 'there is none'})")
        self.unplaced += group.parts

    def _best_node(self, possible: Sequence[str], group: Group, deliveries: Sequence[Delivery]) -> str:
        """Return the best of the nodes that can take the group. The criteria in `cost` are in order of
        importance, and the comment on each says which node is preferred."""
        in_use = {*self._settled_on(group), *(self._places.get(key) for key in _keys_of(group))}
        claim_restores = [each.claim_restore for each in deliveries if each.claim_restore]
        old_node = group.parts[0].node_name
        home = self._homes.get(old_node) or self._successors.get(old_node, old_node)
        load = Counter(self._homes.values())

        def cost(name: str) -> tuple[object, ...]:
            other_classes = [
                it for it in claim_restores if self._class_on(name, it) != it.spec.storage_class_name
            ]
            other_pools = [it for it in claim_restores if self._pool_on(name, it) != it.spec.pool]
            return (
                name not in in_use,  # The node has the group's volumes or pods now.
                len(other_pools),  # It has the pools of the claims.
                len(other_classes),  # It can give the claims their classes.
                name != home,  # It is the old node, or stands for it.
                load[name],  # It has got the data of few other nodes.
                name,
            )

        return min(possible, key=cost)

    def _settled_on(self, group: Group) -> set[str]:
        """Return the nodes on which pods use the group's host paths now. A second run must not fill the
        folder of another node."""
        paths = {(part.namespace, part.source.host_path.path) for part in group.parts}
        if not any(path for _, path in paths):
            return set()
        uids = {pod.metadata.uid for pod in group.pods}
        using_pods = [pod for pod in self._present.pods if pod.metadata.uid in uids]
        if not (using_pods or self._spec.namespace):
            # The saved pods have been replaced, so their successors are found by the paths.
            using_pods = [
                pod
                for pod in self._present.pods
                for each in pod.spec.volumes
                if each.HasField("host_path") and (pod.metadata.namespace, each.host_path.path) in paths
            ]
        return {pod.spec.node_name for pod in using_pods} - {""}

    def _rival_on(self, node: str, deliveries: Sequence[Delivery]) -> str:
        """Return why the node cannot take these folders beside those that it gets already, or "" if it can.

        Two nodes may have had different files at the same path, and one node cannot have both.
        """
        folders = [each for each in deliveries if each.is_host_path]
        if not folders or self._spec.existing == backups.KEEP:
            return ""
        for other in self._deliveries.values():
            if other.node != node or not other.is_host_path:
                continue
            is_of_other_node = other.part.node_name != folders[0].part.node_name
            if is_of_other_node and any(_overlap(each.path, other.path) for each in folders):
                return f"it gets the {other.path} of {other.part.node_name}, so another node must join"
        return ""

    def _obstacle(self, node: Node, group: Group) -> str:
        """Return why the node cannot take the group, or "" if it can.

        A node that the user has named only has to work. A cordon comes last, since it is the easiest to mend.
        """
        if problem := node_problem(node, node.metadata.name):
            return problem
        if self._spec.node_name:
            return ""
        # A copy gets new volumes, so the places of the original's do not matter.
        if not self._spec.copy_to:
            for part in group.parts:
                if why := self._obstacle_for_part(node, part):
                    return why
        for pod in group.pods:
            if why := self._obstacle_for_pod(node, pod, group):
                return why
        return "it is cordoned" if node.spec.unschedulable else ""

    def _obstacle_for_part(self, node: Node, part: BackupPart) -> str:
        """Return why a part's folder cannot be on the node, or "" if it can."""
        name = node.metadata.name
        if part.type == backups.FOLDER and part.volume_name:
            tied_to = self._places.get((part.namespace, part.name))
            if tied_to in self._present.nodes and tied_to != name:
                return f"the folder is on node {tied_to}; --node chooses another"
        terms = node_affinity_terms(PersistentVolume(spec=part.source))
        if terms is not None and not matches_any(terms, name, node.metadata.labels):
            return "the volume's nodeAffinity excludes it"
        return ""

    def _obstacle_for_pod(self, node: Node, pod: Pod, group: Group) -> str:
        """Return why the replacement of a saved pod could not run on the node, or "" if it could."""
        new = new_from_old(pod, existing_owners=())
        owner = controller_of(pod)
        if owner is not None and owner.kind == "DaemonSet":
            old_node = pod.spec.node_name
            # Each pod of a DaemonSet has its own local files, so they go only to its node or that node's
            # successor.
            is_local = not all(part.source.HasField("nfs") for part in group.parts)
            if is_local and node.metadata.name != self._successors.get(old_node, old_node):
                return f"a DaemonSet's files need a node named {old_node}, or as many nodes as before"
            # The pod's own affinity names the old node.
            saved = self._state.find(DaemonSet, pod.metadata.namespace, owner.name) or DaemonSet()
            new.spec.affinity.CopyFrom(saved.spec.template.spec.affinity)
        requirements = requirements_of(new)
        for check in filters.STATIC_FILTERS:
            if reasons := list(check(requirements, observed_node(node))):
                return reasons[0].detail
        return ""

    def _assign(self, delivery: Delivery, node: str) -> None:
        """Give the delivery its node and its class, and add its step to the plan."""
        delivery.node = node
        claim_restore = delivery.claim_restore
        size = size_text(delivery.part.size_bytes)
        if claim_restore is None:
            text = f"fill {backups.part_name(delivery.part)} if it is empty: {size} on {node}"
            if delivery.is_host_path:
                text += ", where its pods have to run"
            self.steps.append(restore_steps.step(FILL, text))
            return
        spec, wanted = claim_restore.spec, claim_restore.spec.storage_class_name
        wanted_pool = spec.pool
        if not spec.node_name:
            spec.node_name, spec.storage_class_name = node, self._class_on(node, claim_restore)
            spec.pool = self._pool_on(node, claim_restore)
        namespace = claim_restore.metadata.namespace
        text = f"claim {namespace}/{spec.claim_name}: {size} on {node}, class {spec.storage_class_name}"
        if wanted != spec.storage_class_name:
            text += f", because {node} cannot give it class {wanted!r}"
        if wanted_pool:
            text += (
                f", pool {spec.pool}" if spec.pool else f", default pool, as {node} has no pool {wanted_pool}"
            )
        if spec.create_only:
            self.steps.append(restore_steps.step(CREATE, f"create {text}"))
            return
        self.steps.append(
            RestoreStep(
                type=REPLACE_DATA,
                # A coordinator of 0.4.0 that takes the restore over looks for these words.
                text=f"replace the data of {text}",
                kind="PersistentVolumeClaim",
                namespace=namespace,
                name=spec.claim_name,
                uid=delivery.claim_uid,
            )
        )

    def _pool_on(self, node: str, claim_restore: ClaimRestore) -> str:
        """Return the pool of a claim's new volume on this node: the one that is asked for, or else the
        default pool."""
        wanted = claim_restore.spec.pool
        return wanted if wanted in pools.of_node(self._present.nodes.get(node, Node())) else ""

    def _class_on(self, node: str, claim_restore: ClaimRestore) -> str:
        """Return the class of a claim's new volume on this node: the one that is asked for, or else the
        default, or else the local one."""
        default = storage.default_class(self._present.classes.values()) or StorageClass()
        offer = replication.offer_of(self._present.nodes.get(node, Node()))
        saved = claim_restore.status.backup
        # This is a reason if the node or the claim cannot have a replicated volume.
        lacks_drbd = offer.refusal or replication.refusal(saved.claim, size_bytes=saved.needed_bytes)
        for name in (claim_restore.spec.storage_class_name, default.metadata.name):
            provisioner = self._present.built_in_provisioner(name)
            is_possible = provisioner and not (provisioner == replication.PROVISIONER and lacks_drbd)
            # A class that the user has named is never exchanged.
            if is_possible or self._spec.storage_class_name:
                return name
        return storage.LOCAL_PATH_CLASS


def _pool_problem(node: Node, deliveries: Sequence[Delivery]) -> str:
    """Return why the node cannot use a pool that it has, and that one of the deliveries is for, or ""."""
    own = pools.of_node(node)
    wanted = {each.claim_restore.spec.pool for each in deliveries if each.claim_restore}
    return next(filter(None, (pools.problem(own, name) for name in sorted(wanted & own.keys()))), "")


def _keys_of(group: Group) -> list[tuple[str, str]]:
    return [(part.namespace, part.name) for part in group.parts]


def _overlap(one: PurePosixPath, other: PurePosixPath) -> bool:
    """Return whether two folders are the same, or one is inside the other."""
    return one.is_relative_to(other) or other.is_relative_to(one)
