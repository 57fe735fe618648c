"""The resources that a node has granted to a pod, and those that its containers have. Immutable.

A howbelet works on the pod as it is granted, and the spec in the API is a request to change that.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from h9s._pb import core_pb2
from h9s._pb.core_pb2 import ResourceRequirements
from h9s.api.workloads import resize
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod


class RunSize(NamedTuple):
    """The size of a run that already existed when a resize was granted.

    `resources` are those that the run has now. `spec_hash` is the hash of the new spec if the run may stay,
    and its old hash if it has to be replaced.
    """

    resources: ResourceRequirements
    spec_hash: str


@dataclass(frozen=True)
class PodSizes:
    """The resources that are granted to a pod, and those that its runs have.

    `granted` is by container name, and `runs` by container id; other runs were created with what is granted.
    `generation` is that of the pod whose resize was granted last.
    """

    granted: Mapping[str, ResourceRequirements] = field(default_factory=dict)
    runs: Mapping[str, RunSize] = field(default_factory=dict)
    generation: int = 0

    def is_behind(self, run: ObservedContainer) -> bool:
        """Return whether the run has other resources than are granted."""
        return run.id in self.runs and self.runs[run.id].resources != self.granted[run.name]

    def after_resize(self, run: ObservedContainer) -> PodSizes:
        """Return a copy in which the run has what is granted."""
        resized = self.runs[run.id]._replace(resources=self.granted[run.name])
        return replace(self, runs={**self.runs, run.id: resized})

    def applied_to(self, observed: ObservedPod) -> ObservedPod:
        """Return a copy in which the runs have the spec hashes from `runs`. A run that is resized in place
        then has the hash of the new spec, so that it is not restarted as outdated."""
        if not self.runs:
            return observed
        containers = (
            replace(run, spec_hash=self.runs[run.id].spec_hash) if run.id in self.runs else run
            for run in observed.containers
        )
        return replace(observed, containers=tuple(containers))


def first_sizes(pod: core_pb2.Pod) -> PodSizes:
    """Return the sizes of a pod that was never resized here. Its spec may have changed while the howbelet did
    not run, so the resources in its status count before those in its spec."""
    granted = resize.asked(pod)
    for status in resize.statuses(pod):
        if status.name in granted and status.HasField("resources"):
            granted[status.name] = status.resources
    # These are copies, because a part of a message keeps the whole message in memory.
    return PodSizes(copy.deepcopy(granted))


def encode(sizes: PodSizes) -> bytes:
    """Return the sizes as the checkpoint stores them."""
    granted = {name: _document(resources) for name, resources in sizes.granted.items()}
    runs = {id_: [_document(run.resources), run.spec_hash] for id_, run in sizes.runs.items()}
    return json.dumps({"granted": granted, "runs": runs, "generation": sizes.generation}).encode()


def decode(data: bytes) -> PodSizes:
    """Return the sizes that `encode` has stored."""
    saved = json.loads(data)
    return PodSizes(
        {name: ResourceRequirements(**resources) for name, resources in saved["granted"].items()},
        {id_: RunSize(ResourceRequirements(**own), hash_) for id_, (own, hash_) in saved["runs"].items()},
        saved["generation"],
    )


def _document(resources: ResourceRequirements) -> dict[str, Any]:
    return {"limits": dict(resources.limits), "requests": dict(resources.requests)}
