"""A claim that requests more than it can get has its data restored into a volume of the old size."""

from __future__ import annotations

import pytest

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import snapshots
from tests.sim.restores.stories import REPLICATED, Route, tell


@pytest.mark.parametrize("size", ["5Ti", "500Ti"], ids=["beyond-the-disks", "beyond-the-limit"])
@pytest.mark.parametrize("is_deleted", [False, True], ids=["existing", "deleted"])
@pytest.mark.parametrize("mode", [snapshots.FROM_SNAPSHOT, snapshots.FROM_BACKUP])
def test_a_claim_whose_request_does_not_fit_is_bound_after_its_restore(mode, is_deleted, size):
    story = tell(Route(mode, REPLICATED, is_deleted=is_deleted, request=size))
    assert story.outcome == snapshots.SUCCEEDED, story.message
    (claim,) = (it for it in story.cluster.objects(PersistentVolumeClaim) if it.metadata.name == "data")
    assert (claim.status.phase, claim.status.capacity["storage"]) == ("Bound", "1Gi")
