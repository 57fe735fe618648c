"""Says why the last update of a stack was not carried out."""

from __future__ import annotations

import shlex

from h9s._pb.updates_pb2 import StackUpdate
from h9s.api.stacks import syncs, updates
from h9s.api.stacks.stack_history import DEPLOY
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import STATELESS, Log, Subject, Verdict, command


def refusal_of(stack: Subject, snapshot: Snapshot) -> Verdict | None:
    """Return a warning if the stack's last update was refused, and the user may see that."""
    if not snapshot.may_read(Query(StackUpdate, stack.namespace)):
        return None
    update = snapshot.get(StackUpdate, stack.namespace, updates.update_name(stack.name))
    if update is None or not update.spec.HasField("refusal"):
        return None
    return of_update(update, snapshot)


def of_update(update: StackUpdate, _snapshot: Snapshot | None = None) -> Verdict:
    """Judge a StackUpdate by its refusal."""
    if not update.spec.HasField("refusal"):
        return Verdict("busy", "Rehearsing") if update.spec.HasField("rehearsal") else STATELESS
    refusal = update.spec.refusal
    subject = f"service {refusal.service}: " if refusal.service else ""
    # The fixed words come first, because a notification cuts off the end of a long cause.
    cause = f"{_origin(update)} was refused, and the stack runs on as it was: {subject}{refusal.cause}"
    if _is_from_sync(update):
        step = f"fix that, or revert the commit; run `howbectl sync now {update.spec.git.sync}` to retry"
    else:
        step = "fix that, and update the stack again"
    verdict = Verdict("warning", "Update refused", cause, step)
    pod, _, container = refusal.log.partition("/")
    if not container:
        return verdict
    step += f"; {command(f'logs -c {shlex.quote(container)}', update, pod)} shows the failed pod's log"
    return verdict._replace(next_step=step, log=Log(pod, container), suggests_log=True)


def failed_rehearsal(update: StackUpdate) -> Verdict | None:
    """Return the problem that a notification reports, if a rehearsal has failed. A sync reports its own."""
    if update.spec.refusal.step != updates.REHEARSAL or _is_from_sync(update):
        return None
    return of_update(update)._replace(is_final=True)


def _is_from_sync(update: StackUpdate) -> bool:
    # A rollback or a pull of a stack from Git names the sync too, but a person has asked for it.
    return bool(update.spec.git.sync) and update.spec.action == DEPLOY


def _origin(update: StackUpdate) -> str:
    spec = update.spec
    if _is_from_sync(update):
        return f"commit {syncs.short(spec.git.commit)} of sync {spec.git.sync}"
    action = f"the {spec.action.lower() or 'update'}"
    return f"{action} by {spec.author}" if spec.author else action
