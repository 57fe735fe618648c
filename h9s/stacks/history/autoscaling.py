"""Tells an autoscaler's work from a change by hand.

An autoscaler changes replicas all the time. That is nothing to report, and nothing to roll back.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb.autoscaling_pb2 import HorizontalPodAutoscaler
from h9s.api.stacks.stack_history import Change, Difference
from h9s.errors import ForbiddenError

if TYPE_CHECKING:
    from h9s.client.client import Client


def has_scaling(gap: Sequence[Difference]) -> bool:
    """Return whether the autoscalers have to be read to judge these differences."""
    return any(each.change is Change.SCALED for each in gap)


def without_autoscaling(
    gap: Sequence[Difference], autoscalers: Sequence[HorizontalPodAutoscaler] | None
) -> list[Difference]:
    """Return the differences other than the replicas that one of the namespace's autoscalers sets.

    `autoscalers` is None if the user may not list them. Any scaling could then be an autoscaler's.
    """
    if autoscalers is None:
        return [each for each in gap if each.change is not Change.SCALED]
    automatic = set()
    for autoscaler in autoscalers:
        target = autoscaler.spec.scale_target_ref
        automatic.add(Difference(f"{target.kind.lower()}.apps/{target.name}", Change.SCALED))
    return [each for each in gap if each not in automatic]


async def drop_autoscaling(client: Client, namespace: str, gap: Sequence[Difference]) -> list[Difference]:
    """Read the autoscalers if that is needed, and return what `without_autoscaling` does."""
    if not has_scaling(gap):
        return list(gap)
    try:
        autoscalers = (await client.list(HorizontalPodAutoscaler, namespace)).items
    except ForbiddenError:
        return without_autoscaling(gap, None)
    return without_autoscaling(gap, autoscalers)
