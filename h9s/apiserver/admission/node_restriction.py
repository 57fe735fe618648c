"""Kubernetes' NodeRestriction: what a node may not change in its own Node, and in what nodes share.

Labels, taints and owners decide which pods a node gets. The authorizer calls these functions only for the
writes of nodes, so `caller.name` is the name of a node.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping

from h9s._pb import core_pb2, images_pb2
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.replication_pb2 import ReplicatedVolume, ReplicatedVolumeStatus
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s.api.kinds import ApiObject
from h9s.api.nodes.node_labels import may_node_set
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_NODE, Identity


def restrict_node(caller: Identity, new: ApiObject, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes a protected part of its Node. `old` is None if the Node is
    new."""
    if caller.role != ROLE_NODE or not isinstance(new, core_pb2.Node):
        return
    before = old if isinstance(old, core_pb2.Node) else core_pb2.Node()
    changed = _changed(new.metadata.labels, before.metadata.labels)
    if forbidden := sorted(label for label in changed if not may_node_set(label)):
        raise ForbiddenError(f"node {caller.name!r} may not change its labels {', '.join(forbidden)}")
    if old is None:
        return
    if list(new.spec.taints) != list(before.spec.taints):
        raise ForbiddenError(f"node {caller.name!r} may not change its taints")
    if list(new.metadata.owner_references) != list(before.metadata.owner_references):
        raise ForbiddenError(f"node {caller.name!r} may not change its ownerReferences")


def restrict_image_reports(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes what other nodes report about a LoadedImage."""
    if not isinstance(new, images_pb2.LoadedImage) or not isinstance(old, images_pb2.LoadedImage):
        return
    after, before = (
        [each for each in image.status.nodes if each.name != caller.name] for image in (new, old)
    )
    if {each.name: each for each in after} != {each.name: each for each in before}:
        raise ForbiddenError(f"node {caller.name!r} may not change what other nodes report about an image")


def restrict_maintenance(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes more of a Maintenance than its own answer. The other fields say
    which machine reboots."""
    if not isinstance(new, Maintenance) or not isinstance(old, Maintenance):
        return
    allowed = copy.deepcopy(old.status)
    if caller.name in new.status.answers and caller.name in (*old.status.remaining, old.status.observer):
        allowed.answers[caller.name].CopyFrom(new.status.answers[caller.name])
    if new.status != allowed:
        raise ForbiddenError(f"node {caller.name!r} may only give its own answer to a maintenance")


def restrict_snapshot_reports(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes more of a snapshot or restore than the result of its work. The
    other fields tell other nodes which volume to write, and which archive to trust."""
    if not isinstance(new, snapshots.SnapshotOrRestore) or not isinstance(old, snapshots.SnapshotOrRestore):
        return
    results, phase = snapshots.node_fields(old), old.status.phase
    if new.status.phase not in (phase, snapshots.FAILED, *snapshots.transitions_of(old).get(phase, ())):
        raise ForbiddenError(f"node {caller.name!r} may not go from phase {phase!r} to {new.status.phase!r}")
    for field in old.status.DESCRIPTOR.fields:
        if field.name not in results and getattr(new.status, field.name) != getattr(old.status, field.name):
            raise ForbiddenError(f"node {caller.name!r} may not change status.{field.json_name}")


def restrict_group_reports(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes more of a SnapshotGroup than the states of its own volumes."""
    if not isinstance(new, SnapshotGroup) or not isinstance(old, SnapshotGroup):
        return
    allowed = copy.deepcopy(old.status)
    own = snapshot_groups.volumes_on(old, caller.name)
    for kept, sent in zip(allowed.volumes, new.status.volumes, strict=False):
        if kept in own:
            kept.state, kept.message = sent.state, sent.message
    if new.status != allowed:
        raise ForbiddenError(f"node {caller.name!r} may only report on its own volumes of a snapshot group")


def restrict_volume_record(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes more of a ReplicatedVolume than its own part. The other fields
    say which nodes get the data, and which copies are formatted or removed."""
    if not isinstance(new, ReplicatedVolume) or not isinstance(old, ReplicatedVolume):
        return
    allowed = _with_part_of(caller.name, new.status, old.status)
    for field in allowed.DESCRIPTOR.fields:
        if getattr(new.status, field.name) != getattr(allowed, field.name):
            raise ForbiddenError(f"node {caller.name!r} may not make this change of status.{field.json_name}")


def _with_part_of(
    node: str, new: ReplicatedVolumeStatus, old: ReplicatedVolumeStatus
) -> ReplicatedVolumeStatus:
    """Return a copy of `old` with those changes of `new` that the node may make."""
    status = copy.deepcopy(old)
    if old.restored:
        # The record has come from a backup, and waits for the nodes to report what their disks have. Any node
        # may report, because it may have got its copy after the backup.
        if node in new.remembered:
            status.remembered[node].CopyFrom(new.remembered[node])
        return status
    # A node may remove its own retired copies from the record, or mark them as failed.
    failures = {each.id: each.failure for each in new.retired}
    for each in list(status.retired):
        # A copy is not in `new.retired` if the node has removed it, and also if it has changed it.
        if each.node_name == node and each not in new.retired:
            each.failure = each.failure or failures.get(each.id, "")
            if each.id not in failures:
                status.retired.remove(each)
            status.epoch = old.epoch + 1
    # Only a node with a copy may change the remaining fields.
    if all(each.node_name != node for each in old.copies):
        return status
    status.epoch, status.link, status.size_bytes = new.epoch, new.link, new.size_bytes
    # It may set `formatted` but not clear it, and clear `forced` but not set it.
    status.formatted = old.formatted or new.formatted
    status.forced = old.forced and new.forced
    status.comparison.CopyFrom(new.comparison)
    # It may clear the successor, or make the successor the primary. It cannot choose either of them.
    status.successor = old.successor if new.successor else ""
    status.primary = new.primary if new.primary == old.successor else old.primary
    # It may not change what identifies a copy, nor the key and the report of another node's copy.
    for kept, sent, before in zip(status.copies, new.copies, old.copies, strict=False):
        fixed_fields = ["node_name", "id", "address"]
        if before.node_name != node:
            fixed_fields += ["public_key", "report"]
        if all(getattr(sent, name) == getattr(before, name) for name in fixed_fields):
            kept.CopyFrom(sent)
    return status


def _changed(new: Mapping[str, str], old: Mapping[str, str]) -> set[str]:
    return {key for key in {*new, *old} if new.get(key) != old.get(key)}
