"""Which steps of a long plan a status lists, and what howbectl and the diagnosis make of them."""

from __future__ import annotations

import asyncio

import pytest
from click.testing import CliRunner

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec, BackupRestoreStatus, RestoreStep
from h9s.api.backups import backups, restore_steps
from h9s.cli.commands.backup import restore as command
from h9s.cli.root import howbectl
from h9s.cli.session import Session
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import Snapshot
from h9s.errors import RefusedError

CUT_OFF = ["create configmap/a"] * 1500 + ["and 2 more"]


def replacing(count: int, prefix: str = "data") -> list[RestoreStep]:
    return [
        RestoreStep(
            type=restore_steps.REPLACE_DATA,
            text=f"replace the data of claim shop/{prefix}-{number}: 1.5GiB on n1, class local-path",
            kind="PersistentVolumeClaim",
            namespace="shop",
            name=f"{prefix}-{number}",
            uid=f"{number:036}",
        )
        for number in range(count)
    ]


def status_with(steps: list[RestoreStep]) -> BackupRestoreStatus:
    listed = restore_steps.listed(steps)
    return BackupRestoreStatus(phase=backups.PLANNED, plan=listed, steps=[each.text for each in listed])


def test_a_status_lists_all_claims_and_warnings_however_many_steps_come_before():
    grave = [*replacing(3000), restore_steps.warning("mind this")]
    steps = [*[restore_steps.step(restore_steps.CREATE, "create configmap/a")] * 2000, *grave]
    restore_steps.require_room(steps)
    status = status_with(steps)
    assert list(status.plan) == [
        *grave,
        RestoreStep(type="More", text="and 2000 more steps, which replace no claim's data"),
    ]
    assert status.ByteSize() < 1 << 20


def test_a_plan_whose_claims_do_not_fit_into_a_status_is_refused_and_the_refusal_fits():
    steps = replacing(1500, "x" * 240)
    with pytest.raises(RefusedError, match=r"1,500 claims.*in parts"):
        restore_steps.require_room(steps)
    assert status_with(steps).ByteSize() < 1 << 20


def test_the_guard_does_not_depend_on_the_wording():
    shown, other = replacing(2)
    shown.text = other.text = "overwrite something"
    restore_steps.require_shown([shown], status_with([shown]))
    with pytest.raises(RefusedError, match="the plan has changed"):
        restore_steps.require_shown([other], status_with([shown]))


def test_types_that_an_older_coordinator_has_left_behind_are_not_believed():
    status = status_with(replacing(1))
    status.steps[:] = ["create claim shop/data-0: 1.5GiB on n1, class local-path"]
    assert [each.text for each in restore_steps.steps_of(status)] == list(status.steps)
    with pytest.raises(RefusedError, match="the plan has changed"):
        restore_steps.require_shown(replacing(1), status)


@pytest.mark.parametrize(
    ("status", "option", "is_confirmed"),
    [
        (BackupRestoreStatus(phase=backups.PLANNED, steps=CUT_OFF), "--replace", False),
        (BackupRestoreStatus(phase=backups.PLANNED, steps=CUT_OFF), "--keep-existing", True),
        (BackupRestoreStatus(phase=backups.PLANNED, steps=CUT_OFF[:-1]), "--replace", True),
        (status_with([restore_steps.step("Create", "create configmap/a")] * 1502), "--replace", True),
    ],
)
def test_a_plan_that_an_older_server_has_cut_off_replaces_nothing(status, option, is_confirmed, monkeypatch):
    confirmed = []

    async def plan(_, spec: BackupRestoreSpec, *, joins_running):
        return BackupRestore(spec=spec, status=status)

    async def finish(_, restore, *, goes_on):
        confirmed.append((goes_on, diagnose(restore, Snapshot(0)).label))
        return restore

    monkeypatch.setattr(Session, "run", lambda _session, work, _runner: asyncio.run(work(None)))
    monkeypatch.setattr(command, "_propose_restore", plan)
    monkeypatch.setattr(command, "_finish", finish)
    done = CliRunner().invoke(howbectl, f"backup restore monday -n shop {option}")
    assert confirmed == [(is_confirmed, "Planned" if is_confirmed else "Incomplete plan")]
    assert ("too old to list all claims" in done.output) == (not is_confirmed)
