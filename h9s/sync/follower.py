"""Polls the repositories, gives each run its credential, and stores what it reports."""

from __future__ import annotations

import asyncio
import re
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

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
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError, TooLargeError
from h9s.programs.runner import ProcessError
from h9s.sync.process import RUN_SECONDS, missing_programs, run_child

#: Folders that have failed are tried again at these polls after a commit, and then at each multiple of the
#: last.
_RETRIES = (1, 2, 3, 5, 10)
#: Orphans may have been deleted by hand, or may have become free to prune.
_ORPHAN_POLLS = 60
#: Each deploy has a process of about 100 MiB.
_DEPLOYS_AT_ONCE = 4
_TERM = "syncs-term"


class Follower:
    """Works for a server while that holds the Lease of the syncs."""

    def __init__(self, client: Client, recorder: EventRecorder, server: str, apiserver_config: Path) -> None:
        self._client, self._recorder = client, recorder
        self._server, self._apiserver_config = server, apiserver_config
        self._term, self._term_lock = Lease(), asyncio.Lock()
        self._turns = asyncio.Semaphore(_DEPLOYS_AT_ONCE)
        #: By the uid of a sync: its status before the runs that were cut off before they had recorded events.
        self._announced: dict[str, SyncStatus] = {}

    async def hold_term(self) -> None:
        """Replace the Lease that the tokens of runs end with, unless this follower has created it. That
        revokes the tokens of a server that was frozen, so it cannot deploy an old commit. Raises H9sError."""
        async with self._term_lock:
            client, (found, _) = self._client, await self._client.look_up(Lease, _TERM, syncs.NAMESPACE)
            if found is not None and found.metadata.uid == self._term.metadata.uid:
                return
            if (await client.get(Lease, syncs.LEASE, syncs.NAMESPACE)).spec.holder_identity != self._server:
                raise RefusedError("another server has taken over the syncs")
            if found is not None:
                await client.commit([operations.delete(found)])
            self._term = await client.create(
                Lease(metadata=ObjectMeta(name=_TERM, namespace=syncs.NAMESPACE))
            )

    async def follow(self, sync: Sync) -> None:
        """Poll until cancelled, or until the spec changes. Raises H9sError if the apiservers fail."""
        known, polls, generation = "", 0, sync.metadata.generation
        while (sync := await self._client.get(Sync, sync.metadata.name)).metadata.generation == generation:
            is_open = sync.status.error or any(
                it.state == syncs.PENDING or syncs.is_retried(it) for it in sync.status.folders
            )
            retries = is_open and (polls in _RETRIES or polls % _RETRIES[-1] == 0)
            retries = retries or (
                polls % _ORPHAN_POLLS == 0 and any(it.orphans for it in sync.status.folders)
            )
            fetched, is_reached = await self._poll(sync, "" if retries else known)
            polls = 1 if fetched not in ("", known) else polls + 1
            # After a failed poll, the same commit is fetched again: only a whole run clears the error.
            known = (fetched or known) if is_reached else ""
            await asyncio.sleep(sync.spec.interval_seconds)

    async def _poll(self, sync: Sync, known: str) -> tuple[str, bool]:
        """Return the commit if one was fetched, and whether the Git server has answered."""
        spec, commit = sync.spec, ""

        async def answer(message: dict[str, str]) -> object:
            nonlocal commit
            if "status" in message:
                await self._store(sync, SyncStatus.FromString(bytes.fromhex(message["status"])))
                return None
            if commit or not re.fullmatch(r"[0-9a-f]{40,64}", message["commit"]):
                raise ProcessError("git did not report a commit")
            commit = message["commit"]
            self._announced.setdefault(sync.metadata.uid, sync.status)
            await turn.enter_async_context(self._turns)
            return await self._order(sync, commit)

        await self.hold_term()
        secret, _ = await self._client.look_up(Secret, syncs.own_name(sync), syncs.account_of(sync)[0])
        keys = {key: value.decode(errors="replace") for key, value in (secret or Secret()).data.items()}
        job = {
            "url": spec.url,
            "branch": spec.branch,
            "timeout": spec.timeout_seconds,
            "keys": keys,
            "known": known,
        }
        try:
            if missing := missing_programs(spec.url, with_sops=False):
                raise RefusedError(f"server {self._server} needs {missing}")
            async with AsyncExitStack() as turn:
                error = await run_child(job, answer)
        except TooLargeError:
            error = "the status cannot hold this many files: split the folders among syncs with --path"
        except (ProcessError, RefusedError, OSError) as failure:
            error = str(failure)
        if commit or error:
            await self._conclude(
                sync, f"commit {syncs.short(commit)}: {error}" if commit and error else error
            )
        return commit, bool(commit) or not error

    async def _order(self, sync: Sync, commit: str) -> dict[str, Any]:
        client, (namespace, name) = self._client, syncs.account_of(sync)
        if (account := (await client.look_up(ServiceAccount, name, namespace))[0]) is None:
            raise RefusedError(f"the service account {name} does not exist in namespace {namespace}")
        ca = await asyncio.to_thread(lambda: Pki.load(Settings.load(self._apiserver_config).pki).ca)
        # As after `howbectl login`, the certificate has no rights without the token.
        bearer = pki.issue(
            ca, common_name=BEARER_NAME, organization=pki.ROLE_USER, days=1, clock=client.clock
        )
        tokens = Tokens(lambda: ca, clock=client.clock, rng=client.rng)
        others = (each for each in (await client.list(Sync)).items if each.metadata.uid != sync.metadata.uid)
        return {
            "syncs": [each.SerializeToString().hex() for each in (sync, *others)],
            "private": str(self._apiserver_config.resolve().parent),
            "servers": client.servers,
            "credential": [each.decode() for each in (ca.certificate, bearer.certificate, bearer.key)],
            "token": tokens.sign_for_sync(
                account, self._term, syncs.origin(sync, commit), seconds=RUN_SECONDS
            ),
        }

    async def _store(self, sync: Sync, reported: SyncStatus) -> None:
        def edit(current: Sync) -> None:
            missing = dict(current.status.missing_programs)
            reported.ClearField("missing_programs")
            current.status.CopyFrom(reported)
            current.status.MergeFrom(SyncStatus(server=self._server, missing_programs=missing))

        await change_status(
            self._client, sync, edit, guards=[operations.check(self._term, uid=self._term.metadata.uid)]
        )

    async def _conclude(self, sync: Sync, error: str) -> None:
        servers = {self._server, *(each.id for each in (await self._client.cluster_status()).replicas)}

        def edit(current: Sync) -> None:
            status = current.status
            status.error, status.server = error[:2000].encode(errors="replace").decode(), self._server
            status.observed_generation = sync.metadata.generation
            status.answered_request = max(status.answered_request, sync.spec.request.number)
            for removed in status.missing_programs.keys() - servers:
                del status.missing_programs[removed]

        after = (
            await change_status(
                self._client, sync, edit, guards=[operations.check(self._term, uid=self._term.metadata.uid)]
            )
        ).status
        before = self._announced.pop(sync.metadata.uid, sync.status)
        if not sync.spec.plan_only:
            self._announce(sync, before, after)

    def _announce(self, sync: Sync, before: SyncStatus, after: SyncStatus) -> None:
        if after.error not in ("", before.error):
            self._recorder.record(sync, "Warning", "SyncFailed", after.error)
        known = {(each.path, each.state, each.commit) for each in before.folders}
        news = [each for each in after.folders if (each.path, each.state, each.commit) not in known]
        commit = f"commit {syncs.short(after.commit)}"
        if done := [each.path for each in news if each.state == syncs.SYNCED]:
            self._recorder.record(sync, "Normal", "Synced", f"{commit} is deployed: {listed(done, 10)}")
        if pruned := syncs.newly_pruned(before, after):
            self._recorder.record(sync, "Normal", "Pruned", f"{commit} has removed {listed(pruned, 10)}")
        if failed := [each.path for each in news if each.state == syncs.FAILED]:
            self._recorder.record(
                sync, "Warning", "SyncFailed", f"{commit} is not deployed: {listed(failed, 10)}"
            )
