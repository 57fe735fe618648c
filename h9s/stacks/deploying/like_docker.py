"""Decides when the services that an earlier release has deployed get the annotation `LIKE_DOCKER`. Pure.

The annotation is part of the pods' template, so a service gets it with its next deploy, which replaces its
pods once. Where that would do harm, the service is *spared* until something else replaces its pods:

- A task would run again.
- A service whose unnamed volumes end with its pods would lose them.

A rollback gives each service what it had in the revision.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from h9s._pb.batch_pb2 import Job
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import is_like_docker
from h9s.stacks.data import forgets_unnamed_volumes
from h9s.stacks.members import Workload, service_of, services_in

_GAIN = "get Docker's resolver at 127.0.0.11 and lose the KUBERNETES_* variables"


def services_to_spare(workloads: Sequence[Workload]) -> set[str]:
    """Return the running services whose pods the annotation alone must not replace."""
    spared: set[str] = set()
    for workload in workloads:
        is_harmed = isinstance(workload, Job) or forgets_unnamed_volumes(workload)
        if is_harmed and not is_like_docker(workload.spec.template):
            spared |= services_in(workload)
    return spared


def warnings(running: Sequence[Workload], wanted: Sequence[ApiObject]) -> Iterator[str]:
    """Say which services restart because they get the annotation, and which still lack it. Tasks are left
    out, since they get it whenever they run."""
    still_lacking = _lacking(wanted)
    deployed = {service_of(each) for each in wanted if isinstance(each, Workload)}
    if replaced := (_lacking(running) & deployed) - still_lacking:
        yield f"the pods of {', '.join(sorted(replaced))} are replaced, so that they {_GAIN}"
    if still_lacking:
        yield (
            f"the pods of {', '.join(sorted(still_lacking))} stay, because their unnamed volumes would end"
            f" with them. They {_GAIN} with the next change to their service"
        )


def _lacking(objects: Iterable[ApiObject]) -> set[str]:
    return {
        service_of(each)
        for each in objects
        if isinstance(each, Workload) and not isinstance(each, Job) and not is_like_docker(each.spec.template)
    }
