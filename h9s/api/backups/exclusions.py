"""Which volumes users have named for backups, or excluded from them, with labels and annotations. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, Volume
from h9s.api.backups import backups
from h9s.api.kinds import ApiObject
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods


def why_excluded(
    claim: PersistentVolumeClaim, around: Iterable[ApiObject | None], mounts: Sequence[tuple[Pod, str]]
) -> str:
    """Return how a user has excluded the claim, or "". Pods can do so only if all of them agree.

    `around` has its volume and its namespace. `mounts` has its pods, each with its name for that volume.
    """
    wish = claim.metadata.annotations.get(backups.INCLUDE, "").lower()
    pods_agree = all(name in listed_volumes(pod, backups.EXCLUDED_VOLUMES) for pod, name in mounts)
    if wish == "false" or (mounts and pods_agree):
        return "an annotation excludes it"
    if any(each and each.metadata.labels.get(backups.EXCLUDED) == "true" for each in (claim, *around)):
        return f"the label {backups.EXCLUDED} excludes it"
    return ""


def listed_volumes(pod: Pod, *annotations: str) -> set[str]:
    """Return the names of the volumes that these annotations mean."""
    words = listed_words(pod, *annotations)
    return {each.name for each in pod.spec.volumes if words.intersection(spellings(pod, each))}


def listed_words(pod: Pod, *annotations: str) -> set[str]:
    """Return the entries of these annotations, which are lists with commas. Paths are normalized."""
    texts = (pod.metadata.annotations.get(each, "") for each in annotations)
    words = {word.strip() for text in texts for word in text.split(",")} - {""}
    return {host_folders.plain(word) if word.startswith("/") else word for word in words}


def spellings(pod: Pod, volume: Volume) -> list[str]:
    """Return the words by which an annotation can name the volume: its path on the host, its paths in
    containers, and its name."""
    mounts = (mount for each in pods.all_containers(pod) for mount in each.volume_mounts)
    inside = [mount.mount_path for mount in mounts if mount.name == volume.name]
    return [*map(host_folders.plain, filter(None, (volume.host_path.path, *inside))), volume.name]
