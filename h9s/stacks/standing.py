"""Where a stack stands in its history, and what that adds to a verdict. Pure.

The history only adds evidence and advice. It never changes a verdict's level, so a change by hand raises no
alarm. These rules are apart from `h9s.diagnosis`, which the notifier and `doctor` use, so that only someone
who asks about one stack reads its history.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from h9s._pb.autoscaling_pb2 import HorizontalPodAutoscaler
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Pod
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api.kinds import ApiObject, M
from h9s.api.objects import object_name
from h9s.api.stacks import syncs
from h9s.api.stacks.stack_history import (
    COMPARED_KINDS,
    DEPLOY,
    HISTORY_LABEL,
    NOT_UP,
    Change,
    Difference,
    differences,
    history_name,
    history_of,
)
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.stacks import of_stack
from h9s.diagnosis.verdict import Subject, Verdict, is_deleted
from h9s.errors import InvalidError
from h9s.presentation.snapshot_groups import time_of
from h9s.stacks.history import data_standing
from h9s.stacks.history.autoscaling import has_scaling, without_autoscaling
from h9s.stacks.history.outcome import judged
from h9s.stacks.history.revisions import rollback_target
from h9s.stacks.members import Stack, Workload, stack_of, was_deployed
from h9s.syntax.durations import human_duration
from h9s.syntax.names import label_value_problem

#: The most changes that a verdict names.
_MAX_CHANGES = 20


@dataclass(frozen=True)
class Standing:
    """A stack's history, compared with what runs."""

    #: Its last revision has the outcome that it has now.
    record: StackHistory
    #: What was changed since the last revision, other than the replicas that an autoscaler sets.
    gap: Sequence[Difference] = ()
    #: Whether the stack has no services any more.
    is_removed: bool = False
    #: False if the user may not list all that the comparison needs. `record` is then as it was stored.
    is_compared: bool = True

    @property
    def latest(self) -> StackRevision:
        """The last revision."""
        return self.record.revisions[-1]


def standing_of(stack: Stack, record: StackHistory, snapshot: Snapshot) -> Standing:
    """Compare a history that has a revision with the stack's objects."""
    kinds = (*COMPARED_KINDS, Pod)
    if not snapshot.may_read(*(Query(cls, stack.namespace, labels=stack.selector) for cls in kinds)):
        return Standing(record, is_compared=False)
    label = ("label", STACK_LABEL, stack.name)
    labelled: list[ApiObject] = []
    for cls in COMPARED_KINDS:
        labelled += snapshot.find(cls, stack.namespace, label, labels=stack.selector)
    members = [each for each in labelled if was_deployed(each) and not is_deleted(each)]
    pods = snapshot.find(Pod, stack.namespace, label, labels=stack.selector)

    gap = differences(record, members)
    if has_scaling(gap):
        gap = without_autoscaling(gap, _autoscalers(stack.namespace, snapshot))
    is_removed = not any(isinstance(each, Workload) for each in members)
    return Standing(judged(record, members, pods, (), snapshot.now), gap, is_removed)


def _autoscalers(namespace: str, snapshot: Snapshot) -> list[HorizontalPodAutoscaler] | None:
    """Return None if the user may not list them."""
    if not snapshot.may_read(Query(HorizontalPodAutoscaler, namespace)):
        return None
    return snapshot.find(HorizontalPodAutoscaler, namespace)


def _find_standing(stack: Stack, snapshot: Snapshot) -> Standing | None:
    """Return None if the stack has no history, or none that the user can read."""
    name = history_name(stack.name)
    fields = f"metadata.name={name}"
    if not snapshot.may_read(Query(ConfigMap, stack.namespace, fields)):
        return None
    config_map = snapshot.get(ConfigMap, stack.namespace, name, fields=fields)
    if config_map is None or config_map.metadata.labels.get(HISTORY_LABEL) != stack.name:
        return None
    try:
        record = history_of(config_map)
    except InvalidError:
        return None
    return standing_of(stack, record, snapshot) if record.revisions else None


def origin_of(revision: StackRevision) -> str:
    """Return who has deployed a revision, or from which commit its files are."""
    if not revision.HasField("git"):
        return revision.author
    commit = f"commit {syncs.short(revision.git.commit)}"
    # A person can roll back or redeploy a stack from Git too.
    if revision.action == DEPLOY:
        return f"sync {revision.git.sync}, {commit}"
    return f"{revision.author}, {commit}"


def of_stack_with_history(subject: Subject, snapshot: Snapshot) -> Verdict:
    """Return the verdict of `of_stack`, with the stack's revision and what was changed since then."""
    verdict = of_stack(subject, snapshot)
    if label_value_problem(subject.name):
        return verdict
    stack = Stack(subject.name, subject.namespace)
    standing = _find_standing(stack, snapshot)
    return _with_history(verdict, stack, standing, standing.gap, snapshot) if standing else verdict


def of_object_with_history(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    """Return the verdict of `diagnose`. For an object of a stack, it also has the stack's revision, and
    whether this object was changed since then."""
    verdict = diagnose(obj, snapshot)
    is_deployed = isinstance(obj, COMPARED_KINDS) and was_deployed(obj)
    if not (stack_of(obj) and (is_deployed or (isinstance(obj, Pod) and verdict.is_unwell))):
        return verdict
    stack = Stack(stack_of(obj), obj.metadata.namespace)
    standing = _find_standing(stack, snapshot)
    if standing is None:
        return verdict
    gap = [each for each in standing.gap if each.name == object_name(obj)]
    return _with_history(verdict, stack, standing, gap, snapshot)


def _with_history(
    verdict: Verdict, stack: Stack, standing: Standing, gap: Sequence[Difference], snapshot: Snapshot
) -> Verdict:
    latest = standing.latest
    age = human_duration(max(snapshot.now - latest.time, 0))
    revision = f"revision {latest.number}, from {age} ago by {origin_of(latest)}"
    to_latest = f"`howbectl stack rollback {stack.arguments} --to {latest.number}`"
    steps = [verdict.next_step]

    if standing.is_removed:
        evidence = [f"stack {stack.name} was removed after {revision}"]
        steps.append(f"to bring it back, run {to_latest}")
    else:
        evidence = [f"stack {stack.name} is at {revision}"]
        evidence += [f"since revision {latest.number}, {each}" for each in gap[:_MAX_CHANGES]]
        if len(gap) > _MAX_CHANGES:
            evidence.append(f"and {len(gap) - _MAX_CHANGES} more changes")
        if any(each.change is not Change.ROLLED_BACK for each in gap):
            steps.append(f"a change by hand stays until the next deploy: to take it back, run {to_latest}")
        if snapshot.may_read(Query(SnapshotGroup, stack.namespace, labels=stack.selector)):
            groups = _of_stack(SnapshotGroup, stack, snapshot)
            restores = _of_stack(GroupRestore, stack, snapshot)
            evidence += data_standing.evidence(stack, latest, groups, restores)
        if verdict.is_unwell:
            steps.append(_rollback_advice(stack, standing, snapshot))
    return verdict._replace(evidence=(*verdict.evidence, *evidence), next_step="; ".join(filter(None, steps)))


def rollback_advice(stack: Stack, snapshot: Snapshot) -> str:
    """Return a clause that names `stack rollback` if the stack's last revision is not up, and there is one to
    return to. Otherwise return ""."""
    standing = _find_standing(stack, snapshot)
    return _rollback_advice(stack, standing, snapshot) if standing else ""


def _rollback_advice(stack: Stack, standing: Standing, snapshot: Snapshot) -> str:
    record, gap = standing.record, standing.gap
    command = f"howbectl stack rollback {stack.arguments}"
    groups = _of_stack(SnapshotGroup, stack, snapshot)
    if data_standing.is_restored_by_itself(standing.latest, groups):
        return (
            f"h9s rolls back the data of revision {standing.latest.number} too, as x-h9s-update.on_failure"
            f" asks: `howbectl stack checkpoints {stack.arguments}` shows how far that is, and where the"
            " replaced data is kept"
        )
    restorable = data_standing.restorable_revision(record, gap, groups)
    if restorable and data_standing.crashes_on_newer_data(record, gap, _of_stack(Pod, stack, snapshot)):
        revision, group = restorable
        return (
            "the version that was rolled back to may not read data that the newer one has changed:"
            f" `{command}"
            f" --with-data` also returns the data to {time_of(group)}, as revision {revision.number} left it"
        )
    target = rollback_target(record, gap) if standing.latest.outcome == NOT_UP else None
    if target is None:
        return ""
    advice = (
        f"if revision {standing.latest.number} is the cause, `{command}` returns to revision {target.number}"
    )
    if restorable and restorable[0].number == target.number:
        advice += ", and with `--with-data` to its data too"
    return advice


def _of_stack(cls: type[M], stack: Stack, snapshot: Snapshot) -> list[M]:
    """Return the stack's objects of a kind, or none if the user may not list them."""
    if not snapshot.may_read(Query(cls, stack.namespace, labels=stack.selector)):
        return []
    return snapshot.find(cls, stack.namespace, ("label", STACK_LABEL, stack.name), labels=stack.selector)
