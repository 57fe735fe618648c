"""The steps of a restore's plan: their types, which of them a status holds, and what they allow. Pure.

A step *destroys* if it replaces the data of a claim or deletes an object. Three rules protect the user:

1. A status lists every step that destroys, however long the plan is. Only other steps are left out.
2. A plan whose destroying steps do not fit into a status is refused.
3. A restore is planned again when it is confirmed, and after a failover. It may then destroy only what its
   status has listed.

A status has each step twice: typed in its field `plan`, and as a sentence in its field `steps`. Up to 0.4.0,
it had only the sentences. `old_formats.py` reads them.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreStatus, RestoreStep
from h9s.api.backups import backups, old_formats
from h9s.errors import RefusedError

#: The types of steps. `RestoreStep` in the protocol explains them.
CREATE, REPLACE, REPLACE_DATA, DELETE = "Create", "Replace", "ReplaceData", "Delete"
FILL, LOAD, KEEP, LEAVE_OUT = "Fill", "Load", "Keep", "LeaveOut"
REACH, ADAPT, WARNING, MORE, UNKNOWN = "Reach", "Adapt", "Warning", "More", "Unknown"

#: A status lists this many steps. It lists more only if they destroy, or have the type Reach or Warning.
MOST_STEPS = 1500
#: An object has room for about a megabyte.
_MOST_BYTES = 1_000_000
#: What protobuf adds to a step and to its sentence in a status.
_FRAMING_BYTES = 6
#: If a plan is too long, steps of these types are listed right after those that destroy, in this order.
_PREFERRED = (REACH, WARNING, REPLACE, LEAVE_OUT)


def step(type_: str, text: str) -> RestoreStep:
    """Return a step that destroys nothing, and so needs no record of its object."""
    return RestoreStep(type=type_, text=text)


def warning(text: str) -> RestoreStep:
    """Return a step that only warns."""
    return step(WARNING, f"warning: {text}")


def destroys(step: RestoreStep) -> bool:
    """Return whether the step replaces the data of a claim, or deletes an object."""
    return step.type in (REPLACE_DATA, DELETE)


def require_room(steps: Sequence[RestoreStep]) -> None:
    """Raise RefusedError unless a status can list all steps that destroy."""
    destroying = [each for each in steps if destroys(each)]
    if sum(map(_size, destroying)) > _MOST_BYTES:
        raise RefusedError(
            f"it would replace or delete {len(destroying):,} claims and Helm revisions, which is more than a "
            "plan can show. Restore it in parts, with --stack or --claim"
        )


def listed(steps: Sequence[RestoreStep]) -> list[RestoreStep]:
    """Return the steps that a status holds, in their order. A last one counts those that are left out."""
    by_importance = sorted(range(len(steps)), key=lambda index: _importance(steps[index]))
    chosen: list[int] = []
    size = 0
    for index in by_importance:
        size += _size(steps[index])
        # `MOST_STEPS` does not limit the steps that destroy, nor those of the types Reach and Warning.
        is_subject_to_count = _importance(steps[index]) > _PREFERRED.index(WARNING)
        if size > _MOST_BYTES or (len(chosen) >= MOST_STEPS and is_subject_to_count):
            break
        chosen.append(index)
    kept = [steps[index] for index in sorted(chosen)]
    if len(kept) < len(steps):
        kept.append(step(MORE, f"and {len(steps) - len(kept)} more steps, which replace no claim's data"))
    return kept


def _importance(step: RestoreStep) -> int:
    """Return the step's rank. Steps with lower numbers get their places in the status first."""
    if destroys(step):
        return -1
    return _PREFERRED.index(step.type) if step.type in _PREFERRED else len(_PREFERRED)


def _size(step: RestoreStep) -> int:
    """Return the bytes that a step takes in a status. Its text counts twice, because released clients read
    `steps`."""
    return step.ByteSize() + len(step.text.encode()) + _FRAMING_BYTES


def steps_of(status: BackupRestoreStatus) -> list[RestoreStep]:
    """Return the steps that the status lists, whichever version has written it."""
    if _is_typed(status):
        return list(status.plan)
    return [_from_sentence(each) for each in status.steps]


def _is_typed(status: BackupRestoreStatus) -> bool:
    """Return whether the typed steps in `plan` are up to date.

    A coordinator of 0.4.0 that takes a restore over writes new sentences, and leaves `plan` as it was.
    """
    return [each.text for each in status.plan] == list(status.steps)


def _from_sentence(text: str) -> RestoreStep:
    """Return the typed step that a sentence of 0.4.0 or earlier stands for."""
    if claim := old_formats.replaced_claim(text):
        namespace, name = claim
        return RestoreStep(
            type=REPLACE_DATA, text=text, kind="PersistentVolumeClaim", namespace=namespace, name=name
        )
    if old_formats.counts_more_steps(text):
        return step(MORE, text)
    return step(REACH if old_formats.says_what_a_copy_reaches(text) else UNKNOWN, text)


def require_shown(steps: Sequence[RestoreStep], status: BackupRestoreStatus) -> None:
    """Raise RefusedError if one of the steps destroys something that the status has not listed.

    An object of the same name with another uid is something else. Sentences have no uids, so for a status
    without types, the name decides."""
    shown = {_subject(each): each.uid for each in steps_of(status) if destroys(each)}
    for each in filter(destroys, steps):
        if _subject(each) not in shown:
            raise RefusedError(f"the plan has changed since it was shown, and would now {each.text}")
        # The uid is "" if the status had only sentences.
        if shown[_subject(each)] not in ("", each.uid):
            raise RefusedError(
                f"the plan has changed since it was shown: {each.kind} {each.namespace}/{each.name} was "
                "deleted and created again"
            )


def _subject(step: RestoreStep) -> tuple[str, str, str]:
    return step.kind, step.namespace, step.name


def may_hide_claims(restore: BackupRestore) -> bool:
    """Return whether the plan may replace claims that it does not list, because 0.4.0 or earlier has cut it
    off."""
    if restore.spec.existing != backups.REPLACE or _is_typed(restore.status):
        return False
    return any(each.type == MORE for each in steps_of(restore.status))
