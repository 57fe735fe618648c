"""Makes the requests that deploy a stack from stored or sent files: a rollback, a redeploy, and an edit."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from h9s import compose
from h9s._pb.stack_history_pb2 import RevisionContent, StackRevision
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_history import Difference, differences
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stopped_services import is_stopped
from h9s.compose.decrypting_source import new_prefix
from h9s.compose.stored.source import read_stored
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError
from h9s.stacks.deploying.copies import require_own_revision
from h9s.stacks.deploying.request import Compute, DeployRequest, Redeploy, Rollback, compute_here
from h9s.stacks.history.autoscaling import drop_autoscaling
from h9s.stacks.history.outcome import read_judged
from h9s.stacks.history.revisions import checkpoint_after, data_rollback_target, rollback_target
from h9s.stacks.history.storage import History, read_content, read_history
from h9s.stacks.members import WORKLOAD_KINDS, Stack, list_labelled, service_of, stack_of, was_deployed
from h9s.stacks.updating.data_rollback import DataRollback, plan_data_rollback

if TYPE_CHECKING:
    from h9s.client.client import Client


async def request_for_content(
    client: Client, stack: Stack, content: RevisionContent, compute: Compute = compute_here
) -> DeployRequest:
    """Return the request that deploys these files and variables, as the web page does. Raises
    InvalidError."""
    project, source = await compute(partial(read_stored, content, stack.name, new_prefix(client.rng)))
    return DeployRequest(stack, project, source, builds=compose.builds(project, stack=stack.name))


async def rollback_request(
    client: Client,
    stack: Stack,
    number: int | None = None,
    compute: Compute = compute_here,
    *,
    with_data: bool = False,
) -> DeployRequest:
    """Return the request that brings back a revision with its files, variables, options and images.

    Without a number, `rollback_target` chooses it. Services that it did not have are removed, and their
    volumes are kept. With `with_data`, the volumes get the content that this revision has left in them.
    Raises RefusedError.
    """
    history = await read_history(client, stack)
    revision = history.revision(number)
    require_own_revision(stack, revision)
    if number is None:
        record, members = await read_judged(client, stack, history.record)
        gap = await drop_autoscaling(client, stack.namespace, differences(record, members))
        target = data_rollback_target(record, gap) if with_data else rollback_target(record, gap)
        if target is None:
            raise RefusedError(
                f"stack {stack.name} has no earlier revision that was up: `howbectl stack history"
                f" {stack.arguments}` lists the revisions, and --to chooses one"
            )
        revision = target
    data = await _data_rollback(client, history, revision) if with_data else None
    request, content = await _request_for_revision(client, history, revision, compute)
    return replace(request, prune=True, rollback=Rollback(revision, dict(content.secret_names), data))


async def _data_rollback(client: Client, history: History, revision: StackRevision) -> DataRollback:
    stack = history.stack
    if name := checkpoint_after(history.record, revision):
        return await plan_data_rollback(client, stack, name)
    raise RefusedError(
        f"no checkpoint has the data of revision {revision.number}: `howbectl stack checkpoints"
        f" {stack.arguments}` lists the checkpoints, and --to chooses a revision"
    )


async def redeploy_request(
    client: Client, stack: Stack, *, force: bool = False, compute: Compute = compute_here
) -> DeployRequest:
    """Return the request that converts the last revision again, with the images that it has.

    Unless `force` is set, raises RefusedError if the stack was changed since then: the stored files may be
    older than what runs, and must not be written back unasked. The same goes for a stack with stopped
    services, which a deploy would start.
    """
    history = await read_history(client, stack)
    revision = history.revision()
    require_own_revision(stack, revision)
    record, members = await read_judged(client, stack, history.record)
    if not force:
        # An autoscaler's replicas count here, because a deploy sets them back too.
        _require_no_gap(stack, revision, differences(record, members))
        _require_running(stack, members)
    request, _ = await _request_for_revision(client, history, revision, compute)
    return replace(request, redeploy=Redeploy(revision, force))


async def _request_for_revision(
    client: Client, history: History, revision: StackRevision, compute: Compute
) -> tuple[DeployRequest, RevisionContent]:
    content = await read_content(client, history.stack, revision)
    request = await request_for_content(client, history.stack, content, compute)
    git = revision.git if revision.HasField("git") else None
    last = history.revision().number
    return replace(request, builds=(), git=git, folder=revision.folder, if_stack_revision=last), content


def _require_no_gap(stack: Stack, revision: StackRevision, gap: Sequence[Difference]) -> None:
    if gap:
        raise RefusedError(
            f"stack {stack.name} is no longer as revision {revision.number} left it:"
            f" {listed([*map(str, gap)])}. Its stored files would undo that. Deploy its current files with"
            " `howbectl stack deploy`, or add --force"
        )


def _require_running(stack: Stack, members: Sequence[ApiObject]) -> None:
    if stopped := sorted(service_of(each) for each in members if is_stopped(each)):
        raise RefusedError(
            f"a deploy would start the stopped services of stack {stack.name}: {listed(stopped)}. Add"
            " --force to go on"
        )


async def running_stacks(client: Client, namespace: str) -> list[Stack]:
    """Return the stacks that have services, in a namespace or with "" in all."""
    workloads = await list_labelled(client, WORKLOAD_KINDS, namespace, STACK_LABEL)
    found = {(stack_of(each), each.metadata.namespace) for each in workloads if was_deployed(each)}
    return [Stack(name, space) for name, space in sorted(found) if name]
