"""The tables of stacks do not believe the status of a pod whose node is not ready."""

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s.api.stacks import stack_labels
from h9s.syntax.names import LAST_APPLIED
from tests.unit.diagnosis.objects import LOST, READY, made, shop_pod, sized_node


@pytest.mark.parametrize(("condition", "up"), [(READY, "1"), (LOST, "0")])
def test_only_pods_on_ready_nodes_count(cluster, howbectl, condition, up):
    spec = {"replicas": 1, "template": {"spec": {"containers": [{"name": "app", "image": "shop:2"}]}}}
    status = dict.fromkeys(("replicas", "readyReplicas", "updatedReplicas", "availableReplicas"), 1)
    web = made(Deployment, "web", spec=spec, status={**status, "observedGeneration": 1})
    web.metadata.annotations[LAST_APPLIED] = "{}"
    for each in (web, shop_pod("a")):
        each.metadata.labels.update({stack_labels.STACK_LABEL: "shop", stack_labels.SERVICE_LABEL: "web"})
        cluster.put(each)
    cluster.put(sized_node("n1", conditions=[condition]))
    assert howbectl("stack ls").lines[1].split()[:3] == ["shop", "1", up]
    assert howbectl("stack services shop -n shop").lines[1].split()[:3] == ["web", "replicated", f"{up}/1"]
