"""Chooses the nodes of each ImagePull, and deletes the pulls that are no longer needed.

The choice comes true because the scheduler prefers the nodes that have got the images.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.core_pb2 import Node, Pod, PodTemplateSpec
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api.images import image_pins, image_pulls
from h9s.api.images.loaded_images import platform_of
from h9s.api.objects import from_object
from h9s.api.stacks import updates
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import TEMPLATE_HASH_LABEL, same_template
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.client.retry import is_retriable
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.daemon_set.nodes import suitability
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.deployment import revisions
from h9s.controllers.deployment.image_holds import runs_on_ready_node
from h9s.controllers.deployment.status import is_complete
from h9s.controllers.suitable_nodes import suitability_test
from h9s.errors import H9sError
from h9s.placement.filters import has_capacity
from h9s.placement.image_locality import PULL_COST
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.pod_requirements import held_by, requirements_of
from h9s.placement.score import score

#: How long a pull is kept after its last news, unless a Deployment waits for it. A rehearsal and a
#: checkpoint may come between the pull and the update.
KEPT_SECONDS = 3600.0


class ImagePullController(Controller[Key]):
    """Chooses the nodes of ImagePulls, and deletes old ones. Its keys are those of ImagePulls."""

    name: ClassVar[str] = "image-pull"
    events_on = ImagePull

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pulls = cluster.cache.of(ImagePull)
        self._by_workload = Index(self._pulls, lambda pull: (image_pulls.workload_of(pull),))
        self._workloads: dict[str, Any] = {
            "Deployment": cluster.deployments,
            "DaemonSet": cluster.daemon_sets,
            "Job": cluster.jobs,
        }

    def watches(self) -> Sequence[Watch[Key]]:
        of_workload = keys_of_old_and_new(self._keys_of_workload)
        return (
            watch_own(self._pulls),
            Watch(self._cluster.nodes, self._keys_of_node),
            Watch(self._cluster.volumes, self._keys_without_node),
            Watch(self._cluster.pods, self._keys_without_node),
            *(Watch(collection, of_workload) for collection in self._workloads.values()),
        )

    async def decide(self, key: Key) -> Decision:
        pull = self._pulls.get(*key)
        if pull is None or pull.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        seconds_left = self._seconds_left(pull)
        if seconds_left <= 0:
            return Decision((operations.delete_unchanged(pull),))
        changed = copy.deepcopy(pull)
        if not pull.status.HasField("admitted"):
            changed.status.admitted.CopyFrom(await self._admitted(pull))
        self._choose_nodes(changed)
        writes = () if changed == pull else (operations.update_status(changed),)
        return Decision(writes, requeue_after=seconds_left)

    # -- how long a pull stays

    def _seconds_left(self, pull: ImagePull) -> float:
        """Return for how long the pull is still needed, as far as is known now."""
        workload = self._workload(pull)
        if workload is not None and image_pulls.pull_name(workload) == pull.metadata.name:
            if _is_rolled_out(workload):
                return 0
            if isinstance(workload, Deployment) and self._is_pending(workload):
                return KEPT_SECONDS
        elif pull.metadata.owner_references:
            # The Deployment controller has made it for a template that has since been replaced.
            return 0
        times = [pull.metadata.creation_timestamp, *(each.time for each in pull.status.reports)]
        return max(each.seconds for each in times) + KEPT_SECONDS - self._clock.wall()

    def _workload(self, pull: ImagePull) -> image_pulls.Workload | None:
        namespace, kind, name = image_pulls.workload_of(pull)
        found: image_pulls.Workload | None = self._workloads[kind].get(namespace, name)
        return found

    def _is_pending(self, deployment: Deployment) -> bool:
        replica_sets = self._cluster.replica_sets_by_controller.get(deployment.metadata.uid)
        return revisions.is_pending(deployment, replica_sets)

    # -- the future pod

    async def _admitted(self, pull: ImagePull) -> PodTemplateSpec:
        """Return the template as admission would change it: the service account adds pull secrets, and a
        webhook may rewrite images."""
        pod = image_pulls.future_pod(self._with_known_hash(pull))
        try:
            response = await self._client.commit([operations.create(pod)], dry_run=True)
        except H9sError as error:
            if is_retriable(error):
                raise
            # The real pods may still be admitted: a quota, for example, has room once the old ones are gone.
            name = pod.spec.service_account_name or "default"
            account = self._cluster.service_accounts.get(pod.metadata.namespace, name)
            if account is not None and not pod.spec.image_pull_secrets:
                pod.spec.image_pull_secrets.extend(account.image_pull_secrets)
        else:
            admitted = from_object(response.objects[0])
            assert isinstance(admitted, Pod)
            pod = admitted
        template = PodTemplateSpec(spec=pod.spec)
        template.metadata.labels.update(pod.metadata.labels)
        template.metadata.annotations.update(pod.metadata.annotations)
        return template

    def _with_known_hash(self, pull: ImagePull) -> ImagePull:
        """Return the pull with the hash of the ReplicaSet that a rollback would use again, if there is one.
        An earlier release may have computed another hash, and the revision's ImagePin is found by it."""
        workload = self._workload(pull)
        if not isinstance(workload, Deployment):
            return pull
        replica_sets = self._cluster.replica_sets_by_controller.get(workload.metadata.uid)
        for replica_set in revisions.by_age(replica_sets):
            template = replica_set.spec.template
            if TEMPLATE_HASH_LABEL in template.metadata.labels and same_template(
                template, pull.spec.template
            ):
                known = copy.deepcopy(pull)
                known.spec.template.CopyFrom(template)
                return known
        return pull

    # -- the nodes

    def _choose_nodes(self, pull: ImagePull) -> None:
        """Write the nodes into the pull's status, in place. Those of the previous release are left out,
        because they would never report."""
        cluster, status = self._cluster, pull.status
        pod = image_pulls.future_pod(pull)
        nodes = {each.metadata.name: observed_node(each) for each in cluster.nodes.items()}
        standby: set[str] = set()
        if pull.spec.workload_kind == "DaemonSet":
            chosen = [
                each.metadata.name
                for each in cluster.nodes.items()
                if suitability(pod, each).should_run and not nodes[each.metadata.name].not_ready
            ]
        else:
            own_pods = self._pods_of_service(pull)
            suitable = self._without_wrong_platforms(pull, self._suitable(pod, nodes))
            chosen = self._best_nodes(pull, suitable, own_pods)
            is_running = any(runs_on_ready_node(cluster, each) for each in own_pods)
            status.lacks_node = bool(pull.spec.replicas) and is_running and not chosen
            if not chosen and (unfit := image_pulls.wrong_platforms(pull)):
                # These nodes keep trying, because the tag may get their architecture.
                chosen, status.lacks_node = [each.node_name for each in unfit], True
            suits = suitability_test(cluster, pod, nodes)
            copies = (each for record in cluster.records_of(pod) for each in record.status.copies)
            standby = {each.node_name for each in copies if suits(each.node_name)} - set(chosen)
        status.nodes[:] = sorted(filter(self._takes_part, chosen))
        status.standby_nodes[:] = sorted(filter(self._takes_part, standby))

    def _suitable(self, pod: Pod, nodes: dict[str, ObservedNode]) -> list[ObservedNode]:
        """Return the nodes that could run the pod if they had no others."""
        if pod.spec.node_name:
            return [node for node in nodes.values() if node.name == pod.spec.node_name and not node.not_ready]
        names = set(filter(suitability_test(self._cluster, pod, nodes), nodes))
        for record in self._cluster.records_of(pod):
            if record.status.copies:
                names &= {each.node_name for each in record.status.copies}
        return [nodes[name] for name in names]

    def _without_wrong_platforms(self, pull: ImagePull, nodes: Sequence[ObservedNode]) -> list[ObservedNode]:
        """Return the nodes without those that cannot run an image of the pull. Other nodes of their platforms
        are left out too, unless they were chosen before: those may have an emulator."""
        unfit = {each.node_name for each in image_pulls.wrong_platforms(pull)}
        platforms = set(map(self._platform, unfit))
        return [
            node
            for node in nodes
            if node.name not in unfit
            and (node.name in pull.status.nodes or self._platform(node.name) not in platforms)
        ]

    def _platform(self, name: str) -> str:
        return platform_of(self._cluster.nodes.get("", name) or Node())

    def _best_nodes(
        self, pull: ImagePull, suitable: Sequence[ObservedNode], own_pods: Sequence[Pod]
    ) -> list[str]:
        """Return one node for each replica, as far as there are enough with room. If none has room, they are
        chosen among all: the same update may free some, or the pods may preempt others."""
        pod = image_pulls.future_pod(pull)
        requirements = requirements_of(pod)
        replaced = {each.metadata.uid for each in own_pods}
        old_nodes = {each.spec.node_name for each in own_pods}
        primaries = {record.status.primary for record in self._cluster.records_of(pod)}

        def with_other_pods(node: ObservedNode) -> ObservedNode:
            found = self._cluster.pods_by_node.get(node.name)
            others = (each for each in found if each.metadata.uid not in replaced)
            return node.with_pods(held_by(each) for each in others if not pods.is_terminal(each))

        def rank(node: ObservedNode) -> tuple[bool, bool, float, str]:
            # A node that was chosen before stays, so that no download is wasted. The nodes of the old pods
            # have most of the layers already.
            cost = score(requirements, node).cost + (0 if node.name in old_nodes else PULL_COST)
            return node.name not in primaries, node.name not in pull.status.nodes, cost, node.name

        loaded = [with_other_pods(node) for node in suitable]
        with_room = [node for node in loaded if has_capacity(requirements, node)]
        return [node.name for node in sorted(with_room or loaded, key=rank)[: pull.spec.replicas]]

    def _pods_of_service(self, pull: ImagePull) -> list[Pod]:
        """Return the pods that the update replaces. A stack's service may get a workload of another kind or
        name, so its pods are found by their labels."""
        template_labels = pull.spec.template.metadata.labels
        labels = {key: template_labels[key] for key in (STACK_LABEL, SERVICE_LABEL) if key in template_labels}
        candidates = self._cluster.candidates(pull.metadata.namespace, labels)
        found = [each for each in candidates if not pods.is_terminal(each)]
        if SERVICE_LABEL in labels:
            return [each for each in found if labels.items() <= dict(each.metadata.labels).items()]
        return [each for each in found if image_pins.workload_of(each) == image_pulls.workload_of(pull)]

    def _takes_part(self, name: str) -> bool:
        node = self._cluster.nodes.get("", name)
        return node is not None and updates.is_supported_by(node)

    # -- which changes enqueue which pulls

    def _keys_of_workload(self, workload: image_pulls.Workload) -> Iterable[Key]:
        metadata = workload.metadata
        key = image_pins.Workload(metadata.namespace, type(workload).__name__, metadata.name)
        return map(key_of, self._by_workload.get(key))

    def _keys_of_node(self, old: Node | None, new: Node | None) -> Iterable[Key]:
        if not self._pulls or (old and new and _fields_for_pulls(old) == _fields_for_pulls(new)):
            return ()
        return map(key_of, self._pulls.items())

    def _keys_without_node(self, _old: object, _new: object) -> Iterable[Key]:
        """Return the pulls that lack a node. A volume may have moved, or the old pods may have ended."""
        return [key_of(each) for each in self._pulls.items() if each.status.lacks_node]


def _fields_for_pulls(node: Node) -> tuple[object, ...]:
    return observed_node(node), updates.is_supported_by(node)


def _is_rolled_out(workload: image_pulls.Workload) -> bool:
    """Return whether all pods of the workload's present template have started."""
    if isinstance(workload, Deployment):
        return is_complete(workload, workload.status)
    if isinstance(workload, DaemonSet):
        status = workload.status
        is_current = status.observed_generation >= workload.metadata.generation
        wanted = status.desired_number_scheduled
        return is_current and min(status.updated_number_scheduled, status.number_available) >= wanted
    return workload.status.HasField("completion_time")
