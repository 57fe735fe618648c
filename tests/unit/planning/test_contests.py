"""A plan says that workloads compete only if they do, and says where the data of a pod is."""

from __future__ import annotations

from h9s.api.volumes import storage
from h9s.planning.plan import CONTESTED
from tests.builders.volumes import bound_claim, volume_on
from tests.sim.planning import text, workload
from tests.unit.planning.three_servers import plan, server_node


def test_a_pod_that_waits_for_its_data_competes_with_nobody():
    nodes = [server_node(1), server_node(2), server_node(3)]
    nodes[1].spec.unschedulable = True
    volume = volume_on("n2")
    volume.metadata.name, volume.metadata.labels[storage.HOSTNAME_LABEL] = "pv-data", "n2"
    found = plan(
        [*nodes, volume, bound_claim("data", "")],
        workload("db", pod="volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"),
        workload("web", 3),
    )
    assert "n1: the data of claim data is on n2" in text(found.change)
    assert CONTESTED not in found.notes


def test_pods_that_lack_room_compete():
    nodes = [server_node(1), server_node(2), server_node(3)]
    assert CONTESTED in plan(nodes, workload("db", 3, "900m"), workload("web", 2, "900m")).notes
