"""When a service of a localhost group gets a claim for its image's VOLUMEs, the others need it too."""

from __future__ import annotations

import pytest

from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, STACK_LABEL
from h9s.controllers.volumes.image_volumes import decide
from tests.builders.pods import pod


def member(name, group, owner="ReplicaSet"):
    made = pod(name)
    made.metadata.uid = name
    made.metadata.labels.update({STACK_LABEL: "shop", LOCALHOST_GROUP: group})
    made.metadata.owner_references.add(kind=owner, uid=name, controller=True)
    return made


@pytest.mark.parametrize(("has_claim", "replaced"), [(False, ["broker", "hub"]), (True, ["broker"])])
def test_the_lasting_pods_of_the_group_are_replaced_once(has_claim, replaced):
    broker = member("broker", "a")
    broker.metadata.annotations[stack_volumes.IMAGE_VOLUMES] = "broker-volumes"
    waiting = broker.status.container_statuses.add(name="broker").state.waiting
    waiting.reason, waiting.volume_paths[:] = stack_volumes.NEEDS_CLAIM, ["/data"]
    neighbors = [broker, member("hub", "a"), member("task", "a", owner="Job"), member("other", "b")]
    operations = decide(broker, has_claim=has_claim, neighbors=neighbors).operations
    assert [each.key.name for each in operations if not each.HasField("object")] == replaced
