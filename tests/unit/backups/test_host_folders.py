"""What a backup does with the host folder of a stack, and where a restore puts it."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s.api.backups import backups
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders, storage
from h9s.backups.inventory import Inventory, is_awaited, uses
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from tests.builders.backups import backup_node, claim_with_volume, pod_with_claims
from tests.unit.backups.cluster_state import State


def stack(wish=None):
    """Its pod is older than the tie, and lacks the claim."""
    tie, volume = claim_with_volume("host-srv-a", wish=wish, labels={STACK_LABEL: "shop"})
    tie.metadata.annotations.update({host_folders.FOLDER: "/srv/a", storage.SELECTED_NODE: "n1"})
    volume.spec.ClearField("local")
    volume.spec.host_path.path = volume.metadata.annotations[host_folders.FOLDER] = "/srv/a"
    volume.status.phase = "Bound"
    user = pod_with_claims("app", volumes=[{"name": "v", "host_path": {"path": "/srv/a/part"}}])
    user.metadata.labels.update({STACK_LABEL: "shop", SERVICE_LABEL: "app"})
    user.spec.containers.add(name="app").volume_mounts.add(name="v", mount_path="/v")
    return tie, volume, user


def test_a_folder_that_is_left_out_is_named_once_with_the_way_to_include_it():
    found = Inventory(State(*stack()))
    assert not found.parts
    assert [each for each in found.not_covered if "/srv/a" in each] == [
        "claim shop/host-srv-a: host path /srv/a; to include it, annotate the claim with h9s.io/backup=true"
    ]


def test_a_new_cluster_holds_the_pod_back_and_moves_the_tie_but_an_old_one_waits_for_the_machine():
    tie, volume, user = stack("true")
    state = State(tie, volume, user)
    (part,) = Inventory(state).parts
    part.snapshot = "arrived"
    assert is_awaited(part)
    assert uses(user, part)

    def plan(*nodes):
        by_name = {each.metadata.name: each for each in nodes}
        present = Present({tie.metadata.uid: tie}, by_name, {}, {volume.metadata.name: volume}, (), {})
        backup = ClusterBackup(status={"phase": backups.COMPLETE, "parts": [part]})
        return RestorePlan(BackupRestore(), backup, state, [tie], present)

    ((delivery,),) = plan(backup_node("new")).groups
    assert (delivery.node, delivery.fills(tie)) == ("new", True)
    (missing,) = plan(backup_node("new"), backup_node("n1", ready="Unknown")).missing
    assert "the folder is on node n1; --node chooses another" in missing
