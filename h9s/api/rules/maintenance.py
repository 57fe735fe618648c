"""Rules for Maintenances."""

from __future__ import annotations

from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api import rules
from h9s.api.machines.maintenance import DRILL, REBOOT, TIMEOUT_SECONDS
from h9s.api.rules import check

_DEFAULT_CUT_SECONDS = 60
_CUT_SECONDS_RANGE = (20, 300)
_TIMEOUT_SECONDS_RANGE = (30, 86400)
#: Each of these fields of the spec applies to one action only.
_FIELDS_OF = {
    DRILL: ("cutSeconds",),
    REBOOT: ("ifRequired", "deleteEmptyDirData", "force", "ignoreUnready", "notAfter"),
}


@rules.defaults
def maintenance_defaults(maintenance: Maintenance) -> None:
    """Set the time limit, and the length of a drill."""
    maintenance.spec.timeout_seconds = maintenance.spec.timeout_seconds or TIMEOUT_SECONDS
    if maintenance.spec.action == DRILL:
        maintenance.spec.cut_seconds = maintenance.spec.cut_seconds or _DEFAULT_CUT_SECONDS


@rules.spec
def maintenance_errors(maintenance: Maintenance) -> check.FieldErrors:
    """Return the errors in the spec, including fields that its action would ignore."""
    spec = maintenance.spec
    errors = [
        *check.enum("spec.action", spec.action, (REBOOT, DRILL)),
        *check.between("spec.timeoutSeconds", spec.timeout_seconds, *_TIMEOUT_SECONDS_RANGE),
        *check.each("spec.machines", spec.machines, lambda name, path: check.reference(path, name)),
    ]
    if spec.action == DRILL:
        errors += check.between("spec.cutSeconds", spec.cut_seconds, *_CUT_SECONDS_RANGE)
        if len(spec.machines) != 1:
            errors += check.error("spec.machines", "a drill cuts off exactly one machine")
    other_action = REBOOT if spec.action == DRILL else DRILL
    for field, _ in spec.ListFields():
        if field.json_name in _FIELDS_OF[other_action]:
            errors += check.error(f"spec.{field.json_name}", f"is only for the action {other_action}")
    return errors


@rules.update
def maintenance_update_errors(new: Maintenance, old: Maintenance) -> check.FieldErrors:
    """Refuse all changes of the spec but cancelling, which cannot be taken back."""
    return check.unchanged(new.spec, old.spec, "spec", but=() if old.spec.cancelled else ("cancelled",))
