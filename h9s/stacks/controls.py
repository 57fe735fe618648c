"""Stops, starts and restarts the services of a stack, and updates their images, without the Compose file.

These writes record no field manager. The fields stay those of the deploy, so that a later deploy finds
nothing to change in a service that was stopped and started again.
"""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple, cast

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s.api import conditions
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.stack_history import PULL
from h9s.api.stacks.stack_labels import (
    ON_FAILURE,
    ROLLBACK,
    ROLLBACK_LOG,
    ROLLBACK_ONCE,
    ROLLED_BACK,
    dependencies,
    is_proxy,
)
from h9s.api.stacks.stopped_services import is_stopped, started, stopped
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.client.reporter import Reporter
from h9s.errors import RefusedError
from h9s.stacks.data import forgets_unnamed_volumes, unnamed_volumes_warning
from h9s.stacks.history.pulls import last_revision, pull_operations
from h9s.stacks.members import (
    MEMBER_KINDS,
    WORKLOAD_KINDS,
    Stack,
    Workload,
    no_such_stack,
    read_members,
    service_of,
    services_in,
)
from h9s.stacks.new_images import find_new_images, with_marks
from h9s.stacks.syncs import sync_warnings

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.stacks.updating.steps import UpdateSteps

_ONLY_A_DEPLOY = "not changed, because it is a job, which only a deploy runs again"


class Control(StrEnum):
    """What a user can do to services."""

    STOP = "Stop"
    START = "Start"
    RESTART = "Restart"
    PULL = "Pull"


class Outcome(NamedTuple):
    """What happens to a service, in words that follow its name. `changed` is None if nothing is written."""

    service: str
    result: str
    changed: Workload | None = None
    loses_unnamed_volumes: bool = False


async def control_services(
    client: Client,
    stack: Stack,
    control: Control,
    services: Sequence[str],
    reporter: Reporter,
    *,
    dry_run: bool = False,
    update_timeout: float = 0.0,
) -> list[Outcome]:
    """Change these services in one transaction, or all if none is named. A dry run asks no registry. Raises
    RefusedError, and what the commit raises.

    A pull takes the steps of an update first, whose waits `update_timeout` limits unless it is 0.
    """
    warn = reporter.warn
    #: For a pull: the new mark of each service that gets another image. None in a dry run.
    marks: Mapping[str, str] | None = None
    steps: UpdateSteps | None = None

    async def read() -> dict[str, Workload]:
        members = await read_members(client, stack, WORKLOAD_KINDS)
        if not members:
            raise await no_such_stack(client, stack)
        return {service_of(each): each for each in members if isinstance(each, Workload)}

    def decide(workloads: Mapping[str, Workload]) -> list[Outcome]:
        chosen = _chosen(stack, workloads, services, with_dependencies=control is Control.START)
        if control is Control.PULL:
            outcomes = [_pulled(each, marks) for each in chosen]
        else:
            outcomes = [_decide(each, control, client.clock.wall()) for each in chosen]
        _require_runnable(workloads, outcomes)
        return [_watched_again(each, workloads[each.service]) for each in outcomes]

    async def write(workloads: Mapping[str, Workload]) -> list[Outcome]:
        outcomes = decide(workloads)
        if changed := [each.changed for each in outcomes if each.changed is not None]:
            writes = [write_operation(each, patch=True) for each in changed]
            if steps is not None:
                checkpoint = steps.checkpoint.metadata.name if steps.checkpoint else ""
                writes += await pull_operations(client, stack, changed, checkpoint, warn)
                writes += await steps.operations()
            for each in (await client.commit(writes, dry_run=dry_run)).warnings:
                warn(f"{each.path}: {each.message}".removeprefix(": "))
        # The dry run of a pull does not know yet which services get new pods.
        is_open = dry_run and control is Control.PULL
        return [_with_loss(each, workloads[each.service], is_open=is_open) for each in outcomes]

    async with AsyncExitStack() as cleanup:
        if control is Control.PULL and not dry_run:
            workloads = await read()
            marks = await _new_marks(
                client, stack, _chosen(stack, workloads, services, with_dependencies=False)
            )
            if pulled := [each.changed for each in decide(workloads) if each.changed is not None]:
                steps = await cleanup.enter_async_context(
                    _prepared_pull(client, stack, pulled, reporter, update_timeout)
                )
        outcomes = await read_merge_write(client, read, write)
    changed = [each.changed for each in outcomes if each.changed is not None]
    if forgetful := [each.service for each in outcomes if each.loses_unnamed_volumes]:
        warn(unnamed_volumes_warning(forgetful))
    if control is Control.STOP and changed:
        if any(is_proxy(each.metadata) for each in changed):
            warn("stacks that rely on this Traefik cannot be reached while it is stopped")
        for warning in await sync_warnings(client, stack, changed, "starts the stopped services again"):
            warn(warning)
    return outcomes


def _chosen(
    stack: Stack, workloads: Mapping[str, Workload], services: Sequence[str], *, with_dependencies: bool
) -> list[Workload]:
    """Return the workloads of these services, ordered by name. Services that share a network share one."""
    owners = {name: owner for owner, each in workloads.items() for name in services_in(each)}
    if unknown := [name for name in services if name not in owners]:
        raise RefusedError(
            f"stack {stack.name} has no service {unknown[0]}; its services are {', '.join(sorted(owners))}"
        )
    names = [owners[name] for name in services] or list(workloads)
    chosen = set(names)
    waiting = list(names) if with_dependencies else []
    while waiting:
        for needed in _dependencies(workloads[waiting.pop()]):
            if needed in workloads and needed not in chosen and is_stopped(workloads[needed]):
                chosen.add(needed)
                waiting.append(needed)
    return [workloads[name] for name in sorted(chosen)]


def _dependencies(workload: Workload) -> list[str]:
    template = workload.spec.template
    return list(dependencies(Pod(metadata=template.metadata, spec=template.spec)))


def _decide(workload: Workload, control: Control, now: float) -> Outcome:
    name = service_of(workload)
    if is_stopped(workload):
        if control is Control.STOP:
            return Outcome(name, "already stopped")
        return Outcome(name, "started", started(workload))
    if isinstance(workload, Job) and any(
        conditions.is_true(workload.status.conditions, each) for each in ("Complete", "Failed")
    ):
        return Outcome(name, "already finished" if control is Control.STOP else _ONLY_A_DEPLOY)
    if control is Control.STOP:
        return Outcome(name, "stopped", stopped(workload))
    if control is Control.START:
        return Outcome(name, "already started")
    if isinstance(workload, Job):
        return Outcome(name, "not changed, because it is a job; stop and start it to replace its pods")
    # With this mark, new pods keep the images of the old ones. That of `rollout restart` would update them.
    restarted = copy.deepcopy(workload)
    time = datetime.fromtimestamp(now, UTC).isoformat()
    restarted.spec.template.metadata.annotations[CONFIG_CHANGE] = f"stack restart at {time}"
    return Outcome(name, "restarted", restarted)


async def _new_marks(client: Client, stack: Stack, chosen: Sequence[Workload]) -> Mapping[str, str]:
    """Have the nodes ask the registries, and return the marks of the services that get another image."""
    lasting = [each for each in chosen if not isinstance(each, Job)]
    pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
    return (await find_new_images(client, lasting, lasting, pods, pull=True)).marks


def _pulled(workload: Workload, marks: Mapping[str, str] | None) -> Outcome:
    name = service_of(workload)
    if isinstance(workload, Job):
        return Outcome(name, _ONLY_A_DEPLOY)
    if marks is None:
        return Outcome(name, "not checked in a dry run")
    [marked] = cast("Sequence[Workload]", with_marks([workload], marks))
    if marked == workload:
        return Outcome(name, "up to date")
    return Outcome(
        name, "gets the newest image when it starts" if is_stopped(workload) else "updated", marked
    )


@asynccontextmanager
async def _prepared_pull(
    client: Client, stack: Stack, pulled: Sequence[Workload], reporter: Reporter, timeout: float
) -> AsyncIterator[UpdateSteps]:
    """Take the steps of the update that writes these workloads, as the stack's last revision asks."""
    # Only a pull needs these modules.
    from h9s.stacks.updating.steps import update_steps
    from h9s.stacks.updating.update import Update

    last = await last_revision(client, stack)
    # Only a rehearsal needs the stack's Secrets, which not everybody who may pull may read.
    members = await read_members(
        client, stack, MEMBER_KINDS if last.update_policy.rehearse else WORKLOAD_KINDS
    )
    by_name = {object_name(each): each for each in members}
    update = Update(
        stack,
        members,
        (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items,
        [Step(Action.UPDATE, each, before=by_name.get(object_name(each), each)) for each in pulled],
        last.update_policy,
        PULL,
        (await client.review_self()).name,
    )
    async with update_steps(client, update, reporter, timeout=timeout) as steps:
        await steps.check()
        await steps.prepare_data(last.number + 1 if last.number else 0)
        yield steps


def _with_loss(outcome: Outcome, before: Workload, *, is_open: bool) -> Outcome:
    ends_pods = outcome.changed is not None or (is_open and not isinstance(before, Job))
    return outcome._replace(loses_unnamed_volumes=ends_pods and forgets_unnamed_volumes(before))


def _watched_again(outcome: Outcome, before: Workload) -> Outcome:
    """A rollback is reported, and is not repeated, until the pods' template changes again. Until then, the
    revision before is the one that has failed."""
    changed = outcome.changed
    if changed is None or changed.spec.template == before.spec.template:
        return outcome
    if not changed.metadata.annotations.get(ROLLBACK, "").startswith(ROLLED_BACK):
        return outcome
    changed = copy.deepcopy(changed)
    changed.metadata.annotations[ROLLBACK] = ON_FAILURE
    if changed.metadata.annotations.pop(ROLLBACK_ONCE, None):
        del changed.metadata.annotations[ROLLBACK]
    changed.metadata.annotations.pop(ROLLBACK_LOG, None)
    return outcome._replace(changed=changed)


def _require_runnable(workloads: Mapping[str, Workload], outcomes: Sequence[Outcome]) -> None:
    """Refuse to ask for new pods that would not start, since the old ones may be stopped first."""
    after = {**workloads, **{each.service: each.changed for each in outcomes if each.changed is not None}}
    for name, _, changed, _ in outcomes:
        if changed is None or is_stopped(changed):
            continue
        if isinstance(changed, Deployment) and changed.spec.paused and not is_stopped(workloads[name]):
            raise RefusedError(f"the rollouts of service {name} are paused: resume them first")
        for other in _dependencies(changed):
            if other in after and is_stopped(after[other]):
                raise RefusedError(f"service {name} depends on {other}, which is stopped: start that first")
