"""Sends the node's heartbeats for as long as its container runtime works."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NoReturn

from h9s.client.client import Client
from h9s.client.retry import DEFAULT_POLICY, Backoff, is_retriable
from h9s.clock import Clock
from h9s.errors import H9sError, NotFoundError
from h9s.kubelet import metrics

logger = logging.getLogger(__name__)

#: The interval between announcements of a shutdown, and between looks at a runtime that is unavailable.
_INTERVAL_SECONDS = 1.0
#: The timeout of one announcement of a shutdown. It is short, because the announcement is repeated anyway.
_TIMEOUT_SECONDS = 2.0
#: Heartbeats count as failing after this many failures in a row. A restarting apiserver causes one or two.
_FAILURE_THRESHOLD = 3
#: A stream works once it has lasted this long. A replica without a leader accepts one too, and then ends it.
_WORKS_AFTER_SECONDS = 5.0


class Heartbeats:
    """The heartbeats of one node."""

    def __init__(
        self,
        client: Client,
        node_name: str,
        *,
        clock: Clock,
        is_healthy: Callable[[], bool],
        on_missing: Callable[[], None],
    ) -> None:
        """Create the sender. While `is_healthy` returns False there are no heartbeats, so that the pods are
        replaced elsewhere. `on_missing` is called if there is no Node object of that name."""
        self._client = client
        self._node_name = node_name
        self._clock = clock
        self._is_healthy = is_healthy
        self._on_missing = on_missing
        #: Failures in a row.
        self._failures = 0

    def are_failing(self) -> bool:
        """Return whether several attempts in a row have reached no leader."""
        return self._failures >= _FAILURE_THRESHOLD

    async def run(self) -> NoReturn:
        """Run until cancelled, which tells the control plane that the howbelet stops on purpose. Raises
        errors that a retry cannot fix."""
        backoff = Backoff(DEFAULT_POLICY, self._client.rng)
        while True:
            await self._wait_until_healthy()
            # Once the stream is accepted, this timer resets the count of failures, unless the stream fails
            # first.
            success: asyncio.TimerHandle | None = None

            def on_accepted() -> None:
                nonlocal success
                success = asyncio.get_running_loop().call_later(_WORKS_AFTER_SECONDS, self._succeeded)
                backoff.reset()

            try:
                await self._client.heartbeat_streams.hold(
                    self._node_name, is_healthy=self._is_healthy, on_accepted=on_accepted
                )
            except H9sError as error:
                if success is not None:
                    success.cancel()
                self._failed(error, failed_to_open=success is None)
                await asyncio.sleep(backoff.next())

    async def announce_shutdown(self) -> NoReturn:
        """Tell the leader that the node shuts down, until cancelled. The message is repeated, because another
        apiserver may lead meanwhile. `run` must have ended."""
        while True:
            try:
                await self._client.heartbeat(self._node_name, shutting_down=True, timeout=_TIMEOUT_SECONDS)
            except H9sError as error:
                logger.warning("cannot announce that the node shuts down: %s", error.message)
            await asyncio.sleep(_INTERVAL_SECONDS)

    async def _wait_until_healthy(self) -> None:
        if self._is_healthy():
            return
        logger.warning("heartbeats stop: the container runtime is unavailable")
        while not self._is_healthy():  # noqa: ASYNC110  a judgement by the clock has no event
            await asyncio.sleep(_INTERVAL_SECONDS)
        logger.warning("heartbeats start again: the container runtime is available")

    def _succeeded(self) -> None:
        if self.are_failing():
            logger.info("the control plane accepts heartbeats again")
        self._failures = 0

    def _failed(self, error: H9sError, *, failed_to_open: bool) -> None:
        """Handle the failure of a stream. It counts towards `are_failing` only if the stream was never
        accepted. Raises the error if a retry cannot fix it."""
        if isinstance(error, NotFoundError):
            logger.warning("node %s was deleted; registering it again", self._node_name)
            self._on_missing()
            return
        if not is_retriable(error):
            raise error
        metrics.HEARTBEAT_FAILURES.inc()
        if not failed_to_open:
            return
        self._failures += 1
        if self._failures == _FAILURE_THRESHOLD:
            logger.warning("no apiserver accepts heartbeats: %s", error.message)
