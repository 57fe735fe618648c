"""Tells pod workers which claims must be left alone, because of a snapshot or a restore."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from h9s._pb import core_pb2
from h9s.api import storage

#: (namespace, name).
ClaimKey: TypeAlias = tuple[str, str]


class Hold(enum.Enum):
    """What becomes of a pod while one of its claims is held. No container starts in either case."""

    #: Its containers are paused: they are neither probed nor stopped.
    FROZEN = "frozen"
    STOPPED = "stopped"


def claims_of(pod: core_pb2.Pod) -> frozenset[ClaimKey]:
    """The claims that the pod uses."""
    return frozenset((pod.metadata.namespace, name) for name in storage.claim_names(pod))


def hold_on(claims: Iterable[ClaimKey], holds: Mapping[ClaimKey, Hold]) -> Hold | None:
    """The hold of a pod with these claims. A namespace has at most one at a time."""
    return next((holds[claim] for claim in claims if claim in holds), None)
