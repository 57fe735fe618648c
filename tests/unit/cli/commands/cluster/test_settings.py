"""What `howbectl cluster settings apply` checks against the cluster's machines."""

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Replica
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.core_pb2 import Node
from tests.builders.metadata import named


@pytest.mark.parametrize(("vip", "owner"), [("192.0.2.1", "m1"), ("192.0.2.2", "n1"), ("192.0.2.3", "")])
def test_the_virtual_address_is_no_machines_own(cluster, howbectl, vip, owner):
    status = ClusterStatusResponse(replicas=[Replica(id="m1", api_address="192.0.2.1:7400")])
    cluster.statuses = dict.fromkeys(cluster.servers, status)
    cluster.put(named(ClusterSettings, "cluster"))
    addresses = [
        {"type": "InternalIP", "address": "192.0.2.2"},
        {"type": "ExternalIP", "address": "192.0.2.3"},
    ]
    cluster.put(named(Node, "n1", status={"addresses": addresses}))
    said = howbectl("cluster settings apply -f - --dry-run", stdin=f"machineDefaults: {{vip: {vip}}}")
    assert said.exit_code == bool(owner), said.stderr
    assert (f"machineDefaults.vip: {vip} is the address of {owner}" in said.stderr) == bool(owner)
