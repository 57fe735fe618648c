"""What `doctor` and `--install` make of the conditions of this machine's node."""

import pytest

from h9s._pb import core_pb2
from h9s.machine.checks.node_conditions import missing_from_node, node_findings
from tests.builders.nodes import node

WELL = {"Ready": "True", "ServiceProxyReady": "True", "NetworkUnavailable": "False", "DiskPressure": "False"}


def node_with_conditions(*, reason="", **changes):
    found = node("", conditions=WELL | changes)
    for each in found.status.conditions:
        each.reason = reason if each.type in changes else ""
        each.message = f"why {each.type}"
    return found


@pytest.mark.parametrize(
    ("kind", "status", "is_warning"),
    [
        ("Ready", "Unknown", False),
        ("ServiceProxyReady", "Unknown", False),
        ("IngressControllerReady", "False", False),
        ("NetworkUnavailable", "True", False),
        ("PodNetworkReady", "False", False),
        ("SomethingNewReady", "False", False),
        ("MemoryPressure", "True", True),
        ("DiskPressure", "True", True),
        ("PIDPressure", "True", True),
        ("KernelDeadlock", "True", True),
    ],
)
def test_each_bad_condition_is_told_with_its_message(kind, status, is_warning):
    bad = node_with_conditions(**{"IngressControllerReady": "True", kind: status})
    (finding,) = node_findings(bad, has_ingress=True)
    assert (finding.cause, finding.is_warning) == (f"{kind} is {status}: why {kind}", is_warning)
    assert missing_from_node(bad, has_ingress=True) == (
        "" if is_warning else f"its node, where {finding.cause}"
    )


def test_an_ingress_counts_only_where_it_is_to_run():
    assert (
        missing_from_node(node_with_conditions(), has_ingress=True)
        == "its node to report IngressControllerReady"
    )
    assert missing_from_node(node_with_conditions(IngressControllerReady="Unknown"), has_ingress=False) == ""


def test_a_ready_node_is_enough_if_no_proxy_is_awaited():
    ready = core_pb2.Node()
    ready.status.conditions.add(type="Ready", status="True")
    assert missing_from_node(ready, has_ingress=False) == "its node to report ServiceProxyReady"
    assert missing_from_node(ready, has_ingress=True, awaits_proxies=False) == ""


def test_a_probe_is_awaited_and_no_finding():
    probing = node_with_conditions(PodNetworkReady="Unknown", reason="Probing")
    assert list(node_findings(probing, has_ingress=False)) == []
    assert missing_from_node(probing, has_ingress=False) == "its node to report PodNetworkReady"
    assert (
        missing_from_node(
            node_with_conditions(PodNetworkReady="Unknown", reason="NoProbe"), has_ingress=False
        )
        == ""
    )
