"""`howbectl autoscale`."""

from __future__ import annotations

import click

from h9s._pb import autoscaling_pb2
from h9s.cli.options import command, creation_options, objects_argument, pass_session
from h9s.cli.resources.object_arguments import parse_named_arguments
from h9s.cli.resources.write import create_and_report
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.errors import UsageError
from h9s.syntax import quantity

_SCALABLE = ("Deployment", "ReplicaSet", "StatefulSet", "ReplicationController")


@command("autoscale")
@objects_argument("KIND NAME | KIND/NAME", required=True)
@click.option("--min", "least", type=click.IntRange(min=1), default=1, help="The minimum number of replicas.")
@click.option(
    "--max", "most", type=click.IntRange(min=1), required=True, help="The maximum number of replicas."
)
@click.option("--cpu-percent", type=click.IntRange(min=1), help="The same as --cpu=PERCENT%.")
@click.option("--cpu", default="", help="The target CPU usage per pod, such as 50% (of its request) or 500m.")
@click.option("--memory", default="", help="The target memory usage per pod, such as 80% or 200Mi.")
@click.option("--name", default="", help="The name of the autoscaler; default: the name of the target.")
@creation_options
@pass_session
def autoscale_command(
    session: Session,
    arguments: tuple[str, ...],
    least: int,
    most: int,
    cpu_percent: int | None,
    cpu: str,
    memory: str,
    name: str,
    dry_run: str,
    strict: bool,
    output: str | None,
) -> None:
    """Scale the number of replicas automatically, based on the CPU or memory usage of the pods.

    \b
    howbectl autoscale deployment web --min=2 --max=10 --cpu=50%
    """
    (workload, *others) = parse_named_arguments(arguments, session.kinds)
    # Only a custom kind has a declared version.
    version = workload.kind.declared_version
    if version is not None and not version.subresources.HasField("scale"):
        raise UsageError(f"{workload.kind.plural} have no replicas to scale")
    if others or (version is None and workload.kind.kind not in _SCALABLE):
        raise UsageError(f"specify one {', '.join(_SCALABLE[:-1])} or {_SCALABLE[-1]}")
    if cpu_percent and cpu:
        raise UsageError("--cpu-percent is the same as --cpu: use only one of them")
    autoscaler = autoscaling_pb2.HorizontalPodAutoscaler()
    autoscaler.metadata.name = name or workload.name
    autoscaler.metadata.namespace = session.namespace
    autoscaler.spec.min_replicas, autoscaler.spec.max_replicas = least, most
    reference = autoscaler.spec.scale_target_ref
    reference.api_version, reference.kind = workload.kind.api_version, workload.kind.kind
    reference.name = workload.name
    for resource, text in (("cpu", cpu or (f"{cpu_percent}%" if cpu_percent else "")), ("memory", memory)):
        if text:
            _add_metric(autoscaler, resource, text)
    if dry_run != "client":
        # Raises NotFoundError if the workload does not exist.
        session.run(lambda client: get_object(client, workload.kind, workload.name, session.namespace))
    create_and_report(session, [autoscaler], output, dry_run, strict=strict)


def _add_metric(autoscaler: autoscaling_pb2.HorizontalPodAutoscaler, resource: str, text: str) -> None:
    metric = autoscaler.spec.metrics.add(type="Resource")
    metric.resource.name = resource
    target = metric.resource.target
    percent = text.removesuffix("%")
    if percent != text:
        if not percent.isdecimal() or not 0 < int(percent) < 10**6:
            raise UsageError(f"--{resource}={text}: expected a percentage such as 50%")
        target.type, target.average_utilization = "Utilization", int(percent)
    else:
        target.type, target.average_value = "AverageValue", quantity.canonical(text)
