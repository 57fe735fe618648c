"""What applying a manifest does to an object. Pure."""

from __future__ import annotations

import copy
from dataclasses import dataclass
from enum import Enum

from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject


class Action(Enum):
    """What happens to an object, in the word that the user reads."""

    CREATE = "created"
    UPDATE = "configured"
    UNCHANGED = "unchanged"
    PRUNE = "pruned"


@dataclass(frozen=True)
class Step:
    """What to do with one object.

    `message` is what to send, or the current object if nothing changes. `has_resource_version` says that the
    manifest has a resourceVersion, which must still match. `before` is the current object.
    """

    action: Action
    message: ApiObject
    has_resource_version: bool = False
    before: ApiObject | None = None


def step_towards(wanted: ApiObject, current: ApiObject | None, revision: str = "") -> Step:
    """Return the step from `current` to `wanted`.

    `current` is None if the object does not exist. `revision` is the one that the manifest names.

    A `revision` is written into `wanted`, in place.
    """
    if current is None:
        return Step(Action.CREATE, wanted)
    if revision:
        wanted.metadata.resource_version = revision
    complete = copy.deepcopy(wanted)
    set_defaults(complete)
    if current in (wanted, complete):
        return Step(Action.UNCHANGED, current, bool(revision), current)
    return Step(Action.UPDATE, wanted, bool(revision), current)
