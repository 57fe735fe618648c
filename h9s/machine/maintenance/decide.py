"""Decides on the next step of a round of reboots or of a drill. Pure."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from h9s._pb.api_pb2 import Operation
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance, MaintenanceStatus
from h9s._pb.plans_pb2 import PlanResponse
from h9s.api.backups import generations
from h9s.api.machines import maintenance as words
from h9s.api.nodes import drain_guards
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.machines.maintenance_plans import (
    eviction_refusal,
    evictions_for,
    plan_refusal,
    predicted,
    restart_sequence,
)
from h9s.diagnosis.verdict import Subject, count, is_deleted, listed, one_line
from h9s.machine.maintenance.observed import WORKLOADS, Observed
from h9s.presentation import plans
from h9s.syntax.durations import exact_duration
from h9s.syntax.suggestions import suggestion

#: Statuses lag behind the machines, so all must stay whole for this long.
SETTLE_SECONDS = 10
#: How long a new order waits for a cluster that is not whole, before it is refused.
PATIENCE_SECONDS = 10
#: A replacement that has found no node for this long will find none until the machine is back.
_NO_ROOM_SECONDS = 30
#: A pod that comes to a node this long after the cordon ignores cordons, and so would its replacement.
_CORDON_SECONDS = 5
_MOST_PREDICTIONS = 500


@dataclass
class Decision:
    """The order with its next status, and what is written in the same transaction."""

    order: Maintenance
    writes: list[Operation] = field(default_factory=list)
    #: Each is tried by itself, since a disruption budget may refuse it.
    evictions: list[Pod] = field(default_factory=list)


def decide(order: Maintenance, observed: Observed) -> Decision:
    """Return the next step of an order that has not ended."""
    step = _Step(order, observed)
    step.take()
    return step.decision


def is_restored(order: Maintenance, cluster_id: str) -> bool:
    """Return whether the order has come out of a backup or a state snapshot."""
    if order.status.cluster_id:
        return order.status.cluster_id != cluster_id
    return order.metadata.creation_timestamp.ToMilliseconds() < generations.of_cluster(cluster_id)


def answer_of(order: Maintenance, machine: str) -> MachineAnswer | None:
    """Return the machine's answer to the present step."""
    answer = order.status.answers.get(machine)
    return answer if answer is not None and answer.step == order.status.step else None


def asked_machines(order: Maintenance) -> list[str]:
    """Return the machines that have to answer the present step."""
    status = order.status
    if status.step == words.CHECKING:
        return list(filter(None, (*status.remaining, status.observer)))
    if status.step in (words.PROBING, words.REPORTING):
        return [status.observer]
    return status.remaining[:1] if status.step in (words.REBOOTING, words.CUTTING) else []


def uncordons(nodes: Iterable[Node]) -> Iterator[Operation]:
    """Yield the writes that end the cordons of reboots."""
    for node in nodes:
        if words.CORDONED in node.metadata.annotations:
            changed = copy.deepcopy(node)
            changed.spec.unschedulable = False
            del changed.metadata.annotations[words.CORDONED]
            yield operations.update(changed)


def next_evictions(leaving: Sequence[Pod], observed: Observed, status: MaintenanceStatus) -> Iterator[Pod]:
    """Yield the pods that can go now. Also without a disruption budget, a workload gives up only one ready
    pod or a quarter of them, and then waits until its pods on other nodes are ready."""
    machine = status.remaining[0]
    stopped = {
        it.subject for it in status.predictions if (it.machine, it.severity) == (machine, plans.OUTAGE)
    }
    # What can run nowhere else goes last: the replacements of the others may need it to start.
    leaving = [pod for pod in leaving if observed.workloads.get(_owner(pod)) not in stopped] or leaving
    members: defaultdict[str, list[Pod]] = defaultdict(list)
    for pod in filter(pods.is_active, observed.pods):
        members[_owner(pod)].append(pod)
    serving: defaultdict[str, list[Pod]] = defaultdict(list)
    for pod in filter(pods.is_active, leaving):
        if pods.is_ready(pod) and _owner(pod) and observed.workloads.get(_owner(pod)) not in status.ignored:
            serving[_owner(pod)].append(pod)
        else:
            yield pod
    stopping = {_owner(pod) for pod in leaving if is_deleted(pod)}
    for uid, own in serving.items():
        starting = [pod for pod in members[uid] if not pods.is_ready(pod) and pod.spec.node_name != machine]
        is_short = uid in stopping or len(members[uid]) < observed.replicas.get(uid, 0)
        if starting and all(
            pods.is_unschedulable(pod) and observed.now - _created(pod) >= _NO_ROOM_SECONDS
            for pod in starting
        ):
            yield from own
        elif not starting and not is_short:
            yield from own[: max(1, len(members[uid]) // 4)]


def _owner(pod: Pod) -> str:
    return owner.uid if (owner := controller_of(pod)) else ""


def _created(pod: Pod) -> int:
    return pod.metadata.creation_timestamp.seconds


class _Step:
    """Builds one decision."""

    def __init__(self, order: Maintenance, observed: Observed) -> None:
        self._order, self._observed = copy.deepcopy(order), observed
        self.decision = Decision(self._order)
        self._spec, self._status = self._order.spec, self._order.status
        self._is_drill = self._spec.action == words.DRILL
        self._is_window = self._spec.HasField("not_after") and not self._is_drill
        self._machine = next(iter(self._status.remaining), "")
        self._elapsed = observed.now - (
            self._status.since.seconds or order.metadata.creation_timestamp.seconds
        )

    def take(self) -> None:
        status = self._status
        answers = {name: answer_of(self._order, name) for name in asked_machines(self._order)}
        silent = [name for name, answer in answers.items() if answer is None]
        is_away = status.step in (words.REBOOTING, words.CUTTING) and not silent
        refusals = [
            f"{name} refuses: {answer.refusal}"
            for name, answer in answers.items()
            if answer is not None
            and answer.refusal
            and not (answer.returned or self._needs_no_reboot(answer))
        ]
        if self._is_window and status.step == words.CHECKING:
            # Each of these machines is left out when its turn comes.
            refusals = []
        # Time limits come before progress, so that an order never wakes up after a long standstill.
        if is_restored(self._order, self._observed.leader.cluster_id):
            self._end(words.CANCELLED, "the order is older than the restore of this cluster")
        elif self._spec.cancelled and not is_away:
            self._end(words.CANCELLED, "it was cancelled")
        elif self._observed.obstacle or refusals:
            self._stop(self._observed.obstacle or "; ".join(refusals))
        elif silent and self._elapsed > words.ANSWER_SECONDS:
            self._stop(
                f"there is no response from {listed(silent)}: run `h9s doctor` there, or `h9s upgrade --all` "
                "on a server if it has an older version"
            )
        elif silent:
            status.message = f"waiting for a response from {listed(silent)}"
        elif self._elapsed > self._spec.timeout_seconds + self._spec.cut_seconds and status.step:
            self._time_out(is_away=is_away)
        else:
            {
                words.CHECKING: self._check,
                words.PLANNING: self._plan,
                words.DRAINING: self._drain,
                words.PROBING: lambda: self._enter(words.CUTTING),
                words.REBOOTING: self._await_return,
                words.CUTTING: self._await_return,
                words.RECOVERING: self._recover,
                words.REPORTING: self._report,
            }.get(status.step, self._accept)()

    def _accept(self) -> None:
        status, observed = self._status, self._observed
        known = restart_sequence(observed.leader, observed.nodes.values())
        status.remaining[:] = dict.fromkeys(self._spec.machines or known)
        if self._is_drill:
            # Only a node has the rules for Services. Servers come first, and surely have this version.
            others = (name for name in known if name in observed.nodes and name not in status.remaining)
            status.observer = next(others, "")
        if self._elapsed > words.ANSWER_SECONDS:
            self._stop("no server accepted the order in time")
        elif unknown := [name for name in status.remaining if name not in known]:
            self._stop(f'no node or server is named "{unknown[0]}"{suggestion(unknown[0], known)}')
        elif self._is_drill and not status.observer:
            self._stop("a drill needs another node to probe from")
        else:
            status.phase, status.cluster_id = words.RUNNING, observed.leader.cluster_id
            if self._spec.ignore_unready:
                status.ignored.extend(str(each) for each in observed.missing if each.kind in WORKLOADS)
            self._enter(words.CHECKING)

    def _needs_no_reboot(self, answer: MachineAnswer) -> bool:
        return answer.step == words.CHECKING and self._spec.if_required and not answer.reboot_reason

    def _check(self) -> None:
        status = self._status
        status.remaining[:] = [
            name for name in status.remaining if not self._needs_no_reboot(status.answers[name])
        ]
        if self._is_drill or self._is_window or all(map(self._require_evictable, status.remaining)):
            self._next_machine()

    def _require_evictable(self, machine: str) -> bool:
        if refusal := eviction_refusal(self._spec, machine, self._observed.pods_on(machine)):
            self._stop(refusal)
        return not refusal

    def _next_machine(self) -> None:
        if self._status.remaining:
            self._enter(words.PLANNING)
        elif self._status.skipped:
            self._stop("")
        else:
            self._end(
                words.SUCCEEDED,
                "the cluster is healthy" if self._status.done else "no machine needs a reboot",
            )

    def _plan(self) -> None:
        status, plan = self._status, self._observed.plan
        if self._spec.HasField("not_after") and self._observed.now >= self._spec.not_after.seconds:
            self._stop(f"the window closed before the turn of {listed(status.remaining)}")
        elif plan is None:
            status.message = f"waiting until the cluster is healthy: {self._missing()}"
            is_attended = not status.done and not self._spec.HasField("not_after")
            if is_attended and self._elapsed >= PATIENCE_SECONDS:
                can_ignore = not self._is_drill and all(it.kind in WORKLOADS for it in self._observed.missing)
                advice = "see `howbectl why`" + ", or add --ignore-unready" * can_ignore
                self._stop(f"the cluster is degraded ({advice}): {self._missing()}")
        elif refusal := self._refusal_of_turn(plan):
            if self._is_window:
                status.skipped[status.remaining.pop(0)] = one_line(refusal)
                self._next_machine()
            else:
                self._stop(refusal)
        else:
            for each in predicted(self._spec, plan)[: _MOST_PREDICTIONS - len(status.predictions)]:
                key = each.object
                status.predictions.add(
                    machine=self._machine,
                    subject=str(Subject(key.kind, key.namespace, key.name)) if key.name else "",
                    severity=each.severity,
                    reason=each.reason,
                    message=one_line(plans.sentence(each)),
                )
            self._enter(words.PROBING if self._is_drill else words.DRAINING)
            node = copy.deepcopy(self._observed.nodes.get(self._machine))
            if not self._is_drill and node is not None and not node.spec.unschedulable:
                node.spec.unschedulable = True
                node.metadata.annotations[words.CORDONED] = self._order.metadata.name
                self.decision.writes.append(operations.update(node))

    def _refusal_of_turn(self, plan: PlanResponse) -> str:
        machine, observed = self._machine, self._observed
        if (answer := self._status.answers.get(machine)) and answer.refusal:
            return f"{machine} refuses: {answer.refusal}"
        refusal = eviction_refusal(self._spec, machine, observed.pods_on(machine))
        return refusal or plan_refusal(self._spec, plan, observed.nodes.get(machine))

    def _drain(self) -> None:
        machine, observed, since = self._machine, self._observed, self._status.since.seconds
        if machine in observed.nodes and not observed.nodes[machine].spec.unschedulable:
            self._stop(f"somebody has uncordoned {machine} during its drain")
            return
        if not self._require_evictable(machine):
            return
        members = observed.pods_on(machine)
        evictable = evictions_for(self._spec, members).pods_to_evict
        if any(each.kind not in WORKLOADS for each in observed.missing):
            self._status.message = f"the drain of {machine} is waiting: {self._missing()}"
        elif leaving := [pod for pod in evictable if _created(pod) <= since + _CORDON_SECONDS]:
            names = sorted(f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in leaving)
            self._status.message = f"draining {machine}, which still has {listed(names)}"
            self.decision.evictions.extend(next_evictions(leaving, observed, self._status))
        else:
            # The apiserver refuses this transaction for as long as a replicated volume needs the machine.
            self.decision.writes.extend(map(operations.evict, filter(drain_guards.is_drain_guard, members)))
            self._enter(words.REBOOTING)

    def _await_return(self) -> None:
        if (answer := self._status.answers[self._machine]).returned:
            self._status.failure = answer.refusal
            self.decision.writes.extend(uncordons(self._observed.nodes.values()))
            self._enter(words.RECOVERING)
        else:
            state = f"cut off for {exact_duration(self._spec.cut_seconds)}" if self._is_drill else "rebooting"
            self._status.message = f"{self._machine} is {state}"

    def _recover(self) -> None:
        status, now = self._status, int(self._observed.now)
        if self._observed.missing:
            status.ClearField("whole_since")
            status.message = f"{self._machine} is back, but the cluster is not healthy yet: {self._missing()}"
        elif not status.HasField("whole_since"):
            status.whole_since.seconds = now
            status.message = f"{self._machine} is back, and the cluster is healthy"
        elif now - status.whole_since.seconds >= SETTLE_SECONDS:
            status.ClearField("whole_since")
            status.done.append(status.remaining.pop(0))
            if self._is_drill:
                self._enter(words.REPORTING)
            else:
                self._next_machine()

    def _report(self) -> None:
        status = self._status
        status.results.extend(status.answers[status.observer].results)
        status.answers[status.observer].ClearField("results")
        differences = sum(bool(each.difference) for each in status.results)
        outcome = f"{count(differences, 'result')} differed from the plan" if differences else "the plan held"
        longest = max((each.away_milliseconds for each in status.results), default=0)
        summary = (
            f"{self._spec.machines[0]} was cut off for {exact_duration(self._spec.cut_seconds)}: {outcome}, "
            f"and the longest outage was {longest / 1000:.1f} s"
        )
        self._end(words.FAILED if status.failure else words.SUCCEEDED, status.failure or summary)

    def _time_out(self, *, is_away: bool) -> None:
        limit = exact_duration(self._spec.timeout_seconds)
        why = f"it gave up after {limit}: {self._status.message}"
        if is_away:
            why = (
                f"{self._machine} did not return within {limit}: check its console, or run `h9s doctor` there"
            )
        if self._is_drill and self._status.step in (words.CUTTING, words.RECOVERING):
            self._status.failure = why
            self._enter(words.REPORTING)
        else:
            self._stop(why)

    def _missing(self) -> str:
        return listed([f"{subject} ({why})" for subject, why in self._observed.missing.items()])

    def _enter(self, step: str) -> None:
        self._status.step, self._status.since.seconds = step, int(self._observed.now)

    def _stop(self, why: str) -> None:
        is_early = self._status.step in ("", words.CHECKING, words.PLANNING, words.PROBING)
        self._end(words.REFUSED if is_early and not self._status.done else words.FAILED, why)

    def _end(self, phase: str, message: str) -> None:
        status = self._status
        if status.step:
            # A machine that returns late then takes pods again without anybody's help.
            self.decision.writes.extend(uncordons(self._observed.nodes.values()))
        if names := sorted(status.skipped):
            skipped = f"skipped {listed(names, 8)}: {'; '.join(status.skipped[name] for name in names)}"
            message = f"{message}; {skipped}" if message else skipped
        if status.done and not self._is_drill:
            message = f"rebooted {listed(status.done, 8)}; {message}"
        status.phase, status.message = phase, one_line(message)
        self._enter("")
