"""Rules for SnapshotGroups and GroupRestores."""

from __future__ import annotations

from h9s._pb.snapshot_groups_pb2 import GroupClaim, GroupRestore, SnapshotGroup
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.volumes import snapshot_groups
from h9s.api.volumes.snapshot_groups import IF_CHEAP, INCLUDE, REQUIRE


@rules.defaults
def group_defaults(group: SnapshotGroup) -> None:
    """Require each claim that has no policy, in place."""
    for claim in group.spec.claims:
        claim.policy = claim.policy or REQUIRE


@rules.spec
def group_errors(group: SnapshotGroup) -> FieldErrors:
    spec = group.spec
    errors = check.required("spec.claims", spec.claims)
    errors += check.at_most("spec.claims", spec.claims, snapshot_groups.MAX_CLAIMS)
    errors += check.each("spec.claims", spec.claims, _claim_errors)
    errors += check.unique("spec.claims", "name", (each.name for each in spec.claims))
    return errors + check.subdomain("spec.nodeName", spec.node_name)


def _claim_errors(claim: GroupClaim, path: str) -> FieldErrors:
    errors = check.reference(f"{path}.name", claim.name)
    return errors + check.enum(f"{path}.policy", claim.policy, (IF_CHEAP, INCLUDE, REQUIRE))


@rules.status
def group_status_errors(group: SnapshotGroup) -> FieldErrors:
    errors = check.enum("status.phase", group.status.phase, snapshot_groups.GROUP_PHASES)
    states = (each.state for each in group.status.volumes)
    return errors + check.enums("status.volumes", states, snapshot_groups.VOLUME_STATES)


@rules.spec
def restore_errors(restore: GroupRestore) -> FieldErrors:
    return check.reference("spec.groupName", restore.spec.group_name)


@rules.status
def restore_status_errors(restore: GroupRestore) -> FieldErrors:
    return check.enum("status.phase", restore.status.phase, snapshot_groups.RESTORE_PHASES)


@rules.update
def update_errors(new: SnapshotGroup | GroupRestore, old: SnapshotGroup | GroupRestore) -> FieldErrors:
    """Refuse changes of the spec, except the one that ends the pause."""
    return check.unchanged(new.spec, old.spec, "spec", but=("paused",) if old.spec.paused else ())
