"""Finds the data that the services of a stack write, and chooses what a checkpoint saves of it. Pure.

| data | without a key | with `include` or `require` |
|---|---|---|
| a volume | saved if that is cheap | saved |
| a host folder | left out | saved if it ties a service to its machine |
| a network share | left out | cannot be saved |
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from h9s._pb.core_pb2 import PodSpec
from h9s._pb.snapshot_groups_pb2 import GroupClaim
from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, Volume
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES, PER_MACHINE
from h9s.api.volumes import host_folders, smb, storage
from h9s.api.volumes.snapshot_groups import EXCLUDE, IF_CHEAP, INCLUDE, MAX_CLAIMS, REQUIRE
from h9s.stacks.members import Workload, stack_of


class DataKind(enum.StrEnum):
    """Where data is kept."""

    VOLUME = "volume"
    HOST_FOLDER = "host folder"
    SHARE = "network share"


@dataclass(frozen=True, order=True)
class Data:
    """Something that a service may write to, and that outlives its pods."""

    kind: DataKind
    #: The name of the claim, the path, or the address of the share.
    name: str
    #: The claim through which it can be saved, or "" if it cannot.
    claim: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass
class Choice:
    """What a checkpoint is to save, and what not."""

    claims: list[GroupClaim] = field(default_factory=list)
    #: What the file excludes, and what is left out although it does not. Each is a clause with the reason.
    excluded: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    #: Those of `left_out` that the file requires.
    missing: list[str] = field(default_factory=list)


def written_data(members: Iterable[ApiObject], claims: Mapping[str, PersistentVolumeClaim]) -> list[Data]:
    """Return what the workloads among a stack's objects write. `claims` are those of its namespace. A claim
    that has no volume yet has no data either."""
    found: set[Data] = set()
    for workload in members:
        if not isinstance(workload, Workload):
            continue
        for volume in _written_volumes(workload.spec.template.spec):
            found.update(_data_of(volume, stack_of(workload), claims))
        found.update(_of_claim(claims.get(workload.metadata.annotations.get(IMAGE_VOLUMES, ""))))
    return sorted(found)


def _written_volumes(spec: PodSpec) -> list[Volume]:
    mounts = (mount for each in (*spec.init_containers, *spec.containers) for mount in each.volume_mounts)
    written = {mount.name for mount in mounts if not mount.read_only}
    return [each for each in spec.volumes if each.name in written]


def _data_of(volume: Volume, stack: str, claims: Mapping[str, PersistentVolumeClaim]) -> Iterator[Data]:
    if volume.HasField("persistent_volume_claim"):
        yield from _of_claim(claims.get(volume.persistent_volume_claim.claim_name))
    elif volume.HasField("csi"):
        yield Data(DataKind.SHARE, smb.share_of(volume).source)
    elif volume.HasField("host_path") and not volume.host_path.type.endswith(("Device", "Socket")):
        path = host_folders.plain(volume.host_path.path)
        if host_folders.is_inside(path, PER_MACHINE) or not host_folders.is_system_path(path):
            yield _of_host_path(path, [each for each in claims.values() if stack_of(each) == stack])


def _of_claim(claim: PersistentVolumeClaim | None) -> Iterator[Data]:
    if claim is None or not claim.spec.volume_name:
        return
    name = claim.metadata.name
    yield Data(DataKind.SHARE, name) if _is_share(claim) else Data(DataKind.VOLUME, name, name)


def _is_share(claim: PersistentVolumeClaim) -> bool:
    """A deploy gives the claim of an NFS export no class."""
    return "ReadWriteMany" in claim.spec.access_modes and storage.class_of(claim) == ""


def _of_host_path(path: str, own_claims: Iterable[PersistentVolumeClaim]) -> Data:
    for claim in own_claims:
        folder = host_folders.folder_of(claim)
        if folder and host_folders.is_inside(path, folder) and claim.spec.volume_name:
            kind = DataKind.VOLUME if host_folders.is_adopted(claim) else DataKind.HOST_FOLDER
            return Data(kind, folder, claim.metadata.name)
    return Data(DataKind.HOST_FOLDER, path)


def choice_for(data: Data, policy: UpdatePolicy) -> str:
    """Return what the file says about the data, or "". A folder is saved as a whole, so the strongest of the
    choices for the mounts inside it counts."""
    if data.name in policy.volumes or not data.name.startswith("/"):
        return policy.volumes.get(data.name, "")
    inside = {it for path, it in policy.volumes.items() if host_folders.is_inside(path, data.name)}
    return next((each for each in (REQUIRE, INCLUDE, EXCLUDE) if each in inside), "")


def choose(written: Iterable[Data], policy: UpdatePolicy) -> Choice:
    """Apply the table above."""
    choice = Choice()
    for data in written:
        asked = choice_for(data, policy)
        if asked == EXCLUDE:
            choice.excluded.append(f"{data}: the file excludes it")
        elif reason := _why_not(data, asked, policy, is_full=len(choice.claims) == MAX_CLAIMS):
            choice.left_out.append(f"{data}: {reason}")
            if asked == REQUIRE or policy.rolls_back_data:
                choice.missing.append(f"{data}: {reason}")
        else:
            choice.claims.append(GroupClaim(name=data.claim, policy=asked or IF_CHEAP))
    return choice


def _why_not(data: Data, asked: str, policy: UpdatePolicy, *, is_full: bool) -> str:
    if data.kind is DataKind.SHARE:
        return "only its file server can take a snapshot of it"
    if not data.claim:
        return "it is not on one known machine"
    if data.kind is DataKind.HOST_FOLDER and policy.rolls_back_data:
        return "h9s never replaces a folder of a machine"
    if data.kind is DataKind.HOST_FOLDER and not asked:
        return "it is saved only if `x-h9s-update.checkpoint.include` names it"
    return f"a checkpoint has at most {MAX_CLAIMS} volumes" if is_full else ""
