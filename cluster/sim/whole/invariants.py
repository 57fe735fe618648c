"""What must hold at every revision, at every start of a container, and at rest.

It shares no decision with the scheduler, the controllers or admission, and believes no count in a status.
It knows the features that `generator` uses: selectors by labels, and budgets in whole numbers.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from cluster.sim.whole.nodes import SimRuntime
from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.meta_pb2 import Condition
from h9s._pb.policy_pb2 import PodDisruptionBudget
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.kinds import M
from h9s.api.objects import decode, parse_key
from h9s.api.scheduling.rebalancing import MOVE
from h9s.api.workloads.single_pods import runs_once
from h9s.kubelet.runtime.observed import PodIdentity
from h9s.store.model import RevisionRecord
from h9s.syntax import quantity

_DISRUPTIONS = {"EvictionByEvictionAPI": "evictions", "PreemptionByScheduler": "preemptions"}
#: A step of a rollout may have been decided so long before, without knowing that a pod was lost since.
_NOTICE_SECONDS = 3.0


class Invariants:
    """Follows the store and the runtimes. `fail` is called for each violation."""

    def __init__(
        self, runtimes: Mapping[str, SimRuntime], trace: Callable[[str], None], fail: Callable[[str], None]
    ) -> None:
        self._runtimes, self._trace, self._fail = runtimes, trace, fail
        self._stored: dict[type, dict[tuple[str, str], Any]] = defaultdict(dict)
        #: By uid, also those that are gone.
        self._pods: dict[str, Pod] = {}
        self._now = asyncio.get_running_loop().time
        #: When each app last lost a ready pod other than by its own controller.
        self._disturbed_at: dict[str, float] = {}
        #: Uids of the pods whose node was lost at some time.
        self._lost: set[str] = set()
        #: Set while nothing is wrong with any node. One that loses its Ready would soon lose its pods.
        self.nodes_must_stay_ready = False
        self.changed_at = 0.0
        self.counts: Counter[str] = Counter()

    def objects(self, cls: type[M]) -> list[M]:
        """The stored ones."""
        return list(self._stored[cls].values())

    def applied(self, record: RevisionRecord) -> None:
        """Check the next revision."""
        self.counts["revisions"] += 1
        for change in record.changes:
            kind, namespace, name = parse_key(change.key)
            if kind.kind in ("Lease", "Event", "Secret"):
                continue
            self.changed_at = self._now()
            stored = self._stored[kind.message]
            old = stored.pop((namespace, name), None)
            new = decode(kind, change.current.value, record.revision) if change.current else None
            if new is not None:
                stored[namespace, name] = new
            if _state(old) != _state(new):
                self._trace(f"{record.revision} {record.author}: {kind.kind} {name} is {_state(new)}")
            if isinstance(new, Node) and not _is_healthy(new) and self.nodes_must_stay_ready:
                self._fail(f"revision {record.revision}: {name} is not ready, although it works")
            if isinstance(new, Node) and _is_lost(new):
                self._lost |= {each.metadata.uid for each in self.objects(Pod) if each.spec.node_name == name}
            if isinstance(new, Pod):
                self._pods[new.metadata.uid] = new
                if new.spec.node_name and _is_lost(self._stored[Node].get(("", new.spec.node_name), Node())):
                    self._lost.add(new.metadata.uid)
                for violation in self._check_pod(old or Pod(), new, record.author):
                    self._fail(f"revision {record.revision}: {name} {violation}")

    def started(self, node: str, pod: PodIdentity) -> None:
        """Check what really runs, now that a container of this pod has started."""
        self._trace(f"{node} starts {pod.name}")
        self.counts["started containers"] += 1
        self.changed_at = self._now()
        stored = self._pods[pod.uid]
        if any(owner.kind == "StatefulSet" for owner in stored.metadata.owner_references):
            places = [
                name
                for name, runtime in self._runtimes.items()
                for each in runtime.running_pods()
                if (each.namespace, each.name) == (pod.namespace, pod.name)
            ]
            if len(places) > 1:
                self._fail(f"{pod.name} runs twice: on {' and '.join(places)}")
        for violation in self._broken_recreate(stored):
            self._fail(f"{pod.name} {violation}")
        running = [self._pods[each.uid] for each in self._runtimes[node].running_pods()]
        if machine := self._stored[Node].get(("", node)):
            for lack in _lacks(machine, running):
                self._fail(f"{pod.name} runs on {node}, where it does not fit: {lack}")

    def at_rest(self) -> Iterator[str]:
        """What is wrong with a cluster that has all its machines and has come to rest."""
        pods, nodes = self.objects(Pod), self.objects(Node)
        for node in nodes:
            name = node.metadata.name
            bound = {pod.metadata.uid for pod in pods if _holds_room(pod) and pod.spec.node_name == name}
            if not _is_healthy(node) or bound != {pod.uid for pod in self._runtimes[name].running_pods()}:
                yield f"{name} is not ready, or runs other pods than are bound to it"
        for pod in pods:
            if _is_deleted(pod) or (_holds_room(pod) and not _is_healthy(pod)):
                yield f"{pod.metadata.name} stays {_state(pod)}"
            elif not (pod.spec.node_name or _has_ended(pod) or pod.spec.topology_spread_constraints):
                for node in nodes:
                    if not node.spec.unschedulable and not any(self._obstacles(pod, node)):
                        yield f"{pod.metadata.name} stays pending, but fits on {node.metadata.name}"
        for workload in self._workloads("default"):
            own = self._selected(workload, workload.spec.selector)
            wanted = [workload.spec.template.spec.containers[0].image] * workload.spec.replicas
            if all(pod.spec.node_name for pod in own) and wanted != [
                pod.spec.containers[0].image for pod in own if _holds_room(pod)
            ]:
                yield f"{workload.metadata.name} does not finish its rollout, although no pod is pending"

    def _check_pod(self, old: Pod, pod: Pod, author: str) -> Iterator[str]:
        if old.metadata.uid and pod.spec.node_name != old.spec.node_name:
            self.counts["bindings"] += 1
            if node := self._stored[Node].get(("", pod.spec.node_name)):
                for obstacle in self._obstacles(pod, node):
                    yield f"is bound to {pod.spec.node_name}, where it does not fit: {obstacle}"
        marks = (each for each in pod.status.conditions if each.type == "DisruptionTarget")
        mark, goes = next(marks, Condition()), _is_deleted(pod) and not _is_deleted(old)
        if goes and mark.reason in _DISRUPTIONS:
            self.counts["moves" if MOVE in pod.metadata.annotations else _DISRUPTIONS[mark.reason]] += 1
            # A preemption may break a budget as the last resort, but has to say so.
            if _is_healthy(old) and "without breaking" not in mark.message:
                yield from self._broken_budgets(pod)
        if goes and mark.reason == "PreemptionByScheduler":
            waiting = (
                each for each in self.objects(Pod) if each.status.nominated_node_name == pod.spec.node_name
            )
            if all(each.spec.priority <= pod.spec.priority for each in waiting):
                yield "is preempted, but nothing more important waits for its node"
        if _is_healthy(old) and not _is_healthy(pod):
            app = pod.metadata.labels.get("app", "")
            if mark.reason or not goes or not author.endswith("controller-manager"):
                self._disturbed_at[app] = self._now()
            elif self._now() > self._disturbed_at.get(app, -math.inf) + _NOTICE_SECONDS:
                yield from self._broken_rollout_limit(pod, app)

    def _broken_recreate(self, pod: Pod) -> Iterator[str]:
        """A pod on a lost node may run beside its replacement of the same revision. A stack's only writer
        on a lost node may also run beside another revision."""
        app = (pod.metadata.namespace, pod.metadata.labels.get("app", ""))
        owner = self._stored[Deployment].get(app)
        if owner is None or owner.spec.strategy.type != "Recreate":
            return
        running = [
            other
            for runtime in self._runtimes.values()
            for other in (self._pods[each.uid] for each in runtime.running_pods())
            if (other.metadata.namespace, other.metadata.labels.get("app")) == app
            and not (other.metadata.uid in self._lost and runs_once(other))
        ]
        if any(other.spec.containers[0].image != pod.spec.containers[0].image for other in running):
            yield "runs beside another revision, against the strategy Recreate"
        if sum(other.metadata.uid not in self._lost for other in running) > owner.spec.replicas:
            yield "runs beside the pod that it replaces, against the strategy Recreate"

    def _broken_rollout_limit(self, pod: Pod, app: str) -> Iterator[str]:
        owner = self._stored[Deployment].get((pod.metadata.namespace, app))
        limit = owner and owner.spec.strategy.rolling_update.max_unavailable
        if owner and limit and limit.WhichOneof("value") == "int_value":
            left = sum(map(_is_healthy, self._selected(owner, owner.spec.selector)))
            if left < owner.spec.replicas - limit.int_value:
                yield f"is deleted against maxUnavailable, which leaves {left} of {owner.spec.replicas} pods"

    def _broken_budgets(self, pod: Pod) -> Iterator[str]:
        for budget in self.objects(PodDisruptionBudget):
            protected = self._selected(budget, budget.spec.selector)
            if pod not in protected:
                continue
            needed = budget.spec.min_available.int_value
            if budget.spec.max_unavailable.WhichOneof("value") == "int_value":
                owners = [
                    each
                    for each in self._workloads(pod.metadata.namespace)
                    if each.spec.selector == budget.spec.selector
                ]
                needed = sum(each.spec.replicas for each in owners) - budget.spec.max_unavailable.int_value
            if (left := sum(map(_is_healthy, protected))) < needed:
                yield f"is evicted against its budget, which needs {needed} pods and keeps {left}"

    def _obstacles(self, pod: Pod, node: Node) -> Iterator[str]:
        """Why the pod must not be on the node."""
        name, spec = node.metadata.name, pod.spec
        others = [each for each in self.objects(Pod) if _holds_room(each) and each is not pod]
        yield from _lacks(node, [pod, *(each for each in others if each.spec.node_name == name)])
        if any(node.metadata.labels.get(key) != value for key, value in spec.node_selector.items()):
            yield "its node selector"
        for taint in node.spec.taints:
            if taint.key == "dedicated" and not any(each.key in ("", taint.key) for each in spec.tolerations):
                yield "a taint"
        required = spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution
        for term in required.node_selector_terms:
            if any(name not in each.values for each in term.match_fields):
                yield "it is another node's daemon"
        for rule in spec.affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution:
            domains = {
                each.metadata.name: each.metadata.labels.get(rule.topology_key) for each in self.objects(Node)
            }
            for other in self._selected(pod, rule.label_selector):
                if (
                    other in others
                    and not _is_deleted(other)
                    and domains.get(other.spec.node_name) == domains[name]
                ):
                    yield f"anti-affinity to {other.metadata.name}"
        claims = {(pod.metadata.namespace, each.persistent_volume_claim.claim_name) for each in spec.volumes}
        for volume in self.objects(PersistentVolume):
            claim, home = volume.spec.claim_ref, volume.metadata.labels.get("kubernetes.io/hostname", name)
            terms = volume.spec.node_affinity.required.node_selector_terms
            copies = [each for term in terms for field in term.match_fields for each in field.values]
            # A claim that was moved has left its old volume, which may still exist.
            stored = self._stored[PersistentVolumeClaim].get((claim.namespace, claim.name))
            is_left = stored is not None and stored.spec.volume_name not in ("", volume.metadata.name)
            if (claim.namespace, claim.name) in claims and name not in (home, *copies) and not is_left:
                yield f"its volume is on {home}"

    def _workloads(self, namespace: str) -> list[Deployment | StatefulSet]:
        return [
            each
            for cls in (Deployment, StatefulSet)
            for key, each in self._stored[cls].items()
            if key[0] == namespace
        ]

    def _selected(self, by: Any, selector: Any) -> list[Pod]:
        wanted = selector.match_labels.items()
        return [
            pod
            for (namespace, _), pod in self._stored[Pod].items()
            if namespace == by.metadata.namespace
            and all(pod.metadata.labels.get(key) == value for key, value in wanted)
        ]


def _lacks(node: Node, pods: Sequence[Pod]) -> Iterator[str]:
    containers = [container for pod in pods for container in pod.spec.containers]
    for resource in ("cpu", "memory"):
        asked = sum(quantity.parse(each.resources.requests.get(resource, "0")) for each in containers)
        if asked > quantity.parse(node.status.allocatable[resource]):
            yield f"too little {resource}"
    ports = [(port.host_port, port.protocol) for each in containers for port in each.ports if port.host_port]
    if len(ports) > len(set(ports)):
        yield "a host port is taken"


def _holds_room(pod: Pod) -> bool:
    return bool(pod.spec.node_name) and not _has_ended(pod)


def _has_ended(pod: Pod) -> bool:
    return pod.status.phase in ("Succeeded", "Failed")


def _is_deleted(obj: Pod | Node) -> bool:
    return obj.metadata.HasField("deletion_timestamp")


def _is_healthy(obj: Pod | Node) -> bool:
    return not _is_deleted(obj) and any(
        (each.type, each.status) == ("Ready", "True") for each in obj.status.conditions
    )


def _is_lost(node: Node) -> bool:
    """A machine that shuts down still reports the end of its pods, so nothing may run beside them."""
    return not _is_healthy(node) and all(each.reason != "NodeShutdown" for each in node.status.conditions)


def _state(obj: Any) -> str:
    """For the trace."""
    if not isinstance(obj, Pod | Node):
        return "gone" if obj is None else f"at generation {obj.metadata.generation}"
    state = "terminating" if _is_deleted(obj) else "ready" if _is_healthy(obj) else "not ready"
    return f"{state} on {obj.spec.node_name or 'no node'}" if isinstance(obj, Pod) else state
