import pytest

from h9s._pb.placement_pb2 import Taint
from h9s.errors import UsageError
from h9s.kubelet.nodes.labels_and_taints import parse_node_labels, parse_node_taints


def test_labels():
    texts = ("disk=ssd", "example.com/rack=r1", "empty=", "topology.kubernetes.io/zone=a", "disk=ssd")
    assert parse_node_labels(texts) == {
        "disk": "ssd",
        "example.com/rack": "r1",
        "empty": "",
        "topology.kubernetes.io/zone": "a",
    }


@pytest.mark.parametrize(
    ("texts", "message"),
    [
        (["disk"], "write KEY=VALUE"),
        (["=ssd"], "'' is not a valid key"),
        (["disk=s s d"], "'s s d' is not a valid label value"),
        (["disk=ssd", "disk=hdd"], "given twice: 'ssd' and 'hdd'"),
        (["node-restriction.kubernetes.io/team=a"], "a node may not set this label itself"),
        (["node-role.kubernetes.io/control-plane="], "a node may not set this label itself"),
    ],
)
def test_refused_labels(texts, message):
    with pytest.raises(UsageError, match=message):
        parse_node_labels(texts)


def test_taints():
    assert parse_node_taints(["gpu=yes:NoSchedule", "broken:NoExecute", "gpu=yes:NoSchedule"]) == (
        Taint(key="gpu", value="yes", effect="NoSchedule"),
        Taint(key="broken", effect="NoExecute"),
    )


@pytest.mark.parametrize(
    ("texts", "message"),
    [
        (["gpu=yes"], "use KEY=VALUE:EFFECT or KEY:EFFECT"),
        (["gpu=yes:Never"], "the effect 'Never' is not one of NoSchedule, PreferNoSchedule, NoExecute"),
        ([":NoSchedule"], "'' is not a valid key"),
        (["gpu=a b:NoSchedule"], "'a b' is not a valid label value"),
        (["gpu=a:NoSchedule", "gpu=b:NoSchedule"], "gpu:NoSchedule is given twice"),
    ],
)
def test_refused_taints(texts, message):
    with pytest.raises(UsageError, match=message):
        parse_node_taints(texts)
