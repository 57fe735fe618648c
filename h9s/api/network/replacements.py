"""How proxies learn that a Service waits for the replacement of its last pod, and for how long they wait.

Meanwhile the Service has a *notice*: an EndpointSlice without endpoints, which has the annotation `NOTICE`.
`controllers/endpoint_slice/replacements.py` decides when. Proxies that know nothing of notices see only an
empty slice.

A notice has no time in it. Each process counts from the moment at which it first sees one, so the wait ends
without an apiserver, and whatever the clocks of other machines say.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from h9s._pb.services_pb2 import EndpointSlice, Service
from h9s.api.network.services import Key, service_of
from h9s.api.stacks.stack_labels import STACK_LABEL

#: The longest wait for a replacement.
WAIT_SECONDS = 30
#: On an EndpointSlice: its Service waits for a replacement. The value has the uids, separated by commas, of
#: the pods that are being replaced although they are not deleted yet.
NOTICE = "h9s.io/awaiting-replacement"
#: On a Service: `true` lets new TCP connections wait for a replacement, and `false` has them refused. The
#: default is `true` for the Services of stacks.
HOLD_CONNECTIONS = "h9s.io/hold-connections"


def is_notice(endpoint_slice: EndpointSlice) -> bool:
    """Return whether the slice says that a replacement is on its way."""
    return NOTICE in endpoint_slice.metadata.annotations


def replaced_pods(notice: EndpointSlice) -> frozenset[str]:
    """Return the uids of the pods that must get no traffic, although they are not deleted yet."""
    return frozenset(filter(None, notice.metadata.annotations[NOTICE].split(",")))


def holds_connections(service: Service) -> bool:
    """Return whether new connections to the Service wait for a replacement. Those of stacks do by default."""
    default = "true" if STACK_LABEL in service.spec.selector else "false"
    return service.metadata.annotations.get(HOLD_CONNECTIONS, default) == "true"


class Wait(NamedTuple):
    """The `WAIT_SECONDS` after a Service has lost its last pod."""

    #: When they end, in monotonic seconds.
    deadline: float
    #: The notice. It is None once the replacement is ready, or no longer expected.
    notice: EndpointSlice | None


class Waits:
    """The waits of all Services, by this process's own clock."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._waits: dict[Key, Wait] = {}

    def slice_changed(self, old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        """Note that an EndpointSlice was created, changed or deleted."""
        if old is not None and new is not None and old.metadata.uid == new.metadata.uid:
            # A change of a notice must not begin its wait again.
            return
        if old is not None and is_notice(old) and (key := service_of(old)) in self._waits:
            assert key is not None
            self._waits[key] = self._waits[key]._replace(notice=None)
        if new is not None and is_notice(new) and (key := service_of(new)) is not None:
            self._waits[key] = Wait(self._monotonic() + WAIT_SECONDS, new)

    def of(self, service: Key) -> Wait | None:
        """Return the Service's wait, until `take_ended` has returned it."""
        return self._waits.get(service)

    def take_ended(self) -> list[Key]:
        """Forget the waits whose time is up, and return their Services."""
        now = self._monotonic()
        ended = [service for service, wait in self._waits.items() if wait.deadline <= now]
        for service in ended:
            del self._waits[service]
        return ended

    def seconds_to_next_end(self) -> float | None:
        """Return how long it is until `take_ended` has something to return, or None if nothing waits."""
        if not self._waits:
            return None
        return max(0.0, min(wait.deadline for wait in self._waits.values()) - self._monotonic())
