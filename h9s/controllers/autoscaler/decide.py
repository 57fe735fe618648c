"""What to do about a HorizontalPodAutoscaler, from a view of it, its target and the usage of its pods."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, autoscaling_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.details import NO_DETAILS, Details, Fault
from h9s.client import operations
from h9s.client.events import EventSeverity
from h9s.controllers.autoscaler import behavior
from h9s.controllers.autoscaler.behavior import History
from h9s.controllers.autoscaler.metrics import TOLERANCE, Proposal, Source, Tolerance, propose, source_of
from h9s.controllers.autoscaler.targets import Target, replicas_of, scale_to
from h9s.controllers.decision import Decision, EventNote
from h9s.errors import InvalidError
from h9s.syntax import quantity

_MAX_INT32 = 2**31 - 1
# The types of an autoscaler's conditions.
ABLE, ACTIVE, LIMITED = "AbleToScale", "ScalingActive", "ScalingLimited"


@dataclass(frozen=True)
class ObservedAutoscaler:
    """An autoscaler, its target (None if it does not exist) and the target's pods, all at one revision of the
    store.

    `usages` are keyed by the pod's uid. `now` is in seconds since 1970. `target_problem` says why the target
    is None. It is "" if the target simply does not exist.
    """

    autoscaler: autoscaling_pb2.HorizontalPodAutoscaler
    target: Target | None
    pods: tuple[core_pb2.Pod, ...]
    usages: Mapping[str, api_pb2.PodUsage]
    history: History
    now: float
    target_problem: str = ""


def decide(observed: ObservedAutoscaler) -> tuple[Decision, History]:
    """Return one commit that scales the target and updates the status, and the new history."""
    round_ = _Round(observed)
    round_.work()
    return round_.decision(), round_.history


class _Round:
    """One reconciliation of an autoscaler."""

    def __init__(self, observed: ObservedAutoscaler) -> None:
        self.observed = observed
        self.spec = observed.autoscaler.spec
        self.status = copy.deepcopy(observed.autoscaler.status)
        self.status.observed_generation = observed.autoscaler.metadata.generation
        self.history = observed.history
        self.now = Timestamp(seconds=int(observed.now))
        self.event_notes: list[EventNote] = []
        #: The number of replicas to scale to; None leaves the target as it is.
        self.desired: int | None = None

    def work(self) -> None:
        """Find out the desired number of replicas."""
        target = self.observed.target
        if target is None:
            reference = self.spec.scale_target_ref
            problem = self.observed.target_problem or f"{reference.kind} {reference.name} not found"
            message = f"the HPA controller was unable to get the target's current scale: {problem}"
            self._set_condition(ABLE, "False", "FailedGetScale", message)
            fault = "" if self.observed.target_problem else Fault.NOT_FOUND
            self._note("Warning", "FailedGetScale", message, Details(fault))
            return
        self._set_condition(
            ABLE, "True", "SucceededGetScale", "the HPA controller was able to get the target's current scale"
        )
        # `current` is the number of replicas in the target's spec. `current_replicas` is that in its status.
        current, self.status.current_replicas = replicas_of(target)
        self.history = self.history.continued(self.observed.now, current)
        least = self.spec.min_replicas if self.spec.HasField("min_replicas") else 1
        most = self.spec.max_replicas
        # As in Kubernetes, scaling the target to 0 turns the autoscaler off, unless its minimum is 0.
        if current == 0 and least:
            self.status.desired_replicas = 0
            self._set_condition(
                ACTIVE,
                "False",
                "ScalingDisabled",
                "scaling is disabled since the replica count of the target is zero",
            )
            return
        if current > most or current < least:
            self.desired = most if current > most else least
        else:
            self.desired = self._follow_metrics(current, least, most)
        self.status.desired_replicas = current if self.desired is None else self.desired

    def decision(self) -> Decision:
        """Return the commit, without operations if nothing changes."""
        autoscaler, target = self.observed.autoscaler, self.observed.target
        changes: list[api_pb2.Operation] = []
        before = 0 if target is None else replicas_of(target)[0]
        if target is not None and self.desired is not None and self.desired != before:
            changes.append(scale_to(target, self.desired, now=self.now.seconds))
            self.status.last_scale_time.CopyFrom(self.now)
            self.history = self.history.with_decision(self.observed.now, before=before, after=self.desired)
            self._set_condition(
                ABLE,
                "True",
                "SucceededRescale",
                f"the HPA controller was able to update the target scale to {self.desired}",
            )
            self._note("Normal", "SuccessfulRescale", f"New size: {self.desired}; old size: {before}")
        if self.status != autoscaler.status:
            updated = copy.deepcopy(autoscaler)
            updated.status.CopyFrom(self.status)
            changes.append(operations.update_status(updated))
        return Decision(tuple(changes), tuple(self.event_notes))

    def _follow_metrics(self, current: int, least: int, most: int) -> int | None:
        """Return the number of replicas that the metrics recommend, within all limits; None if the metrics
        are unknown."""
        recommended_count = self._recommended_replicas(current)
        if recommended_count is None:
            return None
        recommended_count = max(least, min(most, recommended_count))
        observed, rules = self.observed, self.spec.behavior
        self.history = self.history.with_recommendation(observed.now, recommended_count)
        stabilized = behavior.stabilized(rules, self.history, current=current, now=observed.now)
        if stabilized != recommended_count:
            is_higher = stabilized > recommended_count
            reason = "ScaleDownStabilized" if is_higher else "ScaleUpStabilized"
            relation, extreme = ("higher", "highest") if is_higher else ("lower", "lowest")
            message = (
                f"recent recommendations were {relation} than current one,"
                f" applying the {extreme} recent recommendation"
            )
            self._set_condition(ABLE, "True", reason, message)
        else:
            self._set_condition(ABLE, "True", "ReadyForNewScale", "recommended size matches current size")
        allowed = behavior.limited(
            rules, self.history.changes, current=current, desired=stabilized, now=observed.now
        )
        allowed = max(least, min(most, allowed))
        self._set_limited_condition(stabilized, allowed, least, most)
        return allowed

    def _set_limited_condition(self, wanted: int, allowed: int, least: int, most: int) -> None:
        """Set the condition ScalingLimited. `wanted` is the number of replicas before the scaling policies,
        and `allowed` the number after them."""
        if allowed != wanted:
            is_up = allowed < wanted
            direction = "increasing" if is_up else "decreasing"
            message = f"the desired replica count is {direction} faster than the maximum scale rate"
            self._set_condition(LIMITED, "True", "ScaleUpLimit" if is_up else "ScaleDownLimit", message)
        elif allowed == most:
            self._set_condition(
                LIMITED, "True", "TooManyReplicas", "the desired replica count is limited by maxReplicas"
            )
        elif allowed == least:
            self._set_condition(
                LIMITED, "True", "TooFewReplicas", "the desired replica count is limited by minReplicas"
            )
        else:
            self._set_condition(
                LIMITED, "False", "DesiredWithinRange", "the desired count is within the acceptable range"
            )

    def _recommended_replicas(self, current: int) -> int | None:
        """Return the highest recommendation of all metrics. Return None if no metric is known, or if one is
        unknown and the others would remove replicas."""
        observed = self.observed
        proposals: list[Proposal] = []
        failure: Details | None = None
        del self.status.current_metrics[:]
        for metric in self.spec.metrics:
            try:
                source = source_of(metric)
                proposal = propose(
                    source,
                    observed.pods,
                    observed.usages,
                    current=current,
                    tolerance=_tolerance(self.spec.behavior),
                    now=observed.now,
                )
            except InvalidError as error:
                failure = failure or Details.of_error(error)
                continue
            proposals.append(proposal)
            self.status.current_metrics.append(_metric_status(metric.type, source, proposal))
        highest = max((proposal.replicas for proposal in proposals), default=None)
        if highest is None or (failure and highest < current):
            message = failure.text if failure else "the HPA has no metrics"
            self._set_condition(ACTIVE, "False", "FailedGetResourceMetric", message)
            self._note("Warning", "FailedGetResourceMetric", message, failure or NO_DETAILS)
            return None
        self._set_condition(
            ACTIVE, "True", "ValidMetricFound", "the HPA was able to successfully calculate a replica count"
        )
        return highest

    def _set_condition(self, kind: str, status: str, reason: str, message: str) -> None:
        condition = meta_pb2.Condition(type=kind, status=status, reason=reason, message=message)
        conditions.set_condition(self.status.conditions, condition, self.now)

    def _note(
        self, severity: EventSeverity, reason: str, message: str, details: Details = NO_DETAILS
    ) -> None:
        self.event_notes.append(
            EventNote(self.observed.autoscaler, severity, reason, message, details=details)
        )


def _tolerance(rules: autoscaling_pb2.HorizontalPodAutoscalerBehavior) -> Tolerance:
    def read(text: str) -> Fraction:
        return quantity.parse(text) if text else TOLERANCE

    return Tolerance(up=read(rules.scale_up.tolerance), down=read(rules.scale_down.tolerance))


def _metric_status(kind: str, source: Source, proposal: Proposal) -> autoscaling_pb2.MetricStatus:
    is_cpu = source.resource == "cpu"
    average = quantity.format_millis(proposal.average) if is_cpu else str(proposal.average)
    current = autoscaling_pb2.MetricValueStatus(average_value=average)
    if proposal.utilization is not None:
        current.average_utilization = min(proposal.utilization, _MAX_INT32)
    if kind == "Resource":
        resource = autoscaling_pb2.ResourceMetricStatus(name=source.resource, current=current)
        return autoscaling_pb2.MetricStatus(type=kind, resource=resource)
    of_container = autoscaling_pb2.ContainerResourceMetricStatus(
        name=source.resource, container=source.container, current=current
    )
    return autoscaling_pb2.MetricStatus(type=kind, container_resource=of_container)
