"""Which data of an application stays at its present state while a restore takes other data back. Pure.

A *place* is the name of some data in messages, such as `claim db` or `host path /srv/files`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from pathlib import PurePosixPath

from h9s._pb.cluster_backups_pb2 import BackupPart
from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_volumes import is_helper, may_hold_data
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods


def claim_place(name: str) -> str:
    """Return the place of a claim."""
    return f"claim {name}"


def places_of(part: BackupPart) -> Iterator[str]:
    """Yield the places of a part of a backup. A stack's host folder is both a claim and a path."""
    # A name with a slash is POD/VOLUME. Any other is that of a claim.
    if "/" not in part.name:
        yield claim_place(part.name)
    if part.source.HasField("nfs"):
        yield f"NFS {storage.nfs_export(part.source.nfs)}"
    elif part.source.HasField("host_path"):
        yield f"host path {part.source.host_path.path}"


def data_of(pod: Pod) -> Iterator[str]:
    """Yield the places of the data that the pod may write to and that outlives the pod."""
    # A helper pod only mounts volumes for a transfer of files, and runs no application.
    if is_helper(pod):
        return
    mounts = (mount for each in pods.all_containers(pod) for mount in each.volume_mounts)
    written = {mount.name for mount in mounts if not mount.read_only}
    for volume in pod.spec.volumes:
        if volume.name not in written:
            continue
        if volume.HasField("persistent_volume_claim"):
            yield claim_place(volume.persistent_volume_claim.claim_name)
        elif volume.HasField("nfs"):
            yield f"NFS {storage.nfs_export(volume.nfs)}"
        elif may_hold_data(volume.host_path.path):
            # A host path counts as a claim if the pod has the claim for that folder or for one above it.
            path = PurePosixPath(host_folders.plain(volume.host_path.path))
            possible_claims = {host_folders.claim_name(str(each)) for each in (path, *path.parents)}
            claim = min(possible_claims.intersection(storage.claim_names(pod)), default="")
            yield claim_place(claim) if claim else f"host path {volume.host_path.path}"


def beside(namespace_pods: Iterable[Pod], restored: Collection[str]) -> set[str]:
    """Find the pods that write to one of the `restored` places, or to a folder in one. Return the places that
    these pods also write to, and that are not restored."""
    folders = tuple(f"{each.rstrip('/')}/" for each in restored)
    other_data: set[str] = set()
    for pod in namespace_pods:
        own = set(data_of(pod))
        kept = {place for place in own if not f"{place}/".startswith(folders)}
        writes_to_restored = kept != own
        if writes_to_restored:
            other_data |= kept
    return other_data


def mixture(kept: Iterable[str]) -> str:
    """Return the warning about data that is not restored."""
    return f"this stays as it is, and may not match the restored data: {', '.join(sorted(kept))}"
