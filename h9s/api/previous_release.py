"""Reads facts out of the messages in statuses that running components of 0.4.0 write. Pure.

This release writes each of these facts as a field too. A component rewrites such a status once it has been
upgraded, so no stored one needs these functions later. The texts of a release never change.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import ContainerStateWaiting
from h9s._pb.image_pins_pb2 import StandbyImageReport
from h9s._pb.replication_pb2 import ReplicatedVolumeStatus
from h9s.api.details import Fault


def volume_paths(waiting: ContainerStateWaiting) -> list[str]:
    """Return the paths for which a container with the reason WaitingForVolume needs a claim."""
    return waiting.message.removeprefix("it gets a volume for the data in ").split(", ")


def cannot_grow(status: ReplicatedVolumeStatus) -> bool:
    """Return what the field `cannot_grow` should say.

    A controller of 0.4.0 that takes a volume over rewrites the message, and leaves the field as it was. So
    the field can be wrong either way for as long as that release may run. Both releases write this text.
    """
    return "it cannot grow" in status.message


def fault_of_report(report: StandbyImageReport) -> str:
    """Return the fault of a node's report about a standby image, or "" if it would have none."""
    return Fault.NO_ROOM if report.message == "the disk of the node's images has no room for it" else ""
