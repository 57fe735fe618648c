"""The actions, phases and steps of a Maintenance, which asks for reboots, a drill or an upgrade. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.maintenance_pb2 import Maintenance

REBOOT, DRILL, UPGRADE = "Reboot", "Drill", "Upgrade"
#: The feature level that brought the action Upgrade.
UPGRADE_LEVEL = 16
#: The phases. A new Maintenance has none.
RUNNING, SUCCEEDED, CANCELLED, REFUSED, FAILED = "Running", "Succeeded", "Cancelled", "Refused", "Failed"
#: The steps that reboots and drills share, those of a reboot, those of a drill, and those of an upgrade.
CHECKING, PLANNING, RECOVERING = "Checking", "Planning", "Recovering"
DRAINING, REBOOTING = "Draining", "Rebooting"
PROBING, CUTTING, REPORTING = "Probing", "Cutting", "Reporting"
INSTALLING, RESTARTING = UPGRADE_STEPS = ("Installing", "Restarting")
#: A Maintenance that no server has accepted after this time is void, and so is a step that has no answer.
ANSWER_SECONDS = 60
#: How long a step may take by default.
TIMEOUT_SECONDS = 900
#: The annotation of a Node that was cordoned for its reboot. Any other cordon is left alone.
CORDONED = "h9s.io/cordoned-for-reboot"


def is_active(maintenance: Maintenance) -> bool:
    """Return whether the Maintenance has not ended yet."""
    # A new Maintenance has no phase yet.
    return maintenance.status.phase in ("", RUNNING)


def by_age(maintenances: Iterable[Maintenance], action: str = "") -> list[Maintenance]:
    """Return all Maintenances, or those of one action, the newest first."""
    return sorted(
        (each for each in maintenances if action in ("", each.spec.action)),
        key=lambda each: (each.metadata.creation_timestamp.seconds, int(each.metadata.resource_version or 0)),
        reverse=True,
    )


def latest(maintenances: Iterable[Maintenance], action: str) -> Maintenance | None:
    """Return the last Maintenance with an outcome.

    A refusal counts only if the reboot window has made the Maintenance, which `not_after` shows. Otherwise
    the person who asked has already seen the refusal.
    """
    for maintenance in by_age(maintenances, action):
        phase = maintenance.status.phase
        if phase in (SUCCEEDED, FAILED) or (phase == REFUSED and maintenance.spec.HasField("not_after")):
            return maintenance
    return None
