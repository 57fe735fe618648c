"""Brings the cluster to one commit: deploys the folders that are due, prunes, and reports."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Sequence
from functools import partial

from h9s._pb.sync_pb2 import SyncFolder, SyncStatus
from h9s.api.managed_fields.steps import Action
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.errors import InvalidError, RefusedError
from h9s.stacks.synced_objects import entry_of
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying import safety_checks
from h9s.sync.unprivileged.deploying.choice import choose
from h9s.sync.unprivileged.deploying.deploys import StackFolder
from h9s.sync.unprivileged.deploying.ledger import Ledger
from h9s.sync.unprivileged.deploying.pruning import prune, stacks_to_prune
from h9s.sync.unprivileged.deploying.work import Work
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.budget import Budget
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.sync.unprivileged.reading.search import find_folders

#: Deploys check ports against each other, so the next one starts early only if one waits this long.
_PATIENCE_SECONDS = 5.0
_REPORT_SECONDS = 3.0
#: The CPU time for finding the folders, which looks at all YAML files of a commit.
_SEARCH_SECONDS = 60


class Run:
    """One run. `report` returns when a status is stored."""

    def __init__(
        self, ledger: Ledger, cluster: ClusterAccess, report: Callable[[SyncStatus], object]
    ) -> None:
        self._ledger, self._cluster, self._send = ledger, cluster, report
        self._spec, self._status = ledger.spec, ledger.status
        self._reported_at = 0.0

    def finish(self) -> None:
        """Raises H9sError if the commit as a whole cannot be used."""
        ledger, status = self._ledger, self._status
        folders = self._find_folders()
        with asyncio.Runner() as runner:
            to_prune = self._cluster.run(partial(stacks_to_prune, ledger), runner)
            due = choose(ledger, folders, to_prune, self._read)
            self._report()
            # A folder may need what another one creates or gives up, so there are rounds while any gets on.
            while self._cluster.run(partial(self._round, due), runner) and not self._spec.plan_only:
                due = [each for each in due if each.is_worth_another_round]
                if not due:
                    break
                for work in due:
                    self._read(work)
        if not any(map(_may_lose_objects, ledger.entries.values())):
            status.pruning_stopped = ""
        self._try_key()
        self._report()

    def _find_folders(self) -> list[Folder]:
        status = self._status
        applied = {name for it in status.folders if it.objects and not it.stack.name for name in it.inputs}
        checkout = self._ledger.checkout

        def search() -> tuple[list[Folder], list[str]]:
            found = find_folders(checkout, self._spec.path, self._spec.namespace, applied)
            return found.folders, found.warnings

        folders, warnings = Budget(_SEARCH_SECONDS).run(search)
        if all(each.skip_reason for each in folders):
            status.pruning_stopped = f"commit {syncs.short(status.commit)} was empty" * self._spec.prune
            self._report()
            skipped = "".join(f"; {each.path} is skipped: {each.skip_reason}" for each in folders[:3])
            raise RefusedError(f"it has no Compose file and no manifest, so nothing was changed{skipped}")
        status.error = ""
        status.warnings[:] = [each[:500].encode(errors="replace").decode() for each in warnings[:20]]
        return folders

    def _read(self, work: Work) -> None:
        work.read(self._ledger.sync.metadata.name, self._status.commit, self._cluster)

    async def _round(self, due: Sequence[Work], client: Client) -> bool:
        """Return whether anything was deployed or pruned."""
        async with asyncio.TaskGroup() as group:
            for work in (each for each in due if each.content is not None):
                deploy = group.create_task(self._attempt(work, client))
                await asyncio.wait([deploy], timeout=_PATIENCE_SECONDS)
                work.is_slow = not deploy.done()
            if any(each.is_slow for each in due):
                self._report()
        before = self._ledger.pruned_count
        await prune(self._ledger, client)
        return self._ledger.pruned_count > before or any(each.entry.state != syncs.FAILED for each in due)

    async def _attempt(self, work: Work, client: Client) -> None:
        self._reported_at = self._reported_at or client.clock.monotonic()
        with work.attempt():
            await self._deploy(work, client)
        if client.clock.monotonic() - self._reported_at > _REPORT_SECONDS:
            self._report()
            self._reported_at = client.clock.monotonic()

    async def _deploy(self, work: Work, client: Client) -> None:
        ledger, content, entry = self._ledger, work.content, work.entry
        assert content is not None
        await safety_checks.check(ledger, work, client)
        if self._spec.plan_only or not entry.deployed_commit:
            steps = await content.preview(client, prune=ledger.prunes)
            why = safety_checks.why_left_running(ledger, work, steps)
            safety_checks.check_takeover(ledger, work, steps, is_deployed=not (why or self._spec.plan_only))
            if self._spec.plan_only:
                work.end(syncs.PLANNED, why, steps)
                return
            if why:
                work.own([entry_of(it.before) for it in steps if it.before and it.action is not Action.PRUNE])
                work.end(syncs.DIFFERS, why, steps)
                return
        done = await content.deploy(client, prune=ledger.prunes)
        work.own(done.objects)
        entry.unset_variables[:] = sorted(content.project.unset) if isinstance(content, StackFolder) else ()
        for what in done.pruned:
            ledger.note_pruned(what)
        entry.orphan_services[:] = done.orphan_services
        entry.commit = entry.deployed_commit = self._status.commit
        if isinstance(content, StackFolder):
            entry.awaits_request = True
            await content.overwrite(client, done.to_overwrite)
            entry.awaits_request = False
        work.end(syncs.SYNCED)

    def _try_key(self) -> None:
        """A wrong age key must not stay unnoticed until a commit changes an encrypted folder."""
        checkout = self._ledger.checkout
        if (digest := hashlib.sha256(checkout.age_key.encode()).hexdigest()[:16]) == self._status.tried_key:
            return
        try:
            for name in sorted(
                {
                    name
                    for it in self._ledger.entries.values()
                    if it.state == syncs.SYNCED
                    for name in it.inputs
                }
            ):
                file = checkout.root / name
                if checkout.disk.is_file(file) and sops.is_encrypted(stored := checkout.disk.read(file)):
                    checkout.decrypt(file, stored)
            self._status.tried_key = digest
        except InvalidError as error:
            self._status.warnings.append(f"the next deploy of its folder will fail: {error.message}")

    def _report(self) -> None:
        self._send(self._ledger.current_status())


def _may_lose_objects(entry: SyncFolder) -> bool:
    """Whether pruning could remove anything of it, now or when it can be deployed again."""
    is_behind = entry.state in (syncs.FAILED, syncs.SKIPPED) and entry.objects
    return bool(entry.orphans or entry.orphan_services or is_behind)
