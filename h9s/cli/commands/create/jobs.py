"""`howbectl create job`, `cronjob`, `poddisruptionbudget` and `priorityclass`."""

from __future__ import annotations

from typing import Any

import click

from h9s._pb import batch_pb2, core_pb2, policy_pb2
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api.kinds import ApiObject, find_kind
from h9s.api.labels import Operator, Selector
from h9s.api.objects import new_controller_ref
from h9s.api.scheduling.priorities import NEVER, PREEMPT_LOWER
from h9s.cli.commands.create.common import creates
from h9s.cli.options import command
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import UsageError
from h9s.syntax import int_or_string

#: The key and value of the annotation that marks a Job which a person has created from a CronJob.
_MANUAL = ("cronjob.kubernetes.io/instantiate", "manual")


def _add_container(
    template: core_pb2.PodTemplateSpec, name: str, image: str, command: tuple[str, ...], restart: str
) -> None:
    template.spec.containers.add(name=name, image=image, command=command)
    template.spec.restart_policy = restart


@command("job")
@click.argument("name")
@click.option("--image", help="The image to run.")
@click.option(
    "--from", "source", metavar="cronjob/NAME", help="Create the Job from this CronJob, to run it now."
)
@click.argument("command", nargs=-1)
@creates
def job_command(
    session: Session, name: str, image: str | None, source: str | None, command: tuple[str, ...]
) -> ApiObject:
    """Create a Job.

    COMMAND, after --, replaces the command of the image.

    \b
    howbectl create job pi --image=perl -- perl -Mbignum=bpi -wle 'print bpi(100)'
    howbectl create job test-run --from=cronjob/nightly
    """
    if bool(image) == bool(source):
        raise UsageError("specify what to run with either --image or --from")
    if source:
        if command:
            raise UsageError("a command cannot be used with --from")
        job = _job_from_cron_job(session, source)
    else:
        job = batch_pb2.Job()
        _add_container(job.spec.template, name, image or "", command, "Never")
    return job


def _job_from_cron_job(session: Session, source: str) -> batch_pb2.Job:
    kind, _, name = source.partition("/")
    if not name or find_kind(kind).message is not batch_pb2.CronJob:
        raise UsageError(f"--from={source}: expected cronjob/NAME")
    cron_job = session.run(lambda client: get_object(client, batch_pb2.CronJob, name, session.namespace))
    template = cron_job.spec.job_template
    job = batch_pb2.Job(spec=template.spec)
    job.metadata.labels.update(template.metadata.labels)
    job.metadata.annotations.update(template.metadata.annotations)
    job.metadata.annotations[_MANUAL[0]] = _MANUAL[1]
    job.metadata.owner_references.append(new_controller_ref(cron_job))
    return job


@command("cronjob")
@click.argument("name")
@click.option("--image", required=True, help="The image to run.")
@click.option("--schedule", required=True, help="The schedule in cron format, such as '*/5 * * * *'.")
@click.option(
    "--restart",
    type=click.Choice(["OnFailure", "Never"]),
    default="OnFailure",
    help="OnFailure restarts a failed container, Never creates a new pod.",
)
@click.argument("command", nargs=-1)
@creates
def cron_job_command(
    name: str, image: str, schedule: str, restart: str, command: tuple[str, ...]
) -> ApiObject:
    """Create a CronJob.

    COMMAND, after --, replaces the command of the image.
    """
    cron_job = batch_pb2.CronJob()
    cron_job.spec.schedule = schedule
    _add_container(cron_job.spec.job_template.spec.template, name, image, command, restart)
    return cron_job


@command("poddisruptionbudget")
@click.argument("name")
@click.option(
    "--selector", required=True, metavar="SELECTOR", help="A label selector for the pods, such as app=web."
)
@click.option(
    "--min-available", help="How many pods must stay available: a number, or a percentage such as 50%."
)
@click.option(
    "--max-unavailable", help="How many pods can be unavailable: a number, or a percentage such as 50%."
)
@creates
def disruption_budget_command(
    selector: str, min_available: str | None, max_unavailable: str | None
) -> ApiObject:
    """Create a PodDisruptionBudget, which limits evictions."""
    if bool(min_available) == bool(max_unavailable):
        raise UsageError("specify either --min-available or --max-unavailable")
    budget = policy_pb2.PodDisruptionBudget()
    for requirement in Selector.parse(selector).requirements:
        if requirement.operator is Operator.IN and len(requirement.values) == 1:
            budget.spec.selector.match_labels[requirement.key] = requirement.values[0]
        else:
            budget.spec.selector.match_expressions.add(
                key=requirement.key, operator=requirement.operator.value, values=requirement.values
            )
    text = min_available or max_unavailable or ""
    field = budget.spec.min_available if min_available else budget.spec.max_unavailable
    field.CopyFrom(int_or_string.of(int(text) if text.isdecimal() else text))
    return budget


@command("priorityclass")
@click.argument("name")
@click.option(
    "--value",
    type=click.IntRange(-(2**31), 2**31 - 1),
    default=0,
    help="The priority. Pods with a higher value are scheduled first.",
)
@click.option("--global-default", is_flag=True, help="Use this class for pods that do not specify one.")
@click.option("--description", default="", help="A description of when to use this class.")
@click.option(
    "--preemption-policy",
    type=click.Choice((PREEMPT_LOWER, NEVER)),
    default=PREEMPT_LOWER,
    help="Whether pods of this class can preempt pods with a lower priority.",
)
@creates
def priority_class_command(**fields: Any) -> ApiObject:
    """Create a PriorityClass, which decides which pods are scheduled first.

    \b
    howbectl create priorityclass important --value=1000
    """
    return PriorityClass(**fields)
