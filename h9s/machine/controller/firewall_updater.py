"""Keeps the rules of h9s in this machine's firewall current, also in one that is turned on later."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import NoReturn

from h9s.client.client import Client
from h9s.errors import H9sError
from h9s.machine.firewall.cluster_watch import ClusterWatch
from h9s.machine.firewall.commands import exclusive
from h9s.machine.firewall.firewall import Firewall, FirewallError
from h9s.machine.firewall.needs import Machine, Needs, needs_of
from h9s.machine_parts.layout import Layout

logger = logging.getLogger(__name__)

#: The pause between two checks while all firewalls are off.
_OFF_SECONDS = 3.0
#: The pause between two checks while a firewall is on.
_ON_SECONDS = 1.0
_RETRY_SECONDS = 10.0
#: Rules that were changed without a trace in the firewall's files are mended after this time.
_COMPARE_SECONDS = 600.0


@dataclass(frozen=True)
class _Comparison:
    """The last time that a firewall's rules were compared with the needs."""

    #: A value that changes whenever the firewall's saved rules do.
    stamp: Hashable
    #: What the firewall had to let through.
    needs: Needs
    #: When to compare again even if neither has changed, on the monotonic clock.
    repeat_at: float


class FirewallUpdater:
    """Keeps the rules of h9s current in the active firewalls. Without an active firewall it asks the cluster
    nothing, and while nothing changes it seldom starts a program."""

    def __init__(
        self,
        client: Client,
        layout: Layout,
        *,
        machine: Callable[[], Machine],
        installed: Callable[[], Sequence[Firewall]],
        own_server: str = "",
    ) -> None:
        """Prepare the updater. `own_server` is the address of this machine's apiserver, if it has one."""
        self._own_server = own_server
        self._client = client
        self._layout = layout
        self._machine = machine
        self._installed = installed
        #: The firewalls by name. The objects are kept, because `Firewalld` remembers which process it has
        #: found.
        self._firewalls: dict[str, Firewall] = {}
        self._compared: dict[str, _Comparison] = {}
        #: The last problem of each firewall, so that it is logged only once.
        self._problems: dict[str, str] = {}

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        while True:
            try:
                if self._active():
                    await self._follow()
            except* (H9sError, OSError) as errors:
                # The error must not end this process, which also holds the virtual addresses.
                logger.warning("cannot keep the firewall's rules current: %r", errors.exceptions[0])
                await asyncio.sleep(_RETRY_SECONDS)
            await asyncio.sleep(_OFF_SECONDS)

    async def _follow(self) -> None:
        """Watch the cluster and keep the rules current, until all firewalls are off."""
        watch = ClusterWatch(self._client, node_name=self._machine().node_name, own_server=self._own_server)
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(watch.run())
            while self._active():
                await asyncio.sleep(_ON_SECONDS)
                await self.update(needs_of(self._machine(), watch.facts()))
            watching.cancel()

    def _active(self) -> list[tuple[Firewall, Hashable]]:
        """Return the firewalls that are on, each with its `Firewall.stamp`."""
        firewalls = [self._firewalls.setdefault(each.name, each) for each in self._installed()]
        return [(each, stamp) for each in firewalls if (stamp := each.stamp()) is not None]

    async def update(self, needs: Needs) -> None:
        """Mend the active firewalls where something has changed. A problem is logged once, and
        tried again."""
        for firewall, stamp in self._active():
            now = self._client.clock.monotonic()
            last = self._compared.get(firewall.name)
            if last is not None and (last.stamp, last.needs) == (stamp, needs) and now < last.repeat_at:
                continue
            problem = ""
            try:
                async with exclusive(self._layout):
                    for change in (await firewall.apply(needs)).changes:
                        logger.info("%s: %s", firewall.name, change)
            except FirewallError as error:
                problem = error.message
            if problem and problem != self._problems.get(firewall.name):
                logger.warning("%s may block the cluster: %s", firewall.name, problem)
            self._problems[firewall.name] = problem
            repeat_at = now + (_RETRY_SECONDS if problem else _COMPARE_SECONDS)
            # Keep the stamp from before `apply`. A newer one would hide a rule that somebody else has changed
            # meanwhile.
            self._compared[firewall.name] = _Comparison(stamp, needs, repeat_at)
