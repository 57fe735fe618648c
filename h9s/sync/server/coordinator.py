"""Chooses the server that follows the syncs. It runs on every server.

- While the cluster has a Sync, the servers compete for one Lease, and its holder follows all syncs.
- A change of a sync's spec cuts off its poll and begins a new one. Only `sync now` waits for a deploy.
- Every server says which programs it lacks, so that this is not first noticed after a failover.

The other modules are loaded when the first Sync appears, so that a cluster without one saves their memory.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

from h9s._pb.config_pb2 import Secret
from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.client.daemons.server_election import lead_among_servers
from h9s.client.election import LeaseTimings
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.client.objects.updates import change_status
from h9s.concurrency.imports import load_modules
from h9s.concurrency.named_tasks import Tasks

#: The interval is a multiple of the scheduler's, so that their renewals share a write.
_TIMINGS = LeaseTimings(duration=16.0, renew_deadline=13.0, renew_interval=4.0, longest_duration=40.0)


class Coordinator:
    """Does one server's share of the work on syncs.

    `client` is an administrator's, and the file `apiserver_config` names the cluster's keys.
    """

    def __init__(
        self, client: Client, recorder: EventRecorder, *, server: str, apiserver_config: Path
    ) -> None:
        self._client = client
        self._recorder = recorder
        self._server = server
        self._apiserver_config = apiserver_config
        self._syncs = Informer(client, Sync)
        #: A change of any Sync sets both. `run` waits for the first, and `_lead` for the second.
        self._wake_run = asyncio.Event()
        self._wake_leader = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        election = partial(
            lead_among_servers,
            self._client,
            self._lead,
            lease=syncs.LEASE,
            server=self._server,
            timings=_TIMINGS,
        )
        self._syncs.add_handler(self._wake)
        async with Tasks(self._wake_run) as tasks:
            while True:
                self._wake_run.clear()
                wanted: dict[str, Callable[[], Coroutine[Any, Any, None]]] = {"Syncs": self._syncs.run}
                for sync in self._syncs.items():
                    wanted[syncs.LEASE] = election
                    wanted[_task_name(sync)] = partial(self._report_missing_programs, sync)
                await tasks.keep(wanted)
                await self._wake_run.wait()

    def _wake(self, _old: object, _new: object) -> None:
        self._wake_run.set()
        self._wake_leader.set()

    async def _lead(self) -> None:
        """Keep a task for each sync that is not paused, for as long as this server holds the Lease."""
        await load_modules("h9s.sync.server.follower")
        from h9s.sync.server.follower import Follower

        follower = Follower(self._client, self._recorder, self._server, self._apiserver_config)
        await follower.hold_term()
        followed: dict[str, Sync] = {}
        async with Tasks(self._wake_leader) as tasks:
            while True:
                self._wake_leader.clear()
                followed = self._syncs_to_follow([followed[name] for name in tasks.running()])
                await tasks.keep({name: partial(follower.follow, sync) for name, sync in followed.items()})
                await self._wake_leader.wait()

    def _syncs_to_follow(self, running: list[Sync]) -> dict[str, Sync]:
        """Return the syncs by the names of their tasks. `running` has them as the present tasks got them."""
        running_by_uid = {sync.metadata.uid: sync for sync in running}
        followed = {}
        for current in self._syncs.items():
            if syncs.is_paused(current):
                continue
            earlier = running_by_uid.get(current.metadata.uid)
            if earlier is not None and _may_finish(earlier, current):
                followed[_task_name(earlier)] = earlier
            else:
                followed[_task_name(current)] = current
        return followed

    async def _report_missing_programs(self, sync: Sync) -> None:
        """Keep this server's line in the sync's `missing_programs` true, until the sync is deleted."""
        await load_modules("h9s.sync.server.programs", "h9s.sync.server.scratch_folders")
        from h9s.sync.server.programs import missing_programs
        from h9s.sync.server.scratch_folders import remove_leftovers

        await asyncio.to_thread(remove_leftovers)
        namespace, _ = syncs.account_of(sync)
        secret, _ = await self._client.look_up(Secret, syncs.own_name(sync), namespace)
        has_age_key = secret is not None and syncs.AGE_KEY in secret.data
        while current := self._syncs.get("", sync.metadata.name):
            missing = missing_programs(sync.spec.url, with_sops=has_age_key)
            if current.status.missing_programs.get(self._server, "") != missing:
                await change_status(self._client, sync, partial(self._note_missing_programs, missing))
            await asyncio.sleep(sync.spec.interval_seconds)

    def _note_missing_programs(self, missing: str, sync: Sync) -> None:
        if missing:
            sync.status.missing_programs[self._server] = missing
        else:
            sync.status.missing_programs.pop(self._server, None)


def _may_finish(running: Sync, current: Sync) -> bool:
    """Return whether the task for an earlier spec goes on.

    `sync now` cuts off a fetch or a retry, but waits for the deploy of a commit.
    """
    with_new_request = copy.deepcopy(running.spec)
    with_new_request.request.CopyFrom(current.spec.request)
    if with_new_request != current.spec or current.status.error:
        return False
    return any(folder.state == syncs.PENDING for folder in current.status.folders)


def _task_name(sync: Sync) -> str:
    """Return a name that changes with the spec, so that a new spec gets a new task."""
    return f"sync {sync.metadata.name} ({sync.metadata.uid}, generation {sync.metadata.generation})"
