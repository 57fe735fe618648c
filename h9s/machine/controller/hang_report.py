"""Shows the hangs of this machine's processes on its Node: in a condition, and in an event for each restart.

The condition exists only while there is something to report.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import NoReturn

from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api import conditions
from h9s.api.cluster.components import PROCESS_HUNG
from h9s.api.machines.hangs import hang_condition
from h9s.client.client import Client
from h9s.client.events import EventRecorder
from h9s.client.objects.updates import change_status
from h9s.clock import now_timestamp
from h9s.concurrency.periods import sleep_until_next
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, NotFoundError
from h9s.programs.hangs.records import Hang, HangRecords
from h9s.programs.hangs.standstill import Trouble

logger = logging.getLogger(__name__)

_CHECK_SECONDS = 2.0
_STOP_SECONDS = 1.0


class HangReport:
    """Keeps the condition `ProcessHung` of one node up to date."""

    def __init__(
        self, client: Client, records: HangRecords, *, node_name: str, recorder: EventRecorder
    ) -> None:
        self._client = client
        self._records = records
        self._node_name = node_name
        self._recorder = recorder
        #: What the Node shows. It is None at first, because an earlier process may have left a condition.
        self._shown: list[Hang] | None = None
        #: The last error that was logged, so that it is not logged again at each check.
        self._problem = ""

    async def run(self) -> NoReturn:
        """Report until cancelled."""
        try:
            while True:
                hangs = self._records.current(self._client.clock.wall())
                if hangs != self._shown:
                    await self._try_to_show(hangs)
                await sleep_until_next(_CHECK_SECONDS)
        finally:
            await self._withdraw()

    async def _try_to_show(self, hangs: list[Hang]) -> None:
        try:
            await self._store(hangs)
        except NotFoundError:
            # The Node does not exist yet. If there are hangs, try again later. Otherwise it needs no update.
            if hangs:
                return
        except H9sError as error:
            if error.message != self._problem:
                logger.warning("cannot report hangs on node %s yet: %s", self._node_name, error.message)
            self._problem = error.message
            return
        node = Node(metadata=ObjectMeta(name=self._node_name))
        for hang in hangs:
            if hang.trouble is Trouble.HUNG and hang not in (self._shown or ()):
                self._recorder.record(node, "Warning", PROCESS_HUNG, str(hang))
        self._shown, self._problem = hangs, ""

    async def _withdraw(self) -> None:
        """Remove the condition when this process ends. The next one may be of a version that does not know
        the condition, and would never remove it."""
        if not self._shown:
            return
        try:
            async with time_limit(_STOP_SECONDS):
                await self._store([])
        except (H9sError, TimeoutError) as error:
            logger.warning("node %s keeps the condition %s: %r", self._node_name, PROCESS_HUNG, error)

    async def _store(self, hangs: Sequence[Hang]) -> None:
        def edit(node: Node) -> None:
            if hangs:
                now = now_timestamp(self._client.clock)
                conditions.set_condition(node.status.conditions, hang_condition(hangs), now)
            else:
                conditions.remove(node.status.conditions, PROCESS_HUNG)

        await change_status(self._client, await self._client.get(Node, self._node_name), edit)
