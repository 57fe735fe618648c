"""Decides whether a deploy is a new revision, and what the stack's history then says. Pure.

A deploy is a new revision if it changes an object, a file, a variable or an option, or if the stack was
changed since its last revision. So deploying the same files again adds nothing to the history.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from h9s._pb.stack_history_pb2 import RevisionContent, StackHistory, StackRevision
from h9s.api.stacks.stack_history import Change, Difference
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.plan import DeployPlan
from h9s.stacks.deploying.preparing import Wanted
from h9s.stacks.history import revisions
from h9s.stacks.history.data_standing import has_crashing_container


@dataclass(frozen=True)
class Before:
    """The stack before a deploy."""

    #: Its history, with the outcome of the last revision.
    history: StackHistory
    #: The content of the last revision, or None if there is none or it is gone.
    content: RevisionContent | None
    existing: Existing
    #: What was changed since the last revision.
    gap: Sequence[Difference]

    @property
    def last_number(self) -> int:
        """The number of the last revision, or 0."""
        return self.history.revisions[-1].number if self.history.revisions else 0


def next_history(
    before: Before, wanted: Wanted, plan: DeployPlan, header: StackRevision, namespace: str
) -> StackHistory | None:
    """Return the history with the deploy's revision, or None if the deploy is no new revision.

    `plan` has the answer of a dry run. `header` has what the deploy knows of its revision beforehand, such as
    its number and its author.
    """
    converted, conversion = wanted.converted, wanted.converted.conversion
    steps = plan.stored_steps()
    after = revisions.members_after(before.existing.members, steps)
    services = revisions.services_of(wanted.objects, converted.plain_services)
    revision = StackRevision(
        gap=revisions.shortened([str(each) for each in before.gap]),
        services=services,
        orphans=sorted(revisions.services_of(after, ()).keys() - services.keys()),
        options=conversion.record.options,
        update_policy=conversion.update_policy,
        copies=[folder.claim for folder in conversion.folders if folder.is_copy],
    )
    revision.MergeFrom(header)
    was_taken_back = any(each.change is Change.ROLLED_BACK for each in before.gap)
    revision.follows_recovery = was_taken_back and not has_crashing_container(before.existing.own_pods)

    changes = revisions.service_changes(before.existing.members, steps)
    if before.history.revisions and before.content is not None:
        last = before.history.revisions[-1]
        other_changes = revisions.content_changes(before.content, converted.content)
        if last.options != revision.options:
            other_changes.append("options")
        if not other_changes and last.update_policy.rehearse != revision.update_policy.rehearse:
            other_changes.append("options")
        changes += other_changes
        if header.restored_checkpoint:
            changes.append(f"data: checkpoint {header.restored_checkpoint}")
        revision.repeats_previous = not other_changes and _parts(last) == _parts(revision)
        has_other_origin = (last.git.sync, last.git.folder) != (header.git.sync, header.git.folder)
        if not (changes or plan.has_changes or before.gap or has_other_origin):
            return None
    revision.changes[:] = revisions.shortened(changes)

    history = revisions.appended(before.history, revision, after)
    history.namespace = namespace
    history.warnings[:] = revisions.shortened([*conversion.losses, *conversion.notes, *plan.ties.warnings])
    return history


def _parts(revision: StackRevision) -> object:
    """Return what can differ between revisions with the same files: images, orphans and copies of folders."""
    images = {name: (service.image, service.new_image_at) for name, service in revision.services.items()}
    return images, list(revision.orphans), list(revision.copies)
