"""The work on one folder that a commit has changed, and what the status then says of it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.stack_history_pb2 import GitOrigin
from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks import syncs
from h9s.api.workloads.config_changes import Workload, follows_changes
from h9s.api.workloads.pods import references_in
from h9s.compose.files import SOURCE
from h9s.diagnosis.rules import WORKLOAD_KINDS
from h9s.diagnosis.verdict import listed
from h9s.errors import H9sError, InvalidError
from h9s.presentation.field_changes import field_changes
from h9s.programs.forked_job import internal_error
from h9s.programs.worker_processes import WorkerLimitError
from h9s.stacks.deploying.plan import verb_of
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.deploys import ManifestFolder, StackFolder
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder
from h9s.syntax.caches import cached_property


class Work:
    """`entry` is changed in place. `room`: how many characters each of its texts and lists may have."""

    def __init__(self, folder: Folder, entry: SyncFolder, checkout: Checkout, room: int) -> None:
        self.folder, self.entry, self._room = folder, entry, room
        user, group = map(int, folder.options.owner.split(":"))
        self._source = FolderSource(checkout, (user, group))
        #: Whether its deploy has waited for something.
        self.is_slow = False
        self._is_over_budget = False
        #: The running stack that it seems to be under another name. That one is not pruned.
        self.twin: Stack | None = None
        #: Takes the warnings for its status.
        self.reporter = self._source.reporter
        #: None if the folder cannot be read.
        self.content: StackFolder | ManifestFolder | None = None

    @property
    def inputs(self) -> set[str]:
        """The files that it has read so far."""
        return self._source.found.inputs

    @property
    def is_worth_another_round(self) -> bool:
        """Whether it has failed, and another attempt in this run would not take long."""
        return syncs.is_retried(self.entry) and not (self.is_slow or self._is_over_budget)

    def read(self, sync_name: str, commit: str, cluster: ClusterAccess) -> None:
        """Set `content`. This may ask the cluster for custom kinds, so it runs outside of an event loop."""
        self.content, self.twin = None, None
        self.reporter.warnings.clear()
        with self.attempt():
            if self.folder.options_error:
                raise InvalidError(self.folder.options_error)
            if self.folder.is_stack:
                git = GitOrigin(sync=sync_name, commit=commit, folder=self.folder.path)
                self.content = StackFolder(self.folder, self._source, git)
                self.entry.parts[:] = self.content.parts
            else:
                origin = syncs.origin_text(sync_name, commit)
                self.content = ManifestFolder(self.folder, self._source, origin, cluster)
                del self.entry.parts[:]

    @cached_property
    def text(self) -> str:
        """Its path, name and files. That is all one can know of a folder that cannot be read."""
        texts = (self._source.checkout.rough_text(each) for each in self.folder.files)
        return "\n".join((self.folder.path, self.folder.options.name, *texts))

    @cached_property
    def words(self) -> set[str]:
        """All in `text` that could be the name of a stack or an object."""
        return {*re.findall(r"[\w.-]+", self.text), *re.findall(r"[\w.:-]+", self.text)}

    @cached_property
    def is_proxy(self) -> bool:
        """Whether it has a Traefik that is meant to run on the cluster's view."""
        if not ((self.folder.options.docker_socket or "").startswith("cluster") or self.folder.options_error):
            return False
        if isinstance(self.content, StackFolder):
            return self.content.has_proxy
        return bool(re.search(r"image:.{0,200}\btraefik(?![\w/-])", self.text))

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Confine reading to the checkout, and turn any error into the state Failed."""
        source = SOURCE.set(self._source)
        try:
            yield
        except H9sError as error:
            self._is_over_budget = isinstance(error, WorkerLimitError)
            self.end(syncs.FAILED, error.message)
        except Exception as error:  # noqa: BLE001 - one odd folder must not hold up the others
            self.end(syncs.FAILED, internal_error(error).message)
        finally:
            SOURCE.reset(source)

    def end(self, state: str, message: str = "", steps: Sequence[Step] = ()) -> None:
        """Record the outcome. `steps`: of a deploy that was not made."""
        entry = self.entry
        entry.state, entry.message = state, self._source.readable(message)[: min(self._room, 2000)]
        entry.warnings[:] = self._fitting(self.reporter.warnings)
        entry.changes[:] = self._fitting(filter(None, map(_change_of, steps)))
        entry.inputs[:] = sorted(map(self._source.readable, self.inputs))
        entry.fingerprint = self.folder.fingerprint(self._source.checkout, entry.inputs)

    def own(self, objects: Sequence[SyncObject]) -> None:
        """Record the objects that the folder has now. Its earlier ones become orphans, unless it still wants
        them."""
        release(self.entry)
        self.entry.objects.extend(objects)
        if isinstance(self.content, StackFolder):
            self.entry.stack.CopyFrom(self.content.wanted[0])
        keep_orphans(
            self.entry, {*map(syncs.identity, self.entry.orphans)} - {*map(syncs.identity, owned(self.entry))}
        )

    def _fitting(self, lines: Iterable[str]) -> list[str]:
        found, left = [*dict.fromkeys(self._source.readable(each)[:1000] for each in lines)], self._room
        for count, line in enumerate(found):
            if (left := left - len(line)) < 0:
                return [*found[:count], f"{len(found) - count} more are not shown"]
        return found


def owned(entry: SyncFolder) -> list[SyncObject]:
    """Return the folder's stack, or else its objects."""
    return [entry.stack] if entry.HasField("stack") else list(entry.objects)


def release(entry: SyncFolder) -> None:
    """Make orphans of what the folder has deployed. What it has only found running is not its to remove."""
    entry.orphans.extend(owned(entry) if entry.deployed_commit else ())
    entry.ClearField("stack")
    del entry.objects[:], entry.orphan_services[:]


def keep_orphans(entry: SyncFolder, identities: Iterable[tuple[str, str, str, str]]) -> None:
    """Replace the folder's orphans."""
    del entry.orphans[:]
    for group, kind, namespace, name in sorted(identities):
        entry.orphans.add(group=group, kind=kind, namespace=namespace, name=name)


def interrupted(steps: Sequence[Step]) -> Iterator[ApiObject]:
    """Yield the running workloads whose pods the steps of a dry run would replace or end."""
    new_data = {
        (type(it.message), it.message.metadata.namespace, it.message.metadata.name)
        for it in steps
        if isinstance(it.message, ConfigMap | Secret) and _changes(it, "data", "binaryData")
    }
    for step in steps:
        if (running := step.before) is None or kind_of(running).built_in_name not in WORKLOAD_KINDS:
            continue
        if _changes(step, "spec.template", "spec.containers", "spec.replicas") or (
            new_data.intersection(_followed(running))
        ):
            yield running


def _followed(workload: ApiObject) -> Iterator[tuple[type, str, str]]:
    """Yield the ConfigMaps and Secrets whose changes roll it out."""
    if isinstance(workload, Workload) and follows_changes(workload):
        spec = workload.spec.template.spec
        used = references_in((*spec.init_containers, *spec.containers), spec.volumes)
        for cls, names in ((ConfigMap, used.config_maps), (Secret, used.secrets)):
            yield from ((cls, workload.metadata.namespace, name) for name in names)


def _changes(step: Step, *paths: str) -> bool:
    if step.action is not Action.UPDATE:
        return step.action is not Action.UNCHANGED
    return any(each.startswith(paths) for each in _changed_paths(step))


def _changed_paths(step: Step) -> list[str]:
    assert step.before is not None
    before, after = (type(it).FromString(it.SerializeToString()) for it in (step.before, step.message))
    for each in (before, after):
        each.metadata.annotations.pop(syncs.ORIGIN, None)
        each.metadata.generation = 0
    return [each.path for each in field_changes(before, after)]


def _change_of(step: Step) -> str:
    """Without values, since whoever reads a Sync need not have the right to read these objects."""
    if step.action is Action.UPDATE:
        paths = _changed_paths(step)
        return f"{object_name(step.message)} configured: {listed(paths, 5)}" if paths else ""
    return "" if step.action is Action.UNCHANGED else f"{object_name(step.message)} {verb_of(step)}"
