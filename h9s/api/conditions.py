"""Conditions: one aspect of an object's observed state each, at most one per type."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import meta_pb2
from h9s.api import old_formats

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

#: The reason and the message of PodScheduled while a pod has scheduling gates.
GATED = "SchedulingGated"
GATED_MESSAGE = "Scheduling is blocked due to non-empty scheduling gates"
#: The reason of PodScheduled while an external provisioner creates a volume for the pod's nominated node.
WAITING_FOR_VOLUME = "WaitingForVolume"


def get(conditions: Iterable[meta_pb2.Condition], type: str) -> meta_pb2.Condition | None:  # noqa: A002
    """Return the condition of that type, if there is one."""
    for condition in conditions:
        if condition.type == type:
            return condition
    return None


def is_true(conditions: Iterable[meta_pb2.Condition], type: str) -> bool:  # noqa: A002
    """Return whether there is a condition of that type with status True."""
    condition = get(conditions, type)
    return condition is not None and condition.status == "True"


def details_of(condition: meta_pb2.Condition) -> meta_pb2.ConditionDetails:
    """Return what the condition's message says, as fields, whichever version has written it."""
    if condition.HasField("details"):
        return condition.details
    return old_formats.condition_details(condition)


def set_condition(
    conditions: RepeatedCompositeFieldContainer[meta_pb2.Condition],
    condition: meta_pb2.Condition,
    now: Timestamp,
) -> bool:
    """Put `condition` in the place of the one of its type, or add it.

    `last_transition_time` becomes `now` if the status changes, and is kept otherwise; the given one is
    ignored. Returns False, and changes nothing, if at most the times differ.
    """
    current = get(conditions, condition.type)
    if current is not None and _same(current, condition):
        return False
    transition = meta_pb2.Condition()
    transition.CopyFrom(condition)
    if current is not None and current.status == condition.status:
        transition.last_transition_time.CopyFrom(current.last_transition_time)
    else:
        transition.last_transition_time.CopyFrom(now)
    if current is None:
        current = conditions.add()
    current.CopyFrom(transition)
    return True


def remove(conditions: RepeatedCompositeFieldContainer[meta_pb2.Condition], type: str) -> bool:  # noqa: A002
    """Remove the condition of this type, and return whether there was one."""
    current = get(conditions, type)
    if current is None:
        return False
    conditions.remove(current)
    return True


def _same(a: meta_pb2.Condition, b: meta_pb2.Condition) -> bool:
    """Return whether two conditions of one type are equal apart from their times."""
    return (
        a.status == b.status
        and a.reason == b.reason
        and a.message == b.message
        and details_of(a) == details_of(b)
        and a.observed_generation == b.observed_generation
    )
