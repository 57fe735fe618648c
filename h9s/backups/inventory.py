"""Decides what a backup has to take, which node takes it, and what it leaves out. Pure.

The invariant: no volume that may have an application's data is left out in silence. Each is among the
backup's parts, with a problem if it cannot be taken now, or is named with a reason among what the backup does
not cover.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.cluster_backups_pb2 import BackupPart, ClusterBackup
from h9s._pb.core_pb2 import Namespace, Node, Pod, PodSpec
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec, Volume
from h9s.api import conditions
from h9s.api.backups import backups
from h9s.api.backups.exclusions import listed_volumes, listed_words, spellings, why_excluded
from h9s.api.cluster import releases
from h9s.api.images import loaded_images
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import is_helper, is_of_companion, may_hold_data
from h9s.api.volumes import host_folders, replication, smb, storage
from h9s.api.workloads import pods
from h9s.api.workloads.tmpfs_volumes import tmpfs_volumes
from h9s.backups.state import SavedState
from h9s.placement.node_affinity import matches_any
from h9s.placement.volume_matching import node_affinity_terms

_NEVER_COVERED = (
    "images from registries, logs, and what containers write outside their volumes",
    "the history of objects, and the settings in /etc/h9s that are not the cluster's defaults",
)
#: The names of a stack's volumes, which change when a mount is added above them.
_POSITION = re.compile(r"volume-[0-9]+")
_HOOKS = (
    *(backups.BEFORE, backups.AFTER, "hook.backup.velero.io/command"),
    *(f"{backups.VELERO_BEFORE}command", f"{backups.VELERO_AFTER}command"),
)


@dataclass
class Group:
    """Parts that belong together because pods share them, and those pods."""

    parts: list[BackupPart]
    pods: list[Pod]


def node_problem(node: Node | None, name: str) -> str:
    """Return why the node cannot run a job, which is an upload or download of data; "" if it can."""
    if node is None:
        return f"there is no node {name!r}"
    if not conditions.is_true(node.status.conditions, "Ready"):
        return f"node {name!r} is not ready"
    if too_old := releases.node_problem(node):
        return f"node {name!r} {too_old}"
    return ""


def is_provisioned(volume: PersistentVolume) -> bool:
    """Return whether h9s has made the volume, and can make it again."""
    return storage.is_local_path(volume) or replication.is_replicated(volume)


def is_awaited(part: BackupPart) -> bool:
    """Return whether the part is a folder that the pods of a new cluster must wait for. An NFS export that
    the backup lacks is not: its server may have survived."""
    # `source` is empty for volumes that h9s has made, for images and for emptyDirs.
    return bool(part.source.ByteSize() and (part.snapshot or not part.source.HasField("nfs")))


def has_hooks(pod: Pod) -> bool:
    """Return whether the pod runs, and wants a command to run before or after a backup."""
    return pod.status.phase == "Running" and any(name in pod.metadata.annotations for name in _HOOKS)


def uses(pod: Pod, part: BackupPart) -> bool:
    """Return whether the pod mounts the part."""
    # A part is named after its claim, or "POD/VOLUME" if the pod mounts it without a claim.
    owner, is_of_pod, _ = part.name.partition("/")
    if pod.metadata.namespace != part.namespace:
        return False
    if not is_of_pod:
        # A pod that started before its host folder got a claim mounts the folder without naming that claim.
        can_reach_folder = part.source.HasField("host_path") and pod.spec.node_name == part.node_name
        return part.name in storage.claim_names(pod) or (
            can_reach_folder and part.name in host_folders.possible_claims(pod)
        )
    # The part is named after one pod, but others use it too if they mount the same export, or the same path
    # on the same node.
    can_reach_folder = part.source.HasField("nfs") or pod.spec.node_name == part.node_name
    is_shared = (
        bool(part.source.ByteSize()) and can_reach_folder and part.source in map(_source_of, pod.spec.volumes)
    )
    return is_shared or pod.metadata.name == owner


def would_use(workload: CronJob | DaemonSet, part: BackupPart) -> bool:
    """Return whether the workload's pods would mount the part if they ran on its node."""
    pod = Pod(spec=_pod_spec(workload))
    pod.metadata.namespace, pod.spec.node_name = workload.metadata.namespace, part.node_name
    return uses(pod, part)


def groups_of(parts: Iterable[BackupPart], all_pods: Sequence[Pod]) -> list[Group]:
    """Return the parts in groups that pods use together. Each group is on one node, and a node's images are
    one group."""
    pods_by_place: dict[tuple[str, str], list[Pod]] = {}
    for pod in filter(pods.is_active, all_pods):
        pods_by_place.setdefault((pod.spec.node_name, pod.metadata.namespace), []).append(pod)
    by_place: dict[tuple[str, str], list[Group]] = {}
    for part in parts:
        place = part.node_name, part.namespace
        group = Group([part], [pod for pod in pods_by_place.get(place, ()) if uses(pod, part)])
        others = by_place.setdefault(place, [])
        # Merge into the new group each earlier one that has a pod which also uses this part.
        for other in list(others):
            if part.type == backups.IMAGE or any(uses(pod, part) for pod in other.pods):
                others.remove(other)
                group.parts[:0] = other.parts
                group.pods += [pod for pod in other.pods if pod not in group.pods]
        others.append(group)
    return [group for groups in by_place.values() for group in groups]


class Inventory:
    """What one backup takes of a saved state. Every volume is among `parts`, or is named in `not_covered`."""

    def __init__(self, state: SavedState) -> None:
        self._state = state
        self._nodes = {node.metadata.name: node for node in state.of(Node)}
        #: The names of the nodes that can run a job.
        self._usable_nodes = [name for name, node in self._nodes.items() if not node_problem(node, name)]
        #: The parts to take. Those that cannot be taken have their problem already.
        self.parts: list[BackupPart] = []
        self.warnings: list[str] = []
        self._folder_claims = list(filter(host_folders.folder_of, state.of(PersistentVolumeClaim)))
        active = [pod for pod in state.of(Pod) if pods.is_active(pod) and not is_helper(pod)]

        # Each of these adds parts, and names what it leaves out. Claims come first, because a pod's folder
        # needs no part of its own if a claim has it.
        left_out = [*self._claims(active), *self._pod_volumes(active), *self._leftovers(), *_NEVER_COVERED]
        self.not_covered = list(dict.fromkeys(left_out))
        self._images()

        self._estimate_files()
        for part in self.parts:
            part.problem = part.problem or node_problem(self._nodes.get(part.node_name), part.node_name)
        #: The parts that can be taken, grouped by the pods that use them together.
        self.groups = groups_of((part for part in self.parts if not part.problem), active)
        self._warn_of_unused_hooks(active)

    def _estimate_files(self) -> None:
        """Give each part the number of files that it had in the last backup that took it."""
        files = {}
        # The oldest comes first, so that newer counts overwrite older ones.
        for backup in reversed(backups.newest_first(self._state.of(ClusterBackup))):
            for part in backup.status.parts:
                if part.snapshot:
                    files[part.namespace, part.name, part.volume_name] = part.files
        for part in self.parts:
            part.files = files.get((part.namespace, part.name, part.volume_name), 0)

    def _warn_of_unused_hooks(self, active: Sequence[Pod]) -> None:
        served = {pod.metadata.uid for group in self.groups for pod in group.pods}
        self.warnings += [
            f"the commands of {_title(pod)} were not run: its node takes none of its volumes"
            for pod in active
            if has_hooks(pod) and pod.metadata.uid not in served
        ]

    def _claims(self, active: Sequence[Pod]) -> Iterator[str]:
        """Add the parts of all claims, and yield those that are left out."""
        mounts: dict[tuple[str, str], list[tuple[Pod, str]]] = {}
        for pod in active:
            for each in pod.spec.volumes:
                name = each.persistent_volume_claim.claim_name
                # A stack's pod uses the claim of a host folder through its hostPath volume. If the pod also
                # lists that claim as a volume, that second entry is skipped.
                if each.HasField("host_path") and STACK_LABEL in pod.metadata.labels:
                    name = host_folders.claim_name(host_folders.plain(each.host_path.path))
                elif name in host_folders.possible_claims(pod) or is_of_companion(pod, each):
                    continue
                mounts.setdefault((pod.metadata.namespace, name), []).append((pod, each.name))
        for claim in self._state.of(PersistentVolumeClaim):
            part = BackupPart(
                type=backups.CLAIM, namespace=claim.metadata.namespace, name=claim.metadata.name
            )
            if why := self._add_claim(part, claim, mounts.get((part.namespace, part.name), [])):
                yield f"{backups.part_name(part)}: {why}"

    def _add_claim(
        self, part: BackupPart, claim: PersistentVolumeClaim, mounts: list[tuple[Pod, str]]
    ) -> str:
        """Complete the claim's part and add it, or else return why the claim is left out.

        `mounts` has the pods that use the claim, each with its name for that volume. A volume that h9s has
        made is taken unless it is excluded, and any other only if it is asked for. Here and in the methods
        below, `wish` is the value of the claim's annotation `backups.INCLUDE`.
        """
        wish = claim.metadata.annotations.get(backups.INCLUDE, "").lower()
        if wish not in ("", "true", "false", backups.LIVE):
            self.warnings.append(f"{backups.part_name(part)}: {backups.INCLUDE} must be true, false or live")
        volume = self._state.find(PersistentVolume, "", claim.spec.volume_name)
        namespace = self._state.find(Namespace, "", claim.metadata.namespace)
        if why := why_excluded(claim, (volume, namespace), mounts) or _why_without_data(claim, volume):
            return why

        if volume is None or not storage.refers_to(volume, claim):
            part.problem = "it has lost its volume"
        elif is_provisioned(volume):
            _take_from_its_node(part, volume, wish)
        elif wish or any(name in listed_volumes(pod, *backups.INCLUDED_VOLUMES) for pod, name in mounts):
            self._take_as_folder(part, volume, mounts, wish)
        else:
            advice = f"to include it, give the claim the annotation {backups.INCLUDE}=true"
            return f"{_location(volume.spec)}; {advice}"
        self.parts.append(part)
        return ""

    def _take_as_folder(
        self, part: BackupPart, volume: PersistentVolume, mounts: Sequence[tuple[Pod, str]], wish: str
    ) -> None:
        """Complete the part of a volume that h9s has not made."""
        part.type = backups.FOLDER
        if host_folders.is_folder(volume):
            # The node affinity is left out, since a restore may tie the folder to another machine.
            part.source.host_path.path = volume.spec.host_path.path
            _take_from_its_node(part, volume, wish)
        else:
            part.source.CopyFrom(volume.spec)
            pod_nodes = {pod.spec.node_name for pod, _ in mounts} - {""}
            part.node_name, part.problem = self._reader_of(volume, pod_nodes)

    def _reader_of(self, volume: PersistentVolume, pod_nodes: set[str]) -> tuple[str, str]:
        """Return the node that can read a volume and "", or else "" and the problem."""
        terms = node_affinity_terms(volume)
        nodes = sorted(pod_nodes) or [
            name
            for name, node in self._nodes.items()
            if terms is None or matches_any(terms, name, node.metadata.labels)
        ]
        # Any node can read an NFS export, and one that can run a job is preferred. Other volumes have
        # different files on each node, so there must be only one candidate.
        if nodes and (volume.spec.HasField("nfs") or len(nodes) == 1):
            return max(nodes, key=lambda name: name in self._usable_nodes), ""
        return "", "it is not clear which node has its files: give its volume a nodeAffinity"

    def _pod_volumes(self, active: Sequence[Pod]) -> Iterator[str]:
        """Add the folders that pods mount without a claim and ask for, and yield the others."""
        for pod in active:
            wanted = listed_volumes(pod, *backups.INCLUDED_VOLUMES) - listed_volumes(
                pod, backups.EXCLUDED_VOLUMES
            )
            self.warnings += _annotation_warnings(pod)
            for volume in pod.spec.volumes:
                title = f"{_volume_title(pod, volume)} of {_title(pod)}"
                if share := smb.share_of(volume).source:
                    yield f"{title}: SMB {share}; back it up on its server"
                    if volume.name in wanted:
                        self.warnings.append(f"{_title(pod)} asks for {share}, but no backup has SMB shares")
                if volume.name in wanted:
                    self._add_folder(pod, volume)
                elif volume.name in tmpfs_volumes(pod):
                    continue
                elif _may_have_data(volume) and not self._claim_of_folder(pod, volume):
                    yield f"{title}: {_why_left_out(pod, volume)}"

    def _add_folder(self, pod: Pod, volume: Volume) -> None:
        """Add a part for a volume that its pod asks for, unless it is no folder, or another part has it."""
        if not _may_have_data(volume) and not volume.host_path.path:
            return
        claim = self._claim_of_folder(pod, volume)
        source = _source_of(volume)
        for part in self.parts:
            is_its_claim = bool(claim) and part.name == claim
            is_same_folder = source.ByteSize() > 0 and part.source == source
            if (is_its_claim or is_same_folder) and uses(pod, part):
                return
        part = BackupPart(type=backups.FOLDER, node_name=pod.spec.node_name, source=source)
        part.namespace, part.name = pod.metadata.namespace, f"{pod.metadata.name}/{volume.name}"
        part.problem = "" if part.node_name else "its pod has no node"
        self.parts.append(part)

    def _claim_of_folder(self, pod: Pod, volume: Volume) -> str:
        metadata = pod.metadata
        return self._claim_of(metadata.namespace, metadata.labels, volume.host_path.path, pod.spec.node_name)

    def _claim_of(self, namespace: str, labels: Mapping[str, str], path: str, node: str = "") -> str:
        """Return the name of the claim that stands for a stack's folder which contains `path`, or "" if there
        is none. `labels` are those of the pod or workload. Without `node`, the folder may be on any node."""
        if not path:
            return ""
        for claim in self._folder_claims:
            is_own = claim.metadata.namespace == namespace and host_folders.is_for(claim, labels)
            if (
                is_own
                and node in ("", host_folders.node_of(claim))
                and host_folders.is_inside(host_folders.plain(path), host_folders.folder_of(claim))
            ):
                return claim.metadata.name
        return ""

    def _leftovers(self) -> Iterator[str]:
        """Yield what no part covers: volumes without claims, snapshots, and the folders of workloads that
        have no pod now."""
        claimed = {claim.spec.volume_name for claim in self._state.of(PersistentVolumeClaim)}
        for volume in self._state.of(PersistentVolume):
            if volume.metadata.name not in claimed:
                yield f"volume {volume.metadata.name}: no claim has it"
        for snapshot in self._state.of(ClaimSnapshot):
            yield f"the volume snapshots in namespace {snapshot.metadata.namespace}"
        idle: list[CronJob | DaemonSet | Deployment | StatefulSet] = [
            *self._state.of(CronJob),
            *(each for each in self._state.of(DaemonSet) if not each.status.current_number_scheduled),
            *(each for each in self._state.of(Deployment) if not each.status.replicas),
            *(each for each in self._state.of(StatefulSet) if not each.status.replicas),
        ]
        for owner in idle:
            title = f"{type(owner).__name__} {owner.metadata.namespace}/{owner.metadata.name}"
            for each in _pod_spec(owner).volumes:
                if self._claim_of(owner.metadata.namespace, owner.metadata.labels, each.host_path.path):
                    continue
                if each.HasField("nfs") or may_hold_data(each.host_path.path):
                    yield f"volume {each.name} of {title}, while it has no pod: {_location(_source_of(each))}"

    def _images(self) -> None:
        """Add one part for each archive of loaded images. Several images may share an archive."""
        for image in {each.spec.archive: each for each in self._state.of(LoadedImage)}.values():
            holder = min(set(loaded_images.holders(image)).intersection(self._usable_nodes), default="")
            problem = "" if holder else f"no ready node of this version has {image.spec.image}"
            self.parts.append(
                BackupPart(type=backups.IMAGE, name=image.spec.archive, node_name=holder, problem=problem)
            )


def _why_without_data(claim: PersistentVolumeClaim, volume: PersistentVolume | None) -> str:
    """Return why the claim has no data that is worth keeping, or "" if it may have."""
    if storage.BIND_COMPLETED not in claim.metadata.annotations and volume is None:
        return "it has no volume yet"
    owner = controller_of(claim)
    return "it ends with its pod" if owner is not None and owner.kind == "Pod" else ""


def _take_from_its_node(part: BackupPart, volume: PersistentVolume, wish: str) -> None:
    """Give the part its volume's name and node. The node is read from the volume, because any user of the
    namespace can write the claim's annotations."""
    part.volume_name, part.live = volume.metadata.name, wish == backups.LIVE
    part.node_name = volume.metadata.labels.get(storage.HOSTNAME_LABEL, "")


def _may_have_data(volume: Volume) -> bool:
    """Return whether the volume is a folder in which a pod may keep data."""
    return volume.HasField("empty_dir") or volume.HasField("nfs") or may_hold_data(volume.host_path.path)


def _volume_title(pod: Pod, volume: Volume) -> str:
    """Return how messages name a pod's volume. A stack's volumes are named by their position, which the
    Compose file does not show, so those go by their path in the container."""
    mounts = (mount for container in pod.spec.containers for mount in container.volume_mounts)
    path = next((mount.mount_path for mount in mounts if mount.name == volume.name), "")
    if path and STACK_LABEL in pod.metadata.labels and _POSITION.fullmatch(volume.name):
        return f"the volume at {path}"
    return f"volume {volume.name}"


def _why_left_out(pod: Pod, volume: Volume) -> str:
    """Return what a folder is that its pod does not ask to back up, and how to ask if that is of use."""
    if volume.empty_dir.medium == "Memory":
        return "a tmpfs, whose files are only in memory"
    annotation = f"{backups.INCLUDED_VOLUMES[0]}={_word(pod, volume)}"
    return f"{_location(_source_of(volume))}; to include it, give the pod the annotation {annotation}"


def _pod_spec(workload: CronJob | DaemonSet | Deployment | StatefulSet) -> PodSpec:
    spec = workload.spec.job_template.spec if isinstance(workload, CronJob) else workload.spec
    return spec.template.spec


def _word(pod: Pod, volume: Volume) -> str:
    """Return the first spelling that a list with commas can hold."""
    return next(each for each in spellings(pod, volume) if "," not in each and each == each.strip())


def _annotation_warnings(pod: Pod) -> Iterator[str]:
    """Yield warnings about the pod's annotations that may not mean what their writer did."""
    words = listed_words(pod, *backups.INCLUDED_VOLUMES)
    for word in sorted(words.difference(*(spellings(pod, each) for each in pod.spec.volumes))):
        yield f"{_title(pod)} has no volume {word[:200]!r}, which its annotation names"
    words |= listed_words(pod, backups.EXCLUDED_VOLUMES)
    if STACK_LABEL not in pod.metadata.labels:
        return
    for each in pod.spec.volumes:
        if each.name in words and _POSITION.fullmatch(each.name):
            yield (
                f"the annotation of {_title(pod)} names {each.name}, a position that changes with the Compose"
                f" file. It now means {_word(pod, each)}: write the path that you mean"
            )


def _source_of(volume: Volume) -> PersistentVolumeSpec:
    """Return the NFS export or host path of a pod's volume. The result is empty for any other volume."""
    source = PersistentVolumeSpec()
    if volume.HasField("nfs"):
        source.nfs.server, source.nfs.path = volume.nfs.server, volume.nfs.path
    elif volume.HasField("host_path"):
        source.host_path.path = volume.host_path.path
    return source


def _location(source: PersistentVolumeSpec) -> str:
    if source.HasField("nfs"):
        return f"NFS {storage.nfs_export(source.nfs)}"
    path = source.host_path.path or source.local.path
    return f"host path {path}" if path else "emptyDir"


def _title(pod: Pod) -> str:
    """Return how messages name the pod, which is the same for all pods of a workload."""
    owner, namespace = controller_of(pod), pod.metadata.namespace
    return (
        f"pod {namespace}/{pod.metadata.name}" if owner is None else f"{owner.kind} {namespace}/{owner.name}"
    )
