"""A restore loads the built images that a stack's rollback needs, and does not depend on them."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Pod
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.stack_history_pb2 import StackHistory
from h9s.api.backups import backups
from h9s.api.images import loaded_images
from h9s.api.stacks.stack_history import HISTORY_LABEL, NOT_UP, UP, history_name, with_history
from h9s.api.stacks.stack_names import BUILT_PREFIX
from h9s.backups import objects
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from tests.unit.backups.cluster_state import State

#: The outcome of each revision, by the name of its image's archive. A rollback returns to `good`.
OUTCOMES = {"old": UP, "good": UP, "broken": NOT_UP, "running": UP}


def image_name(archive):
    return f"{BUILT_PREFIX}shop/web:{archive}"


def plan_with(archives, **spec):
    """Return the plan for a backup that has the data of these archives."""
    history, images = StackHistory(), []
    for number, (archive, outcome) in enumerate(OUTCOMES.items(), start=1):
        name = image_name(archive)
        history.revisions.add(number=number, outcome=outcome, services={"web": {"image": name}})
        metadata = {"name": loaded_images.object_name(name)}
        images.append(LoadedImage(metadata=metadata, spec={"image": name, "archive": archive}))
    labels = {HISTORY_LABEL: "shop"}
    record = ConfigMap(metadata={"name": history_name("shop"), "namespace": "shop", "labels": labels})
    pod = Pod(metadata={"name": "web", "namespace": "shop"})
    pod.spec.containers.add(image=image_name("running"))
    saved = [with_history(record, history), pod, *images]

    backup = ClusterBackup()
    for archive in archives:
        backup.status.parts.add(type=backups.IMAGE, name=archive, snapshot="s")
    restore = BackupRestore(spec={"namespace": "shop", **spec})
    chosen = objects.select(saved, restore.spec, [])
    return RestorePlan(restore, backup, State(*saved), chosen, Present({}, {}, {}, {}, (), {}))


def test_the_image_of_the_rollback_target_is_loaded_but_not_for_a_copy():
    assert plan_with(OUTCOMES).images.keys() == {"good", "running"}
    assert plan_with(OUTCOMES, copy_to="copy").images.keys() == {"running"}


def test_only_the_lack_of_an_image_that_runs_stops_a_restore():
    plan = plan_with(["running"])
    assert not plan.missing
    assert "web:good, which only `howbectl stack rollback` needs" in plan.steps[-1].text
    assert plan_with(["good"]).missing
