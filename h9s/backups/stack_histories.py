"""Decides what a stack's history says after a restore. Pure.

A history is a ConfigMap, the *record*, and the Secrets with the files of its revisions. The rules are:

1. A number keeps the meaning that it has in the cluster. So the cluster's revisions stay, and the backup
   adds only those whose numbers are free.
2. The last revision describes what runs. If that would not be the backup's last one, the restore becomes a
   new revision with the same files, as a rollback does.
3. What the restore itself changes or leaves behind is no change by hand. What was changed by hand before the
   backup still is one.
4. The revisions in a copy name the original's namespace. `h9s.stacks.deploying.copies` keeps them from being
   deployed, which would give the copy the original's ports and hosts.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.cluster_backups_pb2 import BackupRestore
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.stack_history_pb2 import DeployedObject, StackHistory, StackRevision
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.api.stacks.stack_history import (
    HISTORY_LABEL,
    KEPT_REVISIONS,
    RESTORE,
    deployed_object,
    history_name,
    history_of,
)
from h9s.errors import InvalidError
from h9s.stacks.members import Workload, service_of


def stack_of_history(obj: ApiObject) -> str:
    """Return the stack of whose history the object is a part, or ""."""
    return obj.metadata.labels.get(HISTORY_LABEL, "") if isinstance(obj, ConfigMap | Secret) else ""


def records_among(objects: Iterable[ApiObject]) -> list[ConfigMap]:
    """Return the ConfigMaps that are records."""
    found = []
    for each in objects:
        stack = stack_of_history(each)
        if isinstance(each, ConfigMap) and stack and each.metadata.name == history_name(stack):
            found.append(each)
    return found


def read(record: ConfigMap | None) -> StackHistory:
    """Return the history in a record. It is empty if the record is missing or damaged."""
    try:
        return StackHistory() if record is None else history_of(record)
    except InvalidError:
        return StackHistory()


def secret_names(history: StackHistory) -> set[str]:
    """Return the names of the Secrets with the files of its revisions."""
    return {name for revision in history.revisions for name in revision.content_secrets}


@dataclass(frozen=True)
class Members:
    """A stack's objects of the kinds that a history describes, by names such as `deployment.apps/web`."""

    #: As the backup has them.
    saved: Mapping[str, ApiObject]
    #: As the restore writes them. A copy lacks some, and has others changed.
    restored: Mapping[str, ApiObject]
    #: As the cluster has them before the restore.
    current: Mapping[str, ApiObject]

    def staying(self) -> list[ApiObject]:
        """Return the objects that the restore does not touch, such as a service that was added later."""
        return [each for name, each in self.current.items() if name not in self.restored]


def after_restore(
    saved: StackHistory, current: StackHistory, members: Members, restore: BackupRestore
) -> StackHistory:
    """Return the history once the backup's objects are back. `saved` must have a revision."""
    result = copy.deepcopy(saved)
    result.namespace = restore.spec.copy_to or restore.spec.namespace
    if restore.spec.copy_to:
        for revision in result.revisions:
            revision.copied_from = revision.copied_from or restore.spec.namespace
        result.revisions[-1].changes.append(f"copied from namespace {restore.spec.namespace}")
    wanted = copy.deepcopy(result.revisions[-1])

    # The cluster's revisions come second, and so win their numbers.
    by_number = {each.number: copy.deepcopy(each) for each in (*result.revisions, *current.revisions)}
    revisions = [by_number[number] for number in sorted(by_number)]
    if not _stands_for(revisions[-1], wanted):
        revisions.append(_new_revision(wanted, revisions, members, restore))
    del result.revisions[:]
    result.revisions.extend(revisions[-KEPT_REVISIONS:])

    result.objects.clear()
    for name, noted in _noted_objects(saved, current, members).items():
        result.objects[name].CopyFrom(noted)
    return result


def lost_revisions(before: StackHistory, after: StackHistory) -> list[int]:
    """Return the numbers of the revisions that `before` has and `after` lacks."""
    return [each.number for each in before.revisions if not _is_among(each, after.revisions)]


def _is_among(revision: StackRevision, others: Sequence[StackRevision]) -> bool:
    """The number alone does not tell, because a stack that was removed begins again with 1."""
    identity = revision.number, revision.time, revision.content_secrets
    return any((each.number, each.time, each.content_secrets) == identity for each in others)


def _stands_for(last: StackRevision, wanted: StackRevision) -> bool:
    """Return whether `last` is the wanted revision, or an earlier attempt at this restore has made it."""
    if _is_among(wanted, [last]):
        return True
    has_its_files = last.content_secrets == wanted.content_secrets
    return last.action == RESTORE and last.restored in (0, wanted.number) and has_its_files


def _new_revision(
    wanted: StackRevision, earlier: Sequence[StackRevision], members: Members, restore: BackupRestore
) -> StackRevision:
    """Return the revision that brings `wanted` back after the `earlier` ones."""
    revision = copy.deepcopy(wanted)
    revision.number = earlier[-1].number + 1
    revision.time = restore.metadata.creation_timestamp.seconds
    revision.author = object_name(restore)
    revision.action = RESTORE
    revision.restored = wanted.number if _is_among(wanted, earlier) else 0
    revision.outcome = ""
    revision.changes[:] = [f"restored from backup {restore.spec.backup_name}"]
    del revision.gap[:]
    staying = {service_of(each) for each in members.staying() if isinstance(each, Workload)}
    revision.orphans[:] = sorted({*wanted.orphans, *staying} - wanted.services.keys())
    return revision


def _noted_objects(saved: StackHistory, current: StackHistory, members: Members) -> dict[str, DeployedObject]:
    """Return what the history has to note of each object, so that only changes by hand differ from it."""
    noted = {}
    for name, entry in saved.objects.items():
        if name in members.restored:
            noted[name] = copy.deepcopy(entry)
            if entry.digest == deployed_object(members.saved[name]).digest:
                noted[name].digest = deployed_object(members.restored[name]).digest
        elif name not in members.saved:
            # It was deleted by hand before the backup.
            noted[name] = entry
    for name in map(object_name, members.staying()):
        if name in current.objects:
            noted[name] = current.objects[name]
    return noted
