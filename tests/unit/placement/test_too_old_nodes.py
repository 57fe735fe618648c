"""A node that is older than the previous release gets no new pods, and people are told why."""

import pytest

from h9s._pb.core_pb2 import Pod
from h9s.api.cluster.releases import PREVIOUS_VERSION
from h9s.diagnosis.nodes import of_node
from h9s.machine.checks.node_conditions import old_node_findings
from h9s.placement.filters import rejections
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import requirements_of
from tests.builders.nodes import node
from tests.unit.diagnosis.objects import snapshot_of


def ready_node(version):
    return node("m1", ready="True", allocatable={"pods": "10"}, version=version)


@pytest.mark.parametrize(("version", "filters"), [("v0.3.0", ["version"]), (f"v{PREVIOUS_VERSION}", [])])
def test_only_a_supported_node_takes_a_pod(version, filters):
    reasons = rejections(requirements_of(Pod()), observed_node(ready_node(version)))
    assert [reason.filter for reason in reasons] == filters


def test_the_diagnosis_says_how_to_go_on():
    verdict = of_node(ready_node("v0.3.0"), snapshot_of([]))
    assert (verdict.level, verdict.label) == ("warning", "Too old")
    assert f"upgrade m1 to h9s {PREVIOUS_VERSION}" in verdict.next_step


def test_the_doctor_names_only_the_old_node():
    (finding,) = old_node_findings([ready_node("v0.3.0"), ready_node(f"v{PREVIOUS_VERSION}")])
    assert "m1 is too old: it runs h9s 0.3.0" in finding.cause
