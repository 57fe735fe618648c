"""Delays the end of a deleted pod until proxies do not send traffic to it any more.

The delay is short, and there is none if nothing could tell when it is over: if no service selects the pod,
or if the apiservers or a proxy do not answer. Third-party proxies do not report when they have stopped
sending traffic. If one is watching, the leader's answer says how much longer to wait for it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NoReturn, Protocol

from h9s._pb import core_pb2
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import has_writer_label
from h9s.client.client import Client
from h9s.errors import H9sError
from h9s.kubelet.containers.container_config import grace_seconds

logger = logging.getLogger(__name__)

#: The longest delay of a deleted pod, in seconds.
LONGEST_SECONDS = 5.0
#: How long to wait for apiservers that do not answer, in seconds: as long as they take to elect a new leader.
_AWAY_SECONDS = 2.0
#: How long the pod may answer its last requests, in seconds: many programs stop at once when they get their
#: stop signal.
_LINGER_SECONDS = 0.25
#: With a shorter grace period, the wait for third-party proxies would cut a preStop hook short, or leave
#: it no time to start.
_LEAST_GRACE_WITH_HOOK = 10


class EndpointWithdrawals(Protocol):
    """Tells whether a pod may still get traffic."""

    def begin(self, pod: core_pb2.Pod, seconds: float) -> bool:
        """Start to wait until the pod gets no traffic, for `seconds` at most. Return False if it gets none
        anyway. The call may be repeated."""
        ...

    def is_over(self, uid: str) -> bool:
        """Return whether the wait is over. The pod's worker is woken when that changes."""
        ...

    def forget(self, uid: str) -> None:
        """Stop waiting for a pod that is gone."""
        ...


class ApiEndpointWithdrawals:
    """The `EndpointWithdrawals` that ask the leader of the apiservers. They work only while `run` runs."""

    def __init__(
        self,
        client: Client,
        *,
        may_get_traffic: Callable[[core_pb2.Pod], bool],
        wake: Callable[[str], None],
    ) -> None:
        self._client = client
        self._may_get_traffic = may_get_traffic
        self._wake = wake
        self._waits: dict[str, asyncio.Task[None]] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            await asyncio.get_running_loop().create_future()
        raise AssertionError("nobody resolves that future")

    def begin(self, pod: core_pb2.Pod, seconds: float) -> bool:
        if self._group is None or not self._may_get_traffic(pod):
            return False
        uid = pod.metadata.uid
        if uid not in self._waits:
            self._waits[uid] = self._group.create_task(self._wait(pod, seconds), name=f"withdrawal of {uid}")
        return True

    def is_over(self, uid: str) -> bool:
        wait = self._waits.get(uid)
        return wait is None or wait.done()

    def forget(self, uid: str) -> None:
        wait = self._waits.pop(uid, None)
        if wait is not None:
            wait.cancel()

    async def _wait(self, pod: core_pb2.Pod, seconds: float) -> None:
        metadata = pod.metadata
        try:
            answer = await self._client.proxies.await_withdrawal(
                metadata.namespace, metadata.name, metadata.uid, timeout=seconds, away=_AWAY_SECONDS
            )
            # In a shutdown, the controllers may have taken the pod out of service just before.
            if pods.is_ready(pod) or pods.is_on_lost_node(pod):
                # `lag_ms` is how much longer third-party proxies may send traffic.
                await asyncio.sleep(_LINGER_SECONDS + (answer.lag_ms / 1000 if _can_spare_time(pod) else 0))
        except H9sError as error:
            logger.warning(
                "pod %s/%s is stopped although it may still get traffic: %s",
                metadata.namespace,
                metadata.name,
                error.message,
            )
        # The worker is woken in the next turn, when this task is done and `is_over` returns True.
        asyncio.get_running_loop().call_soon(self._wake, metadata.uid)


def _can_spare_time(pod: core_pb2.Pod) -> bool:
    """Return whether the pod can wait for third-party proxies without cutting a preStop hook short. A stack's
    only writer cannot: they have no other pod to turn to, and its replacement would start that much later."""
    if has_writer_label(pod.metadata.labels):
        return False
    has_hook = any(each.lifecycle.HasField("pre_stop") for each in pods.all_containers(pod))
    return not has_hook or grace_seconds(pod) >= _LEAST_GRACE_WITH_HOOK
