"""Decides which folders a run deploys, and in which order.

1. A folder is *changed* if it is new, if its fingerprint differs, or if `sync now --redeploy` names it. A
   changed folder is always due.
2. An unchanged folder is due if its deploy was cut off or has failed, or if a deploy would prune services.
3. But a stack that was rolled back since its folder was last changed is left alone. To tell that, the record
   notes the stack's revision at each change. So every server comes to the same conclusion.
4. A folder that has left the repository is Orphaned, unless it is only hidden below a skipped one.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s._pb.sync_pb2 import SyncFolder
from h9s.api.stacks import syncs
from h9s.stacks.syncs import describe_rollback, rollback_since
from h9s.sync.unprivileged.deploying import parts
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.records import set_owned
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folders import Folder

#: The room for the texts of all folders together. A status has room for about a megabyte.
_TEXT_CHARACTERS = 200_000
#: In these states, a record's fingerprint is that of files which a run has set out to deploy.
_STATES_WITH_FINGERPRINT = (syncs.SYNCED, syncs.DIFFERS, syncs.FAILED, syncs.PENDING, syncs.PLANNED)


class _Reason(Enum):
    """Why a folder is due."""

    #: Rule 1.
    CHANGED = auto()
    #: Rule 2, after a deploy that has failed.
    RETRY = auto()
    #: Rule 2, in its other cases.
    WORK_LEFT = auto()


@dataclass(frozen=True)
class Selection:
    """The choice of one run. It asks the cluster only through the two functions."""

    state: RunState
    checkout: Checkout
    #: Returns the histories of these folders' stacks, by the folders' paths.
    read_histories: Callable[[Sequence[SyncFolder]], Mapping[str, StackHistory]]
    read_folder: Callable[[DueFolder], None]

    def select(self, folders: Sequence[Folder], with_services_to_prune: Container[str]) -> list[DueFolder]:
        """Read the folders that are due, put them into `state.due`, and return them in the order of their
        deploys. Raises H9sError."""
        state = self.state
        self._release_missing(folders)
        for folder in folders:
            state.records.setdefault(folder.path, SyncFolder(path=folder.path))

        reasons: dict[str, _Reason] = {}
        for folder in folders:
            if reason := self._reason_for(folder, with_services_to_prune):
                reasons[folder.path] = reason
        histories = self.read_histories([state.records[path] for path in reasons])

        for folder in folders:
            if reason := reasons.get(folder.path):
                room = _TEXT_CHARACTERS // len(folders)
                self._add_or_leave_alone(folder, reason, histories.get(folder.path), room)

        parts.remove_skipped(state, self.checkout)
        return sorted(state.due, key=lambda due: _rank(due, is_retry=reasons.get(due.path) is _Reason.RETRY))

    def _reason_for(self, folder: Folder, with_services_to_prune: Container[str]) -> _Reason | None:
        """Apply rules 1 and 2. This changes no record."""
        record = self.state.records[folder.path]
        if self._is_changed(folder):
            return _Reason.CHANGED
        if folder.path in with_services_to_prune or self._is_unfinished(record):
            return _Reason.RETRY if record.state == syncs.FAILED else _Reason.WORK_LEFT
        return None

    def _add_or_leave_alone(
        self, folder: Folder, reason: _Reason, history: StackHistory | None, room: int
    ) -> None:
        """Apply rule 3, and update the folder's record."""
        record = self.state.records[folder.path]
        if reason is _Reason.CHANGED:
            _note_revision(record, history)
            record.inconclusive_rehearsals = 0
        elif history is not None and (rollback := rollback_since(history, record.stack.revision)):
            self._leave_alone(record, rollback)
            return
        # A folder that is retried keeps showing its failure meanwhile.
        if reason is not _Reason.RETRY:
            self._mark_pending(record)
        self._add_due(folder, history, room)

    def _is_changed(self, folder: Folder) -> bool:
        record = self.state.records[folder.path]
        if folder.path in self.state.request.redeploy or record.state not in _STATES_WITH_FINGERPRINT:
            return True
        return record.fingerprint != folder.fingerprint(self.checkout, record.inputs)

    def _is_unfinished(self, record: SyncFolder) -> bool:
        if record.state == syncs.FAILED:
            return syncs.is_retried(record) or bool(self.state.request.number)
        return record.state in (syncs.PENDING, syncs.PLANNED)

    def _mark_pending(self, record: SyncFolder) -> None:
        if record.state == syncs.ORPHANED:
            # Somebody may have deployed it by hand while it was away, so it is taken over like a new one.
            record.deployed_commit = ""
        record.state = syncs.PENDING
        record.message = ""
        record.commit = self.state.status.commit

    def _add_due(self, folder: Folder, history: StackHistory | None, room: int) -> None:
        record = self.state.records[folder.path]
        record.awaits_request = False
        due = DueFolder(folder, record, self.checkout, room)
        self.state.due.append(due)
        if history is not None:
            due.stack_revision = _last_number(history)
        if not folder.skip_reason:
            self.read_folder(due)
        if record.state == syncs.PENDING:
            # If this run is cut off, the next one must not take the same commit for another change. The
            # earlier inputs stay, because the deploy has yet to read some of them.
            due.note_fingerprint({*record.inputs, *due.inputs})

    def _leave_alone(self, record: SyncFolder, rollback: StackRevision) -> None:
        """Give the folder the state Differs, in which no release deploys it unasked."""
        message = (
            f"{describe_rollback(rollback)}, so it keeps running unchanged until a commit changes the folder,"
            f" or until you run `{self.state.redeploy_command(record.path)}`"
        )
        if record.state == syncs.FAILED:
            message += f". Commit {syncs.short(record.commit)} has failed: {record.message}"
        record.state = syncs.DIFFERS
        record.message = message
        record.awaits_request = False

    def _release_missing(self, folders: Sequence[Folder]) -> None:
        """Update the records of the folders that the commit does not have."""
        state = self.state
        present = {folder.path for folder in folders}
        leaving = []
        for record in state.records.values():
            if record.path in present:
                continue
            if record.objects and (reason := _why_hidden(record.path, folders)):
                record.state = syncs.SKIPPED
                record.message = reason
            elif record.state != syncs.ORPHANED:
                leaving.append(record)

        histories = self.read_histories(leaving)
        for record in leaving:
            _note_revision(record, histories.get(record.path))
            set_owned(record, objects=(), stack=None)
            state.records[record.path] = SyncFolder(
                path=record.path,
                state=syncs.ORPHANED,
                commit=state.status.commit,
                deployed_commit=record.deployed_commit,
                orphans=record.orphans,
            )


def _note_revision(record: SyncFolder, history: StackHistory | None) -> None:
    """Record that a commit has changed the folder after all of its stack's revisions."""
    if history is not None:
        record.stack.revision = _last_number(history)


def _last_number(history: StackHistory) -> int:
    return history.revisions[-1].number if history.revisions else 0


def _why_hidden(path: str, folders: Sequence[Folder]) -> str:
    """Return why the search has not looked into a folder around this path, or ""."""
    for folder in folders:
        # The search does look below a folder that is skipped for the names of its Compose files.
        if folder.skip_reason and not folder.other_compose_files and Path(folder.path) in Path(path).parents:
            return folder.skip_reason
    return ""


def _rank(due: DueFolder, *, is_retry: bool) -> tuple[bool, ...]:
    """Return the key of the order of deploys, in which False comes first.

    Retries come last, so that they hold up no commit. Manifests come before stacks, because they bring
    namespaces and Secrets. Among stacks, proxies and those with shared networks come first, because the
    others are converted for what runs.
    """
    options = due.folder.options
    return (
        is_retry,
        due.folder.is_stack,
        not due.may_be_proxy,
        not options.docker_socket,
        not options.share_networks,
    )
