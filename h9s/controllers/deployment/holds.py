"""Why the next rollout of a stack's Deployment must not begin yet, and what its old pods do meanwhile."""

from __future__ import annotations

import enum
from dataclasses import dataclass


class Stops(enum.Enum):
    """Which pods a hold stops."""

    #: The old pods keep running, and are scaled and replaced as usual.
    NONE = enum.auto()
    #: The old pods stop if the rollout would stop them all at once anyway.
    REPLACED = enum.auto()
    #: All pods stop, also those of a Deployment whose template has not changed.
    ALL = enum.auto()


@dataclass(frozen=True)
class Hold:
    """What keeps a rollout from beginning."""

    #: A sentence for the condition Progressing.
    message: str
    stops: Stops = Stops.NONE
    #: What the rollout has waited for has failed. The hold stays until that succeeds, or the next update.
    has_failed: bool = False
