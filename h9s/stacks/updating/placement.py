"""Refuses an update whose new pods could not be admitted or placed, as the leader's plan predicts it.

Only what the update makes worse is refused. For a service that does not run now, or that only gets fewer
further pods than it asks for, the user is warned.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.plans_pb2 import PlanFinding, PlanOutcome
from h9s.api.stacks.updates import CHECK
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.objects.planned_changes import operations_to_plan
from h9s.client.reporter import Reporter
from h9s.errors import H9sError
from h9s.presentation import plans
from h9s.stacks.members import Workload, service_of
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The reasons of the findings which say that a new pod cannot start.
_CANNOT_START = ("DoesNotFit", "Refused", "CannotStart")


async def require_startable(client: Client, update: Update, reporter: Reporter) -> None:
    """Raise UpdateRefusedError if a service that runs now could not start its new pods. Changes nothing."""
    if not update.renewed:
        return
    try:
        outcome = (await client.plan(operations_to_plan(update.steps))).change
    except H9sError as error:
        reporter.warn(f"it was not checked that the new pods can start: {error.message}")
        return
    for workload in update.renewed:
        service = service_of(workload)
        for finding in plans.problems(outcome):
            if finding.object != operations.key_of(workload) or not _keeps_pods_from_starting(finding):
                continue
            if _is_worse_off(workload, update, outcome):
                raise UpdateRefusedError(update.stack, CHECK, _explanation(finding), service=service)
            reporter.warn(f"service {service}: {_explanation(finding)}")


def _keeps_pods_from_starting(finding: PlanFinding) -> bool:
    # The new pods of a service that is blocked wait for another service, while its old ones are gone.
    return finding.reason in _CANNOT_START or (finding.reason, finding.severity) == ("Blocked", plans.OUTAGE)


def _is_worse_off(workload: Workload, update: Update, outcome: PlanOutcome) -> bool:
    """Return whether fewer of the service's new pods would start than it has ready now, and still wants."""
    own = [pod for pod in update.pods if service_of(pod) == service_of(workload) and pods.is_active(pod)]
    ready = sum(pods.is_ready(pod) and not pods.is_on_lost_node(pod) for pod in own)
    fates = [each.fate for each in outcome.pods if each.workload == operations.key_of(workload)]
    starting = fates.count(plans.STARTS)
    if isinstance(workload, Job):
        return starting < min(ready, workload.spec.parallelism)
    if not isinstance(workload, Deployment):
        return starting < ready
    # A rollout keeps old pods until the further ones have started. So if the service is also scaled up beyond
    # the room, it is enough that some new pods start, and that it ends up with no fewer pods.
    if workload.spec.replicas > len(own) and starting > fates.count(plans.ENDS):
        return False
    return starting < min(ready, workload.spec.replicas)


def _explanation(finding: PlanFinding) -> str:
    text = f"after the update it {finding.message}"
    return f"{text.rstrip('.')}. {finding.advice}" if finding.advice else text
