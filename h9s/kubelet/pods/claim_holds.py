"""Tells pod workers which claims must be left alone, because of a snapshot or a restore."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from h9s._pb import core_pb2
from h9s.api.stacks.stack_volumes import STOPPED, TRANSFER, is_helper
from h9s.api.volumes import host_folders, storage

#: (namespace, name).
ClaimKey: TypeAlias = tuple[str, str]


class Hold(enum.Enum):
    """What becomes of a pod while one of its claims is held. No container starts in either case."""

    #: Its containers are paused: they are neither probed nor stopped.
    FROZEN = "frozen"
    #: Its containers are stopped, and its sandbox is removed.
    STOPPED = "stopped"


def claims_of(pod: core_pb2.Pod) -> frozenset[ClaimKey]:
    """Return the claims that the pod uses. A pod that only carries files in or out has none here, so it is
    never held."""
    if is_helper(pod):
        return frozenset()
    names = (*storage.claim_names(pod), *host_folders.possible_claims(pod))
    return frozenset((pod.metadata.namespace, name) for name in names)


def hold_on(
    pod: core_pb2.Pod | None, claims: Iterable[ClaimKey], holds: Mapping[ClaimKey, Hold]
) -> Hold | None:
    """Return the hold on one of the pod's claims. If there is none, return STOPPED for a pod whose annotation
    asks for that, and otherwise None. The first hold counts, since a namespace has at most one at a time."""
    asked = Hold.STOPPED if pod is not None and pod.metadata.annotations.get(TRANSFER) == STOPPED else None
    return next((holds[claim] for claim in claims if claim in holds), asked)
