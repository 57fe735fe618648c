"""The watches and views of the Deployment controller."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import ClassVar

from h9s._pb import apps_pb2, core_pb2
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import is_kept_apart
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, earliest
from h9s.controllers.deployment import image_holds, revisions
from h9s.controllers.deployment.decide import ObservedDeployment, decide
from h9s.controllers.deployment.holds import Hold, Stops
from h9s.controllers.deployment.rollout import is_recreated
from h9s.controllers.ending_pods import affected_pods, awaited_until, is_ending
from h9s.controllers.stacks import holds, stop_order
from h9s.controllers.workloads import WorkloadController


class DeploymentController(WorkloadController):
    """Rolls Deployments out through their ReplicaSets. Its keys are those of Deployments.

    With the strategy Recreate, a new version waits for all old pods, even on a lost node, as in Kubernetes. A
    stack's only writer is the exception, because h9s, and not the user, has chosen its strategy. Its
    pod is not waited for on a lost node, provided that an anti-affinity keeps the new pod off that machine.

    The rollout of a stack's Deployment waits until the nodes have its images (`image_holds`), and its
    stop until the services that depend on it have ended (`stop_order`).
    """

    name: ClassVar[str] = "deployment"
    events_on = apps_pb2.Deployment

    def __init__(self, cluster: Cluster, *, waits_for_images: bool = True) -> None:
        """Create the controller. A plan turns `waits_for_images` off, since its nodes pull nothing."""
        super().__init__(cluster)
        self._waits_for_images = waits_for_images

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            watch_own(self._cluster.deployments),
            Watch(self._cluster.replica_sets, keys_of_old_and_new(self._keys_of_part)),
            Watch(self._cluster.pods, self._keys_of_ended_pod),
            Watch(self._cluster.nodes, self._keys_of_lost_node),
            Watch(self._cluster.cache.of(ImagePull), keys_of_old_and_new(image_holds.keys_of_pull)),
            Watch(self._cluster.cache.of(ImagePull), keys_of_old_and_new(self._keys_of_held_stack)),
            *holds.watches(self._cluster, self._cluster.deployments_by_stack),
            *stop_order.watches(self._cluster),
        )

    async def decide(self, key: Key) -> Decision:
        deployment = self._cluster.deployments.get(*key)
        if deployment is None or not self._cluster.is_active_namespace(deployment.metadata.namespace):
            return NOTHING_TO_DO
        next_name = revisions.new_replica_set(deployment).metadata.name
        replica_sets = self._cluster.replica_sets_by_controller.candidates(deployment, next_name=next_name)
        now = self._clock.wall()
        if (kept_until := stop_order.kept_until(self._cluster, deployment)) > now:
            return Decision(requeue_after=kept_until - now) if kept_until < math.inf else NOTHING_TO_DO
        existing_pods = self._pods(replica_sets) if is_recreated(deployment) else ()
        waits = [
            (pod, until) for pod in existing_pods if (until := self._awaited_until(deployment, pod)) > now
        ]
        awaited = tuple(pod for pod, _ in waits)
        hold = self._hold_of_stack(deployment)
        decision = self._decide_after_images(ObservedDeployment(deployment, replica_sets, awaited, now, hold))
        if (soonest := min((until for _, until in waits), default=math.inf)) < math.inf:
            decision = replace(decision, requeue_after=earliest(decision.requeue_after, soonest - now))
        return decision

    def _hold_of_stack(self, deployment: apps_pb2.Deployment) -> Hold | None:
        """Return the hold of a checkpoint or restore. A checkpoint stops no service while any of them waits
        for its images, because all would be down for that download."""
        hold = holds.of_workload(self._cluster, deployment)
        if hold is None or hold.stops is not Stops.REPLACED:
            return hold
        for each in self._siblings(deployment):
            replica_sets = self._cluster.replica_sets_by_controller.get(each.metadata.uid)
            pull = image_holds.awaited_pull(self._cluster, each, replica_sets)
            if pull is not None and image_holds.hold_for(pull) is not None:
                return replace(hold, stops=Stops.NONE)
        return hold

    def _siblings(self, member: ApiObject) -> list[apps_pb2.Deployment]:
        """Return the Deployments of the stack that an object belongs to."""
        return [each for key in stack_keys(member) for each in self._cluster.deployments_by_stack.get(key)]

    def _keys_of_held_stack(self, pull: ImagePull) -> Iterable[Key]:
        if holds.of_workload(self._cluster, pull) is None:
            return ()
        return map(key_of, self._siblings(pull))

    def _decide_after_images(self, observed: ObservedDeployment) -> Decision:
        """Decide on the Deployment. A hold for its images takes the place of that for a checkpoint, so that
        no pod stops before its image is there. A restore must stop all pods anyway."""
        if not self._waits_for_images or (observed.hold is not None and observed.hold.stops is Stops.ALL):
            return decide(observed)
        pull = image_holds.awaited_pull(self._cluster, observed.deployment, observed.replica_sets)
        if pull is None:
            return decide(observed)
        if not pull.metadata.uid:
            # While servers of 0.4.0 run, the kind cannot be stored, and the rollout goes on without it.
            return Decision((operations.create(pull),), if_refused=lambda _: decide(observed))
        return decide(replace(observed, hold=image_holds.hold_for(pull) or observed.hold))

    def _awaited_until(self, deployment: apps_pb2.Deployment, pod: core_pb2.Pod) -> float:
        """Return until when the strategy Recreate waits for the pod, in seconds since 1970; infinity for as
        long as the pod exists."""
        # This is the exception for a stack's only writer, which the class's docstring describes.
        if is_ending(pod) and is_kept_apart(pod, deployment.spec.template.metadata.labels):
            return awaited_until(self._cluster, pod)
        return math.inf

    def _pods(self, replica_sets: Iterable[apps_pb2.ReplicaSet]) -> tuple[core_pb2.Pod, ...]:
        index = self._cluster.pods_by_controller
        return tuple(pod for rs in replica_sets for pod in index.get(rs.metadata.uid))

    def _keys_of_ended_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
        """Return the Deployment of a pod that terminates: with the strategy Recreate it waits for the last
        old pod."""
        if old is None or (new is not None and not pods.is_terminal(new)):
            return ()
        return self._keys_of_pod(old)

    def _keys_of_lost_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        """Return the Deployments that may stop waiting for a pod, because its node's readiness has
        changed."""
        return [key for pod in affected_pods(self._cluster, old, new) for key in self._keys_of_pod(pod)]

    def _keys_of_pod(self, pod: core_pb2.Pod) -> Iterable[Key]:
        controller, namespace = controller_of(pod), pod.metadata.namespace
        if controller is None:
            return ()
        replica_set = self._cluster.replica_sets.get(namespace, controller.name)
        owner = controller_of(replica_set) if replica_set is not None else None
        return () if owner is None else ((namespace, owner.name),)
