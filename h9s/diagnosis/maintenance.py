"""Judges rounds of reboots, drills and upgrades."""

from __future__ import annotations

from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines import maintenance
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import Verdict

#: A step of an upgrade usually takes seconds. One that takes this long needs a look.
_SLOW_UPGRADE_SECONDS = 300


def of_maintenance(request: Maintenance, snapshot: Snapshot) -> Verdict:
    """Judge a Maintenance. A bad outcome is a warning until there is a later one with the same action."""
    status, name = request.status, request.metadata.name
    if maintenance.is_active(request):
        return _of_active(request, snapshot)
    if status.phase == maintenance.SUCCEEDED and not any(each.difference for each in status.results):
        return Verdict("ok", status.phase, status.message)
    last = maintenance.latest(snapshot.find(Maintenance), request.spec.action)
    if last is None or last.metadata.name != name:
        return Verdict("idle", status.phase, status.message)
    if request.spec.action == maintenance.DRILL:
        step = "`howbectl drill --status` shows the results"
    elif request.spec.action == maintenance.UPGRADE:
        step = f"once that is fixed, {how_to_finish(request)}"
    else:
        rest = _rest_of(request)
        step = f"once that is fixed, continue with `{rest}`" if rest else "no other machine needs a reboot"
    step += f"; run `howbectl delete maintenance {name}` to dismiss this"
    return Verdict("warning", status.phase, status.message, step, is_final=True)


def _of_active(request: Maintenance, snapshot: Snapshot) -> Verdict:
    """Judge a Maintenance that has not ended. The leader ends a step that takes too long, so a step that
    lasts even longer shows that nobody takes the decisions."""
    status, spec = request.status, request.spec
    if status.step:
        deadline = status.since.seconds + spec.timeout_seconds + spec.cut_seconds
    else:
        deadline = request.metadata.creation_timestamp.seconds
    if not snapshot.is_before(deadline + 2 * maintenance.ANSWER_SECONDS):
        cause = f"no server continues this {spec.action.lower()}"
        if status.message:
            cause += f"; its last status was: {status.message}"
        name = request.metadata.name
        step = f"run `h9s doctor` on the leader, or end it with `howbectl delete maintenance {name}`"
        return Verdict("warning", "Stuck", cause, step)
    is_upgrading = spec.action == maintenance.UPGRADE and bool(status.step)
    if is_upgrading and not snapshot.is_recent(status.since, _SLOW_UPGRADE_SECONDS):
        cause = f"it has made no progress for over {_SLOW_UPGRADE_SECONDS // 60} minutes: {status.message}"
        return Verdict("warning", status.step, cause, "wait, or run `h9s upgrade --cancel` on a server")
    return Verdict("busy", status.step or "Pending", status.message)


def how_to_finish(upgrade: Maintenance) -> str:
    """Return the advice on how to upgrade the machines that this Maintenance has left out."""
    wheel = upgrade.spec.wheel
    if wheel.server and wheel.version:
        return f"run `h9s upgrade --all {wheel.version}` on {wheel.server}"
    return f"run `h9s upgrade --all {wheel.file}` on a server that has this file"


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
