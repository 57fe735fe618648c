"""Rules for StackUpdates."""

from __future__ import annotations

from h9s._pb.updates_pb2 import RehearsedClaim, StackUpdate
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.stacks import rehearsals
from h9s.api.volumes.snapshot_groups import MAX_CLAIMS


@rules.spec
def spec_errors(update: StackUpdate) -> FieldErrors:
    if not update.spec.HasField("rehearsal"):
        return []
    rehearsal, namespace = update.spec.rehearsal, update.metadata.namespace
    errors = check.at_most("spec.rehearsal.claims", rehearsal.claims, MAX_CLAIMS)
    errors += check.each("spec.rehearsal.claims", rehearsal.claims, _claim_errors)
    errors += check.unique("spec.rehearsal.claims", "name", (each.name for each in rehearsal.claims))
    if not rehearsals.ID.fullmatch(rehearsal.id):
        errors += check.error("spec.rehearsal.id", "must be 6 hexadecimal digits in lower case")
    if rehearsals.is_rehearsal(namespace):
        errors += check.error("spec.rehearsal", "is not possible in the namespace of another rehearsal")
    elif len(namespace) > rehearsals.MAX_ORIGINAL_LENGTH:
        limit = rehearsals.MAX_ORIGINAL_LENGTH
        errors += check.error("spec.rehearsal", f"needs a namespace with at most {limit} characters")
    return errors


def _claim_errors(claim: RehearsedClaim, path: str) -> FieldErrors:
    return check.reference(f"{path}.name", claim.name)


@rules.status
def status_errors(update: StackUpdate) -> FieldErrors:
    return check.enum("status.rehearsal.phase", update.status.rehearsal.phase, ("", *rehearsals.PHASES))


@rules.update
def update_errors(new: StackUpdate, old: StackUpdate) -> FieldErrors:
    """Refuse changes of a rehearsal, except its renewal. It may be ended, or replaced by another one."""
    if new.spec.rehearsal.id != old.spec.rehearsal.id:
        return []
    return check.unchanged(new.spec.rehearsal, old.spec.rehearsal, "spec.rehearsal", but=("renewals",))
