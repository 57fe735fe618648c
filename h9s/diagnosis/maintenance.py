"""Judges rounds of reboots and drills."""

from __future__ import annotations

from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines import maintenance
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Verdict


def of_maintenance(request: Maintenance, snapshot: Snapshot) -> Verdict:
    """Judge a round of reboots or a drill. A bad outcome is a warning until there is a later Maintenance with
    the same action."""
    status, name = request.status, request.metadata.name
    if maintenance.is_active(request):
        return Verdict("busy", status.step or "Pending", status.message)
    if status.phase == maintenance.SUCCEEDED and not any(each.difference for each in status.results):
        return Verdict("ok", status.phase, status.message)
    last = maintenance.latest(snapshot.find(Maintenance), request.spec.action)
    if last is None or last.metadata.name != name:
        return Verdict("idle", status.phase, status.message)
    if request.spec.action == maintenance.DRILL:
        step = "`howbectl drill --status` shows the results"
    else:
        rest = _rest_of(request)
        step = f"once that is fixed, continue with `{rest}`" if rest else "no other machine needs a reboot"
    step += f"; run `howbectl delete maintenance {name}` to dismiss this"
    return Verdict("warning", status.phase, status.message, step, is_final=True)


def planned_absence(machine: str, snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on a machine that is away, if a reboot or a drill is the reason."""
    if not snapshot.may_read(Query(Maintenance)):
        return None
    for request in filter(maintenance.is_active, snapshot.find(Maintenance)):
        # It is the turn of the first of the remaining machines.
        if request.status.remaining[:1] != [machine]:
            continue
        ends = request.status.since.seconds + request.spec.cut_seconds + maintenance.ANSWER_SECONDS
        if request.status.step == maintenance.CUTTING and snapshot.now < ends:
            cause = f"a drill is disconnecting it for {request.spec.cut_seconds} s"
            return Verdict("warning", "Drill", cause, "wait, or follow it with `howbectl drill --status`")
        if request.status.step == maintenance.REBOOTING:
            step = "wait, or follow it with `howbectl cluster reboot --status`"
            return Verdict("warning", "Rebooting", "it is being rebooted as part of a rolling reboot", step)
    return None


def _rest_of(request: Maintenance) -> str:
    """Return the command that reboots the machines which a round has not rebooted; "" if there are none."""
    spec, status = request.spec, request.status
    rebooted = {
        name for name, it in status.answers.items() if it.step == maintenance.REBOOTING and not it.refusal
    }
    # If the status lists no skipped or remaining machines, those of the request are taken instead.
    rest = [
        name for name in [*sorted(status.skipped), *status.remaining] or spec.machines if name not in rebooted
    ]
    # If nothing was rebooted and no machine is named, the command names none, and so reboots all.
    if rebooted and not rest:
        return ""
    options = {
        "--if-required": spec.if_required,
        "--delete-emptydir-data": spec.delete_empty_dir_data,
        "--force": spec.force,
        "--ignore-unready": spec.ignore_unready,
        f"--timeout={spec.timeout_seconds}s": spec.timeout_seconds > maintenance.TIMEOUT_SECONDS,
    }
    return " ".join(("howbectl cluster reboot", *filter(options.get, options), *rest))
