"""What a deploy creates, changes and deletes. Pure."""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from h9s._pb import api_pb2
from h9s._pb.apps_pb2 import DaemonSet, Deployment, ReplicaSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.networking_pb2 import Ingress, NetworkPolicy
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.ingress.ingress_secrets import secrets_of
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.managed_fields.ownership import ApplyOptions, apply_document
from h9s.api.managed_fields.steps import Action, Step, step_towards
from h9s.api.manifests.codec import to_dict
from h9s.api.network.services import is_headless
from h9s.api.objects import object_name
from h9s.api.stacks import docker_view
from h9s.api.stacks.entry_points import ENTRY_POINTS
from h9s.api.stacks.held_routes import released
from h9s.api.stacks.stack_labels import HEALTH_CHECK, NEW_IMAGE, ROLLBACK, ROLLED_BACK
from h9s.api.stacks.stack_volumes import CONTENT, FOLDER, IS_COPY, PENDING
from h9s.api.stacks.stopped_services import started
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import own_replica_sets
from h9s.client import operations
from h9s.client.objects.updates import write_operation
from h9s.errors import RefusedError
from h9s.stacks.claim_sizes import without_shrinking
from h9s.stacks.host_folders import Ties
from h9s.stacks.members import Stack, Workload, service_of, stack_of


@dataclass(frozen=True)
class DeployPlan:
    """The steps of a deploy. A step that creates an object although it has `before` replaces that one.

    `orphans`: services that stay although the files do not have them.
    """

    steps: Sequence[Step]
    orphans: Sequence[str]
    #: The answer to its operations, once they are committed.
    stored: Sequence[ApiObject] = ()
    #: About host folders. Their steps are among the others.
    ties: Ties = field(default_factory=Ties)

    def operations(self) -> list[api_pb2.Operation]:
        """Return the operations. Deletions come first, so that their ports and quota are free."""
        ordered = sorted(
            self.steps,
            key=lambda step: (step.action is not Action.PRUNE, operations.creation_order(step.message)),
        )
        return [operation for step in ordered for operation in _operations(step)]

    def touched(self) -> set[str]:
        """Return the names of the objects that are written or deleted."""
        return {object_name(step.message) for step in self.steps if step.action is not Action.UNCHANGED}

    def written_services(self, stored: Sequence[ApiObject]) -> list[Service]:
        """Return the Services that are written, from the answer to the operations."""
        written = {object_name(step.message) for step in self.steps if step.action is not Action.PRUNE}
        latest = {object_name(each): each for each in stored if isinstance(each, Service)}
        return [service for name, service in latest.items() if name in written]

    @property
    def has_changes(self) -> bool:
        """Whether anything is written."""
        return bool(self.touched())


@dataclass(frozen=True)
class Present:
    """What a deploy finds in the cluster.

    `named`: for each manifest, the object of its name if there is one. `members`: the stack's objects.
    `in_use`: pods that run, or that `rollout undo` would start.
    """

    named: Sequence[ApiObject | None]
    members: Sequence[ApiObject]
    in_use: Sequence[Pod]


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

    `inactive`: services whose profiles are not chosen. They stay as they are, also with `prune`.
    """
    steps = []
    for manifest, current in zip(manifests, present.named, strict=True):
        if current is not None:
            _require_own(stack, current)
            _require_whole(manifest, current)
        if not isinstance(current, Namespace):
            steps.append(_step(without_shrinking(manifest, current), current, ApplyOptions(now)))
    named = {object_name(manifest) for manifest in manifests}
    left = [each for each in present.members if object_name(each) not in named]
    services = {service_of(manifest) for manifest in manifests}
    others = {service_of(each) for each in left if isinstance(each, Workload | Service)} - services - {""}
    staying = others & set(inactive) if prune else others
    # Services that stay may need the networks of the stack.
    kept = staying | {""} if staying else staying
    doomed: list[ApiObject] = [
        each
        for each in left
        if isinstance(each, Workload | Service | Ingress | NetworkPolicy) and service_of(each) not in kept
    ]
    # No pod names a description or the record, so they go with their service and with their content.
    doomed += (each for each in left if _is_for_proxies(each) and service_of(each) not in staying)
    left = [each for each in left if not _is_for_proxies(each)]
    steps += [Step(Action.PRUNE, each, before=each) for each in doomed]
    if prune or any(step.action is not Action.UNCHANGED for step in steps):
        steps += [Step(Action.PRUNE, each, before=each) for each in _unused(left, present.in_use)]
    return DeployPlan(steps, orphans=sorted(staying - set(inactive)))


def _is_for_proxies(message: ApiObject) -> bool:
    if isinstance(message, ConfigMap):
        return message.metadata.name == docker_view.record_name(stack_of(message))
    return isinstance(message, Secret) and message.type == docker_view.DESCRIPTION_TYPE


def _unused(left: Sequence[ApiObject], in_use: Sequence[Pod]) -> list[ApiObject]:
    """Return the configs, secrets and copies of folders that no pod needs. Each content has its own."""
    configs = {name for pod in in_use for name in pods.references(pod).config_maps}
    secrets = {name for pod in in_use for name in pods.references(pod).secrets}
    secrets |= {name for each in left if isinstance(each, Ingress) for name in secrets_of(each)}
    claims = {name for pod in in_use for name in storage.claim_names(pod)}
    copies: list[ApiObject] = [
        each
        for each in left
        if isinstance(each, PersistentVolumeClaim) and IS_COPY in each.metadata.annotations
    ]
    return [each for each in copies if each.metadata.name not in claims] + [
        each
        for each in left
        if (isinstance(each, ConfigMap) and each.metadata.name not in configs)
        or (isinstance(each, Secret) and each.metadata.name not in secrets)
    ]


def pods_in_use(members: Sequence[ApiObject], replica_sets: Sequence[ReplicaSet]) -> list[Pod]:
    """Return a pod for the template of each workload, and for the revision before it."""
    templates = [each.spec.template for each in members if isinstance(each, Workload)]
    for deployment in (each for each in members if isinstance(each, Deployment)):
        revisions = list(own_replica_sets(deployment, replica_sets).values())
        templates += [
            each.spec.template for each in revisions if each in revisions[-2:] or each.spec.replicas
        ]
    return [Pod(spec=template.spec) for template in templates]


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
    if not isinstance(current, Namespace) and stack_of(current) != stack.name:
        whose = f"belongs to stack {stack_of(current)}" if stack_of(current) else "is not part of a stack"
        raise RefusedError(
            f"{name} exists in namespace {stack.namespace} and {whose}: delete it, or choose another"
            " namespace with -n"
        )


def _require_whole(manifest: ApiObject, current: ApiObject) -> None:
    """A deploy copies a folder again by itself, but does not know where a named volume came from."""
    if current.metadata.annotations.get(CONTENT) == PENDING and FOLDER not in manifest.metadata.annotations:
        raise RefusedError(
            f"`howbectl volume push` has not finished with {object_name(current)}: push again, or delete it"
        )


def _step(manifest: ApiObject, current: ApiObject | None, options: ApplyOptions) -> Step:
    if (unchecked := _without_first_check(manifest, current)) is not None:
        step = _step(unchecked, current, options)
        if step.action is Action.UNCHANGED:
            return step
    is_replaced = current is not None and _needs_replacing(current, manifest)
    # As `docker compose up` does, a deploy starts the services that were stopped.
    live = None if is_replaced or current is None else _without_rollback(started(current))
    if isinstance(live, Ingress):
        # The manifest has the protection for which the Ingress was held.
        live = released(live)
    wanted = apply_document(live, to_dict(manifest), kind_of(manifest), options)
    return Step(Action.CREATE, wanted, before=current) if is_replaced else step_towards(wanted, current)


def _without_first_check(manifest: ApiObject, current: ApiObject | None) -> ApiObject | None:
    """A service of Swarm as earlier versions made it, which did not run an image's health check. That alone
    must not replace its pods, with which its unnamed volumes end."""
    if not isinstance(manifest, Deployment | DaemonSet) or not isinstance(current, Deployment | DaemonSet):
        return None
    is_implied = manifest.spec.template.metadata.annotations.get(HEALTH_CHECK) == "image,restart=1"
    if not is_implied or HEALTH_CHECK in current.spec.template.metadata.annotations:
        return None
    unchecked = copy.deepcopy(manifest)
    del unchecked.spec.template.metadata.annotations[HEALTH_CHECK]
    return unchecked


def _without_rollback(current: ApiObject) -> ApiObject:
    """No field manager owns what the cluster has restored, so an apply would keep what the file lacks."""
    if not isinstance(current, Deployment) or not current.metadata.annotations.get(ROLLBACK, "").startswith(
        ROLLED_BACK
    ):
        return current
    blank = copy.deepcopy(current)
    blank.spec.ClearField("template")
    del blank.metadata.annotations[ROLLBACK]
    return blank


def _needs_replacing(current: ApiObject, wanted: ApiObject) -> bool:
    """Whether no update can do it: a Job does not run again, and a Service keeps its address."""
    if isinstance(current, Job) and isinstance(wanted, Job):
        before, after = (each.spec.template.metadata.annotations.get(NEW_IMAGE) for each in (current, wanted))
        return before != after or conditions.is_true(current.status.conditions, "Failed")
    if isinstance(current, Service) and isinstance(wanted, Service):
        return is_headless(current) != is_headless(wanted)
    return False


def with_entry_points(step: Step, entry_points: Mapping[str, str]) -> Step:
    """Return the step with the annotation `ENTRY_POINTS` on its Ingress. `entry_points` has the values.

    The annotation is no part of the manifest, so that a deploy by 0.4.0 and an apply of `--print` leave it
    alone. A step that only adds it is still reported as unchanged.
    """
    name = step.message.metadata.name
    if not isinstance(step.message, Ingress) or name not in entry_points:
        return step
    noted = copy.deepcopy(step.message)
    noted.metadata.annotations[ENTRY_POINTS] = entry_points[name]
    return replace(step, message=noted)


def _operations(step: Step) -> list[api_pb2.Operation]:
    is_newly_noted = isinstance(step.message, Ingress) and step.message != step.before
    if step.action is Action.UNCHANGED and not is_newly_noted:
        return []
    if step.action in (Action.UPDATE, Action.UNCHANGED):
        return [write_operation(step.message, patch=True)]
    deletions = (
        [] if step.before is None else [operations.delete(step.before, propagation_policy="Background")]
    )
    return deletions if step.action is Action.PRUNE else [*deletions, operations.create(step.message)]


def verb_of(step: Step) -> str:
    """Return what a step does, in the word that the user reads."""
    return "replaced" if step.action is Action.CREATE and step.before is not None else step.action.value
