"""Decides on the next step of a Maintenance, which is a round of reboots, a drill or an upgrade. Pure.

The invariant: a Maintenance takes at most one machine out of service at a time, `status.remaining[0]`, and
begins a reboot or a drill only while the cluster is whole. When it ends, for whatever reason, it removes
its cordon. The cluster is *whole* if no server, node, copy of a volume or pod of a workload is missing
(`Observed.missing`). An upgrade stops no pod, so it only requires that the servers keep their majority.

It goes through these steps. Those from Planning to Recovering, and both of an upgrade, repeat for each
machine:

    reboots:     Checking, Planning, Draining, Rebooting, Recovering
    a drill:     Checking, Planning, Probing, Cutting, Recovering, Reporting
    an upgrade:  Installing, Restarting

Checking and Planning come first, so that most refusals find the cluster untouched: the first change is the
cordon, in the commit that begins Draining. In some steps machines have to act (`asked_machines`), and the
step goes on only when they have answered. All state is in the status, so any server that leads can take the
next decision.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from h9s._pb.api_pb2 import Operation
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance
from h9s._pb.plans_pb2 import PlanResponse
from h9s.api.backups import generations
from h9s.api.machines import maintenance as words
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.machines.maintenance_plans import (
    drain_options,
    eviction_refusal,
    plan_refusal,
    predicted,
    restart_sequence,
)
from h9s.client.nodes.drain_decision import DrainState, DrainStep, copies_on, decide_drain
from h9s.diagnosis.verdict import Subject, count, listed, one_line
from h9s.machine.maintenance.eviction_pace import next_evictions
from h9s.machine.maintenance.observed import WORKLOADS, Observed
from h9s.machine.upgrade.readiness import missing_replica, restart_problem
from h9s.presentation import plans
from h9s.syntax.durations import exact_duration
from h9s.syntax.suggestions import suggestion

#: Statuses lag behind the machines, so the cluster must stay whole for this long before the next turn.
SETTLE_SECONDS = 10
#: How long a new Maintenance waits for a cluster that is not whole, before it is refused.
PATIENCE_SECONDS = 10
#: A pod that is created on a node more than this long after the cordon ignores cordons. It is not evicted,
#: because its replacement would come to the node too.
_CORDON_SECONDS = 5
_MOST_PREDICTIONS = 500
#: The steps in which the machine whose turn it is goes away.
_AWAY_STEPS = (words.REBOOTING, words.CUTTING, words.RESTARTING)
#: The steps in which that machine first agrees, then acts, and then reports a result.
ACTING_STEPS = (*_AWAY_STEPS, words.INSTALLING)
#: The steps in which nothing has happened to that machine yet. A new Maintenance has the step "".
_HARMLESS_STEPS = ("", words.CHECKING, words.PLANNING, words.PROBING)


@dataclass
class Decision:
    """The Maintenance with its next status, and what is written in the same transaction."""

    maintenance: Maintenance
    writes: list[Operation] = field(default_factory=list)
    #: The pods to evict. Each is tried by itself, since a disruption budget may refuse it.
    evictions: list[Pod] = field(default_factory=list)


def decide(maintenance: Maintenance, observed: Observed) -> Decision:
    """Return the next step of a Maintenance that has not ended."""
    return _Decider(maintenance, observed).decide()


def is_restored(maintenance: Maintenance, cluster_id: str) -> bool:
    """Return whether the Maintenance has come out of a backup or a state snapshot."""
    if maintenance.status.cluster_id:
        return maintenance.status.cluster_id != cluster_id
    # It was never accepted, so it names no cluster. The generation is the time of the last restore in
    # milliseconds.
    return maintenance.metadata.creation_timestamp.ToMilliseconds() < generations.of_cluster(cluster_id)


def answer_of(maintenance: Maintenance, machine: str) -> MachineAnswer | None:
    """Return the machine's answer to the present step."""
    answer = maintenance.status.answers.get(machine)
    return answer if answer is not None and answer.step == maintenance.status.step else None


def has_result(answer: MachineAnswer) -> bool:
    """Return whether a machine has reported how its action in a step has ended."""
    is_done = bool(answer.installed) if answer.step == words.INSTALLING else answer.returned
    return is_done or bool(answer.refusal)


def asked_machines(maintenance: Maintenance) -> list[str]:
    """Return the machines that have to answer the present step."""
    status = maintenance.status
    if status.step == words.CHECKING:
        return [name for name in (*status.remaining, status.observer) if name]
    if status.step in (words.PROBING, words.REPORTING):
        return [status.observer]
    if status.step in ACTING_STEPS and status.remaining:
        return [status.remaining[0]]
    return []


def awaits_reboot(maintenance: Maintenance, machine: str) -> bool:
    """Return whether a round has checked the machine, and has yet to tell it to reboot."""
    answer = maintenance.status.answers.get(machine)
    if maintenance.spec.action != words.REBOOT or not words.is_active(maintenance) or answer is None:
        return False
    return machine in maintenance.status.remaining and answer.step == words.CHECKING and not answer.refusal


def uncordons(nodes: Iterable[Node]) -> Iterator[Operation]:
    """Yield the writes that end the cordons of reboots."""
    for node in nodes:
        if words.CORDONED in node.metadata.annotations:
            changed = copy.deepcopy(node)
            changed.spec.unschedulable = False
            del changed.metadata.annotations[words.CORDONED]
            yield operations.update(changed)


class _Decider:
    """The maker of one decision. It changes its own copy of the Maintenance, and collects the writes."""

    def __init__(self, maintenance: Maintenance, observed: Observed) -> None:
        self._maintenance, self._observed = copy.deepcopy(maintenance), observed
        self._decision = Decision(self._maintenance)
        self._spec, self._status = self._maintenance.spec, self._maintenance.status
        self._is_drill = self._spec.action == words.DRILL
        self._is_upgrade = self._spec.action == words.UPGRADE
        #: Whether the reboot window has started this round. Only the window sets `not_after`, the time after
        #: which no further machine is drained. Such a round skips the machines that it cannot reboot.
        self._is_window = self._spec.HasField("not_after") and not self._is_drill
        #: The machine whose turn it is.
        self._machine = self._status.remaining[0] if self._status.remaining else ""
        step_began = self._status.since.seconds or maintenance.metadata.creation_timestamp.seconds
        self._seconds_in_step = observed.now - step_began

    def decide(self) -> Decision:
        """Return the decision.

        Every reason to end comes before progress, so that a Maintenance never wakes up after a long
        standstill and reboots a machine. The more specific reasons come first, since the first one is shown.
        """
        status, observed = self._status, self._observed
        silent = [name for name, answer in self._answers().items() if answer is None]
        # A machine that has agreed to go cannot be called back, so a cancellation waits for its return.
        is_away = status.step in _AWAY_STEPS and not silent
        time_limit = self._spec.timeout_seconds + self._spec.cut_seconds

        if is_restored(self._maintenance, observed.leader.cluster_id):
            self._end(words.CANCELLED, "the order is older than the restore of this cluster")
        elif self._spec.cancelled and not is_away:
            self._end(words.CANCELLED, "it was cancelled")
        elif observed.obstacle:
            self._give_up(observed.obstacle)
        elif refusals := self._refusals():
            self._give_up("; ".join(refusals))
        elif silent:
            self._await_answers(silent)
        elif status.step and self._seconds_in_step > time_limit:
            self._time_out(is_away=is_away)
        else:
            self._go_on()
        return self._decision

    def _go_on(self) -> None:
        """Do the work of the present step. All machines that it asks have answered."""
        steps: dict[str, Callable[[], None]] = {
            words.CHECKING: self._check,
            words.PLANNING: self._plan,
            words.DRAINING: self._drain,
            words.PROBING: self._begin_cut,
            words.REBOOTING: self._await_return,
            words.CUTTING: self._await_return,
            words.RECOVERING: self._recover,
            words.REPORTING: self._report,
            words.INSTALLING: self._await_installation,
            words.RESTARTING: self._await_restart,
        }
        # A new Maintenance has no step yet.
        work = steps.get(self._status.step, self._accept)
        work()

    # -- the answers of machines

    def _answers(self) -> dict[str, MachineAnswer | None]:
        """Return the answer of each machine that the present step asks, or None if it has not answered."""
        return {name: answer_of(self._maintenance, name) for name in asked_machines(self._maintenance)}

    def _refusals(self) -> list[str]:
        """Return the refusals of the present step that end the whole Maintenance."""
        if self._is_window and self._status.step == words.CHECKING:
            # Each machine that refuses is skipped when its turn comes.
            return []
        refusals = []
        for name, answer in self._answers().items():
            if answer is None or not answer.refusal:
                continue
            # `_await_return` notes the complaint of a machine that is back, and `_check` drops a machine that
            # needs no reboot.
            if not answer.returned and not self._needs_no_reboot(answer):
                verb = "was not upgraded" if self._is_upgrade else "refuses"
                refusals.append(f"{name} {verb}: {answer.refusal}")
        return refusals

    def _needs_no_reboot(self, answer: MachineAnswer) -> bool:
        return answer.step == words.CHECKING and self._spec.if_required and not answer.reboot_reason

    def _await_answers(self, silent: Sequence[str]) -> None:
        if self._seconds_in_step > words.ANSWER_SECONDS:
            self._give_up(f"there is no response from {listed(silent)}: run `h9s doctor` there")
        else:
            self._status.message = f"waiting for a response from {listed(silent)}"

    # -- the steps, in their order

    def _accept(self) -> None:
        """Choose the machines of a new Maintenance and their order, and begin its first step."""
        status, observed = self._status, self._observed
        known = restart_sequence(observed.leader, observed.nodes.values())
        status.remaining[:] = dict.fromkeys(self._spec.machines or known)
        if self._is_drill:
            # Only a node has the rules for Services. Servers come first, and surely have this version.
            others = (name for name in known if name in observed.nodes and name not in status.remaining)
            status.observer = next(others, "")
        if self._seconds_in_step > words.ANSWER_SECONDS:
            self._give_up("no server accepted the order in time")
        elif unknown := [name for name in status.remaining if name not in known]:
            self._give_up(f'no node or server is named "{unknown[0]}"{suggestion(unknown[0], known)}')
        elif self._is_drill and not status.observer:
            self._give_up("a drill needs another node to probe from")
        else:
            status.phase, status.cluster_id = words.RUNNING, observed.leader.cluster_id
            if self._spec.ignore_unready:
                status.ignored.extend(str(each) for each in observed.missing if each.kind in WORKLOADS)
            # An upgrade asks each machine only at its turn, so one that is off does not block all others.
            self._enter(words.INSTALLING if self._is_upgrade else words.CHECKING)

    def _check(self) -> None:
        """Drop the machines that need no reboot, and refuse early if one of the others cannot be drained."""
        status = self._status
        status.remaining[:] = [
            name for name in status.remaining if not self._needs_no_reboot(status.answers[name])
        ]
        # A drill drains nothing, and a window skips such a machine when its turn comes.
        if not self._is_drill and not self._is_window:
            for machine in status.remaining:
                if refusal := self._eviction_refusal(machine):
                    self._give_up(refusal)
                    return
        self._next_machine()

    def _eviction_refusal(self, machine: str) -> str:
        return eviction_refusal(self._spec, machine, self._observed.pods_on(machine))

    def _next_machine(self) -> None:
        """Begin the next machine's turn, or end if there is none."""
        if self._status.remaining:
            self._enter(words.PLANNING)
        elif self._status.skipped:
            # `_end` names the skipped machines.
            self._give_up("")
        elif self._status.done:
            self._end(words.SUCCEEDED, "the cluster is healthy")
        else:
            self._end(words.SUCCEEDED, "no machine needs a reboot")

    def _plan(self) -> None:
        """Take the machine out of service if the cluster is whole, and the plan of its absence allows it."""
        status, plan = self._status, self._observed.plan
        if self._spec.HasField("not_after") and self._observed.now >= self._spec.not_after.seconds:
            self._give_up(f"the window closed before the turn of {listed(status.remaining)}")
            return
        if plan is None:
            # There is a plan only while the cluster is whole.
            self._await_whole_cluster()
            return
        refusal = self._refusal_of_turn(plan)
        if refusal and self._is_window:
            self._skip(refusal)
        elif refusal:
            self._give_up(refusal)
        elif inhibition := self._inhibition():
            status.message = f"waiting, because {inhibition}"
        elif self._is_drill:
            self._note_predictions(plan)
            self._enter(words.PROBING)
        else:
            self._note_predictions(plan)
            self._cordon()
            self._enter(words.DRAINING)

    def _skip(self, why: str) -> None:
        """Leave out the machine whose turn it is, and go on with the next one."""
        self._status.skipped[self._status.remaining.pop(0)] = one_line(why)
        self._next_machine()

    def _inhibition(self) -> str:
        """Return which programs keep the machine whose turn it is from rebooting, or "" if none do."""
        answer = self._status.answers.get(self._machine)
        if answer is None or not answer.inhibitors:
            return ""
        return f"the reboot of {self._machine} is blocked by {answer.inhibitors}"

    def _await_whole_cluster(self) -> None:
        """Wait, but not for long if a person has just asked for the Maintenance and waits for the answer."""
        self._status.message = f"waiting until the cluster is healthy: {self._missing()}"
        is_attended = not self._status.done and not self._spec.HasField("not_after")
        if is_attended and self._seconds_in_step >= PATIENCE_SECONDS:
            advice = "see `howbectl why`"
            if not self._is_drill and self._are_machines_and_volumes_whole():
                advice += ", or add --ignore-unready"
            self._give_up(f"the cluster is degraded ({advice}): {self._missing()}")

    def _are_machines_and_volumes_whole(self) -> bool:
        return all(subject.kind in WORKLOADS for subject in self._observed.missing)

    def _refusal_of_turn(self, plan: PlanResponse) -> str:
        """Return why the machine whose turn it is cannot go now, or "" if it can."""
        machine = self._machine
        answer = self._status.answers.get(machine)
        if answer is not None and answer.refusal:
            return f"{machine} refuses: {answer.refusal}"
        node = self._observed.nodes.get(machine)
        return self._eviction_refusal(machine) or plan_refusal(self._spec, plan, node)

    def _note_predictions(self, plan: PlanResponse) -> None:
        """Add what the plan predicts to the status, as far as that has room."""
        room = _MOST_PREDICTIONS - len(self._status.predictions)
        for each in predicted(self._spec, plan)[:room]:
            key = each.object
            self._status.predictions.add(
                machine=self._machine,
                subject=str(Subject(key.kind, key.namespace, key.name)) if key.name else "",
                severity=each.severity,
                reason=each.reason,
                message=one_line(plans.sentence(each)),
            )

    def _cordon(self) -> None:
        """Cordon the machine's node. Somebody else's cordon gets no annotation, and so outlasts the
        reboot."""
        node = self._observed.nodes.get(self._machine)
        if node is None or node.spec.unschedulable:
            return
        changed = copy.deepcopy(node)
        changed.spec.unschedulable = True
        changed.metadata.annotations[words.CORDONED] = self._maintenance.metadata.name
        self._decision.writes.append(operations.update(changed))

    def _drain(self) -> None:
        """Evict the machine's pods a few at a time, and let it reboot when they have gone."""
        machine, observed, status = self._machine, self._observed, self._status
        step = self._next_drain_step()
        # The reboot would also end a pod that came after the cordon, so the options must allow that too.
        if refusal := self._eviction_refusal(machine):
            self._give_up(refusal)
        elif step.refusal and not step.may_pass:
            self._give_up(step.refusal)
        # The drain itself makes workloads incomplete. Any other trouble pauses it.
        elif not self._are_machines_and_volumes_whole():
            status.message = f"the drain of {machine} is waiting: {self._missing()}"
        elif step.refusal:
            status.message = f"the drain of {machine} is waiting: {step.refusal}"
        elif step.leaving:
            names = sorted(f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in step.leaving)
            status.message = f"draining {machine}, which still has {listed(names)}"
            self._decision.evictions.extend(next_evictions(step.leaving, observed, status))
        elif step.switching:
            status.message = f"draining {machine}: the volumes of {step.switching} have yet to switch over"
        elif inhibition := self._inhibition():
            status.message = f"waiting, because {inhibition}"
        else:
            if step.guard is not None:
                # The apiserver refuses this transaction if a volume needs the machine again by then.
                self._decision.writes.append(operations.evict(step.guard))
            self._enter(words.REBOOTING)

    def _next_drain_step(self) -> DrainStep:
        machine, observed = self._machine, self._observed
        if machine not in observed.nodes:
            # A server that runs no pods is drained from the start.
            return DrainStep()
        members = observed.pods_on(machine)
        cordoned_by = self._status.since.seconds + _CORDON_SECONDS
        # Pods that have ended stay, with their logs.
        uids = {
            pod.metadata.uid
            for pod in members
            if not pods.is_terminal(pod) and pod.metadata.creation_timestamp.seconds <= cordoned_by
        }
        copies = copies_on(machine, observed.volumes, observed.nodes.values())
        return decide_drain(
            DrainState(observed.nodes[machine], members, copies), uids, drain_options(self._spec)
        )

    def _begin_cut(self) -> None:
        """Let the machine cut itself off, now that the observer has begun to probe."""
        self._enter(words.CUTTING)

    def _await_return(self) -> None:
        """Wait until the machine says that it is back, and then uncordon it."""
        answer = self._status.answers[self._machine]
        if answer.returned:
            # Together with `returned`, a refusal says what went wrong while the machine was away.
            self._status.failure = answer.refusal
            self._decision.writes.extend(uncordons(self._observed.nodes.values()))
            self._enter(words.RECOVERING)
        elif self._is_drill:
            self._status.message = f"{self._machine} is cut off for {exact_duration(self._spec.cut_seconds)}"
        else:
            self._status.message = f"{self._machine} is rebooting"

    def _recover(self) -> None:
        """End the machine's turn when the cluster has been whole for `SETTLE_SECONDS` without a break."""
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
        """End a drill with the results that its observer has sent."""
        status = self._status
        status.results.extend(status.answers[status.observer].results)
        status.answers[status.observer].ClearField("results")
        if status.failure:
            self._end(words.FAILED, status.failure)
            return
        differences = sum(1 for each in status.results if each.difference)
        outcome = f"{count(differences, 'result')} differed from the plan" if differences else "the plan held"
        longest = max((each.away_milliseconds for each in status.results), default=0)
        summary = (
            f"{self._spec.machines[0]} was cut off for {exact_duration(self._spec.cut_seconds)}: {outcome}, "
            f"and the longest outage was {longest / 1000:.1f} s"
        )
        self._end(words.SUCCEEDED, summary)

    # -- the steps of an upgrade

    def _await_installation(self) -> None:
        """Let the machine restart once it has installed the wheel, and the servers can do without it."""
        machine, status = self._machine, self._status
        if not status.answers[machine].installed:
            status.message = f"{machine} is installing {self._spec.wheel.file}"
        elif problem := restart_problem(self._observed.leader, machine):
            status.message = f"the upgrade is waiting: {problem}"
        else:
            self._enter(words.RESTARTING)

    def _await_restart(self) -> None:
        """End the machine's turn when it runs the new version and, if it is a server, has caught up."""
        machine, status, leader = self._machine, self._status, self._observed.leader
        is_server = any(each.id == machine for each in leader.replicas)
        if not status.answers[machine].returned or (is_server and missing_replica(leader, machine)):
            status.message = f"{machine} is restarting with {self._spec.wheel.file}"
            return
        status.done.append(status.remaining.pop(0))
        if status.remaining:
            self._enter(words.INSTALLING)
        else:
            self._end(words.SUCCEEDED, f"the new version is {self._spec.wheel.file}")

    # -- changes of the step and of the phase

    def _time_out(self, *, is_away: bool) -> None:
        """Give up a step that has taken too long. A drill that has cut its machine off still reports."""
        if self._is_window and self._status.step == words.PLANNING and (inhibition := self._inhibition()):
            self._skip(inhibition)
            return
        limit = exact_duration(self._spec.timeout_seconds)
        if is_away:
            why = (
                f"{self._machine} did not return within {limit}: check its console, or run `h9s doctor` there"
            )
        else:
            why = f"it gave up after {limit}: {self._status.message}"
        if self._is_drill and self._status.step in (words.CUTTING, words.RECOVERING):
            self._status.failure = why
            self._enter(words.REPORTING)
        else:
            self._give_up(why)

    def _missing(self) -> str:
        """Return what keeps the cluster from being whole, for a message."""
        return listed([f"{subject} ({why})" for subject, why in self._observed.missing.items()])

    def _enter(self, step: str) -> None:
        self._status.step, self._status.since.seconds = step, int(self._observed.now)

    def _give_up(self, why: str) -> None:
        """End as Refused if no machine has been touched yet, and otherwise as Failed."""
        is_untouched = self._status.step in _HARMLESS_STEPS and not self._status.done
        self._end(words.REFUSED if is_untouched else words.FAILED, why)

    def _end(self, phase: str, message: str) -> None:
        """End in this phase. The message also says which machines are done, and which were skipped."""
        status = self._status
        # A Maintenance without a step has never run, so any cordon belongs to another one and must stay.
        if status.step:
            # A machine that returns late then takes pods again without anybody's help.
            self._decision.writes.extend(uncordons(self._observed.nodes.values()))
        if names := sorted(status.skipped):
            skipped = f"skipped {listed(names, 8)}: {'; '.join(status.skipped[name] for name in names)}"
            message = f"{message}; {skipped}" if message else skipped
        if status.done and not self._is_drill:
            verb = "upgraded" if self._is_upgrade else "rebooted"
            message = f"{verb} {listed(status.done, 8)}; {message}"
        status.phase, status.message = phase, one_line(message)
        self._enter("")
