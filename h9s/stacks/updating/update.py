"""What an update does to the services of a stack. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from h9s._pb.core_pb2 import Pod
from h9s._pb.stack_history_pb2 import GitOrigin, UpdatePolicy
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import same_template
from h9s.stacks.history.revisions import members_after, services_of
from h9s.stacks.members import Stack, Workload, service_of
from h9s.syntax.caches import cached_property


@dataclass(frozen=True)
class Update:
    """A change of a stack that the cluster has accepted in a dry run."""

    stack: Stack
    #: The stack's objects and pods as they are.
    members: Sequence[ApiObject]
    pods: Sequence[Pod]
    #: What is done to each object, with the object as the cluster would store it.
    steps: Sequence[Step]
    policy: UpdatePolicy
    #: What the history calls it, and who asks for it.
    action: str
    author: str
    git: GitOrigin | None = None

    @cached_property
    def members_after(self) -> list[ApiObject]:
        """The stack's objects once the update is committed. They may include its Namespace, and the
        PersistentVolumes of its NFS shares."""
        return members_after(self.members, self.steps)

    @cached_property
    def renewed(self) -> list[Workload]:
        """The workloads that get new pods, as they will be. Those of new services are among them."""
        return [step.message for step in self.steps if isinstance(step.message, Workload) and _renews(step)]

    @cached_property
    def stops_pods(self) -> bool:
        """Whether the update replaces or removes a service that has a pod on a node."""
        pruned = [step.message for step in self.steps if step.action is Action.PRUNE]
        ending = {service_of(each) for each in (*self.renewed, *pruned) if isinstance(each, Workload)}
        return any(
            service_of(pod) in ending and pod.spec.node_name and pods.is_active(pod) for pod in self.pods
        )

    @cached_property
    def services_with_other_image(self) -> set[str]:
        """The services that exist already, and whose image gets another name or is marked as new."""
        before = services_of(self.members, ())
        after = services_of(self.members_after, ())
        return {name for name in before.keys() & after.keys() if before[name] != after[name]}

    def changes_tie_of(self, workload: Workload) -> bool:
        """Return whether the update changes the node to which a host folder ties the workload's pods."""
        for step in self.steps:
            tie = step.before
            if not isinstance(tie, PersistentVolumeClaim) or not host_folders.is_tie(tie):
                continue
            if not host_folders.mounts(workload.spec.template.spec, host_folders.folder_of(tie)):
                continue
            if step.action is Action.PRUNE:
                return True
            assert isinstance(step.message, PersistentVolumeClaim)
            service = service_of(workload)
            if _tied_node(step.message, service) != _tied_node(tie, service):
                return True
        return False


def _tied_node(tie: PersistentVolumeClaim, service: str) -> str:
    return host_folders.services_apart(tie).get(service, host_folders.node_of(tie))


def _renews(step: Step) -> bool:
    if step.action is Action.CREATE:
        return True
    if step.action is not Action.UPDATE:
        return False
    assert isinstance(step.message, Workload)
    assert isinstance(step.before, Workload)
    return not same_template(step.message.spec.template, step.before.spec.template)
