"""Finds the pods and containers that a command means."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import apps_pb2, batch_pb2, core_pb2, services_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.labels import Selector
from h9s.api.workloads.pods import container_names, default_container, is_active
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.read import Query, read_argument
from h9s.errors import CommandError, ForbiddenError, NotFoundError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


class NoPodsError(CommandError):
    """A workload or a selector has no pods at present."""


async def find_pods(client: Client, argument: ObjectArgument, namespace: str) -> list[core_pb2.Pod]:
    """Return the pod itself, or the pods of a Deployment, a Service or the like, active pods first.

    Raises NotFoundError, UsageError for a kind that has no pods, NoPodsError if there are no pods yet.
    """
    try:
        found: Any = (await read_argument(client, argument, Query(namespace))).objects[0]
    except NotFoundError as error:
        # People who come from Compose name the service.
        if argument.kind.kind == "Pod" and (kind := await _workload_kind(client, argument.name, namespace)):
            raise NotFoundError(f"{error.message}; did you mean {kind}/{argument.name}?") from error
        raise
    if isinstance(found, core_pb2.Pod):
        return [found]
    listing = await client.list(core_pb2.Pod, namespace, label_selector=pod_selector(found))
    if not listing.items:
        raise NoPodsError(f"{argument} has no pods")
    return sorted(listing.items, key=lambda pod: (not is_active(pod), pod.metadata.name))


async def _workload_kind(client: Client, name: str, namespace: str) -> str:
    """Return the kind of a workload of this name, such as `deployment`, or "" if the user sees none."""
    for cls in (apps_pb2.Deployment, apps_pb2.StatefulSet, apps_pb2.DaemonSet, batch_pb2.Job):
        with suppress(NotFoundError, ForbiddenError):
            await client.get(cls, name, namespace)
            return kind_of(cls).singular
    return ""


def pod_selector(message: Any) -> str:
    """Return the label selector for an object's pods. Raises UsageError for a kind without pods,
    CommandError for a Service without a selector."""
    kind = kind_of(message).singular
    if not hasattr(getattr(message, "spec", None), "selector"):
        raise UsageError(f"{kind_of(message).plural} have no pods")
    text = str(Selector.from_spec(message.spec.selector))
    if not text and isinstance(message, services_pb2.Service):
        raise CommandError(f'{kind} "{message.metadata.name}" has no selector, and so no pods of its own')
    return text


def choose_container(pod: core_pb2.Pod, wanted: str) -> str:
    """Return the name of the wanted container, or of the default container. Prints the default on stderr
    if there are several. Raises CommandError if there is no such container."""
    if wanted:
        known = container_names(pod)
        if wanted not in known:
            raise CommandError(
                f'pod "{pod.metadata.name}" has no container {wanted!r}; there are: {", ".join(known)}'
            )
        return wanted
    names = [container.name for container in pod.spec.containers]
    default = default_container(pod)
    if len(names) > 1:
        click.echo(f'Defaulted container "{default}" out of: {", ".join(names)}', err=True)
    return default


def pod_spec_of(message: ApiObject) -> core_pb2.PodSpec | None:
    """Return the pod spec of a pod or of a pod template, to be changed in place; None for a kind without
    pods."""
    if isinstance(message, core_pb2.Pod):
        return message.spec
    if isinstance(message, batch_pb2.CronJob):
        return message.spec.job_template.spec.template.spec
    if isinstance(
        message,
        apps_pb2.Deployment
        | apps_pb2.ReplicaSet
        | apps_pb2.ReplicationController
        | apps_pb2.StatefulSet
        | apps_pb2.DaemonSet
        | batch_pb2.Job,
    ):
        return message.spec.template.spec
    return None
