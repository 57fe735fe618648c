"""Decides what a restore does to the records of revisions: those of Helm's releases, and stacks' histories.

`h9s.backups.helm` and `h9s.backups.stack_histories` have the rules. Pure.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import cast

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_backups_pb2 import RestoreStep
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import StackHistory
from h9s.api.backups.restore_steps import DELETE, LEAVE_OUT, REPLACE
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import object_name
from h9s.api.stacks.stack_history import COMPARED_KINDS, KEPT_REVISIONS, with_history
from h9s.backups import helm, objects, stack_histories
from h9s.backups.restore_plan.draft import Draft
from h9s.backups.restore_plan.object_writes import ObjectWrites
from h9s.client import operations
from h9s.stacks.members import stack_of
from h9s.syntax.caches import cached_property


class RevisionRecords:
    """Adds the records of revisions to a draft."""

    def __init__(self, draft: Draft, object_writes: ObjectWrites) -> None:
        self._draft, self._spec, self._present = draft, draft.restore.spec, draft.present
        self._object_writes = object_writes
        #: The deletions of those records of Helm's revisions that the cluster has and the backup does not.
        self.deletions: list[list[Operation]] = []

    def settle_helm_releases(self) -> set[str]:
        """Give each Helm release the records that describe its objects after the restore.

        Return the uids of the saved records that must not be restored."""
        left_out: set[str] = set()
        for release in helm.changed_releases(self._draft.chosen, self._present.helm_records):
            if not self._draft.may_replace(f"Helm release {release.name}"):
                left_out.update(each.metadata.uid for each in release.saved)
                continue
            for record in release.surplus:
                metadata = record.metadata
                text = (
                    f"delete {object_name(record)}: the backup does not have revision "
                    f"{helm.revision_of(record)} of Helm release {release.name}"
                )
                self._draft.steps.append(
                    RestoreStep(
                        type=DELETE,
                        text=text,
                        kind=kind_of(record).kind,
                        namespace=metadata.namespace,
                        name=metadata.name,
                        uid=metadata.uid,
                    )
                )
                self.deletions.append([operations.delete(record)])
            if release.surplus:
                self._draft.warnings.append(
                    f"objects that Helm release {release.name} has gained since the backup stay, and "
                    "`helm uninstall` will not remove them"
                )
        return left_out

    def add_histories(self) -> None:
        """Plan the stacks' histories. They are written first: a restored quota then cannot block them, and
        a deploy during the download stops the restore before it has replaced anything."""
        other_writes, self._draft.writes = self._draft.writes, []
        for record in stack_histories.records_among(self._draft.chosen):
            self._add_history(record)
        self._draft.writes += other_writes

    def _add_history(self, record: ConfigMap) -> None:
        """Plan one stack's record, and the saved Secrets with the files of the revisions that it names."""
        stack = stack_histories.stack_of_history(record)
        current = cast("ConfigMap | None", self._present.objects.get(record.metadata.uid))
        saved, before = stack_histories.read(record), stack_histories.read(current)
        if not saved.revisions:
            self._draft.say(LEAVE_OUT, f"leave out the history of stack {stack}: its record is damaged")
            return
        after = stack_histories.after_restore(saved, before, self._members_of(stack), self._draft.restore)
        would_change = current is not None and after != before
        if would_change and not self._draft.may_replace(f"the history of stack {stack}"):
            after = before

        needed = stack_histories.secret_names(after)
        for each in self._draft.chosen:
            if stack_histories.stack_of_history(each) == stack and each.metadata.name in needed:
                namesake = self._present.objects.get(each.metadata.uid)
                self._object_writes.add(each, self._object_writes.renew(each, namesake), namesake)

        if current is None:
            new = objects.renewed(record, self._spec, self._draft.steps)
            self._object_writes.create(with_history(new, after), record)
        elif after != before:
            number = after.revisions[-1].number
            self._draft.say(REPLACE, f"add to the history of stack {stack}: it is then at revision {number}")
            # The update requires the version that was read, so it cannot drop a revision that came later.
            self._draft.writes.append([operations.update(with_history(current, after))])
            self._warn_of_lost_revisions(stack, saved, before, after)

    def _members_of(self, stack: str) -> stack_histories.Members:
        def by_name(found: Iterable[ApiObject]) -> dict[str, ApiObject]:
            compared = (each for each in found if isinstance(each, COMPARED_KINDS))
            return {object_name(each): each for each in compared if stack_of(each) == stack}

        return stack_histories.Members(
            saved=by_name(self._saved_members),
            restored=by_name(self._object_writes.renewed),
            current=by_name(self._present.stack_members),
        )

    @cached_property
    def _saved_members(self) -> list[ApiObject]:
        """The namespace's saved objects of the kinds that a history describes, also those left out."""
        found: list[ApiObject] = [each for kind in COMPARED_KINDS for each in self._draft.state.of(kind)]
        return [each for each in found if each.metadata.namespace == self._spec.namespace]

    def _warn_of_lost_revisions(
        self, stack: str, saved: StackHistory, before: StackHistory, after: StackHistory
    ) -> None:
        for whose, history in (("its present", before), ("the backup's", saved)):
            if numbers := stack_histories.lost_revisions(history, after):
                self._draft.warnings.append(
                    f"the history of stack {stack} keeps {KEPT_REVISIONS} revisions, and one for each number."
                    f" It will lack these of {whose} revisions: {', '.join(map(str, numbers))}"
                )
