"""Reports what a planned change does to workloads: which pods start or end, and what goes wrong.

A plan tries the change on a copy of the cluster. `Workloads.begin` marks the state before the change, and
`Workloads.outcome` compares with it.
"""

from __future__ import annotations

import copy
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from h9s._pb import api_pb2, apps_pb2, batch_pb2, core_pb2
from h9s._pb.plans_pb2 import PlannedPod, PlanOutcome
from h9s.api import conditions
from h9s.api.details import Fault
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.nodes.drain_guards import is_drain_guard
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.controllers.lost_pods import can_move, tied_folder
from h9s.diagnosis.scheduling import change_after, failed_constraints, room_for_rollout
from h9s.diagnosis.verdict import Level, Verdict
from h9s.placement.schedule import Unschedulable
from h9s.placement.state import SCHEDULER_NAMES
from h9s.placement.volume_matching import is_only_on
from h9s.planning.cluster_copy import ClusterCopy
from h9s.planning.findings import finding
from h9s.planning.nodes import Nodes
from h9s.presentation import plans
from h9s.syntax.durations import human_duration

#: The kinds of workloads that a plan can simulate, by name.
_CLASSES: dict[str, type[Any]] = {
    cls.__name__: cls
    for cls in (
        core_pb2.Pod,
        apps_pb2.DaemonSet,
        apps_pb2.Deployment,
        apps_pb2.ReplicaSet,
        apps_pb2.ReplicationController,
        apps_pb2.StatefulSet,
        batch_pb2.Job,
    )
}
#: If a workload pauses for longer than this, the finding says for how long.
_USUAL_PAUSE_SECONDS = 30
#: If more nodes than this refuse a pod, the finding has a summary instead of each node's reasons.
_MOST_NODES = 4


class Workload(NamedTuple):
    """The topmost owner of some pods, or a pod without one."""

    namespace: str
    kind: str
    name: str
    group: str

    def key(self) -> api_pb2.ObjectKey:
        return api_pb2.ObjectKey(group=self.group, kind=self.kind, namespace=self.namespace, name=self.name)


@dataclass(frozen=True)
class _Standing:
    """How a workload stands after the planned change, compared with before it."""

    workload: Workload
    #: Its object, or None if that is gone or of a kind that a plan cannot simulate.
    obj: Any
    #: Whether the change has written it.
    is_written: bool
    #: Whether the change is the loss of machines.
    is_loss: bool
    #: Its pods before the change, by uid.
    before: dict[str, core_pb2.Pod]
    #: Its pods now. For a DaemonSet, those on nodes that are not ready are left out.
    members: Sequence[core_pb2.Pod]
    on_lost_nodes: Sequence[core_pb2.Pod]
    #: How many of its pods served before. A pod serves if it is ready and not being deleted.
    had: int
    #: How many of its pods serve now.
    has: int
    #: How many of its pods should serve.
    wanted: int

    def verdict(self, hindrance: Verdict) -> Verdict:
        """Return the hindrance together with its effect on the workload."""
        if not self.has:
            effect = "stops" if self.had else "does not start"
        elif self.has < self.wanted:
            effect = f"runs {self.has} of {self.wanted} pods"
        else:
            effect = "does not get all its new pods"
        is_down = not self.has and (self.had or self.is_written)
        level: Level = "error" if is_down else "warning"
        return Verdict(level, hindrance.label, f"{effect}: {hindrance.cause}", hindrance.next_step)


def _hindrance(reason: str, cause: str, next_step: str = "") -> Verdict:
    """Return a verdict that only names a cause. `_Standing.verdict` adds its effect on the workload."""
    return Verdict("warning", reason, cause, next_step)


class Workloads:
    """Tracks the pods of each workload in a copy, and says what a change has done to them.

    `shows_nodes` says whether findings may reveal what each node has and lacks.
    """

    def __init__(self, cluster_copy: ClusterCopy, nodes: Nodes, *, shows_nodes: bool) -> None:
        self._shows_nodes = shows_nodes
        self._copy, self._cluster, self._nodes = cluster_copy, cluster_copy.cluster, nodes
        #: The nodes that the plan loses or cordons. No advice suggests using them.
        self._given_up: set[str] = set()
        #: The results of `of`, by the uid of an object's controller.
        self._by_owner: dict[str, Workload] = {}
        #: The pods of each workload, by uid.
        self._pods: defaultdict[Workload, dict[str, core_pb2.Pod]] = defaultdict(dict)
        #: How many pods of each workload are ready and not being deleted.
        self._serving = Counter[Workload]()
        # `begin` clears the following fields.
        #: The pods that each changed workload had before its first change.
        self._before: dict[Workload, dict[str, core_pb2.Pod]] = {}
        #: How many of those pods served.
        self._serving_before: dict[Workload, int] = {}
        #: Since when a workload has had no serving pod.
        self._down_since: dict[Workload, float] = {}
        #: For how many seconds a workload that serves again had no serving pod.
        self._pauses: dict[Workload, float] = {}
        #: The uids of preempted pods.
        self._preempted: set[str] = set()
        self._cluster.pods.add_handler(self.observe)

    def begin(self) -> None:
        """Compare with the present state from now on."""
        for each in (self._before, self._serving_before, self._down_since, self._pauses, self._preempted):
            each.clear()

    def outcome(
        self, *, written: Sequence[ApiObject] = (), lost: Collection[str] = (), has_majority: bool = True
    ) -> PlanOutcome:
        """Return what has become of the workloads since `begin`. One that was unwell before counts only if it
        was `written`, or is worse off now.

        `written` are the objects that the change has written, and `lost` the nodes that it loses.
        `has_majority` says whether the servers that are left have a quorum.
        """
        nodes = (each for each in written if isinstance(each, core_pb2.Node))
        self._given_up = {*lost, *(each.metadata.name for each in nodes if each.spec.unschedulable)}
        written_workloads = {
            self.of(each)
            for each in written
            if type(each) in _CLASSES.values()
            and (isinstance(each, batch_pb2.Job) or not controller_of(each))
        }
        with_lost_pods = {self.of(pod) for name in lost for pod in self._cluster.pods_by_node.get(name)}
        outcome = PlanOutcome(nodes=lost)
        for workload in sorted({*self._before, *written_workloads, *with_lost_pods}):
            after = self._pods[workload]
            before = self._before.get(workload, after)
            changes = sorted(
                self._changes(workload, before, after, lost),
                key=lambda each: (plans.FATES.index(each.fate), each.node, each.name),
            )
            outcome.pods.extend(changes)
            if changes or workload in written_workloads:
                try:
                    found = self._judge(workload, before, lost, workload in written_workloads, has_majority)
                except Exception as error:  # noqa: BLE001 - one odd workload must not end the whole plan
                    found = _hindrance("Blocked", f"cannot be evaluated: {error!r}")
                if found is not None:
                    outcome.findings.append(finding(workload.key(), found))
        return outcome

    def new_pods(self) -> Iterator[tuple[Workload, core_pb2.Pod]]:
        """Yield the pods that have been created since `begin` and still exist, each with its workload."""
        for workload, before in sorted(self._before.items()):
            yield from ((workload, pod) for uid, pod in self._pods[workload].items() if uid not in before)

    def of(self, obj: ApiObject) -> Workload:
        """Return the workload that an object is, or is a part of."""
        owner, namespace = controller_of(obj), obj.metadata.namespace
        if owner is None or not isinstance(obj, core_pb2.Pod | apps_pb2.ReplicaSet):
            return Workload(namespace, kind_of(obj).kind, obj.metadata.name, kind_of(obj).group)
        if owner.uid not in self._by_owner:
            named = Workload(namespace, owner.kind, owner.name, owner.api_version.rpartition("/")[0])
            self._by_owner[owner.uid] = named
            if (above := self._object(named)) is not None:
                self._by_owner[owner.uid] = self.of(above)
        return self._by_owner[owner.uid]

    def _object(self, workload: Workload) -> Any:
        cls = _CLASSES.get(workload.kind) if _is_built_in(workload) else None
        return cls and self._cluster.cache.of(cls).get(workload.namespace, workload.name)

    def observe(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """Note that a pod has been created, changed or deleted."""
        # The new version is counted first, so that a mere update of the only serving pod is no pause.
        for pod, sign in ((new, 1), (old, -1)):
            if pod is None or is_drain_guard(pod):
                continue
            workload, uid = self.of(pod), pod.metadata.uid
            members = self._pods[workload]
            if workload not in self._before:
                self._before[workload] = dict(members)
                self._serving_before[workload] = self._serving[workload]
            if pod is new:
                members[uid] = pod
                if pod.metadata.HasField("deletion_timestamp") and _is_preempted(pod):
                    self._preempted.add(uid)
            elif members[uid] is old:
                # No new version has replaced the entry, so the pod has left this workload.
                del members[uid]
            if _serves(pod):
                self._serving[workload] += sign
                if not self._serving[workload]:
                    self._down_since[workload] = self._copy.clock.now
                elif workload in self._down_since:
                    self._pauses[workload] = self._copy.clock.now - self._down_since.pop(workload)

    def _changes(
        self,
        workload: Workload,
        before: dict[str, core_pb2.Pod],
        after: dict[str, core_pb2.Pod],
        lost: Collection[str],
    ) -> Iterator[PlannedPod]:
        """Yield the pods of the workload that the change starts, ends or leaves pending."""
        for uid, pod in (before | after).items():
            old, node = before.get(uid), pod.spec.node_name
            # The pod is unchanged, and its node is not lost.
            if old is pod and uid in after and node not in lost:
                continue
            is_gone = uid not in after or pod.metadata.HasField("deletion_timestamp")
            if old is None:
                fate = _fate_of_new_pod(pod, is_gone=is_gone, is_lost=node in lost)
            else:
                fate = self._fate_of_old_pod(old, pod, is_gone=is_gone, is_lost=node in lost)
            if fate:
                # A generated name would be another one in the real cluster.
                is_generated = old is None and pod.metadata.generate_name and workload.kind != "StatefulSet"
                name = "" if is_generated else pod.metadata.name
                yield PlannedPod(workload=workload.key(), name=name, fate=fate, node=node)

    def _fate_of_old_pod(self, old: core_pb2.Pod, pod: core_pb2.Pod, *, is_gone: bool, is_lost: bool) -> str:
        """Return what becomes of a pod that existed before the change, or "" if nothing worth telling."""
        if not pods.is_active(old):
            return ""
        if is_lost:
            return plans.LOST
        if is_gone:
            return plans.PREEMPTED if pod.metadata.uid in self._preempted else plans.ENDS
        return plans.STARTS if _serves(pod) and not _serves(old) else ""

    def _judge(
        self,
        workload: Workload,
        before: dict[str, core_pb2.Pod],
        lost: Collection[str],
        is_written: bool,
        has_majority: bool,
    ) -> Verdict | None:
        """Return what the change does to a workload, or None if there is nothing to say.

        A workload that needs no pods is handled first, since it is no fault that it has none. Lasting
        trouble comes before a pause, since only one finding is shown.
        """
        obj = self._object(workload)
        if isinstance(obj, batch_pb2.Job) and conditions.is_true(obj.status.conditions, "Complete"):
            return None
        standing = self._standing(workload, before, lost, is_written=is_written)
        is_written_daemon_set = isinstance(obj, apps_pb2.DaemonSet) and is_written
        if is_written_daemon_set and not standing.wanted and not obj.status.desired_number_scheduled:
            advice = "Label a node, or fix its nodeSelector, affinity or tolerations."
            return _hindrance("DoesNotFit", "does not start: no node matches it", advice)
        if standing.had and not standing.has and not standing.wanted:
            return Verdict("idle", "Stops", "stops, as requested")
        return self._trouble(standing, has_majority=has_majority) or self._pause(standing)

    def _standing(
        self, workload: Workload, before: dict[str, core_pb2.Pod], lost: Collection[str], *, is_written: bool
    ) -> _Standing:
        """Count the workload's pods before and after the change."""
        obj = self._object(workload)
        members = list(self._pods[workload].values())
        on_lost_nodes = [pod for pod in members if pod.spec.node_name in lost]
        had = self._serving_before.get(workload, self._serving[workload])
        has = self._serving[workload] - sum(map(_serves, on_lost_nodes))
        wanted = _wanted(obj, 0 if is_written else had)
        if isinstance(obj, apps_pb2.DaemonSet):
            # Its pod on a node that is away is not missed, unless there is no other.
            members = [pod for pod in members if pod.spec.node_name in ("", *self._nodes.ready)]
            wanted = _daemons_wanted(members, before, is_written=is_written) or min(had, 1)
        return _Standing(
            workload, obj, is_written, bool(lost), before, members, on_lost_nodes, had, has, wanted
        )

    def _trouble(self, standing: _Standing, *, has_majority: bool) -> Verdict | None:
        """Return what lastingly keeps the workload from having its pods, or None if nothing does."""
        # New pods come first: they have the template that is asked about.
        suspects = [pod for pod in standing.members if pod.metadata.uid not in standing.before]
        if standing.is_written:
            suspects += [pod for pod in standing.members if pod.metadata.uid in standing.before]
        cause = self._cause(standing.workload, suspects)

        # The loss has cost it no pod. Whatever it lacks, it lacks with that machine too.
        if standing.is_loss and standing.has >= standing.had:
            return None
        # It has lost pods that it still wants.
        if standing.has < min(standing.had, standing.wanted):
            return standing.verdict(self._why_not_replaced(standing, cause, has_majority=has_majority))
        # It keeps its pods, but a new one cannot start.
        if cause is not None:
            return standing.verdict(self._with_advice_for_rollout(standing, cause))
        # No pod has a problem, but what was written may still not come about.
        return _unfulfilled(standing) if standing.is_written else None

    def _why_not_replaced(self, standing: _Standing, cause: Verdict | None, *, has_majority: bool) -> Verdict:
        """Return why lost pods are not replaced, in the order in which a replacement would be held up."""
        if not has_majority:
            return _hindrance("NotReplaced", "without a majority, no pod is replaced")
        workload = standing.workload
        return (
            self._held_back(workload, standing.on_lost_nodes)
            or cause
            or self._waits(workload, standing.members)
            or _not_replaced(workload, standing.before.keys() & self._preempted)
        )

    def _with_advice_for_rollout(self, standing: _Standing, cause: Verdict) -> Verdict:
        """Return the cause, with advice on making room if it only holds up the rollout of a Deployment."""
        is_rollout = isinstance(standing.obj, apps_pb2.Deployment) and standing.has >= standing.wanted
        if not is_rollout or standing.is_loss:
            return cause
        may_ask = self._shows_nodes and cause.label == "DoesNotFit"
        advice = room_for_rollout(standing.members, self._copy.scheduling if may_ask else None)
        return cause._replace(next_step=advice) if advice else cause

    def _pause(self, standing: _Standing) -> Verdict | None:
        """Return that the workload has no serving pod for a while, or None if it always has one."""
        seconds = self._pauses.get(standing.workload)
        if seconds is None or not standing.had or not standing.has:
            return None
        node = min(pod.spec.node_name for pod in standing.members if _serves(pod))
        message = f"pauses until its pod has started on {node}"
        if standing.is_loss and seconds > _USUAL_PAUSE_SECONDS:
            message += f", which begins after {human_duration(seconds)}"
            return Verdict("idle", "Pauses", message, "Lower its tolerationSeconds.")
        if standing.is_loss and standing.had > 1:
            advice = "All its pods share a machine: run `howbectl rebalance`."
            return Verdict("idle", "Pauses", message, advice)
        return Verdict("idle", "Pauses", message)

    def _cause(self, workload: Workload, members: Sequence[core_pb2.Pod]) -> Verdict | None:
        """Return why some of these pods do not start, or others are not created."""
        for obj, details in self._copy.refusals.values():
            if self.of(obj) == workload:
                advice = "Increase the quota." if details.fault == Fault.QUOTA_EXCEEDED else ""
                return _hindrance("Refused", f"a new pod is rejected: {details.text}", advice)
        for pod in members:
            if not pods.is_active(pod) or pods.is_ready(pod):
                continue
            if pod.spec.node_name and pod.spec.node_name not in self._nodes.ready:
                return _bound_to_lost_node(pod)
            if pod.spec.node_name:
                found = self._nodes.obstacle(pod)
                if found[0]:
                    return _hindrance("CannotStart", *found)
            elif pod.spec.scheduling_gates:
                names = stack_labels.dependencies(pod) or [each.name for each in pod.spec.scheduling_gates]
                return _hindrance("Blocked", f"it is waiting for {', '.join(names)}")
            elif pod.spec.scheduler_name not in SCHEDULER_NAMES:
                return _hindrance(
                    "Blocked", f"it is waiting for {pod.spec.scheduler_name}, which a plan cannot simulate"
                )
            else:
                return self.misfit(pod)
        return None

    def _waits(self, workload: Workload, members: Sequence[core_pb2.Pod]) -> Verdict | None:
        """Return which of its own pods keep a workload from having all."""
        obj = self._object(workload)
        for pod in members:
            if pods.is_active(pod) and not pods.is_ready(pod) and pod.spec.node_name in self._nodes.ready:
                return _not_ready(workload)
            if pod.metadata.HasField("deletion_timestamp"):
                why = f"it is waiting until {pod.metadata.name} is gone"
                if isinstance(obj, apps_pb2.StatefulSet):
                    return _hindrance("NotReplaced", why)
                if isinstance(obj, batch_pb2.Job) and obj.spec.pod_replacement_policy == "Failed":
                    return _hindrance(
                        "NotReplaced", why, "Set its podReplacementPolicy to TerminatingOrFailed."
                    )
        return None

    def misfit(self, pod: core_pb2.Pod) -> Verdict:
        """Return why no node takes a pod that fits nowhere."""
        refusal = self._copy.scheduling.try_pod(pod)
        assert isinstance(refusal, Unschedulable), "the scheduler has come to rest"
        if not self._shows_nodes:
            return _hindrance("DoesNotFit", refusal.summary().rstrip("."))
        left = tuple(each for each in refusal.rejections if each.node not in self._given_up)
        nodes = [f"{each.node}: {', '.join(failed_constraints(each))}" for each in left[:_MOST_NODES]]
        why = "; ".join(nodes) or "There is no other node"
        if len(left) > _MOST_NODES:
            why = refusal.summary().rstrip(".")
        advice = change_after(Unschedulable(left, refusal.cause), pod, self._copy.scheduling)
        kept_away = (any(one.filter == "volumes" for one in each.reasons) for each in left)
        if 0 < len(left) < len(refusal.rejections) and not refusal.cause and all(kept_away):
            advice = "move its volume to another node first: see `howbectl volume move --help`"
        return _hindrance("DoesNotFit", refusal.cause or f"a pod does not fit on any node. {why}", advice)

    def _held_back(self, workload: Workload, on_lost_nodes: Sequence[core_pb2.Pod]) -> Verdict | None:
        """Return why one of the pods on a lost node cannot run elsewhere."""
        if workload.kind in ("Pod", "DaemonSet"):
            return None
        for pod in on_lost_nodes:
            if pods.is_active(pod) and pods.is_pinned(pod):
                return _bound_to_lost_node(pod)
            if pods.is_terminal(pod) or pods.is_pinned(pod):
                continue
            # Its data comes first: no change of its spec would help against that.
            if found := self._held_by_data(pod) or self._held_by_spec(workload, pod):
                return found
        return None

    def _held_by_data(self, pod: core_pb2.Pod) -> Verdict | None:
        """Return which claim or folder ties the pod to its node, if any does."""
        cluster, node = self._cluster, pod.spec.node_name
        for each in pod.spec.volumes:
            claim = cluster.claims.get(pod.metadata.namespace, each.persistent_volume_claim.claim_name)
            if claim is not None and self._is_volume_on(claim.spec.volume_name, node):
                return _hindrance("NotReplaced", f"its claim {claim.metadata.name} is on {node}")
        if folder := tied_folder(pod, cluster.claims):
            return _hindrance("NotReplaced", f"its folder {folder} is on {node}")
        return None

    def _is_volume_on(self, name: str, node: str) -> bool:
        """Return whether only this node can use the volume now."""
        record = self._cluster.replicated_volumes.get("", name)
        if record is not None:
            return record.status.primary == node
        volume = self._cluster.volumes.get("", name)
        return volume is not None and is_only_on(volume, node, self._cluster.nodes.items())

    def _held_by_spec(self, workload: Workload, pod: core_pb2.Pod) -> Verdict | None:
        """Return why a pod without local data was not evicted from its lost node, or was not replaced."""
        node = pod.spec.node_name
        if pods.is_active(pod) and not can_move(pod, (), self._cluster.nodes.items()):
            # It stays, because its replacement would fit nowhere.
            replacement = copy.deepcopy(pod)
            replacement.metadata.uid, replacement.spec.node_name = f"{pod.metadata.uid}/next", ""
            return self.misfit(replacement)
        if pods.is_active(pod) and self._nodes.ready:
            why = f"its pod tolerates that {node} is unreachable, and stays there"
            return _hindrance("NotReplaced", why, "Give that toleration a short tolerationSeconds.")
        if workload.kind == "StatefulSet":
            why = f"{pod.metadata.name} may still run on {node}, and a StatefulSet never runs a pod twice"
            advice = "Give it a claim with the storage class replicated, or use a Deployment."
            return _hindrance("NotReplaced", why, advice)
        return None


def _fate_of_new_pod(pod: core_pb2.Pod, *, is_gone: bool, is_lost: bool) -> str:
    """Return what becomes of a pod that the change creates, or "" if it is gone again."""
    if is_gone:
        return ""
    has_started = _serves(pod) or pods.is_terminal(pod)
    return plans.STARTS if has_started and not is_lost else plans.PENDING


def _daemons_wanted(
    members: Sequence[core_pb2.Pod], before: dict[str, core_pb2.Pod], *, is_written: bool
) -> int:
    """Return how many of a DaemonSet's pods should serve. One that did not before counts only if the change
    has written the DaemonSet."""
    excused = set() if is_written else {uid for uid, pod in before.items() if not _serves(pod)}
    return sum(1 for pod in members if pod.metadata.uid not in excused and not pods.is_terminal(pod))


def _unfulfilled(standing: _Standing) -> Verdict | None:
    """Return why a workload that was written does not become what it should, although no pod has a
    problem."""
    workload, obj = standing.workload, standing.obj
    if workload.kind == "Pod" and not standing.before and not standing.members:
        why = "it is evicted as soon as it is created"
        return standing.verdict(_hindrance("CannotStart", why, "Check its nodeName."))
    if obj is None or workload.kind in ("Job", "Pod"):
        return None
    is_outdated = _updated(obj) < standing.wanted
    if is_outdated and (why := _why_no_rollout(obj)):
        return Verdict("idle", "Blocked", f"does not get all its new pods: {why}")
    active = sum(map(pods.is_active, standing.members))
    if is_outdated or standing.has < max(standing.wanted, active):
        return standing.verdict(_not_ready(workload))
    return None


def _bound_to_lost_node(pod: core_pb2.Pod) -> Verdict:
    why = f"its pod is bound to {pod.spec.node_name}, which is not ready"
    return _hindrance("CannotStart", why, "Remove its nodeName, or its toleration of all taints.")


def _not_replaced(workload: Workload, preempted: Collection[str]) -> Verdict:
    """Return why a workload stays without a pod when no more specific cause is known. `preempted` are the
    uids of its preempted pods."""
    if workload.kind == "Pod":
        why = f"it is {'preempted' if preempted else 'gone'}, and has no owner that would replace it"
        return _hindrance("NotReplaced", why, "Run it with a Deployment.")
    if not _is_built_in(workload):
        return _hindrance(
            "NotReplaced", "only its operator, which a plan cannot simulate, may replace its pods"
        )
    if workload.kind == "Job":
        return _hindrance(
            "NotReplaced", "the loss of its pod counts as a failure", "Increase its backoffLimit."
        )
    return _hindrance("NotReplaced", "no other node can run its pods", "Add a machine on which they can run.")


def _not_ready(workload: Workload) -> Verdict:
    advice = f"See `howbectl why -n {workload.namespace} {workload.kind.lower()}/{workload.name}`."
    return _hindrance("Blocked", "some of its pods are not ready now, and this does not fix them", advice)


def _updated(obj: Any) -> int:
    """Return how many pods a workload has of its present template."""
    if isinstance(obj, apps_pb2.DaemonSet):
        return obj.status.updated_number_scheduled
    return int(getattr(obj.status, "updated_replicas", obj.spec.replicas))


def _why_no_rollout(obj: Any) -> str:
    """Return what in a workload's spec keeps old pods; "" if nothing does."""
    if isinstance(obj, apps_pb2.Deployment):
        return "it is paused" if obj.spec.paused else ""
    if obj.spec.update_strategy.type == "OnDelete":
        return "its strategy is OnDelete"
    return "it has a partition" if getattr(obj.spec.update_strategy.rolling_update, "partition", 0) else ""


def _wanted(obj: Any, otherwise: int) -> int:
    """Return how many serving pods a workload should have."""
    if obj is not None and kind_of(obj).scalable:
        return int(obj.spec.replicas) - len(stack_labels.ended_pods(obj.status.conditions))
    return otherwise


def _is_built_in(workload: Workload) -> bool:
    return workload.kind in _CLASSES and kind_of(_CLASSES[workload.kind]).group == workload.group


def _serves(pod: core_pb2.Pod) -> bool:
    return pods.is_ready(pod) and pods.is_active(pod)


def _is_preempted(pod: core_pb2.Pod) -> bool:
    disruption = conditions.get(pod.status.conditions, "DisruptionTarget")
    return disruption is not None and disruption.reason == "PreemptionByScheduler"
