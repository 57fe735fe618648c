"""Applies manifests: works out what each one changes, and commits the changes. Can also delete objects that
are in no manifest any more."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from h9s._pb import (
    apps_pb2,
    autoscaling_pb2,
    batch_pb2,
    config_pb2,
    core_pb2,
    networking_pb2,
    policy_pb2,
    rbac_pb2,
    services_pb2,
    volumes_pb2,
)
from h9s.api.kinds import ApiObject, Kind, is_unknown_kind, kind_of
from h9s.api.managed_fields import ApplyConflictError
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document, was_applied
from h9s.api.managed_fields.steps import Action, Step, step_towards
from h9s.api.objects import object_name
from h9s.applying.manifests import Manifest
from h9s.client import operations
from h9s.client.objects.commits import commit_in_batches
from h9s.client.objects.served_objects import find_object
from h9s.client.objects.updates import given_revision, read_merge_write, write_operation
from h9s.client.objects.write_results import has_changed, written
from h9s.client.operations import creation_order
from h9s.client.reporter import Reporter
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import (
    CommandError,
    ForbiddenError,
    H9sError,
    InvalidError,
)

if TYPE_CHECKING:
    from h9s._pb import api_pb2
    from h9s.client.client import Client

#: Finds the objects to prune.
FindPrunable = Callable[["Client"], Awaitable[list[ApiObject]]]

#: Resource, namespace and name.
_Identity: TypeAlias = tuple[str, str, str]
#: The kinds that --prune deletes. Namespaces are left out, because deleting one deletes everything in it.
PRUNED_KINDS: tuple[type[ApiObject], ...] = (
    apps_pb2.DaemonSet,
    apps_pb2.Deployment,
    apps_pb2.ReplicaSet,
    apps_pb2.ReplicationController,
    apps_pb2.StatefulSet,
    autoscaling_pb2.HorizontalPodAutoscaler,
    batch_pb2.CronJob,
    batch_pb2.Job,
    config_pb2.ConfigMap,
    config_pb2.LimitRange,
    config_pb2.ResourceQuota,
    config_pb2.Secret,
    config_pb2.ServiceAccount,
    core_pb2.Pod,
    networking_pb2.Ingress,
    networking_pb2.NetworkPolicy,
    policy_pb2.PodDisruptionBudget,
    rbac_pb2.Role,
    rbac_pb2.RoleBinding,
    services_pb2.Endpoints,
    services_pb2.Service,
    volumes_pb2.PersistentVolume,
    volumes_pb2.PersistentVolumeClaim,
)


def step_for(manifest: Manifest, current: ApiObject | None, options: ApplyOptions) -> Step:
    """Return the step that makes an object as its manifest says. `current` is None if the object does not
    exist.

    If the same manifest is applied to the result, nothing changes: the action is `Action.UNCHANGED`.
    """
    try:
        wanted = apply_document(current, manifest.document, manifest.kind, options)
    except ApplyConflictError as error:
        raise CommandError(
            f"{object_name(manifest.message)}: {error.message}\nTake these fields over with"
            " --force-conflicts, or remove them from the manifest."
        ) from error
    return step_towards(wanted, current, given_revision(manifest.message))


async def apply_manifests(
    client: Client,
    manifests: Sequence[Manifest],
    options: ApplyOptions,
    reporter: Reporter,
    *,
    dry_run: bool = False,
    strict: bool = False,
    prune: FindPrunable | None = None,
    if_revision: int | None = None,
) -> list[Step]:
    """Create or change all objects as their manifests say, and delete those that `prune` finds, in one
    transaction if they fit.

    Returns what was done to each object, in the order of the manifests, then what was pruned. If an object
    changes after it was read, everything is read and merged again, unless a manifest has a resourceVersion.

    With `strict`, fields that have no effect are errors instead of warnings. With `if_revision`, raises
    CommandError if one of the objects has changed since that revision.
    """
    kinds = {identity_of(manifest.message): manifest.kind for manifest in manifests}
    #: The steps that earlier transactions have committed. They are kept across retries.
    done: dict[_Identity, Step] = {}

    async def write(steps: list[Step]) -> list[Step]:
        await _commit_steps(client, steps, kinds, done, reporter, dry_run=dry_run, strict=strict)
        return list(({identity_of(step.message): step for step in steps} | done).values())

    read = partial(
        read_apply_steps, client, manifests, options, prune=prune, if_revision=if_revision, written=done
    )
    return await read_merge_write(client, read, write, is_race=_may_merge_again)


def _may_merge_again(_error: H9sError, before: list[Step], after: list[Step]) -> bool:
    """Return whether to retry after a failed write: an object has changed between the two reads, and no
    manifest demands a resourceVersion."""
    old, new = ([step.message.metadata.resource_version for step in steps] for steps in (before, after))
    return old != new and not any(step.has_resource_version for step in before)


async def read_apply_steps(
    client: Client,
    manifests: Sequence[Manifest],
    options: ApplyOptions,
    *,
    prune: FindPrunable | None = None,
    if_revision: int | None = None,
    written: Container[_Identity] = (),
) -> list[Step]:
    """Return what each manifest changes in the cluster as it is now, and what is to be pruned. Raises
    CommandError if an object has changed since `if_revision`, unless it is among those just `written`."""
    currents = await gather_bounded(
        find_object(client, each.kind, each.message.metadata.name, each.message.metadata.namespace)
        for each in manifests
    )
    steps = [
        step_for(manifest, current, options) for manifest, current in zip(manifests, currents, strict=True)
    ]
    if prune is not None:
        steps += [Step(Action.PRUNE, message, before=message) for message in await prune(client)]
    if if_revision is not None:
        from h9s.client.objects.unchanged import require_unchanged

        await require_unchanged(
            client, [each for each in steps if identity_of(each.message) not in written], if_revision
        )
    return steps


async def _commit_steps(
    client: Client,
    steps: Sequence[Step],
    kinds: Mapping[_Identity, Kind],
    done: dict[_Identity, Step],
    reporter: Reporter,
    *,
    dry_run: bool,
    strict: bool,
) -> None:
    """Commit the steps. Adds the result of each transaction to `done` as soon as it has succeeded."""
    work = [step for step in steps if step.action is not Action.UNCHANGED or strict]
    work.sort(key=lambda step: creation_order(step.message))
    if not work:
        return
    sent = [_operation(step) for step in work]
    async for part in commit_in_batches(client, sent, reporter, dry_run=dry_run, strict=strict):
        for step, stored in zip(work[part.start :], part.objects, strict=False):
            kind = kinds.get(identity_of(step.message)) or kind_of(step.message)
            result = _result(step, await written(client, kind, stored, step.message))
            # After a retry, what an earlier attempt has written looks unchanged. Keep its first result.
            if result.action is not Action.UNCHANGED or identity_of(step.message) not in done:
                done[identity_of(step.message)] = result


def _operation(step: Step) -> api_pb2.Operation:
    if step.action is Action.PRUNE:
        return operations.delete(step.message)
    # An unchanged object is sent only with --strict, for its warnings. Such an update makes no new revision.
    return write_operation(step.message, exists=step.action is not Action.CREATE, patch=True)


def _result(step: Step, message: ApiObject) -> Step:
    """Return the step as it has turned out. `message` is the object after the commit."""
    if (
        step.action is Action.UPDATE
        and step.before is not None
        and not has_changed(step.before, step.message, message)
    ):
        # The manifest only spelled a value differently, so the stored object is the same.
        return Step(Action.UNCHANGED, message, before=step.before)
    return Step(step.action, message, before=step.before)


def identity_of(message: ApiObject) -> _Identity:
    """Return what tells an object from all others: its resource, namespace and name."""
    return kind_of(message).resource, message.metadata.namespace, message.metadata.name


async def find_prunable(
    client: Client,
    manifests: Sequence[Manifest],
    reporter: Reporter,
    *,
    namespace: str,
    selector: str,
    manager: str,
    custom_kinds: Sequence[Kind] = (),
) -> list[ApiObject]:
    """Find objects that match the selector, were applied by this manager, and are in no manifest.

    Looks at `PRUNED_KINDS` and `custom_kinds`, in `namespace`, in the namespaces of the manifests, and at
    cluster-scoped objects. Warns of kinds that the user may not list.
    """
    in_manifests = {identity_of(manifest.message) for manifest in manifests}
    namespaces = {namespace} | {
        manifest.message.metadata.namespace for manifest in manifests if kind_of(manifest.message).namespaced
    }
    places: list[tuple[Kind, str]] = []
    for kind in (*map(kind_of, PRUNED_KINDS), *custom_kinds):
        if kind.namespaced:
            places += [(kind, each) for each in sorted(namespaces)]
        else:
            places.append((kind, ""))
    forbidden: set[str] = set()

    async def read(kind: Kind, place: str) -> list[ApiObject]:
        try:
            return (await client.list(kind, place, label_selector=selector)).items
        except ForbiddenError:
            forbidden.add(kind.resource)
        except InvalidError as error:
            # A custom kind whose definition is only in the manifests has no objects yet.
            if kind not in custom_kinds or not is_unknown_kind(error):
                raise
        return []

    listings = await gather_bounded((read(kind, place) for kind, place in places))
    if forbidden:
        reporter.warn(f"not pruned, since you are not allowed to list them: {', '.join(sorted(forbidden))}")
    return [
        message
        for listing in listings
        for message in listing
        if was_applied(message, manager)
        and identity_of(message) not in in_manifests
        and not message.metadata.HasField("deletion_timestamp")
    ]
