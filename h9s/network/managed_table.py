"""Keeps an nftables table as one process wants it, even if other programs change it.

Each change is one transaction. The whole table is replaced at the start, after a failed change, and when
another program has changed it. That is one transaction too, so there is no moment without rules. The table
stays when the process ends.

While the kernel applies a transaction, a packet may pass some of the old rules and some of the new ones.
On Linux 6.18, one of many thousand new connections was refused, or got past a policy. So every table of
h9s hooks its deciding chains in twice. When the packet reaches the second hook, all rules are the new
ones.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NoReturn, TypeVar

from h9s.network.nftables import Nftables, NftablesError
from h9s.network.nftables_batch import Batch, BatchSocket
from h9s.network.nftables_events import TableChanges, TableEvents
from h9s.network.table_replacement import FAMILY_NUMBER, replace_table

logger = logging.getLogger(__name__)

T = TypeVar("T")
#: How long to wait for further changes by other programs before the table is restored, so as not to race
#: them.
_RESTORE_SECONDS = 0.2
_RETRY_SECONDS = 2.0


class ManagedTable:
    """An nftables table of the family `ip`, in the network namespace of the thread that creates this.

    It needs root.
    """

    def __init__(
        self,
        table: str,
        whole: Callable[[], str],
        *,
        survey: Callable[[Nftables], None] = lambda _: None,
        on_made: Callable[[], None] = lambda: None,
    ) -> None:
        """Open the sockets. Raises NftablesError or OSError if nftables cannot be used.

        `whole` returns the commands that create the complete table. `survey` is called before them, and may
        read the old table; it runs in another thread. `on_made` is called whenever the whole table was
        replaced.
        """
        self.table = table
        self._whole = whole
        self._survey = survey
        self._on_made = on_made
        self._nftables = Nftables()
        self._batches = BatchSocket()
        self._events = TableEvents(FAMILY_NUMBER, table)
        # One thread for all calls to the kernel, so that they do not block the event loop.
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="nftables")
        self._lock = asyncio.Lock()
        #: Whether the kernel's table is known to be as this process has written it.
        self._is_intact = False
        #: Wakes `run`, which restores the table.
        self._damaged = asyncio.Event()
        #: The changes of the table that were read but not yet checked for damage.
        self._seen = TableChanges()
        #: The netlink port of libnftables, which identifies our own changes; 0: not known yet.
        self._own_port = 0
        #: How often the whole table was replaced.
        self.restores = 0

    async def change(self, take: Callable[[], str | Batch | None]) -> None:
        """Call `take` and execute the commands that it returns. They are in effect on return.

        `take` runs under the table's lock. Once it has returned commands, the result of `whole` must include
        their effect. If `take` returns None, the whole table is replaced. Raises NftablesError, and the next
        call then makes up for the failed change.
        """
        try:
            async with self._lock:
                change = take()
                self._check_for_damage()
                if change is None:
                    self._is_intact = False
                elif self._is_intact and change:
                    try:
                        await self.ask(partial(self._do, change))
                    except NftablesError as error:
                        logger.warning("replacing the whole table %s: %s", self.table, error.message)
                        self._is_intact = False
                if not self._is_intact:
                    await self._replace()
        finally:
            self._check_for_damage()

    async def ask(self, question: Callable[[Nftables], T]) -> T:
        """Run `question` in the thread for calls to the kernel, in order with the table's changes.

        Raises whatever `question` raises.
        """
        run = partial(question, self._nftables)
        return await asyncio.get_running_loop().run_in_executor(self._executor, run)

    async def run(self) -> NoReturn:
        """Restore the table whenever another program has changed it, until cancelled."""
        loop = asyncio.get_running_loop()
        loop.add_reader(self._events.fileno(), self._on_event)
        try:
            while True:
                await self._damaged.wait()
                await asyncio.sleep(_RESTORE_SECONDS)
                self._damaged.clear()
                try:
                    async with self._lock:
                        if not self._is_intact:
                            logger.warning("another program changed table %s: restoring it", self.table)
                            await self._replace()
                    self._check_for_damage()
                except NftablesError as error:
                    logger.warning("table %s cannot be restored: %s; trying again", self.table, error.message)
                    self._damaged.set()
                    await asyncio.sleep(_RETRY_SECONDS)
        finally:
            loop.remove_reader(self._events.fileno())

    async def close(self) -> None:
        """Close all sockets. The table stays."""
        self._executor.shutdown()
        self._events.close()
        self._batches.close()
        self._nftables.close()

    def _on_event(self) -> None:
        self._seen.add(self._events.take())
        # During our own transaction, events are evaluated afterwards.
        if not self._lock.locked():
            self._check_for_damage()

    def _check_for_damage(self) -> None:
        """Mark the table as damaged and wake `run` if another program has changed it, or events were lost."""
        self._seen.add(self._events.take())
        seen, self._seen = self._seen, TableChanges()
        if self._is_intact and (seen.lost or seen.authors - {self._own_port, self._batches.port_id}):
            self._is_intact = False
            self._damaged.set()

    async def _replace(self) -> None:
        await self.ask(self._survey)
        text = self._whole()
        self._check_for_damage()
        await self.ask(partial(self._do_replace, text))
        self._seen.add(self._events.take())
        # The last change was normally ours, which tells us our netlink port. If another program came after
        # us, we take its port for ours. Our own change then counts as damage, and the table is replaced
        # again.
        self._own_port = self._seen.last_author or self._own_port
        # So large a transaction may overflow the buffer for events. That is no damage: the table was just
        # written.
        self._seen.lost = False
        self._is_intact = True
        self.restores += 1
        self._on_made()

    def _do_replace(self, definition: str, nftables: Nftables) -> None:
        replace_table(nftables, self.table, definition)

    def _do(self, change: str | Batch, nftables: Nftables) -> None:
        if isinstance(change, Batch):
            self._batches.run(change)
        elif change:
            nftables.run(change)
