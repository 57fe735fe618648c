"""Makes a revision of `stack pull`, which gives services other images without a deploy, so that it can be
rolled back too."""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.stack_history import KEPT_REVISIONS, PULL, Change, deployed_object, differences
from h9s.errors import AdmissionError, ForbiddenError, InvalidError
from h9s.stacks.history import revisions, storage
from h9s.stacks.history.outcome import read_judged
from h9s.stacks.members import Stack, Workload, services_in
from h9s.stacks.new_images import mark_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def last_revision(client: Client, stack: Stack) -> StackRevision:
    """Return the revision whose policy a pull follows. It is empty if the user can read none."""
    try:
        return (await storage.read_history(client, stack)).latest or StackRevision()
    except (ForbiddenError, InvalidError):
        # `pull_operations` warns of that.
        return StackRevision()


async def pull_operations(
    client: Client, stack: Stack, pulled: Sequence[Workload], checkpoint: str, warn: Callable[[str], None]
) -> list[api_pb2.Operation]:
    """Return the operations that add the revision, for the transaction that writes the `pulled` workloads.

    `checkpoint` is the name of the pull's checkpoint, or "". There are no operations if the stack has no
    history, or if the user cannot write it.
    """
    try:
        history = await storage.read_history(client, stack)
        if history.latest is None:
            return []
        record, members = await read_judged(client, stack, history.record)
        author = (await client.review_self()).name
        record = _with_pull(record, members, pulled, author, client.clock.wall())
        record.revisions[-1].checkpoint = checkpoint
        operations = storage.write_operations(
            history, record, (), await storage.list_content_secrets(client, stack)
        )
        await client.commit(operations, dry_run=True)
    except (ForbiddenError, AdmissionError, InvalidError) as error:
        warn(f"this pull is not stored in the stack's history: {error.message}")
        return []
    return operations


def _with_pull(
    history: StackHistory, members: Sequence[ApiObject], pulled: Sequence[Workload], author: str, now: float
) -> StackHistory:
    """Return the history with a revision that has the files of the last one, and the new images."""
    last = history.revisions[-1]
    revision = StackRevision(
        number=last.number + 1,
        time=int(now),
        author=author,
        action=PULL,
        changes=revisions.shortened(
            revisions.service_changes(members, [Step(Action.UPDATE, it) for it in pulled])
        ),
        git=last.git if last.HasField("git") else None,
        services=last.services,
        orphans=last.orphans,
        options=last.options,
        update_policy=last.update_policy,
        content_secrets=last.content_secrets,
        folder=last.folder,
        copies=last.copies,
        copied_from=last.copied_from,
    )
    result = copy.deepcopy(history)
    changed_outside = {
        each.name for each in differences(history, members) if each.change is not Change.SCALED
    }
    for workload in pulled:
        # A pull does not undo a change by hand, so such a workload still differs from its files.
        if object_name(workload) in changed_outside:
            continue
        result.objects[object_name(workload)].digest = deployed_object(workload).digest
        for name in services_in(workload) & revision.services.keys():
            revision.services[name].new_image_at = mark_of(workload)
            revision.services[name].digest = ""
    result.revisions.append(revision)
    del result.revisions[:-KEPT_REVISIONS]
    return result
