"""Runs on every server. While the cluster has a Sync, the one that holds a Lease follows them all."""

from __future__ import annotations

import asyncio
import copy
from functools import partial
from pathlib import Path

from h9s._pb.config_pb2 import Secret
from h9s._pb.sync_pb2 import Sync
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.client.election import LeaderElection, LeaseTimings
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.client.objects.updates import change_status
from h9s.concurrency.imports import load_modules
from h9s.concurrency.named_tasks import Tasks

#: The interval is a multiple of the scheduler's, so that their renewals share a write.
_TIMINGS = LeaseTimings(duration=16.0, renew_deadline=13.0, renew_interval=4.0, longest_duration=40.0)


class Coordinator:
    """`client`: an administrator's. `apiserver_config` names the cluster's keys."""

    def __init__(
        self, client: Client, recorder: EventRecorder, *, server: str, apiserver_config: Path
    ) -> None:
        self._client, self._recorder = client, recorder
        self._server, self._apiserver_config = server, apiserver_config
        self._syncs = Informer(client, Sync)
        self._changed, self._has_work = asyncio.Event(), asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        election = LeaderElection(self._client, syncs.LEASE, self._server, timings=_TIMINGS)
        self._syncs.add_handler(self._wake)
        async with Tasks(self._changed) as tasks:
            while True:
                self._changed.clear()
                wanted = {_task_name(it): partial(self._report_programs, it) for it in self._syncs.items()}
                leading = {syncs.LEASE: partial(election.run, self._lead)} if wanted else {}
                await tasks.keep({"Syncs": self._syncs.run, **leading, **wanted})
                await self._changed.wait()

    def _wake(self, _old: object, _new: object) -> None:
        self._changed.set()
        self._has_work.set()

    async def _lead(self) -> None:
        await load_modules("h9s.sync.follower")
        from h9s.sync.follower import Follower

        follower = Follower(self._client, self._recorder, self._server, self._apiserver_config)
        await follower.hold_term()
        followed: dict[str, Sync] = {}
        async with Tasks(self._has_work) as tasks:
            while True:
                self._has_work.clear()
                running = {followed[name].metadata.uid: followed[name] for name in tasks.running()}
                active = (each for each in self._syncs.items() if not syncs.is_paused(each))
                chosen = (_to_follow(each, running.get(each.metadata.uid, each)) for each in active)
                followed = {_task_name(each): each for each in chosen}
                await tasks.keep({name: partial(follower.follow, each) for name, each in followed.items()})
                await self._has_work.wait()

    async def _report_programs(self, sync: Sync) -> None:
        """Every server says what it lacks, so that this is not first noticed after a failover."""
        await load_modules("h9s.sync.process")
        from h9s.sync.process import missing_programs, remove_leftovers

        await asyncio.to_thread(remove_leftovers)
        secret, _ = await self._client.look_up(Secret, syncs.own_name(sync), syncs.account_of(sync)[0])
        has_age_key = secret is not None and syncs.AGE_KEY in secret.data

        def edit(current: Sync) -> None:
            current.status.missing_programs[self._server] = missing
            if not missing:
                del current.status.missing_programs[self._server]

        while current := self._syncs.get("", sync.metadata.name):
            missing = missing_programs(sync.spec.url, with_sops=has_age_key)
            if current.status.missing_programs.get(self._server, "") != missing:
                await change_status(self._client, sync, edit)
            await asyncio.sleep(sync.spec.interval_seconds)


def _to_follow(current: Sync, running: Sync) -> Sync:
    """`sync now` cuts off a fetch or a retry, but waits for the deploy of a commit."""
    before = copy.deepcopy(running.spec)
    before.request.CopyFrom(current.spec.request)
    deploys = not current.status.error and any(each.state == syncs.PENDING for each in current.status.folders)
    return running if deploys and before == current.spec else current


def _task_name(sync: Sync) -> str:
    return f"sync {sync.metadata.name} ({sync.metadata.uid}, generation {sync.metadata.generation})"
