"""What a deploy creates, changes and deletes. Pure.

1. Each converted object is created, or applied to the object of its name, which must be the stack's own.
2. A service that the files no longer have is removed only with `prune`, and never if it merely belongs to a
   profile that is not chosen. What a remaining service no longer needs, such as an Ingress, is deleted.
3. Secrets, ConfigMaps and copies of folders are deleted when no pod can use them any more.
4. Claims with data are never deleted.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.networking_pb2 import Ingress, NetworkPolicy
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.ingress.ingress_secrets import secrets_of
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_volumes import CONTENT, FOLDER, IS_COPY, PENDING
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.objects.updates import write_operation
from h9s.errors import RefusedError
from h9s.stacks.claim_sizes import without_shrinking
from h9s.stacks.deploying.object_steps import step_for
from h9s.stacks.host_folders import Ties
from h9s.stacks.members import Stack, Workload, service_of, stack_of


@dataclass(frozen=True)
class DeployPlan:
    """The steps of a deploy. A step that creates an object although it has `before` replaces that one."""

    steps: Sequence[Step]
    #: The services that stay although the files do not have them.
    orphans: Sequence[str]
    #: The answer to its operations, once they are committed.
    stored: Sequence[ApiObject] = ()
    #: About host folders. Their steps are among the others.
    ties: Ties = field(default_factory=Ties)

    def operations(self) -> list[api_pb2.Operation]:
        """Return the operations. Deletions come first, so that their ports and quota are free."""
        return operations_of(self.steps)

    def touched(self) -> set[str]:
        """Return the names of the objects that are written or deleted."""
        return {object_name(step.message) for step in self.steps if step.action is not Action.UNCHANGED}

    def stored_steps(self) -> list[Step]:
        """Return the steps with each written object as the cluster has answered."""
        stored = {object_name(each): each for each in self.stored}
        steps = []
        for step in self.steps:
            is_written = step.action in (Action.CREATE, Action.UPDATE)
            message = stored.get(object_name(step.message), step.message) if is_written else step.message
            steps.append(replace(step, message=message))
        return steps

    @property
    def has_changes(self) -> bool:
        """Whether anything is written."""
        return bool(self.touched())


@dataclass(frozen=True)
class Present:
    """What a deploy finds in the cluster."""

    #: For each manifest, the object of its name if there is one.
    named: Sequence[ApiObject | None]
    #: The stack's objects.
    members: Sequence[ApiObject]
    #: The pods that run, or that a rollback would start.
    in_use: Sequence[Pod]
    #: The names of the objects that were changed since the stack's last revision.
    changed: Collection[str] = ()
    #: If not, unused Secrets stay until somebody else deploys.
    may_delete_secrets: bool = True


def plan_deploy(
    stack: Stack,
    manifests: Sequence[ApiObject],
    present: Present,
    *,
    inactive: Collection[str],
    prune: bool,
    now: float,
) -> DeployPlan:
    """Plan a deploy. Raises RefusedError if it would touch an object that is not the stack's.

    `inactive` are the services that stay as they are, also with `prune`.
    """
    steps = []
    for manifest, current in zip(manifests, present.named, strict=True):
        if current is not None:
            _require_own(stack, current)
            _require_whole(manifest, current)
        if not isinstance(current, Namespace):
            was_changed = object_name(manifest) in present.changed
            steps.append(
                step_for(without_shrinking(manifest, current), current, now, was_changed=was_changed)
            )

    named = {object_name(manifest) for manifest in manifests}
    left_over = [each for each in present.members if object_name(each) not in named]
    staying = _services_without_files(manifests, left_over)
    if prune:
        staying &= set(inactive)
    doomed = [each for each in left_over if _ends_with_its_service(each, staying)]
    if prune or doomed or any(step.action is not Action.UNCHANGED for step in steps):
        unused = _unused([each for each in left_over if not _is_for_proxies(each)], present.in_use)
        doomed += [each for each in unused if present.may_delete_secrets or not isinstance(each, Secret)]
    steps += [Step(Action.PRUNE, each, before=each) for each in doomed]
    return DeployPlan(steps, orphans=sorted(staying - set(inactive)))


def _services_without_files(manifests: Sequence[ApiObject], left_over: Sequence[ApiObject]) -> set[str]:
    """Return the stack's services that the files do not have."""
    in_files = {service_of(manifest) for manifest in manifests}
    found = {service_of(each) for each in left_over if isinstance(each, Workload | Service)}
    return found - in_files - {""}


def _ends_with_its_service(left_over: ApiObject, staying: Collection[str]) -> bool:
    """Return whether an object that the files no longer give is deleted, whatever pods there are."""
    if service_of(left_over) in staying:
        return False
    if _is_for_proxies(left_over):
        # No pod names a description or the stack's options.
        return True
    if staying and not service_of(left_over):
        # The services that stay may need the stack's networks.
        return False
    return isinstance(left_over, Workload | Service | Ingress | NetworkPolicy)


def _is_for_proxies(message: ApiObject) -> bool:
    if isinstance(message, ConfigMap):
        return message.metadata.name == docker_view.record_name(stack_of(message))
    return isinstance(message, Secret) and message.type == docker_view.DESCRIPTION_TYPE


def _unused(left_over: Sequence[ApiObject], in_use: Sequence[Pod]) -> list[ApiObject]:
    """Return the copies of folders, ConfigMaps and Secrets that nothing needs. Each content has its own."""
    claims: set[str] = set()
    config_maps: set[str] = set()
    secrets: set[str] = set()
    for pod in in_use:
        references = pods.references(pod)
        claims.update(storage.claim_names(pod))
        config_maps.update(references.config_maps)
        secrets.update(references.secrets)
    for each in left_over:
        if isinstance(each, Ingress):
            secrets.update(secrets_of(each))

    def is_unused(obj: ApiObject) -> bool:
        if isinstance(obj, PersistentVolumeClaim):
            return IS_COPY in obj.metadata.annotations and obj.metadata.name not in claims
        if isinstance(obj, ConfigMap):
            return obj.metadata.name not in config_maps
        return isinstance(obj, Secret) and obj.metadata.name not in secrets

    return [each for each in left_over if is_unused(each)]


def _require_own(stack: Stack, current: ApiObject) -> None:
    name = object_name(current)
    if current.metadata.HasField("deletion_timestamp"):
        raise RefusedError(f"{name} is being deleted: deploy again when it is gone")
    if (
        isinstance(current, PersistentVolumeClaim)
        and CONTENT in current.metadata.annotations
        and not stack_of(current)
    ):
        # `volume push` has made it for a stack to come.
        return
    if isinstance(current, Namespace) or stack_of(current) == stack.name:
        return
    fact = f"{name} exists in namespace {stack.namespace}"
    if other := stack_of(current):
        raise RefusedError(
            f"{fact} and belongs to stack {other}: to update that stack, deploy it under its own name. For a"
            " new stack, choose another namespace with -n"
        )
    raise RefusedError(f"{fact} and is not part of a stack: delete it, or choose another namespace with -n")


def _require_whole(manifest: ApiObject, current: ApiObject) -> None:
    """Refuse a claim whose push was interrupted.

    A deploy copies a folder again by itself, but does not know where a named volume came from.
    """
    if current.metadata.annotations.get(CONTENT) == PENDING and FOLDER not in manifest.metadata.annotations:
        raise RefusedError(
            f"`howbectl volume push` has not finished with {object_name(current)}: push again, or delete it"
        )


def operations_of(steps: Sequence[Step]) -> list[api_pb2.Operation]:
    """Return the operations of these steps, in an order in which one transaction can carry them out."""
    pruned = [step for step in steps if step.action is Action.PRUNE]
    written = [step for step in steps if _is_written(step)]
    found = []
    for group in (pruned, written):
        for step in sorted(group, key=lambda step: operations.creation_order(step.message)):
            if step.action in (Action.UPDATE, Action.UNCHANGED):
                found.append(write_operation(step.message, patch=True))
                continue
            if step.before is not None:
                found.append(operations.delete(step.before, propagation_policy="Background"))
            if step.action is Action.CREATE:
                found.append(operations.create(step.message))
    return found


def _is_written(step: Step) -> bool:
    if step.action is Action.UNCHANGED:
        # See `with_entry_points`.
        return isinstance(step.message, Ingress) and step.message != step.before
    return step.action is not Action.PRUNE


def verb_of(step: Step) -> str:
    """Return what a step does, in the word that the user reads."""
    return "replaced" if step.action is Action.CREATE and step.before is not None else step.action.value
