"""Stands in for the howbelets of a copied cluster: pods stop when told, and start unless they cannot."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator
from typing import Any

from h9s._pb import config_pb2, core_pb2, images_pb2, meta_pb2, volumes_pb2
from h9s._pb.api_pb2 import Operation
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.access.token_volume import ROOT_CA_CONFIG_MAP
from h9s.api.cluster.components import READY
from h9s.api.images import loaded_images
from h9s.api.kinds import kind_of
from h9s.api.objects import Key, controller_of, key_of, object_key
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import replication, replication_records, storage
from h9s.api.volumes.last_copies import can_do_without, ready_names
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.clock import now_timestamp
from h9s.controllers.stacks.depends_on import revision_of
from h9s.planning.cluster_copy import HORIZON_SECONDS, ClusterCopy

#: A pod of the real cluster that is not ready is expected to get ready if it is younger than this and has not
#: failed.
_STARTING_SECONDS = 60
_STARTING_REASONS = ("", "ContainerCreating", "PodInitializing")


class Nodes:
    """The simulated howbelets. They are slower than the control plane: they take a step only when the
    control plane has nothing left to do."""

    def __init__(self, cluster_copy: ClusterCopy) -> None:
        self._copy, self._cluster = cluster_copy, cluster_copy.cluster
        #: The names of the ready nodes.
        self.ready: set[str] = set()
        self._cluster.nodes.add_handler(self._observe_node)
        self._images = self._cluster.cache.of(images_pb2.LoadedImage)
        unwell = [
            pod
            for pod in self._cluster.pods.items()
            if not pods.is_ready(pod) and pods.is_active(pod) and self._has_ready_node(pod)
            if not self.obstacle(pod)[0] and not _is_starting(pod, cluster_copy.clock.now)
        ]
        #: The uids of the pods that are not ready in the real cluster, for a cause that a plan cannot see.
        self._unwell = {pod.metadata.uid for pod in unwell}
        #: The revisions that have such a pod, and no ready one. Their new pods are taken not to become ready
        #: either.
        self._failing = set(map(revision_of, unwell))
        if unwell:
            self._failing -= {revision_of(pod) for pod in self._cluster.pods.items() if pods.is_ready(pod)}
        #: The pods that have a node, and have yet to start or to stop.
        self._waiting: dict[Key, core_pb2.Pod] = {}
        self._cluster.pods.add_handler(self._observe_pod)

    def lose(self, names: Collection[str]) -> None:
        """Simulate the loss of these machines: their nodes' readiness becomes unknown, and the copies of
        their replicated volumes lose their connection."""
        now = now_timestamp(self._copy.clock)
        for record in self._cluster.replicated_volumes.items():
            if any(each.node_name in names for each in record.status.copies):
                has_primary = record.status.primary not in names
                # A primary that is left records that it goes on without its peer.
                changed = replication_records.fenced(record, now) if has_primary else copy.deepcopy(record)
                for each in changed.status.copies:
                    # This is DRBD's word for "waiting for a connection".
                    each.report.connection = "WFConnection"
                self._copy.put(changed)
        for node in filter(None, (copy.deepcopy(self._cluster.nodes.get("", name)) for name in names)):
            conditions.set_condition(
                node.status.conditions, meta_pb2.Condition(type=READY, status="Unknown"), now
            )
            self._copy.put(node)

    def settle(self) -> None:
        """Let the whole cluster work until it rests."""
        until = self._copy.clock.now + HORIZON_SECONDS
        self._copy.work()
        while self._stop() or self._serve_volumes() or self._start() or self._copy.wait(until=until):
            self._copy.work()

    def obstacle(self, pod: core_pb2.Pod) -> tuple[str, str]:
        """Return why the pod cannot start on its node, and what to change; both "" if it can."""
        view, namespace = self._copy.view, pod.metadata.namespace
        for cls, name in _required(pod):
            if view.get(object_key(kind_of(cls), namespace, name)) is None:
                return f"there is no {cls.__name__} {name}", "Create it, or fix the name."
        for name, key in _required_keys(pod):
            found = self._cluster.config_maps.get(namespace, name)
            if found is not None and key not in found.data and key not in found.binary_data:
                return f"the ConfigMap {name} has no key {key}", "Add it, or fix the key."
        for name in storage.claim_names(pod):
            claim = self._cluster.claims.get(namespace, name)
            if claim is not None and claim.metadata.HasField("deletion_timestamp"):
                return f"the claim {name} is deleted", "Keep the claim, or remove it from the pod."
        containers = pods.all_containers(pod) if self._images else ()
        for container in containers:
            image = self._images.get("", loaded_images.object_name(container.image))
            if image is not None and {pod.spec.node_name, *self.ready}.isdisjoint(
                loaded_images.holders(image)
            ):
                return (
                    f"no ready node has the image {container.image}",
                    "Load it again with `howbectl image load`.",
                )
        if not pod.spec.node_name:
            return "", ""
        for record in self._cluster.records_of(pod):
            if record.status.primary != pod.spec.node_name:
                why = f"the volume of claim {record.spec.claim_name} cannot be used on {pod.spec.node_name}"
                return why, f"See `howbectl volume describe -n {namespace} {record.spec.claim_name}`."
        return "", ""

    def _stop(self) -> bool:
        """End the deleted pods on ready nodes, and return whether there were any."""
        found = [
            pod for pod in self._waiting.values() if not pods.is_active(pod) and self._has_ready_node(pod)
        ]
        for pod in found:
            ended = copy.deepcopy(pod)
            ended.status.phase = pods.FAILED
            conditions.remove(ended.status.conditions, "Ready")
            self._report(pod, operations.update_status(ended), operations.delete(pod, grace_period_seconds=0))
        return bool(found)

    def _start(self) -> bool:
        """Start the waiting pods that can start, and return whether there were any."""
        now = now_timestamp(self._copy.clock)
        found = [
            copy.deepcopy(pod)
            for pod in self._waiting.values()
            if self._has_ready_node(pod) and pod.metadata.uid not in self._unwell
            if revision_of(pod) not in self._failing and not self.obstacle(pod)[0]
        ]
        for pod in found:
            pod.status.CopyFrom(
                core_pb2.PodStatus(phase=pods.RUNNING, start_time=now, qos_class=pod.status.qos_class)
            )
            owner = controller_of(pod)
            if owner is not None and owner.kind == "Job" and STACK_LABEL in pod.metadata.labels:
                # A stack's task succeeds at once, because other services wait for its end. Other Jobs keep
                # running, since nobody knows how long they take.
                pod.status.phase = pods.SUCCEEDED
                self._report(pod, operations.update_status(pod))
                continue
            pod.status.conditions.add(type="Ready", status="True", last_transition_time=now)
            for each in pod.spec.containers:
                pod.status.container_statuses.add(name=each.name, ready=True).state.running.SetInParent()
            self._copy.put(pod)
        return bool(found)

    def _report(self, pod: core_pb2.Pod, *changes: Operation) -> None:
        """Commit the end of a pod. If that is refused, it is not tried again."""
        del self._waiting[key_of(pod)]
        with self._copy.tolerating(pod):
            self._copy.commit(changes)

    def _serve_volumes(self) -> bool:
        """Do the nodes' next step for each replicated volume, and return whether there was any."""
        changed = list(filter(None, map(self._next_record, self._cluster.replicated_volumes.items())))
        self._copy.put(*changed)
        return bool(changed)

    def _next_record(self, record: ReplicatedVolume) -> ReplicatedVolume | None:
        """Return the record after its nodes have created the volume or changed its primary; None if they have
        nothing to do."""
        status = record.status
        if status.primary in self.ready and not status.formatted and not status.restored:
            made = replication_records.with_link(record, replication.OPEN)
            made.status.formatted = True
            for each in made.status.copies:
                each.state, each.report.connection = replication.CURRENT, "Connected"
                each.attachment = each.report.attachment = each.id
            return made
        if not status.successor or not can_do_without(record, status.primary, self.ready):
            return None
        if status.primary not in self.ready:
            return replication_records.taken_over(record, now_timestamp(self._copy.clock))
        return replication_records.handed_over(record)

    def _has_ready_node(self, pod: core_pb2.Pod) -> bool:
        return pod.spec.node_name in self.ready

    def _observe_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        self.ready -= ready_names([old] if old else [])
        self.ready |= ready_names([new] if new else [])

    def _observe_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        if old is not None:
            self._waiting.pop(key_of(old), None)
        if new is None or not new.spec.node_name or pods.is_terminal(new):
            return
        if not (pods.is_active(new) and pods.is_ready(new)):
            self._waiting[key_of(new)] = new


def _is_starting(pod: core_pb2.Pod, now: float) -> bool:
    """Return whether the pod is young, and none of its containers has failed."""
    return now - pod.metadata.creation_timestamp.seconds < _STARTING_SECONDS and all(
        not each.restart_count and each.state.waiting.reason in _STARTING_REASONS
        for each in pods.container_statuses(pod.status)
    )


def _required(pod: core_pb2.Pod) -> Iterator[tuple[type[Any], str]]:
    """Yield the ConfigMaps and Secrets without which the pod does not start. The ConfigMap of the CA is left
    out, because every namespace gets it."""
    found = pods.references_in(pods.all_containers(pod), _mounted(pod), optional=False)
    yield from ((config_pb2.ConfigMap, name) for name in sorted(found.config_maps - {ROOT_CA_CONFIG_MAP}))
    yield from ((config_pb2.Secret, name) for name in sorted(found.secrets))


def _required_keys(pod: core_pb2.Pod) -> Iterator[tuple[str, str]]:
    """Yield the keys of ConfigMaps without which the pod does not start, each after the name of its
    ConfigMap."""
    for container in pods.all_containers(pod):
        references = (each.value_from.config_map_key_ref for each in container.env if not each.value)
        yield from ((each.name, each.key) for each in references if each.name and not each.optional)
    for volume in _mounted(pod):
        sources: list[Any] = [volume.config_map, *(each.config_map for each in volume.projected.sources)]
        yield from ((each.name, item.key) for each in sources if not each.optional for item in each.items)


def _mounted(pod: core_pb2.Pod) -> list[volumes_pb2.Volume]:
    names = {each.name for container in pods.all_containers(pod) for each in container.volume_mounts}
    return [each for each in pod.spec.volumes if each.name in names]
