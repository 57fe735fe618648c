"""Polls the repositories, gives each run its credential, and stores what the run reports.

- A child gets a credential only when it has fetched a commit, and only that of the sync's service account.
- A server that was frozen must not deploy an old commit when it wakes up. So each server that takes over
  replaces the *term*, which is a Lease of its own. Tokens end with the term that they were signed for, and
  a status is written only if that term still exists.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import NamedTuple

from h9s import pki
from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncStatus
from h9s.api.access.oidc import BEARER_NAME
from h9s.api.stacks import syncs
from h9s.apiserver.auth.server_certificate import Pki
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.settings import Settings
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.events import EventRecorder
from h9s.client.objects.updates import change_status
from h9s.errors import RefusedError, TooLargeError
from h9s.programs.runner import ProcessError
from h9s.sync.messages import Job, Order
from h9s.sync.server.child_process import RUN_SECONDS, run_child
from h9s.sync.server.events import record_events
from h9s.sync.server.programs import missing_programs
from h9s.sync.server.schedule import is_repeat_due

#: Each run has a process of about 100 MiB.
_RUNS_AT_ONCE = 4
_TERM = "syncs-term"
_MAX_ERROR_LENGTH = 2000


class _Outcome(NamedTuple):
    """How a poll has ended. Both are empty if it has found the known commit."""

    #: The commit that it has fetched.
    commit: str
    error: str


class Follower:
    """Works for a server while that holds the Lease of the syncs."""

    def __init__(self, client: Client, recorder: EventRecorder, server: str, apiserver_config: Path) -> None:
        self._client = client
        self._recorder = recorder
        self._server = server
        self._apiserver_config = apiserver_config
        self._term = Lease()
        self._term_lock = asyncio.Lock()
        self._run_slots = asyncio.Semaphore(_RUNS_AT_ONCE)
        #: By the uid of a sync: the last status that its events cover. A run that is cut off records none,
        #: so the next run makes up for that.
        self._status_at_last_events: dict[str, SyncStatus] = {}

    async def hold_term(self) -> None:
        """Replace the term, unless this follower has created it. Raises H9sError."""
        client = self._client
        async with self._term_lock:
            found, _ = await client.look_up(Lease, _TERM, syncs.NAMESPACE)
            if found is not None and found.metadata.uid == self._term.metadata.uid:
                return
            election = await client.get(Lease, syncs.LEASE, syncs.NAMESPACE)
            if election.spec.holder_identity != self._server:
                raise RefusedError("another server has taken over the syncs")
            if found is not None:
                await client.commit([operations.delete(found)])
            metadata = ObjectMeta(name=_TERM, namespace=syncs.NAMESPACE)
            self._term = await client.create(Lease(metadata=metadata))

    async def follow(self, sync: Sync) -> None:
        """Poll until cancelled, or until the spec changes. Raises H9sError if the apiservers fail."""
        generation = sync.metadata.generation
        known_commit = ""
        polls_since_commit = 0
        while True:
            sync = await self._client.get(Sync, sync.metadata.name)
            if sync.metadata.generation != generation:
                return
            is_repeat = is_repeat_due(sync.status, polls_since_commit)
            outcome = await self._poll(sync, "" if is_repeat else known_commit)
            if outcome.commit or outcome.error:
                await self._conclude(sync, outcome)

            polls_since_commit += 1
            if outcome.commit and outcome.commit != known_commit:
                known_commit = outcome.commit
                polls_since_commit = 1
            elif outcome.error and not outcome.commit:
                # The Git server has not answered. Only a whole run clears that error, so fetch again.
                known_commit = ""
            await asyncio.sleep(sync.spec.interval_seconds)

    async def _poll(self, sync: Sync, known_commit: str) -> _Outcome:
        """Let a child look at the repository, and deploy its commit unless that is the known one."""
        commit = ""
        held_slot = AsyncExitStack()

        async def answer(message: dict[str, str]) -> Order | None:
            nonlocal commit
            if "status" in message:
                await self._store_report(sync, SyncStatus.FromString(bytes.fromhex(message["status"])))
                return None
            # A child gets only one token, and the commit's id goes into that.
            if commit or not re.fullmatch(r"[0-9a-f]{40,64}", message["commit"]):
                raise ProcessError("git did not report a commit")
            commit = message["commit"]
            self._status_at_last_events.setdefault(sync.metadata.uid, sync.status)
            await held_slot.enter_async_context(self._run_slots)
            return await self._order(sync, commit)

        await self.hold_term()
        job = await self._job(sync, known_commit)
        if missing := missing_programs(sync.spec.url, with_sops=False):
            return _Outcome("", f"server {self._server} needs {missing}")
        try:
            async with held_slot:
                error = await run_child(job, answer)
        except TooLargeError:
            error = "the status cannot hold this many files: split the folders among syncs with --path"
        except (ProcessError, RefusedError, OSError) as failure:
            error = str(failure)
        return _Outcome(commit, error)

    async def _job(self, sync: Sync, known_commit: str) -> Job:
        namespace, _ = syncs.account_of(sync)
        secret, _ = await self._client.look_up(Secret, syncs.own_name(sync), namespace)
        data = (secret or Secret()).data
        return Job(
            url=sync.spec.url,
            branch=sync.spec.branch,
            timeout=sync.spec.timeout_seconds,
            keys={name: value.decode(errors="replace") for name, value in data.items()},
            known=known_commit,
        )

    async def _order(self, sync: Sync, commit: str) -> Order:
        """Return the order for a run, with a new credential. Raises RefusedError."""
        client = self._client
        namespace, name = syncs.account_of(sync)
        account, _ = await client.look_up(ServiceAccount, name, namespace)
        if account is None:
            raise RefusedError(f"the service account {name} does not exist in namespace {namespace}")

        ca = await asyncio.to_thread(self._load_ca)
        # As after `howbectl login`, the certificate has no rights without the token.
        bearer = pki.issue(
            ca, common_name=BEARER_NAME, organization=pki.ROLE_USER, days=1, clock=client.clock
        )
        others = [each for each in (await client.list(Sync)).items if each.metadata.uid != sync.metadata.uid]
        tokens = Tokens(lambda: ca, clock=client.clock, rng=client.rng)
        return Order(
            syncs=[each.SerializeToString().hex() for each in (sync, *others)],
            private=str(self._apiserver_config.resolve().parent),
            servers=list(client.servers),
            credential=[ca.certificate.decode(), bearer.certificate.decode(), bearer.key.decode()],
            token=tokens.sign_for_sync(account, self._term, syncs.origin(sync, commit), seconds=RUN_SECONDS),
        )

    def _load_ca(self) -> pki.Credential:
        return Pki.load(Settings.load(self._apiserver_config).pki).ca

    async def _store_report(self, sync: Sync, reported: SyncStatus) -> None:
        """Store a child's status, except for the fields that belong to the servers."""

        def edit(current: Sync) -> None:
            status = current.status
            missing = dict(status.missing_programs)
            status.CopyFrom(reported)
            status.server = self._server
            status.missing_programs.clear()
            status.missing_programs.update(missing)

        await self._change_status(sync, edit)

    async def _conclude(self, sync: Sync, outcome: _Outcome) -> None:
        """Store that the poll has ended, which is what `sync now` waits for, and record its events."""
        error = outcome.error
        if error and outcome.commit:
            error = f"commit {syncs.short(outcome.commit)}: {error}"
        replicas = (await self._client.cluster_status()).replicas
        servers = {self._server, *(replica.id for replica in replicas)}

        def edit(current: Sync) -> None:
            status = current.status
            status.error = error[:_MAX_ERROR_LENGTH].encode(errors="replace").decode()
            status.server = self._server
            status.observed_generation = sync.metadata.generation
            status.answered_request = max(status.answered_request, sync.spec.request.number)
            for removed_server in status.missing_programs.keys() - servers:
                del status.missing_programs[removed_server]

        after = await self._change_status(sync, edit)
        before = self._status_at_last_events.pop(sync.metadata.uid, sync.status)
        if not sync.spec.plan_only:
            record_events(self._recorder, sync, before, after)

    async def _change_status(self, sync: Sync, edit: Callable[[Sync], None]) -> SyncStatus:
        """Write the status if this follower's term still exists, and return it. Raises H9sError."""
        term_exists = operations.check(self._term, uid=self._term.metadata.uid)
        return (await change_status(self._client, sync, edit, guards=[term_exists])).status
