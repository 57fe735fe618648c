"""The steps for one folder that is due.

1. Refuse to take what another folder has, to make a second copy of a stack, or to lose a variable.
2. A new stack with routes waits for a proxy that the same run brings.
3. A plan ends with a dry run. So does a first deploy that would restart what runs already (`takeover`).
4. Deploy, and record what the folder has now.
5. Overwrite the volumes that the options name.
"""

from __future__ import annotations

from h9s.api.managed_fields.steps import Action
from h9s.api.stacks import syncs
from h9s.api.stacks.updates import REHEARSAL
from h9s.client.client import Client
from h9s.errors import RefusedError
from h9s.stacks.synced_objects import entry_of
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.sync.unprivileged.deploying import conflicts, takeover, variables
from h9s.sync.unprivileged.deploying.changes import describe_changes
from h9s.sync.unprivileged.deploying.due_folder import DueFolder
from h9s.sync.unprivileged.deploying.manifest_folder import ManifestFolder
from h9s.sync.unprivileged.deploying.records import set_owned
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.deploying.second_copies import ExistingStacks, require_no_second_copy
from h9s.sync.unprivileged.deploying.stack_folder import StackFolder

#: Each rehearsal copies the stack's data and runs it a second time, so it is not repeated for ever.
_MAX_INCONCLUSIVE_REHEARSALS = 5


async def deploy_folder(
    client: Client, state: RunState, due: DueFolder, existing_stacks: ExistingStacks
) -> None:
    """Deploy a folder that could be read, and record the outcome. Raises H9sError if it fails."""
    content = due.content
    assert content is not None
    conflicts.require_room(state, due, content.wanted)
    conflicts.require_unclaimed(state, due, content.wanted)
    if isinstance(content, StackFolder):
        conflicts.require_no_deployed_manifests(due)
        await require_no_second_copy(state, due, content, existing_stacks)
        conflicts.warn_of_included_stacks(state, due, content)
        await variables.require_values_without_revision(client, due.record, content)
        _wait_for_proxy(state, due, content)

    if state.spec.plan_only:
        await _plan(client, state, due, content)
        return
    if await _leave_running(client, state, due, content):
        return
    if isinstance(content, StackFolder):
        await _deploy_stack(client, state, due, content)
    else:
        await _apply_manifests(client, state, due, content)


def _wait_for_proxy(state: RunState, due: DueFolder, content: StackFolder) -> None:
    """Without its proxy, a new stack would get Ingresses, and would keep them."""
    is_routing_decided = due.record.objects or content.has_proxy or due.folder.options.routing
    if not content.has_routes or is_routing_decided:
        return
    for other in state.due:
        if not other.may_be_proxy or other.record.objects:
            continue
        if state.spec.plan_only:
            content.expects_proxy = True
        elif other.folder.options_error:
            raise RefusedError(f"it is waiting for {other.path}, which has wrong options and may be a proxy")
        else:
            raise RefusedError(f"it is waiting for the proxy in {other.path}")


async def _plan(
    client: Client, state: RunState, due: DueFolder, content: StackFolder | ManifestFolder
) -> None:
    steps = await content.preview(client, prune=state.prunes)
    if problem := takeover.lost_files_problem(state, due, steps):
        due.reporter.warn(problem)
    due.finish(syncs.PLANNED, takeover.why_left_running(state, due, steps), describe_changes(steps))


async def _leave_running(
    client: Client, state: RunState, due: DueFolder, content: StackFolder | ManifestFolder
) -> bool:
    """Take over what runs without a deploy, if that would restart it. Return whether this was done."""
    if not await takeover.may_take_over(client, state, due):
        return False
    steps = await content.preview(client, prune=state.prunes)
    reason = takeover.why_left_running(state, due, steps)
    problem = takeover.lost_files_problem(state, due, steps)
    if not reason:
        if problem:
            raise RefusedError(problem)
        return False

    if problem:
        due.reporter.warn(problem)
    running = [entry_of(step.before) for step in steps if step.before and step.action is not Action.PRUNE]
    set_owned(due.record, running, content.entry if isinstance(content, StackFolder) else None)
    due.finish(syncs.DIFFERS, reason, describe_changes(steps))
    return True


async def _apply_manifests(client: Client, state: RunState, due: DueFolder, content: ManifestFolder) -> None:
    record = due.record
    set_owned(record, await content.apply(client), stack=None)
    del record.unset_variables[:]
    record.commit = record.deployed_commit = state.status.commit
    due.finish(syncs.SYNCED)


async def _deploy_stack(client: Client, state: RunState, due: DueFolder, content: StackFolder) -> None:
    record = due.record
    # A rollback that was made since the run chose this folder must not be overwritten.
    expected_revision = due.stack_revision if content.is_stack_of(record) else None
    try:
        deployed = await content.deploy(client, prune=state.prunes, if_revision=expected_revision)
    except UpdateRefusedError as error:
        _limit_retries(due, error)
        raise

    set_owned(record, deployed.objects, content.entry)
    if deployed.revision:
        record.stack.revision = deployed.revision
    else:
        # The deploy could not be stored in the history, so the last revision, if any, is still the same.
        record.stack.revision = expected_revision or 0
    record.orphan_services[:] = deployed.orphan_services
    record.unset_variables[:] = sorted(content.project.unset)
    record.commit = record.deployed_commit = state.status.commit
    for service in deployed.pruned_services:
        state.note_pruned(f"service {service} of stack {content.stack.name}")

    # Each attempt to overwrite stops services, so after a failure only a request or a commit tries again.
    record.awaits_request = True
    await content.overwrite(client, deployed.to_overwrite)
    record.awaits_request = False
    due.finish(syncs.SYNCED)


def _limit_retries(due: DueFolder, error: UpdateRefusedError) -> None:
    """Leave the next attempt to a request or a commit, if the same files would probably be refused again."""
    record = due.record
    record.awaits_request = error.is_final
    if error.is_final or error.refusal.step != REHEARSAL:
        return
    record.inconclusive_rehearsals += 1
    if record.inconclusive_rehearsals >= _MAX_INCONCLUSIVE_REHEARSALS:
        record.awaits_request = True
        due.reporter.warn(
            f"{record.inconclusive_rehearsals} rehearsals have had no verdict, so only a new commit or"
            " `howbectl sync now` starts another one"
        )
