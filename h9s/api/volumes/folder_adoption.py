"""Decides whether a stack's host folder can be adopted, and says what others then no longer see. Pure.

After an adoption, the stack writes to a volume, and the folder keeps its old files. So it matters who else
mounts the folder:

- A *blocker* works with the folder's files, or cannot be named by the user. It prevents the adoption.
- An *onlooker* is another stack that only mounts a folder above it, as a backup job or an editor does. The
  user can *hide* the folder from an onlooker, by naming it.
- An onlooker that mounts a folder of the system, such as `/`, need not be named. The user is only told.

The controller of moves asks with the cluster's workloads. A check without a cluster asks with converted ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from h9s._pb.core_pb2 import Pod, PodSpec
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.api.workloads.pod_templates import template_of


@dataclass(frozen=True, order=True)
class Mount:
    """A path that would go on showing the folder's old files, and who mounts it."""

    #: Such as `stack backup`, or `daemonset.apps/agent`.
    who: str
    namespace: str
    path: str
    #: The name of the stack, if it is another one than the folder's.
    stack: str
    is_written: bool

    def __str__(self) -> str:
        return f"{self.who} in namespace {self.namespace} mounts {self.path}"


@dataclass(frozen=True)
class Adoption:
    """Who is affected if a folder is adopted."""

    folder: str
    blockers: tuple[Mount, ...]
    onlookers: tuple[Mount, ...]

    @property
    def stacks_to_name(self) -> list[str]:
        """The stacks that `--hide-from` has to name."""
        return sorted({each.stack for each in self.onlookers if not host_folders.is_system_path(each.path)})

    def refusal(self, hide_from: Collection[str]) -> str:
        """Return why the folder cannot be adopted if it is hidden from these stacks, or "" if it can."""
        if self.blockers:
            return f"{self.folder} cannot be adopted: {self.blockers[0]}, and would keep using the old files"
        unnamed = set(self.stacks_to_name).difference(hide_from)
        if not unnamed:
            return ""
        mounts = ", and ".join(str(each) for each in self.onlookers if each.stack in unnamed)
        return (
            f"{self.folder} cannot be adopted: {mounts}, and would keep using the old files. A backup job"
            " there would go stale. To adopt the folder all the same, and let h9s' backups take over, add"
            f" --hide-from {','.join(self.stacks_to_name)}"
        )

    def consequences(self, hide_from: Collection[str], *, without_backups: bool) -> list[str]:
        """Return what each onlooker no longer sees after the adoption, and who backs the files up then.

        Unless `without_backups` is set, the caller must have made sure that the cluster makes backups.
        """
        said = [self._loss_of(each) for each in self.onlookers]
        if needless := sorted(set(hide_from) - {each.stack for each in self.onlookers}):
            names = ", ".join(needless)
            said.append(f"--hide-from names {names}, but no such stack mounts a folder above {self.folder}")
        if without_backups:
            said.append(
                "the new volume has no backup, unless h9s makes one: see `howbectl backup target add --help`"
            )
        elif hide_from:
            said.append("h9s' backups take over from their next run: `howbectl backup create` makes one now")
        return said

    def _loss_of(self, onlooker: Mount) -> str:
        loss = (
            f"{onlooker}, and no longer sees changes in {self.folder}: a backup job there goes stale, because"
            " it keeps saving the old files"
        )
        if onlooker.is_written:
            loss += ", and what that stack writes there no longer reaches the application"
        return loss


def examine(folder: str, *, stack: str, namespace: str, workloads: Iterable[ApiObject]) -> Adoption:
    """Return who is affected if this stack adopts the folder. Objects that have no pods are ignored."""
    blockers: set[Mount] = set()
    onlookers: set[Mount] = set()
    for workload in workloads:
        pod = workload if isinstance(workload, Pod) else template_of(workload)
        if pod is None:
            continue
        labels = pod.metadata.labels
        is_of_stack = (workload.metadata.namespace, labels.get(STACK_LABEL)) == (namespace, stack)
        is_own = is_of_stack and SERVICE_LABEL in labels
        other_stack = "" if is_of_stack else labels.get(STACK_LABEL, "")
        who = f"stack {other_stack}" if other_stack else object_name(workload)
        for path, is_written in _paths_around(folder, pod.spec).items():
            mount = Mount(who, workload.metadata.namespace, path, other_stack, is_written)
            is_above = not host_folders.is_inside(path, folder)
            gets_the_volume = is_own and has_one_pod(workload) and not is_above
            if other_stack and is_above:
                onlookers.add(mount)
            elif not gets_the_volume and not host_folders.is_system_path(path):
                blockers.add(mount)
    return Adoption(folder, tuple(sorted(blockers)), _once_for_each_path(onlookers))


def _paths_around(folder: str, spec: PodSpec) -> dict[str, bool]:
    """Return the mounted paths that are in or above the folder, and whether each is written."""
    paths = host_folders.mounted_paths(spec)
    return {path: is_written for path, is_written in paths.items() if host_folders.overlaps(path, folder)}


def _once_for_each_path(mounts: Iterable[Mount]) -> tuple[Mount, ...]:
    """Return one mount for each stack and path. One that writes sorts last, and so prevails."""
    return tuple({(each.who, each.namespace, each.path): each for each in sorted(mounts)}.values())
