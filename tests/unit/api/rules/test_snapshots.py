"""The mode of a ClaimRestore, and the table of its phases."""

from __future__ import annotations

from typing import Any

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreSpec
from h9s.api.rules.snapshots import restore_defaults, restore_errors, status_errors, update_errors
from h9s.api.volumes import snapshots
from h9s.controllers.volumes.restores import STEPS
from h9s.errors import RefusedError

SPECS: dict[str, dict[str, Any]] = {
    "FromSnapshot": {"snapshot_name": "s"},
    "FromClaim": {"source_claim_name": "c"},
    "FromBackup": {"backup_restore_uid": "u"},
    "Move": {"move": True, "node_name": "n"},
}


def stored(**spec: Any) -> ClaimRestore:
    restore = ClaimRestore(spec=ClaimRestoreSpec(claim_name="data", **spec))
    restore_defaults(restore)
    return restore


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_a_restore_without_a_mode_gets_it_when_it_is_created_or_updated(mode: str):
    old, new = ClaimRestore(spec=ClaimRestoreSpec(claim_name="data", **SPECS[mode])), stored(**SPECS[mode])
    assert new.spec.mode == mode
    assert not restore_errors(old) + restore_errors(new) + update_errors(new, old)


def test_the_mode_move_sets_the_flag_that_earlier_versions_read():
    assert stored(mode="Move", node_name="n") == stored(**SPECS["Move"])


@pytest.mark.parametrize("fields", SPECS)
@pytest.mark.parametrize("mode", [*SPECS, "move"])
def test_a_mode_must_agree_with_the_other_fields(mode: str, fields: str):
    assert len(restore_errors(stored(mode=mode, **{"node_name": "n", **SPECS[fields]}))) == (mode != fields)


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_each_phase_is_reached_and_is_the_turn_of_exactly_one_program(mode: str):
    table, restore = snapshots.TRANSITIONS[mode], stored(**SPECS[mode])
    assert {"", *(each for following in table.values() for each in following)} == {*table, "Succeeded"}
    of_nodes = {phase for phase in table if snapshots.node_fields(snapshots.with_phase(restore, phase))}
    assert STEPS[mode].keys() == table.keys() - of_nodes


def test_a_restore_cannot_leave_its_table():
    move = snapshots.with_phase(stored(**SPECS["Move"]), "Stopping")
    assert snapshots.advanced(move).status.phase == "Reading"
    with pytest.raises(RefusedError, match="phase Stopping does not lead to Binding"):
        snapshots.advanced(move, "Binding")
    assert status_errors(snapshots.with_phase(move, "Replacing"))
