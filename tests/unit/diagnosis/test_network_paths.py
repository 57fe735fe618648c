"""What `howbectl why` and the notifications say about a node whose paths are bad."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Node
from h9s.api.network.paths import PATHS_IMPAIRED
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.network_paths import unexplained_servers
from h9s.diagnosis.nodes import of_node
from h9s.diagnosis.verdict import State, Subject, Verdict
from tests.unit.diagnosis.objects import snapshot_of


@pytest.mark.parametrize(
    ("ready", "reason", "level", "label", "advice"),
    [
        (("True", "HowbeletReady"), "PacketLoss", "warning", "Packet loss", "check the cable"),
        (("False", "BadNetwork"), "PacketLoss", "error", "Packet loss", "check the cable"),
        (("False", "BadNetwork"), "LargePacketsLost", "error", "Wrong MTU", "the same MTU"),
        (("Unknown", "NodeStatusUnknown"), "Deaf", "error", "Deaf", "check the cable"),
    ],
)
def test_the_fault_is_named_and_a_drain_is_advised(ready, reason, level, label, advice):
    node = Node()
    node.metadata.name = "n1"
    node.status.conditions.add(type="Ready", status=ready[0], reason=ready[1])
    node.status.conditions.add(type=PATHS_IMPAIRED, status="True", reason=reason, message="what was measured")
    snapshot = snapshot_of([node])
    for verdict in (of_node(node, snapshot), problem_of(node, snapshot)):
        assert verdict is not None
        assert (verdict.level, verdict.label) == (level, label)
        assert "what was measured" in verdict.cause
        assert advice in verdict.next_step
        assert "`howbectl drain n1`" in verdict.next_step


def test_a_server_is_not_called_off_when_its_paths_explain_its_silence():
    servers = [(Subject("Server", "", name), Verdict("warning", "No answer")) for name in ("n1", "n2")]
    nodes = [
        (Subject("Node", "", "n1"), Verdict("error", State.WRONG_MTU)),
        (Subject("Node", "", "n2"), Verdict("error", "Not ready")),
    ]
    assert unexplained_servers(servers, nodes) == servers[1:]
