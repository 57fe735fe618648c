"""How far the rollout of a Deployment, a StatefulSet or a DaemonSet is, in kubectl's words."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from h9s._pb import apps_pb2
from h9s.api import conditions
from h9s.api.stacks.updates import UPDATE_FAILED, UPDATE_HELD
from h9s.errors import RefusedError

RolledOut: TypeAlias = apps_pb2.Deployment | apps_pb2.StatefulSet | apps_pb2.DaemonSet


@dataclass(frozen=True)
class Progress:
    """The progress of a rollout, as a message."""

    message: str
    done: bool


def progress(rolled_out: RolledOut) -> Progress:
    """Return the progress of a rollout. Raises RefusedError if it cannot be followed, has failed to
    begin, or has exceeded its deadline."""
    if isinstance(rolled_out, apps_pb2.Deployment):
        return _deployment_progress(rolled_out)
    if rolled_out.spec.update_strategy.type == "OnDelete":
        raise RefusedError("rollout status is only available for the strategy RollingUpdate")
    if isinstance(rolled_out, apps_pb2.StatefulSet):
        return _stateful_set_progress(rolled_out)
    return _daemon_set_progress(rolled_out)


def _deployment_progress(deployment: apps_pb2.Deployment) -> Progress:
    name, status = deployment.metadata.name, deployment.status
    wanted = deployment.spec.replicas
    waiting = f'Waiting for deployment "{name}" rollout to finish: '
    if deployment.metadata.generation > status.observed_generation:
        return Progress(f'Waiting for deployment "{name}" spec update to be observed...', done=False)
    progressing = conditions.get(status.conditions, "Progressing")
    if progressing is not None and progressing.reason == UPDATE_FAILED:
        raise RefusedError(f'deployment "{name}" is not updated: {as_clause(progressing.message)}')
    if progressing is not None and progressing.reason == UPDATE_HELD:
        return Progress(f"{waiting}{as_clause(progressing.message)}...", done=False)
    if progressing is not None and progressing.reason == "ProgressDeadlineExceeded":
        raise RefusedError(f'deployment "{name}" exceeded its progress deadline')
    if status.updated_replicas < wanted:
        text = f"{status.updated_replicas} out of {wanted} new replicas have been updated..."
        return Progress(waiting + text, done=False)
    if status.replicas > status.updated_replicas:
        text = f"{status.replicas - status.updated_replicas} old replicas are pending termination..."
        return Progress(waiting + text, done=False)
    if status.available_replicas < status.updated_replicas:
        text = f"{status.available_replicas} of {status.updated_replicas} updated replicas are available..."
        return Progress(waiting + text, done=False)
    return Progress(f'deployment "{name}" successfully rolled out', done=True)


def as_clause(message: str) -> str:
    """Return the sentence of a condition in a form that another sentence can quote."""
    return message[:1].lower() + message[1:].rstrip(".")


def _stateful_set_progress(stateful_set: apps_pb2.StatefulSet) -> Progress:
    status, wanted = stateful_set.status, stateful_set.spec.replicas
    if stateful_set.metadata.generation > status.observed_generation:
        return Progress("Waiting for statefulset spec update to be observed...", done=False)
    if status.ready_replicas < wanted:
        return Progress(f"Waiting for {wanted - status.ready_replicas} pods to be ready...", done=False)
    partition = stateful_set.spec.update_strategy.rolling_update.partition
    if partition:
        above = max(0, wanted - partition)
        if status.updated_replicas < above:
            text = f"{status.updated_replicas} out of {above} new pods have been updated..."
            return Progress(f"Waiting for partitioned roll out to finish: {text}", done=False)
        text = f"{status.updated_replicas} new pods have been updated..."
        return Progress(f"partitioned roll out complete: {text}", done=True)
    if status.update_revision != status.current_revision:
        text = f"{status.updated_replicas} pods at revision {status.update_revision}..."
        return Progress(f"waiting for statefulset rolling update to complete {text}", done=False)
    text = f"{status.current_replicas} pods at revision {status.current_revision}..."
    return Progress(f"statefulset rolling update complete {text}", done=True)


def _daemon_set_progress(daemon_set: apps_pb2.DaemonSet) -> Progress:
    name, status = daemon_set.metadata.name, daemon_set.status
    wanted = status.desired_number_scheduled
    waiting = f'Waiting for daemon set "{name}" rollout to finish: '
    if daemon_set.metadata.generation > status.observed_generation:
        return Progress("Waiting for daemon set spec update to be observed...", done=False)
    if status.updated_number_scheduled < wanted:
        text = f"{status.updated_number_scheduled} out of {wanted} new pods have been updated..."
        return Progress(waiting + text, done=False)
    if status.number_available < wanted:
        text = f"{status.number_available} of {wanted} updated pods are available..."
        return Progress(waiting + text, done=False)
    return Progress(f'daemon set "{name}" successfully rolled out', done=True)
