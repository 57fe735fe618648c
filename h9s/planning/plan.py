"""Answers a request for a plan, by trying the change or the loss of machines on a copy of the cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Any

from h9s._pb import admission_policies_pb2, api_pb2, batch_pb2, cluster_pb2, config_pb2, webhooks_pb2
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.core_pb2 import Pod
from h9s._pb.plans_pb2 import PlanFinding, PlanOutcome, PlanRequest, PlanResponse
from h9s.api.kinds import ApiObject, kind_by
from h9s.api.objects import decode, from_any, key_of, object_key, to_any
from h9s.api.workloads import pods
from h9s.diagnosis.verdict import Verdict, listed
from h9s.errors import NotFoundError, RefusedError, TooManyDisruptionsError
from h9s.planning.cluster_copy import ClusterCopy, NoShortcutError
from h9s.planning.findings import blocked_eviction, finding
from h9s.planning.image_pulls import pull_findings
from h9s.planning.later_pods import LaterPods
from h9s.planning.losses import Machines, is_local
from h9s.planning.nodes import Nodes
from h9s.planning.routes import Routes
from h9s.planning.shortcut import Shortcut
from h9s.planning.workloads import Workloads
from h9s.presentation.plans import PREEMPTED, SEVERITIES, STARTS, title
from h9s.syntax.suggestions import suggestion

_Op = api_pb2.Operation
#: In a cluster with more pods than this, a plan for the loss of each machine uses the `Shortcut`, which
#: replaces simple replicas without running their controllers, and is much faster.
FEW_PODS = 150
CONTESTED = (
    "Several workloads compete for the remaining capacity. Which of their pods get it can depend on timing."
)


class Planner:
    """Answers one request. What the cluster is doing anyway is finished first, and is no part of the plan.

    `shows_nodes` says whether the caller may know what each node has and lacks.
    """

    def __init__(
        self, cluster_copy: ClusterCopy, replicas: Sequence[cluster_pb2.Replica], *, shows_nodes: bool
    ) -> None:
        self._copy, self._replicas = cluster_copy, replicas
        self._nodes = Nodes(cluster_copy)
        self._nodes.settle()
        self._workloads = Workloads(cluster_copy, self._nodes, shows_nodes=shows_nodes)
        #: Whether workloads compete for room in any outcome, so that the plan gets the note `CONTESTED`.
        self._is_contested = False

    def plan(self, request: PlanRequest, share: slice = slice(None)) -> PlanResponse:
        """Return the plan for the request. With `any_node`, `share` selects the machines whose loss is tried.
        Raises H9sError if an operation is refused, or a machine is unknown."""
        response = PlanResponse()
        # `refusals` has the objects that a component has failed to change in the copy, by uid. `crashes` has
        # those for which the error was unexpected.
        refused_before = set(self._copy.refusals)
        if request.operations:
            response.change.CopyFrom(self._change(request.operations))
        if request.any_node or request.without_nodes:
            machines = Machines(self._copy.cluster, self._replicas, self._copy.read(ClusterSettings))
            for name in set(request.without_nodes).difference(machines.names):
                raise NotFoundError(f'no node or server is named "{name}"{suggestion(name, machines.names)}')
            cases = [[name] for name in machines.names[share]] if request.any_node else []
            cases += [sorted(set(request.without_nodes))] if request.without_nodes else []
            is_long = request.any_node and len(self._copy.cluster.pods) > FEW_PODS
            shortcut = Shortcut(self._copy, self._nodes, self._workloads) if is_long else None
            later = LaterPods(self._copy, self._nodes, self._workloads)
            response.losses.extend(self._loss(machines, later, lost, shortcut) for lost in cases)
            if away := sorted(
                {each.metadata.name for each in self._copy.cluster.nodes.items()} - self._nodes.ready
            ):
                response.notes.append(
                    f"Already not ready, and treated as lost in every case: {listed(away, 8)}."
                )
            if all(map(is_local, self._replicas)):
                response.notes.append(
                    "The servers share one computer, but this plan treats them as separate machines."
                )
        # Only earlier refusals are listed here. Those that the change causes are among its findings.
        stuck = {uid: each for uid, each in self._copy.refusals.items() if uid in refused_before}
        for obj, why in (stuck | self._copy.crashes).values():
            response.stuck.append(finding(obj, Verdict("idle", "Refused", f"stays as it is: {why.text}")))
        response.notes.extend(self._unasked())
        if self._is_contested:
            response.notes.append(CONTESTED)
        for outcome in (response.change, *response.losses):
            if outcome.findings:
                outcome.findings.sort(key=lambda each: SEVERITIES.index(each.severity))
        return response

    def _change(self, operations: Sequence[api_pb2.Operation]) -> PlanOutcome:
        """Carry out the operations, evictions last, and return the outcome. The copy keeps these changes."""
        self._workloads.begin()
        cluster = self._copy.cluster
        writes = [each for each in operations if each.verb != _Op.EVICT]
        keys = (from_any(each.object).metadata if each.HasField("object") else each.key for each in writes)
        namespaces = {each.namespace for each in keys}
        later = LaterPods(self._copy, self._nodes, self._workloads, namespaces)
        routes = Routes(self._copy, namespaces)
        written: list[ApiObject] = [obj for each in writes if (obj := self._make(each)) is not None]
        # The Jobs of a deleted CronJob count as written too, since they are deleted with it.
        for gone in [each for each in written if isinstance(each, batch_pb2.CronJob)]:
            if cluster.cache.of(batch_pb2.CronJob).get(*key_of(gone)) is None:
                written += cluster.dependents(gone.metadata.uid)
        self._copy.retry_refused()
        blocked = self._evict([each for each in operations if each.verb == _Op.EVICT])
        outcome = self._workloads.outcome(written=written)
        self._note_contest(outcome)
        outcome.findings.extend((*blocked, *later.findings(), *routes.findings()))
        return outcome

    def _make(self, operation: api_pb2.Operation) -> ApiObject | None:
        """Carry out one operation without its preconditions, and return its object. An operation that only
        names an object gives None if that does not exist."""
        if not operation.HasField("object"):
            key = operation.key
            kind = kind_by(key.group, key.kind)
            if (found := self._copy.view.get(object_key(kind, key.namespace, key.name))) is None:
                return None
            self._copy.commit([_Op(verb=operation.verb, key=key, allow_last_copy=operation.allow_last_copy)])
            # With the revision 0, the object gets no resourceVersion.
            return decode(kind, found.value, 0)
        obj = from_any(operation.object)
        obj.metadata.resource_version = ""
        if isinstance(obj, config_pb2.Secret):
            # The copy holds no data of Secrets.
            self._copy.put(config_pb2.Secret(metadata=obj.metadata))
        else:
            self._copy.commit([_Op(verb=operation.verb, object=to_any(obj))])
        return obj

    def _evict(self, waiting: Sequence[api_pb2.Operation]) -> list[PlanFinding]:
        """Evict as a drain does: let the cluster settle and retry the refused evictions, until no further one
        succeeds. Returns why pods stay."""
        while True:
            refused = []
            for operation in waiting:
                try:
                    self._make(operation)
                except (TooManyDisruptionsError, RefusedError) as error:
                    refused.append((operation, error))
            self._nodes.settle()
            if len(refused) == len(waiting):
                return [blocked_eviction(each.key, refusal) for each, refusal in refused]
            waiting = [each for each, _ in refused]

    def _loss(
        self, machines: Machines, later: LaterPods, lost: list[str], shortcut: Shortcut | None
    ) -> PlanOutcome:
        """Return the outcome of losing these machines, and leave the copy as it was."""
        outcome = PlanOutcome(
            findings=machines.findings(lost),
            voters=len(machines.voters),
            voters_left=machines.voters_left(lost),
        )
        has_majority = machines.has_majority(lost)
        try:
            with self._copy.trial(), ExitStack() as stack:
                self._workloads.begin()
                self._nodes.lose(lost)
                # Without a majority nothing can be written, so no controller runs.
                if has_majority and shortcut is not None and self._nodes.ready:
                    stack.enter_context(shortcut.settled(lost))
                elif has_majority:
                    self._nodes.settle()
                outcome.MergeFrom(self._workloads.outcome(lost=lost, has_majority=has_majority))
                self._note_contest(outcome)
                outcome.findings.extend(later.findings() if has_majority else ())
                outcome.findings.extend(pull_findings(self._copy.cluster, self._workloads.new_pods()))
        except NoShortcutError:
            return self._loss(machines, later, lost, None)
        return outcome

    def _note_contest(self, outcome: PlanOutcome) -> None:
        """Remember whether some pods get room while those of another workload lack it."""
        # The index `pending` has the pods without a node, all under the key True.
        short = filter(self._lacks_room, self._copy.pending.get(True))
        losers = {title(self._workloads.of(pod).key()) for pod in short}
        unfit = {title(each.object) for each in outcome.findings if each.reason in ("DoesNotFit", "Refused")}
        losers |= unfit - self._without_any_node() if unfit else set()
        losers |= {title(each.workload) for each in outcome.pods if each.fate == PREEMPTED}
        winners = {title(each.workload) for each in outcome.pods if each.fate == STARTS} if losers else set()
        self._is_contested |= bool(winners) and len(winners | losers) > 1

    def _without_any_node(self) -> set[str]:
        """Return the workloads whose pending pods no node would take even if it were empty, as when their
        data is on a drained node. They compete with nobody."""
        hopeless, others = set(), set()
        for pod in filter(pods.is_unschedulable, self._copy.pending.get(True)):
            refusal = self._copy.scheduling.try_pod(pod)
            workload = title(self._workloads.of(pod).key())
            if not isinstance(refusal, str) and refusal.is_regardless_of_other_pods:
                hopeless.add(workload)
            else:
                others.add(workload)
        return hopeless - others

    def _lacks_room(self, pod: Pod) -> bool:
        """Return whether the pod is unschedulable, and some node refuses it for lack of resources."""
        # `try_pod` returns a node's name, or else why there is none.
        refusal = self._copy.scheduling.try_pod(pod) if pods.is_unschedulable(pod) else ""
        return not isinstance(refusal, str) and any(each.shortage for each in refusal.counted())

    def _unasked(self) -> Iterator[str]:
        """Yield a note if the cluster has admission that could change or refuse new pods."""
        of = self._copy.cluster.cache.of
        hooks: tuple[type[Any], ...] = (
            webhooks_pb2.MutatingWebhookConfiguration,
            webhooks_pb2.ValidatingWebhookConfiguration,
        )
        policies: tuple[type[Any], ...] = (
            admission_policies_pb2.MutatingAdmissionPolicy,
            admission_policies_pb2.ValidatingAdmissionPolicy,
        )
        rules = [
            rule for cls in hooks for each in of(cls).items() for hook in each.webhooks for rule in hook.rules
        ]
        rules += (
            rule
            for cls in policies
            for each in of(cls).items()
            for rule in each.spec.match_constraints.resource_rules
        )
        if any(name.partition("/")[0] in ("pods", "*") for rule in rules for name in rule.resources):
            yield (
                "Webhooks or admission policies may change or reject new pods. This plan does not consult "
                "them."
            )
