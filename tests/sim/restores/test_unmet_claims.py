"""A claim gets its data back although the cluster cannot give it the size or the class that it asks for."""

from __future__ import annotations

import pytest

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import snapshots, storage
from tests.sim.restores.stories import LOCAL, REPLICATED, Route, tell
from tests.sim.workloads import made


@pytest.mark.parametrize("size", ["5Ti", "500Ti"], ids=["beyond-the-disks", "beyond-the-limit"])
@pytest.mark.parametrize("is_deleted", [False, True], ids=["existing", "deleted"])
@pytest.mark.parametrize("mode", [snapshots.FROM_SNAPSHOT, snapshots.FROM_BACKUP])
def test_a_claim_whose_request_does_not_fit_is_bound_after_its_restore(mode, is_deleted, size):
    story = tell(Route(mode, REPLICATED, is_deleted=is_deleted, request=size))
    assert story.outcome == snapshots.SUCCEEDED, story.message
    (claim,) = (it for it in story.cluster.objects(PersistentVolumeClaim) if it.metadata.name == "data")
    assert (claim.status.phase, claim.status.capacity["storage"]) == ("Bound", "1Gi")


def test_a_claim_that_waits_for_a_volume_is_restored_into_another_class():
    async def apply_manifest(story):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = made("v1", "PersistentVolumeClaim", "data", spec={**spec, "storageClassName": REPLICATED})
        await story.cluster.create([claim])

    route = Route(snapshots.FROM_BACKUP, REPLICATED, {"storage_class_name": LOCAL}, is_deleted=True)
    story = tell(route, before_order=apply_manifest)
    assert story.outcome == snapshots.SUCCEEDED, story.message
    (claim,) = (it for it in story.cluster.objects(PersistentVolumeClaim) if it.metadata.name == "data")
    assert (claim.status.phase, storage.class_of(claim)) == ("Bound", LOCAL)
