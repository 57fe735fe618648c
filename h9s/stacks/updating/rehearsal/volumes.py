"""Decides what a rehearsal's pods get in place of each real volume. Pure.

- A claim with data is copied. So is a host folder that the stack writes to, by way of its claim.
- A claim without data starts empty, and so does whatever the file excludes.
- A host folder or share that the stack only reads is mounted as it is, read-only.
- Anything else cannot be copied. That is an error, because a verdict on empty data would be false.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping, Sequence

from h9s._pb.core_pb2 import PodSpec
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, Volume
from h9s.api.stacks.stack_volumes import CONTENT, IMAGE_VOLUMES, PENDING, VOLUMES_FROM
from h9s.api.stacks.updates import REHEARSAL
from h9s.api.volumes import host_folders, smb, storage
from h9s.api.volumes.snapshot_groups import EXCLUDE, INCLUDE, REQUIRE
from h9s.stacks.members import stack_of
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.stacks.updating.rehearsal.services import RehearsedService, containers_of
from h9s.stacks.updating.update import Update

#: Paths of the system that programs really write to. They become empty folders, and the others read-only.
_SCRATCH = re.compile(r"/(tmp|var/(cache|lock|log|tmp))(/.*)?")
HOW_TO_EXCLUDE = "list it under x-h9s-update.checkpoint.exclude to rehearse with an empty one"


class RehearsalVolumes:
    """The volumes of one rehearsal. Raises UpdateRefusedError if one cannot be copied and is not excluded."""

    def __init__(
        self,
        update: Update,
        services: Sequence[RehearsedService],
        claims: Sequence[PersistentVolumeClaim],
        shares: Sequence[PersistentVolume] = (),
    ) -> None:
        """Decide on the volumes of these services. `claims` are all that the namespace has now, and `shares`
        the stored volumes of the stack's NFS shares."""
        self._update = update
        self._existing = {each.metadata.name: each for each in claims}
        after = update.members_after
        planned = {each.metadata.name: each for each in after if isinstance(each, PersistentVolumeClaim)}
        self._claims = planned | self._existing
        self._exports = {
            each.metadata.name: each.spec.nfs
            for each in (*shares, *after)
            if isinstance(each, PersistentVolume) and each.spec.HasField("nfs")
        }
        self._written_paths = {
            path
            for each in services
            for path, is_written in host_folders.data_paths(each.spec).items()
            if is_written
        }
        #: The claims that are copied, each with whether that is done whatever its size.
        self.copied: dict[str, bool] = {}
        #: The claims that start empty, by name.
        self.empty: dict[str, PersistentVolumeClaim] = {}
        #: What starts empty although it has data, in the words of the file.
        self.excluded: set[str] = set()
        #: The pod of each service, with the rehearsal's volumes.
        self.specs = {each.name: self._spec_of(each) for each in services}

    def name_in_file(self, claim: str) -> str:
        """Return what the user calls the data of a claim."""
        return host_folders.folder_of(self._claims[claim]) or claim

    def _spec_of(self, service: RehearsedService) -> PodSpec:
        spec = copy.deepcopy(service.spec)
        for claim in self._claims.values():
            if stack_of(claim) == self._update.stack.name and host_folders.folder_of(claim):
                self._replace_folder(service.name, spec, claim)
        for volume in spec.volumes:
            if volume.HasField("persistent_volume_claim"):
                self._adapt_claim(service.name, spec, volume)
            elif volume.HasField("host_path"):
                self._adapt_host_path(service.name, spec, volume)
            elif volume.HasField("nfs"):
                self._adapt_share(service.name, spec, volume, storage.nfs_export(volume.nfs))
            elif volume.HasField("csi"):
                self._adapt_share(service.name, spec, volume, smb.share_of(volume).source)
        # Admission adds the claim for unnamed volumes to the pods. If it is missing, the cluster makes it.
        for name in _unnamed_claims(service):
            if name in self._existing:
                self._choose(name)
        return spec

    def _replace_folder(self, service: str, spec: PodSpec, claim: PersistentVolumeClaim) -> None:
        """Put a host folder's claim in its place, or tie the pod to the folder if it is only read."""
        folder = host_folders.folder_of(claim)
        if not host_folders.mounts(spec, folder):
            return
        nodes_apart = host_folders.services_apart(claim)
        is_written = any(host_folders.overlaps(path, folder) for path in self._written_paths)
        if host_folders.is_adopted(claim) or (is_written and service not in nodes_apart):
            self._empty_excluded_parts(spec, folder)
            host_folders.mount_adopted(spec, claim)
        elif node := nodes_apart.get(service, host_folders.node_of(claim)):
            spec.node_selector[storage.HOSTNAME_LABEL] = node

    def _empty_excluded_parts(self, spec: PodSpec, folder: str) -> None:
        for volume in spec.volumes:
            path = host_folders.plain(volume.host_path.path)
            is_part = volume.HasField("host_path") and path != folder and host_folders.is_inside(path, folder)
            if is_part and self._policy(path) == EXCLUDE:
                self.excluded.add(path)
                _make_empty(volume)

    def _adapt_claim(self, service: str, spec: PodSpec, volume: Volume) -> None:
        name = volume.persistent_volume_claim.claim_name
        claim = self._claims.get(name)
        if claim is None:
            cause = f"there is no claim {name}"
            raise UpdateRefusedError(self._update.stack, REHEARSAL, cause, service=service)
        export = self._exports.get(claim.spec.volume_name)
        is_new_folder = not claim.spec.volume_name and host_folders.node_of(claim)
        if export is not None and not _is_written(spec, volume):
            volume.ClearField("persistent_volume_claim")
            volume.nfs.CopyFrom(export)
            volume.nfs.read_only = True
        elif export is not None:
            self._require_excluded(service, name, "it is a network share")
            self._start_empty(claim)
        elif host_folders.is_tie(claim) and is_new_folder:
            self._require_excluded(service, host_folders.folder_of(claim), "the stack has not used it yet")
            self._start_empty(claim)
        else:
            self._choose(name)

    def _choose(self, name: str) -> None:
        """Have a claim copied, unless it has no data yet or is excluded."""
        claim = self._claims[name]
        is_filled = claim.metadata.annotations.get(CONTENT) != PENDING
        policy = self._policy(self.name_in_file(name)) or self._policy(name) or self._policy_of_parts(claim)
        if name not in self._existing or not claim.spec.volume_name or not is_filled:
            self._start_empty(claim)
        elif policy == EXCLUDE:
            self.excluded.add(self.name_in_file(name))
            self._start_empty(claim)
        else:
            self.copied[name] = policy in (INCLUDE, REQUIRE)

    def _start_empty(self, claim: PersistentVolumeClaim) -> None:
        self.empty[claim.metadata.name] = claim

    def _adapt_host_path(self, service: str, spec: PodSpec, volume: Volume) -> None:
        path = host_folders.plain(volume.host_path.path)
        is_written = _is_written(spec, volume)
        if is_written and not host_folders.is_system_path(path):
            self._require_excluded(service, path, "no claim ties it to one machine")
            _make_empty(volume)
        elif is_written and _SCRATCH.fullmatch(path):
            _make_empty(volume)
        else:
            _make_read_only(spec, volume)

    def _adapt_share(self, service: str, spec: PodSpec, volume: Volume, share: str) -> None:
        if _is_written(spec, volume):
            self._require_excluded(service, share, "it is a network share")
            _make_empty(volume)

    def _require_excluded(self, service: str, name: str, why_not_copied: str) -> None:
        if self._policy(name) != EXCLUDE:
            cause = f"a rehearsal cannot copy {name}, because {why_not_copied}: {HOW_TO_EXCLUDE}"
            raise UpdateRefusedError(self._update.stack, REHEARSAL, cause, service=service, is_final=True)
        self.excluded.add(name)

    def _policy(self, name: str) -> str:
        volumes: Mapping[str, str] = self._update.policy.volumes
        return volumes.get(name, "")

    def _policy_of_parts(self, claim: PersistentVolumeClaim) -> str:
        """Return INCLUDE if the file asks for a path inside the claim's host folder, and otherwise ""."""
        folder = host_folders.folder_of(claim)
        for path, policy in self._update.policy.volumes.items():
            if folder and policy != EXCLUDE and host_folders.is_inside(path, folder):
                return INCLUDE
        return ""


def _unnamed_claims(service: RehearsedService) -> set[str]:
    """Return the claims with the service's unnamed volumes, and with those that it borrows."""
    borrowed = (
        line.partition("/")[0]
        for key, value in service.workload.spec.template.metadata.annotations.items()
        if key.endswith(VOLUMES_FROM)
        for line in value.splitlines()
    )
    return {service.workload.metadata.annotations.get(IMAGE_VOLUMES, ""), *borrowed}


def _is_written(spec: PodSpec, volume: Volume) -> bool:
    if volume.nfs.read_only or volume.persistent_volume_claim.read_only or volume.csi.read_only:
        return False
    mounts = (mount for each in containers_of(spec) for mount in each.volume_mounts)
    return any(mount.name == volume.name and not mount.read_only for mount in mounts)


def _make_empty(volume: Volume) -> None:
    name = volume.name
    volume.Clear()
    volume.name = name
    volume.empty_dir.SetInParent()


def _make_read_only(spec: PodSpec, volume: Volume) -> None:
    for container in containers_of(spec):
        for mount in container.volume_mounts:
            if mount.name == volume.name:
                mount.read_only = True
                mount.mount_propagation = ""
