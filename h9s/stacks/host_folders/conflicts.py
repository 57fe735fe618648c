"""Handles the claims that are in the way of a folder's claim, whose name follows from its path. Pure.

- If another stack of the namespace has the claim for the folder, this stack gets no tie for it. The deploy is
  refused if a service begins to write there. Otherwise it warns, unless the services name their nodes.
- If an ordinary claim has the name, or one that is being deleted, the deploy is refused.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.volumes import host_folders
from h9s.api.volumes.untied_host_folders import names_its_node
from h9s.errors import RefusedError
from h9s.stacks.host_folders.ties import Ties
from h9s.stacks.host_folders.workloads import Workloads
from h9s.stacks.members import stack_of


def give_way(
    ties: Ties,
    foreign_claim: PersistentVolumeClaim,
    workloads: Workloads,
    own_claims: Sequence[PersistentVolumeClaim],
) -> None:
    """Remove a folder from the ties if this claim of another stack stands for it. Raises RefusedError."""
    if not any(step.message.metadata.name == foreign_claim.metadata.name for step in ties.steps):
        return
    folder = host_folders.folder_of(foreign_claim)
    problem = (
        f"{folder}: stack {stack_of(foreign_claim)} has its claim in this namespace, so a new pod may start"
        " on any machine: choose one with the constraint `node.hostname == NAME`, or another namespace"
    )
    if any(host_folders.is_inside(path, folder) for path in workloads.new_untied_paths(own_claims)):
        raise RefusedError(problem)
    ties.steps = [step for step in ties.steps if not host_folders.is_inside(_folder_of(step), folder)]
    ties.notes_by_folder.pop(folder, None)
    if _is_mounted_from_any_node(folder, workloads):
        ties.warnings.append(problem)


def _is_mounted_from_any_node(folder: str, workloads: Workloads) -> bool:
    """Return whether a service mounts the folder, and does not name its node."""
    for workload in workloads.resulting.values():
        spec = workload.spec.template.spec
        if host_folders.mounts(spec, folder) and not names_its_node(spec):
            return True
    return False


def require_free_names(ties: Ties, objects: Sequence[ApiObject]) -> None:
    """Raise RefusedError if a claim among the objects has the name of one that the ties create."""
    claims = {each.metadata.name: each for each in objects if isinstance(each, PersistentVolumeClaim)}
    for step in ties.steps:
        name = step.message.metadata.name
        if step.action is not Action.CREATE or name not in claims:
            continue
        if claims[name].metadata.HasField("deletion_timestamp"):
            cause = "is being deleted: stop the pods that use it, and deploy again"
        else:
            cause = "is another volume: rename or delete that, or choose another namespace with -n"
        raise RefusedError(f"{_folder_of(step)} needs the claim {name}, which {cause}")


def _folder_of(step: Step) -> str:
    return step.message.metadata.annotations[host_folders.FOLDER]
