"""Works out a stack's next revision, and the one that a rollback returns to. Pure."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Mapping, Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.stack_history_pb2 import RevisionContent, RevisionService, StackHistory, StackRevision
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.stack_history import (
    COMPARED_KINDS,
    KEPT_REVISIONS,
    NOT_UP,
    ROLL_BACK,
    UP,
    Change,
    Difference,
    deployed_object,
)
from h9s.api.stacks.stack_labels import is_like_docker
from h9s.api.stacks.stack_names import BUILT_PREFIX
from h9s.api.volumes import host_folders
from h9s.diagnosis.verdict import listed
from h9s.stacks.members import Workload, images_of, service_of
from h9s.stacks.new_images import mark_of

#: How many lines a revision keeps of its changes and its gap, and the history of its warnings.
_MAX_LINES = 20
_MAX_LINE_LENGTH = 500


def appended(history: StackHistory, revision: StackRevision, members: Iterable[ApiObject]) -> StackHistory:
    """Return the history with a further revision. `members` are the stack's objects once that is stored."""
    result = copy.deepcopy(history)
    result.revisions.append(revision)
    del result.revisions[:-KEPT_REVISIONS]
    result.objects.clear()
    result.ties.clear()
    for each in members:
        if isinstance(each, COMPARED_KINDS):
            result.objects[object_name(each)].CopyFrom(deployed_object(each))
        elif isinstance(each, PersistentVolumeClaim) and host_folders.is_tie(each):
            result.ties[host_folders.folder_of(each)] = host_folders.node_of(each)
    return result


def members_after(members: Iterable[ApiObject], steps: Iterable[Step]) -> list[ApiObject]:
    """Return the stack's objects once the steps are carried out."""
    by_name = {object_name(each): each for each in members}
    for step in steps:
        if step.action is Action.PRUNE:
            by_name.pop(object_name(step.message), None)
        else:
            by_name[object_name(step.message)] = step.message
    return list(by_name.values())


def services_of(objects: Iterable[ApiObject], plain_services: Collection[str]) -> dict[str, RevisionService]:
    """Return what a revision notes of the services among these objects."""
    services = {}
    for workload in objects:
        if isinstance(workload, Workload):
            for name, image in images_of(workload.spec.template, service_of(workload)).items():
                services[name] = RevisionService(
                    image=image,
                    built=image.startswith(BUILT_PREFIX),
                    new_image_at=mark_of(workload),
                    plain=name in plain_services,
                    like_docker=is_like_docker(workload.spec.template),
                )
    return services


def service_changes(members: Sequence[ApiObject], steps: Sequence[Step]) -> list[str]:
    """Return what the steps do to the stack's services, in words that have no variable's value."""
    before = services_of(members, ())
    after = services_of(members_after(members, steps), ())
    touched = {service_of(step.message) for step in steps if step.action in (Action.CREATE, Action.UPDATE)}
    # Deleting a Secret that an old pod has used is no change of its service.
    touched |= {
        service_of(step.message)
        for step in steps
        if step.action is Action.PRUNE and isinstance(step.message, COMPARED_KINDS)
    }
    changes = []
    if added := sorted(after.keys() - before.keys()):
        changes.append(f"added {listed(added)}")
    if removed := sorted(before.keys() - after.keys()):
        changes.append(f"removed {listed(removed)}")
    otherwise_changed = []
    for name in sorted(before.keys() & after.keys()):
        if before[name].image != after[name].image:
            changes.append(f"{name}: {_image_change(before[name], after[name])}")
        elif before[name].new_image_at != after[name].new_image_at:
            changes.append(f"{name}: another version of {after[name].image}")
        elif name in touched:
            otherwise_changed.append(name)
    if otherwise_changed:
        changes.append(f"changed {listed(otherwise_changed)}")
    return changes


def _image_change(before: RevisionService, after: RevisionService) -> str:
    return "another build" if before.built and after.built else f"{before.image} -> {after.image}"


def content_changes(before: RevisionContent, after: RevisionContent) -> list[str]:
    """Return which files, variables and profiles differ. The folder that they come from does not count."""
    changes = []
    if files := _differing(
        {path: file.content for path, file in before.files.items()},
        {path: file.content for path, file in after.files.items()},
    ):
        changes.append(f"files: {listed(files)}")
    elif before.compose_files != after.compose_files:
        changes.append("the order of the Compose files")
    if variables := _differing(
        {name: variable.value for name, variable in before.variables.items()},
        {name: variable.value for name, variable in after.variables.items()},
    ):
        changes.append(f"variables: {listed(variables)}")
    if before.profiles != after.profiles:
        changes.append(f"profiles: {listed(list(after.profiles)) if after.profiles else 'none'}")
    return changes


def _differing(before: Mapping[str, bytes], after: Mapping[str, bytes]) -> list[str]:
    return sorted(key for key in before.keys() | after.keys() if before.get(key) != after.get(key))


def shortened(lines: Sequence[str]) -> list[str]:
    """Return as much of these lines as a history keeps."""
    kept = [line[:_MAX_LINE_LENGTH].encode(errors="replace").decode() for line in lines[:_MAX_LINES]]
    if len(lines) > _MAX_LINES:
        kept.append(f"and {len(lines) - _MAX_LINES} more")
    return kept


def rollback_target(history: StackHistory, gap: Sequence[Difference]) -> StackRevision | None:
    """Return the revision that a rollback returns to unless the user names one, or None if there is none.

    1. A revision that was not up is passed over. One whose outcome is unknown is not.
    2. If the stack was changed since its last revision (`gap`), the rollback takes back only that change.
       People also scale a bad revision down to stop it, so scaling counts only if the revision was up.
    3. Otherwise it goes to a revision before the one that first had the current files and images. So a second
       rollback goes further back, and not to the revision that was just left.

    `gap` must not have the replicas that an autoscaler sets.
    """
    if not history.revisions:
        return None
    latest = history.revisions[-1]
    if _takes_back_only(gap, latest):
        return latest
    original = _original_of_latest(history)
    for revision in reversed(history.revisions):
        if revision.number < original and revision.outcome != NOT_UP:
            return revision
    return None


def _takes_back_only(gap: Sequence[Difference], latest: StackRevision) -> bool:
    """Apply rule 2."""
    if latest.outcome == NOT_UP or not gap:
        return False
    return latest.outcome == UP or any(each.change is not Change.SCALED for each in gap)


def data_rollback_target(history: StackHistory, gap: Sequence[Difference]) -> StackRevision | None:
    """Return the revision that a rollback with data returns to unless the user names one.

    After a rollback that has left the data as it was, or whose restore has failed, that is the same revision
    once more. Otherwise it is the one of `rollback_target`.
    """
    latest = history.revisions[-1]
    has_its_data = bool(latest.restored_checkpoint) and latest.outcome != NOT_UP
    if latest.action == ROLL_BACK and not has_its_data:
        return next((each for each in history.revisions if each.number == latest.restored), None)
    return rollback_target(history, gap)


def checkpoint_after(history: StackHistory, revision: StackRevision) -> str:
    """Return the checkpoint with the data as a revision has left it, or "" if there is none.

    That is the checkpoint of the first later update that has changed an image. If that update has none, later
    ones do not count, because another version has written to the data in between. An update from which the
    cluster has recovered is passed over, because the revision's own version has gone on writing:

    | revision | image | checkpoint | |
    |---|---|---|---|
    | 1 | 1 | | |
    | 2 | 2 | a | The cluster has taken it back, and image 1 has run on for weeks. |
    | 3 | 3 | b | It has failed. The data of revision 1 is in b. |
    | 4 | 4 | c | It has failed too. Image 3 has written to c. |
    """
    later = [each for each in history.revisions if each.number > revision.number]
    taken_back = {each.number - 1 for each in later if each.follows_recovery}
    for each in later:
        if each.number in taken_back:
            continue
        if each.checkpoint:
            return each.checkpoint
        if _has_other_images(each, revision):
            break
    return ""


def _has_other_images(one: StackRevision, other: StackRevision) -> bool:
    shared = one.services.keys() & other.services.keys()
    return any(_image_of(one.services[name]) != _image_of(other.services[name]) for name in shared)


def _image_of(service: RevisionService) -> tuple[str, str]:
    return service.image, service.new_image_at


def _original_of_latest(history: StackHistory) -> int:
    """Return the number of the revision that the last one goes back to, through rollbacks and repetitions."""
    number = history.revisions[-1].number
    for revision in reversed(history.revisions):
        if revision.number == number and revision.restored:
            number = revision.restored
        elif revision.number == number and revision.repeats_previous:
            number -= 1
    return number


def pods_for_rollback(history: StackHistory) -> list[Pod]:
    """Return pods that stand for the built images and copies of folders that must be kept: those of the last
    revision, and of the one that a rollback would return to."""
    pods = []
    for revision in (*history.revisions[-1:], rollback_target(history, ())):
        if revision is not None:
            pod = Pod()
            for service in revision.services.values():
                pod.spec.containers.add(image=service.image)
            for claim in revision.copies:
                pod.spec.volumes.add().persistent_volume_claim.claim_name = claim
            pods.append(pod)
    return pods
