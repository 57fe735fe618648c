"""The pods that have a node, for the plugins that look at other pods."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from h9s._pb import core_pb2
from h9s.api.objects import Key
from h9s.placement.node import ObservedNode
from h9s.placement.plugin import Plugin
from h9s.placement.pod_affinity import PodAffinity
from h9s.placement.pod_info import PodInfo, depends_on_pods, read_pod_info
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.topology_spread import TopologySpread


class AssignedPods:
    """Updated with each change, in order. Pods are only read when a plugin needs them."""

    def __init__(self) -> None:
        self._pods: dict[Key, tuple[str, core_pb2.Pod]] = {}
        self._infos: dict[Key, tuple[core_pb2.Pod, PodInfo]] = {}
        self._namespaces: dict[str, Mapping[str, str]] = {}
        self._with_affinity: set[Key] = set()

    @property
    def have_affinity(self) -> bool:
        """Whether any of them has an affinity term, which may matter to every other pod."""
        return bool(self._with_affinity)

    def add(self, key: Key, node_name: str, pod: core_pb2.Pod) -> None:
        """The pod is assigned to the node, or has changed."""
        self._pods[key] = (node_name, pod)
        if depends_on_pods(pod) and self._info(key, pod).has_affinity:
            self._with_affinity.add(key)

    def remove(self, key: Key) -> None:
        """The pod has no node any more, if it had one."""
        if self._pods.pop(key, None) is not None:
            self._infos.pop(key, None)
            self._with_affinity.discard(key)

    def observe_namespace(self, old: core_pb2.Namespace | None, new: core_pb2.Namespace | None) -> bool:
        """A namespace has been created, changed or deleted. Returns whether its labels have changed."""
        if new is None:
            assert old is not None
            return self._namespaces.pop(old.metadata.name, None) is not None
        name, labels = new.metadata.name, dict(new.metadata.labels)
        if self._namespaces.get(name) == labels:
            return False
        self._namespaces[name] = labels
        return True

    def plugins(
        self,
        pending_pods: Mapping[Key, tuple[core_pb2.Pod, PodRequirements]],
        nodes: Sequence[ObservedNode],
    ) -> list[Plugin[Key]]:
        """The plugins that one round needs."""
        pending = {key: read_pod_info(pod) for key, (pod, _) in pending_pods.items()}
        needs_affinity = self.have_affinity or any(info.has_affinity for info in pending.values())
        needs_spread = any(info.spread_constraints for info in pending.values())
        if not needs_affinity and not needs_spread:
            return []
        assigned = [(node_name, self._info(key, pod)) for key, (node_name, pod) in self._pods.items()]
        plugins: list[Plugin[Key]] = []
        if needs_affinity:
            plugins.append(PodAffinity(pending, nodes, assigned, self._namespaces))
        if needs_spread:
            with_requirements = {key: (info, pending_pods[key][1]) for key, info in pending.items()}
            plugins.append(TopologySpread(with_requirements, nodes, assigned))
        return plugins

    def _info(self, key: Key, pod: core_pb2.Pod) -> PodInfo:
        known = self._infos.get(key)
        if known is not None and known[0] is pod:
            return known[1]
        info = read_pod_info(pod)
        self._infos[key] = (pod, info)
        return info


def affects_other_pods(old: core_pb2.Pod, new: core_pb2.Pod) -> bool:
    """Whether a change of an assigned pod may change where other pods fit."""
    return (
        old.spec.node_name != new.spec.node_name
        or old.metadata.HasField("deletion_timestamp") != new.metadata.HasField("deletion_timestamp")
        or old.metadata.labels != new.metadata.labels
    )
