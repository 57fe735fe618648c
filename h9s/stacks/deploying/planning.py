"""Asks the cluster for what a deploy's plan depends on, and has `plan` make it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Namespace
from h9s._pb.rbac_pb2 import ClusterRoleBinding
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.docker_view import DESCRIPTION_TYPE
from h9s.api.stacks.stack_history import Change
from h9s.compose.conversion.copied_files import copied_paths
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks import data, proxies
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.object_steps import with_entry_points
from h9s.stacks.deploying.plan import DeployPlan, Present, plan_deploy
from h9s.stacks.deploying.preparing import Wanted
from h9s.stacks.deploying.recording import Before
from h9s.stacks.deploying.request import Compute, DeployRequest, OvertakenError
from h9s.stacks.history.revisions import pods_for_rollback
from h9s.stacks.host_folders import HostFolders
from h9s.stacks.members import Stack, advising_own_namespace, namespace_of, service_of, stack_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def make_plan(
    client: Client,
    request: DeployRequest,
    wanted: Wanted,
    existing: Existing,
    before: Before,
    compute: Compute,
    *,
    may_delete_secrets: bool,
) -> DeployPlan:
    """Return the steps that turn the existing stack into the wanted one. Raises RefusedError."""
    stack, members = request.stack, existing.members
    manifests = [namespace_of(stack), *wanted.objects]
    with advising_own_namespace(client, stack):
        named = await _objects_of_the_same_names(client, manifests, members)
    for manifest, current in zip(manifests, named, strict=True):
        if _has_other_content(manifest, current):
            raise OvertakenError(stack)
    copied_files = copied_paths(wanted.converted.conversion.record.options)
    if not request.unmount_volumes:
        data.require_data_kept(members, manifests, copied_files)

    # These services stay although they are not converted, also with `prune`.
    inactive = set(request.rollback.revision.orphans if request.rollback else request.project.inactive)
    staying = inactive if request.prune else {service_of(each) for each in members}
    in_use = existing.pods_in_use()
    folders = HostFolders(stack, manifests, members, in_use, staying)
    ties = await folders.tie(client, may_lose=request.unmount_volumes)
    ties.steps += await folders.untie(client, copied_files)

    changed = {each.name for each in before.gap if each.change is Change.CHANGED}
    present = Present(
        named, members, [*in_use, *pods_for_rollback(before.history)], changed, may_delete_secrets
    )
    now = client.clock.wall()
    plan = await compute(
        partial(
            plan_deploy, stack, folders.manifests, present, inactive=inactive, prune=request.prune, now=now
        )
    )

    # The claims of ties come before the workloads, because admission must know them when it sees those.
    steps = [step for step in plan.steps if isinstance(step.message, Namespace)]
    steps += ties.steps
    steps += [step for step in plan.steps if not isinstance(step.message, Namespace)]
    for each in await proxies.ended_grant(client, stack, members, manifests):
        steps.append(Step(Action.PRUNE, each, before=each))
    if request.has_unseen_files:
        _require_within_namespace(steps)
    if request.redeploy is not None:
        _require_same_protections(stack, steps)
        if not request.redeploy.force:
            _require_same_labels(stack, steps)
    steps = [with_entry_points(step, wanted.converted.conversion.entry_points) for step in steps]
    return replace(plan, steps=steps, ties=ties)


async def _objects_of_the_same_names(
    client: Client, manifests: Sequence[ApiObject], members: Sequence[ApiObject]
) -> list[ApiObject | None]:
    """Return for each manifest the object that has its name, whether that is the stack's or not."""
    own = {object_name(each): each for each in members}

    async def look_up(wanted: ApiObject) -> ApiObject | None:
        if object_name(wanted) in own:
            return own[object_name(wanted)]
        try:
            found, _ = await client.look_up(type(wanted), wanted.metadata.name, wanted.metadata.namespace)
        except ForbiddenError as error:
            if isinstance(wanted, Namespace):
                # Whoever may not read the namespace cannot create it either, so it is taken to exist.
                return wanted
            if isinstance(wanted, ClusterRoleBinding):
                error.message += proxies.WHO_GRANTS
            raise
        return found

    return list(await gather_bounded(map(look_up, manifests)))


def _has_other_content(manifest: ApiObject, current: ApiObject | None) -> bool:
    """Return whether another deploy has meanwhile given the name of a new Secret to one of its own."""
    if not isinstance(manifest, Secret) or not isinstance(current, Secret):
        return False
    return manifest.immutable and stack_of(current) == stack_of(manifest) and manifest.data != current.data


def _require_within_namespace(steps: Sequence[Step]) -> None:
    """Refuse to write anything outside of the namespace from stored files that the user has not seen.

    The namespace's editors can change those files, and must not borrow the rights of an administrator who
    deploys them again.
    """
    for step in steps:
        if step.action in (Action.CREATE, Action.UPDATE) and not kind_of(step.message).namespaced:
            raise RefusedError(
                f"the stored files would write {object_name(step.message)}, which is outside of the stack's"
                " namespace. Nothing was changed: read the files with `howbectl stack config`, and deploy"
                " them with `howbectl stack deploy`"
            )


def _require_same_protections(stack: Stack, steps: Sequence[Step]) -> None:
    """Refuse a redeploy that would give a proxy's entry points other protections.

    Those close the routes of other stacks if an administrator writes them, who may be deploying all stacks at
    once.
    """
    before = proxies.record_of(stack, [step.before for step in steps]).proxy.guards
    after = proxies.record_of(stack, [step.message for step in steps]).proxy.guards
    if before != after:
        raise RefusedError(
            f"the stored files would change the protection of the entry points of stack {stack.name}."
            " Nothing was changed: read the files with `howbectl stack config`, and deploy them with"
            " `howbectl stack deploy`"
        )


def _require_same_labels(stack: Stack, steps: Sequence[Step]) -> None:
    """Refuse to replace the labels that a proxy reads. They are in a Secret, so no gap shows their change."""
    for step in steps:
        if (
            step.action is Action.UPDATE
            and isinstance(step.message, Secret)
            and step.message.type == DESCRIPTION_TYPE
        ):
            raise RefusedError(
                f"service {service_of(step.message)} of stack {stack.name} has other labels than the stored"
                " files give it. Deploy its current files with `howbectl stack deploy`, or add --force"
            )
