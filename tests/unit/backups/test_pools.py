"""Into which pool a restore from a backup puts a volume."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

import pytest

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s.api.backups import backups
from h9s.api.volumes import pools
from h9s.backups.inventory import Inventory
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.controllers.volumes.classes import local_path_class
from tests.builders.backups import backup_node, claim_with_volume
from tests.builders.nodes import with_pool
from tests.unit.backups.cluster_state import State


def plan(*nodes, current=None, **spec):
    claim, volume = claim_with_volume("photos")
    volume.metadata.annotations[pools.POOL] = "data"
    state = State(claim, volume)
    (part,) = Inventory(state).parts
    part.snapshot = "arrived"
    objects = {} if current is None else {claim.metadata.uid: current}
    volumes = {"photos": volume} if current is not None and current.spec.volume_name else {}
    volume.status.phase = "Bound"
    present = Present(
        objects, {it.metadata.name: it for it in nodes}, {"local-path": local_path_class()}, volumes, (), {}
    )
    backup = ClusterBackup(status={"phase": backups.COMPLETE, "parts": [part]})
    return RestorePlan(BackupRestore(spec={"namespace": "shop", **spec}), backup, state, [claim], present)


def test_a_node_with_the_pool_is_preferred():
    ((delivery,),) = plan(backup_node("a"), with_pool(backup_node("b"), "data")).groups
    assert (delivery.node, delivery.claim_restore.spec.pool) == ("b", "data")


def test_without_the_pool_the_plan_says_where_the_data_goes():
    made = plan(backup_node("a"))
    ((delivery,),) = made.groups
    assert delivery.claim_restore.spec.pool == ""
    assert any("default pool, as a has no pool data" in each.text for each in made.steps)


def test_the_system_disk_does_not_stand_in_for_a_disk_that_is_not_mounted():
    (missing,) = plan(with_pool(backup_node("a"), "data", problem="is not mounted")).missing
    assert "its pool data is not mounted" in missing


def test_a_volume_whose_disk_is_not_mounted_is_replaced_only_on_a_node_that_is_named():
    current, _ = claim_with_volume("photos")
    nodes = with_pool(backup_node("n1"), "data", problem="is not mounted"), backup_node("n2")
    (missing,) = plan(*nodes, current=current, existing=backups.REPLACE).missing
    assert "n1: its pool data is not mounted" in missing
    ((delivery,),) = plan(*nodes, current=current, existing=backups.REPLACE, node_name="n2").groups
    assert delivery.node == "n2"


@pytest.mark.parametrize(("chosen", "pool"), [("fast", "fast"), ("default", ""), ("", "data")])
def test_a_claim_without_a_volume_gets_the_pool_that_it_has_chosen(chosen, pool):
    current, _ = claim_with_volume("photos")
    current.spec.volume_name = ""
    current.metadata.annotations.clear()
    if chosen:
        current.metadata.annotations[pools.POOL] = chosen
    ((delivery,),) = plan(with_pool(backup_node("a"), pool or "data"), current=current).groups
    assert delivery.claim_restore.spec.pool == pool
