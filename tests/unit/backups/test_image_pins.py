"""A restore brings back which images a workload ran."""

from typing import Any

import pytest

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.image_pins_pb2 import ImagePin
from h9s.backups import objects
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from tests.unit.backups.cluster_state import State


def pin(digest: str, standby: str) -> ImagePin:
    made = ImagePin()
    made.metadata.namespace, made.metadata.name, made.metadata.uid = "shop", "db", "uid"
    made.metadata.labels["h9s.io/stack"] = "shop"
    made.metadata.owner_references.add(api_version="apps/v1", kind="Deployment", name="db", uid="gone")
    made.spec.images.add(image="db:1", digest=digest)
    made.spec.standby_nodes.append(standby)
    return made


@pytest.mark.parametrize(
    ("current", "is_written"), [(None, True), (pin("b", "n1"), True), (pin("a", "n2"), False)]
)
def test_a_pin_comes_with_its_stack_unless_only_its_nodes_differ(current, is_written):
    saved, restore = pin("a", "n1"), BackupRestore()
    restore.spec.namespace = restore.spec.stack = "shop"
    present = Present({"uid": current} if current else {}, {}, {}, {}, (), {})
    state: Any = State(saved)
    plan = RestorePlan(restore, ClusterBackup(), state, objects.select([saved], restore.spec, []), present)
    written = [ImagePin.FromString(each.object.value) for write in plan.writes for each in write]
    assert [(each.spec.images[0].digest, each.spec.restored) for each in written] == [
        ("a", True)
    ] * is_written
