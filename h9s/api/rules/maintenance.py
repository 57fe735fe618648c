"""Rules for Maintenances."""

from __future__ import annotations

import re

from h9s._pb.maintenance_pb2 import Maintenance, UpgradeWheel
from h9s.api import rules
from h9s.api.machines.maintenance import DRILL, REBOOT, TIMEOUT_SECONDS, UPGRADE
from h9s.api.rules import check

_DEFAULT_CUT_SECONDS = 60
_CUT_SECONDS_RANGE = (20, 300)
_TIMEOUT_SECONDS_RANGE = (30, 86400)
#: Each of these fields of the spec applies to one action only.
_FIELDS_OF = {
    DRILL: ("cutSeconds",),
    REBOOT: ("ifRequired", "deleteEmptyDirData", "force", "ignoreUnready", "notAfter"),
    UPGRADE: ("wheel",),
}
_WHEEL_FILE = re.compile(r"h9s-[\w.+!-]{1,200}\.whl", re.ASCII)
_SHA256 = re.compile(r"[0-9a-f]{64}")
_MOST_PARTS = 1000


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
        *check.enum("spec.action", spec.action, (REBOOT, DRILL, UPGRADE)),
        *check.between("spec.timeoutSeconds", spec.timeout_seconds, *_TIMEOUT_SECONDS_RANGE),
        *check.each("spec.machines", spec.machines, lambda name, path: check.reference(path, name)),
    ]
    if spec.action == DRILL:
        errors += check.between("spec.cutSeconds", spec.cut_seconds, *_CUT_SECONDS_RANGE)
        if len(spec.machines) != 1:
            errors += check.error("spec.machines", "a drill cuts off exactly one machine")
    if spec.action == UPGRADE:
        errors += _wheel_errors(spec.wheel)
    for field, _ in spec.ListFields():
        for action, names in _FIELDS_OF.items():
            if action != spec.action and field.json_name in names:
                errors += check.error(f"spec.{field.json_name}", f"is only for the action {action}")
    return errors


def _wheel_errors(wheel: UpgradeWheel) -> check.FieldErrors:
    if not wheel.file:
        return check.error(
            "spec.wheel", "required: `h9s upgrade --all` uploads a wheel, and starts the upgrade"
        )
    errors = list(check.between("spec.wheel.parts", wheel.parts, 1, _MOST_PARTS))
    if not _WHEEL_FILE.fullmatch(wheel.file):
        errors += check.error("spec.wheel.file", "must be the name of a wheel of h9s, without a folder")
    if not _SHA256.fullmatch(wheel.sha256):
        errors += check.error("spec.wheel.sha256", "must be 64 hexadecimal digits in lower case")
    return errors


@rules.update
def maintenance_update_errors(new: Maintenance, old: Maintenance) -> check.FieldErrors:
    """Refuse all changes of the spec but cancelling, which cannot be taken back."""
    return check.unchanged(new.spec, old.spec, "spec", but=() if old.spec.cancelled else ("cancelled",))
