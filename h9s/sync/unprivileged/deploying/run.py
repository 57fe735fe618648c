"""One attempt to bring the cluster to a commit.

1. Find the commit's folders. A commit without any changes nothing.
2. Read those that are due, and store them as Pending before any is deployed.
3. Deploy them one after another, and then prune. That is a *round*.
4. A folder may need what another one creates or gives up. So while a round gets anything done, the folders
   that have failed in it get another one.
5. Try the age key, and store the final status.

A sync that tests new keys for another one takes only the last step, with the folders of that one.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.sync_pb2 import SyncFolder, SyncStatus
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.errors import InvalidError, RefusedError
from h9s.stacks.syncs import read_folder_histories
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.folder_deploy import deploy_folder
from h9s.sync.unprivileged.deploying.pruning import folders_with_services_to_prune, prune
from h9s.sync.unprivileged.deploying.records import may_lose_objects
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.second_copies import ExistingStacks
from h9s.sync.unprivileged.deploying.selection import Selection
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.budget import Budget
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.sync.unprivileged.reading.search import find_folders

#: Deploys check their ports against each other, so the next one starts early only if one takes this long.
_PATIENCE_SECONDS = 5.0
#: The least time between two reports of progress.
_REPORT_SECONDS = 3.0
#: The CPU time for finding the folders, which looks at all YAML files of a commit.
_SEARCH_SECONDS = 60


class Run:
    """The run for the commit in `checkout`. `store_status` returns when the status is stored."""

    def __init__(
        self,
        state: RunState,
        checkout: Checkout,
        cluster: ClusterAccess,
        store_status: Callable[[SyncStatus], object],
    ) -> None:
        self._state = state
        self._checkout = checkout
        self._cluster = cluster
        self._store_status = store_status
        self._next_report: float | None = None

    def finish(self) -> None:
        """Carry out all steps. Raises H9sError if the commit as a whole cannot be used."""
        state = self._state
        if state.tested_records is not None:
            self._try_age_key(state.tested_records)
            self._report()
            return
        folders = self._find_folders()
        with asyncio.Runner() as runner:
            to_prune = self._cluster.run(partial(folders_with_services_to_prune, state), runner)
            selection = Selection(state, self._checkout, partial(self._read_histories, runner), self._read)
            due = selection.select(folders, to_prune)
            self._report()
            self._deploy_in_rounds(due, runner)
        if not any(may_lose_objects(record) for record in state.records.values()):
            # Nothing is left that the user would have to confirm.
            state.status.pruning_stopped = ""
        self._try_age_key(state.records.values())
        self._report()

    def _find_folders(self) -> list[Folder]:
        state = self._state
        applied: set[str] = set()
        for record in state.records.values():
            if record.objects and not record.HasField("stack"):
                applied.update(record.inputs)
        search = partial(find_folders, self._checkout, state.spec.path, state.spec.namespace, applied)
        folders, warnings = Budget(_SEARCH_SECONDS).run(search)
        self._require_something_to_deploy(folders)
        state.status.error = ""
        del state.status.warnings[:]
        for warning in warnings:
            state.warn(warning)
        return folders

    def _require_something_to_deploy(self, folders: Sequence[Folder]) -> None:
        if any(not folder.skip_reason for folder in folders):
            return
        status = self._state.status
        if self._state.spec.prune:
            # An empty commit is more likely a mistake than a wish to delete everything.
            status.pruning_stopped = f"commit {syncs.short(status.commit)} was empty"
        else:
            status.pruning_stopped = ""
        self._report()
        message = "it has no Compose file and no manifest, so nothing was changed"
        for folder in folders[:3]:
            message += f"; {folder.path} is skipped: {folder.skip_reason}"
        raise RefusedError(message)

    def _read_histories(
        self, runner: asyncio.Runner, records: Sequence[SyncFolder]
    ) -> Mapping[str, StackHistory]:
        if not any(record.HasField("stack") for record in records):
            return {}
        return self._cluster.run(lambda client: read_folder_histories(client, records), runner)

    def _read(self, due: DueFolder) -> None:
        due.read(self._state.name, self._state.status.commit, self._cluster)

    def _deploy_in_rounds(self, waiting: list[DueFolder], runner: asyncio.Runner) -> None:
        while True:
            has_got_on = self._cluster.run(partial(self._round, waiting), runner)
            waiting = [due for due in waiting if due.is_worth_another_round]
            if not waiting or not has_got_on or self._state.spec.plan_only:
                return
            # A folder's manifests may be of a kind that this round has created.
            for due in waiting:
                self._read(due)

    async def _round(self, waiting: Sequence[DueFolder], client: Client) -> bool:
        """Deploy the folders and prune. Return whether anything was deployed or pruned."""
        state = self._state
        existing_stacks = ExistingStacks(client)
        async with asyncio.TaskGroup() as group:
            for due in waiting:
                if due.content is not None:
                    task = group.create_task(self._attempt(due, client, existing_stacks))
                    await asyncio.wait([task], timeout=_PATIENCE_SECONDS)
                    due.is_slow = not task.done()
            if any(due.is_slow for due in waiting):
                # The outcomes of the others must not wait for the slow ones.
                self._report()
        pruned_before = state.pruned_count
        await prune(state, client)
        return state.pruned_count > pruned_before or any(due.record.state != syncs.FAILED for due in waiting)

    async def _attempt(self, due: DueFolder, client: Client, existing_stacks: ExistingStacks) -> None:
        if self._next_report is None:
            self._next_report = client.clock.monotonic() + _REPORT_SECONDS
        with due.attempt():
            await deploy_folder(client, self._state, due, existing_stacks)
        if client.clock.monotonic() > self._next_report:
            self._report()
            self._next_report = client.clock.monotonic() + _REPORT_SECONDS

    def _try_age_key(self, records: Iterable[SyncFolder]) -> None:
        """Decrypt the files of all deployed folders, once for each key.

        Otherwise a wrong key would stay unnoticed until a commit changes an encrypted folder.
        """
        status = self._state.status
        key_hash = hashlib.sha256(self._checkout.age_key.encode()).hexdigest()[:16]
        if key_hash == status.tried_key:
            return
        inputs: set[str] = set()
        for record in records:
            if record.state == syncs.SYNCED:
                inputs.update(record.inputs)
        try:
            for name in sorted(inputs):
                self._decrypt_if_encrypted(name)
        except InvalidError as error:
            status.warnings.append(f"the next deploy of its folder will fail: {error.message}")
        else:
            status.tried_key = key_hash

    def _decrypt_if_encrypted(self, name: str) -> None:
        checkout = self._checkout
        file = checkout.root / name
        if checkout.disk.is_file(file):
            stored = checkout.disk.read(file)
            if sops.is_encrypted(stored):
                checkout.decrypt(file, stored)

    def _report(self) -> None:
        self._store_status(self._state.current_status())
