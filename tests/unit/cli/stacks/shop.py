"""The workloads and pods of a stack `shop`, for a `FakeCluster`."""

from __future__ import annotations

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s.api.managed_fields.ownership import DEFAULT_MANAGER
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from tests.builders.metadata import START, meta
from tests.builders.pods import reported_pod


def _labels(service: str) -> dict[str, str]:
    return {STACK_LABEL: "shop", SERVICE_LABEL: service}


def workload(service: str, cls: type[Deployment | Job] = Deployment) -> Deployment | Job:
    made = cls(metadata=meta(service, "shop", labels=_labels(service)))
    made.metadata.managed_fields.add(manager=DEFAULT_MANAGER, operation="Apply")
    made.spec.template.spec.containers.add(name=service, image="busybox:1")
    return made


def replica(name: str, *, age: int = 100, restarts: int = 0, waiting: str = "") -> Pod:
    """Return a pod of the service that its name begins with. It runs, unless `waiting` has a reason."""
    service = name.partition("-")[0]
    made = reported_pod(name, namespace="shop", labels=_labels(service), containers=(service,))
    made.metadata.creation_timestamp.seconds = START - age
    status = made.status.container_statuses[0]
    status.restart_count = restarts
    if waiting:
        status.state.Clear()
        status.state.waiting.reason = waiting
    return made
