"""A folder that a run deploys, and how its outcome gets into its record.

- Whatever goes wrong with a folder makes only that folder Failed.
- No text reaches the record with a decrypted value, a placeholder, or a path of the server.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from h9s._pb.stack_history_pb2 import GitOrigin
from h9s._pb.sync_pb2 import SyncFolder
from h9s.api.stacks import syncs
from h9s.compose import files
from h9s.errors import H9sError, InvalidError
from h9s.programs.forked_job import internal_error
from h9s.programs.worker_processes import WorkerLimitError
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.manifest_folder import ManifestFolder
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder

_MAX_MESSAGE_LENGTH = 2000
_MAX_LINE_LENGTH = 1000


class DueFolder:
    """A folder of the commit with its record, which is changed in place.

    `room` says how many characters the record's message, and each of its lists of texts, may have.
    """

    def __init__(self, folder: Folder, record: SyncFolder, checkout: Checkout, room: int) -> None:
        self.folder = folder
        self.path = folder.path
        self.record = record
        self._room = room
        user, group = folder.options.owner.split(":")
        self._source = FolderSource(checkout, (int(user), int(group)))
        #: Takes the warnings for its record.
        self.reporter = self._source.reporter
        #: What `read` has made of its files, or None if they cannot be read.
        self.content: StackFolder | ManifestFolder | None = None
        #: The last revision of its stack when the run chose it, if it has a stack.
        self.stack_revision: int | None = None
        #: The existing stacks that it may be under another name. They are not pruned.
        self.possible_originals: set[Stack] = set()
        #: Whether its deploy has waited for something.
        self.is_slow = False
        self._is_over_budget = False

    @property
    def inputs(self) -> set[str]:
        """The files that it has read so far."""
        return self._source.found.inputs

    @property
    def is_worth_another_round(self) -> bool:
        """Whether it has failed, and another attempt in this run would not take long."""
        return syncs.is_retried(self.record) and not self.is_slow and not self._is_over_budget

    @property
    def may_be_proxy(self) -> bool:
        """Whether it has a Traefik that runs on the cluster's view, or cannot be read and may have one."""
        if self.folder.options_error:
            return True
        if not self.folder.is_stack or not (self.folder.options.docker_socket or "").startswith("cluster"):
            return False
        return self.content.has_proxy if isinstance(self.content, StackFolder) else True

    def read(self, sync_name: str, commit: str, cluster: ClusterAccess) -> None:
        """Set `content`. This may ask the cluster for custom kinds, so it runs outside of an event loop."""
        self.content = None
        self.reporter.warnings.clear()
        with self.attempt():
            if self.folder.options_error:
                raise InvalidError(self.folder.options_error)
            if self.folder.is_stack:
                git = GitOrigin(sync=sync_name, commit=commit, folder=self.path)
                self.content = StackFolder(self.folder, self._source, git)
                self.record.parts[:] = self.content.parts
            else:
                origin = syncs.origin_text(sync_name, commit)
                self.content = ManifestFolder(self.folder, self._source, origin, cluster)
                del self.record.parts[:]

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Confine reading to the checkout, and turn any error into the state Failed."""
        with files.using(self._source):
            try:
                yield
            except H9sError as error:
                self._is_over_budget = isinstance(error, WorkerLimitError)
                self.finish(syncs.FAILED, error.message)
            except Exception as error:  # noqa: BLE001 - one odd folder must not hold up the others
                self.finish(syncs.FAILED, internal_error(error).message)

    def finish(self, state: str, message: str = "", changes: Sequence[str] = ()) -> None:
        """Record the outcome. `changes` describe a deploy that was not made."""
        record = self.record
        record.state = state
        record.message = self._source.readable(message)[: min(self._room, _MAX_MESSAGE_LENGTH)]
        record.warnings[:] = self._fitted(self.reporter.warnings)
        record.changes[:] = self._fitted(changes)
        self.note_fingerprint(self.inputs)

    def note_fingerprint(self, inputs: Iterable[str]) -> None:
        """Record these inputs, and the fingerprint by which a later run notices a change."""
        self.record.inputs[:] = sorted(self._source.readable(name) for name in inputs)
        self.record.fingerprint = self.folder.fingerprint(self._source.checkout, self.record.inputs)

    def _fitted(self, lines: Iterable[str]) -> list[str]:
        """Return the lines without repeats, and only as many as there is room for."""
        distinct = list(dict.fromkeys(self._source.readable(line)[:_MAX_LINE_LENGTH] for line in lines))
        length = 0
        for index, line in enumerate(distinct):
            length += len(line)
            if length > self._room:
                return [*distinct[:index], f"{len(distinct) - index} more are not shown"]
        return distinct
