"""What `why` says of nodes that an upgrade has left behind."""

import pytest

from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.diagnosis.nodes import of_node
from h9s.diagnosis.rules import diagnose
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.unit.diagnosis.objects import snapshot_of


def running(name, version, *, is_server=False):
    made = node(name, ready="True", labels={SERVER_LABEL: "true"} if is_server else {})
    made.status.node_info.kubelet_version = f"v{version}"
    return made


def test_an_older_node_is_named_with_the_server_that_can_finish_the_upgrade():
    nodes = [running("a", "0.9.0"), running("b", "0.10.0"), running("c", "0.10.0", is_server=True)]
    snapshot = snapshot_of(nodes)
    older, *others = (diagnose(each, snapshot) for each in nodes)
    assert older.cause == "it runs h9s 0.9.0, but c runs 0.10.0, so an upgrade is only half done"
    assert older.next_step == "finish the upgrade: run `h9s upgrade --all 0.10.0` on c"
    assert [each.level for each in others] == ["ok", "ok"]
    # The rules for pods ask this one, and must not blame the version.
    assert of_node(nodes[0], snapshot).level == "ok"


def test_the_warning_ends_when_the_last_node_is_upgraded():
    older = running("a", "0.5.0")
    snapshot = snapshot_of([older, running("b", "0.5.1")])
    assert "copy the wheel in /opt/h9s/current from b" in diagnose(older, snapshot).next_step
    snapshot.put(upgraded := running("a", "0.5.1"))
    assert diagnose(upgraded, snapshot).level == "ok"


def test_during_an_upgrade_the_advice_is_to_wait():
    older = running("a", "0.5.0")
    upgrade = Maintenance(metadata=meta("upgrade-1", ""), spec=MaintenanceSpec(action="Upgrade"))
    verdict = diagnose(older, snapshot_of([older, running("b", "0.5.1"), upgrade]))
    assert verdict.next_step == "wait, or follow it with `h9s upgrade --status` on a server"


@pytest.mark.parametrize(
    "versions", [("0+unknown", "0.5.0"), ("0.5.0", "0+unknown"), ("0.5.0", "0.5.0+ours")]
)
def test_versions_that_have_no_order_are_no_problem(versions):
    nodes = [running("a", versions[0]), running("b", versions[1])]
    assert diagnose(nodes[0], snapshot_of(nodes)).level == "ok"
