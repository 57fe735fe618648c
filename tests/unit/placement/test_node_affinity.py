"""Node selectors pick nodes by labels and names."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s._pb.placement_pb2 import NodeSelector, NodeSelectorRequirement, NodeSelectorTerm
from h9s.placement.node_affinity import Requirement, matches
from tests.builders.nodes import node


def expression(key: str, operator: str, *values: str) -> NodeSelectorRequirement:
    return NodeSelectorRequirement(key=key, operator=operator, values=values)


def term(*expressions: NodeSelectorRequirement) -> NodeSelectorTerm:
    return NodeSelectorTerm(match_expressions=expressions)


def named(operator: str, *names: str) -> NodeSelectorTerm:
    return NodeSelectorTerm(match_fields=[expression("metadata.name", operator, *names)])


def requiring(*terms: NodeSelectorTerm, **selector: str) -> core_pb2.PodSpec:
    spec = core_pb2.PodSpec(node_selector=selector)
    required = NodeSelector(node_selector_terms=terms)
    spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.CopyFrom(required)
    return spec


def labelled_node(**labels: str) -> core_pb2.Node:
    return node(labels=labels)


@pytest.mark.parametrize(
    ("requirement", "found", "holds"),
    [
        (Requirement("zone", "In", ("a", "b")), "b", True),
        (Requirement("zone", "In", ("a", "b")), "c", False),
        (Requirement("zone", "In", ("a", "b")), None, False),
        (Requirement("zone", "NotIn", ("a",)), "b", True),
        (Requirement("zone", "NotIn", ("a",)), "a", False),
        (Requirement("zone", "NotIn", ("a",)), None, True),
        (Requirement("zone", "Exists"), "", True),
        (Requirement("zone", "Exists"), None, False),
        (Requirement("zone", "DoesNotExist"), None, True),
        (Requirement("zone", "DoesNotExist"), "a", False),
        (Requirement("cores", "Gt", ("8",)), "16", True),
        (Requirement("cores", "Gt", ("8",)), "8", False),
        (Requirement("cores", "Lt", ("8",)), "-1", True),
        (Requirement("cores", "Lt", ("8",)), "few", False),
        (Requirement("cores", "Lt", ("8",)), None, False),
        (Requirement("cores", "Gt", ()), "8", False),
        (Requirement("cores", "Like", ("8",)), "8", False),
    ],
)
def test_a_requirement_holds(requirement, found, holds):
    assert requirement.is_met_by(found) is holds


def test_without_a_requirement_every_node_will_do():
    assert matches(core_pb2.PodSpec(), labelled_node())


def test_all_conditions_of_one_term_must_hold():
    spec = requiring(term(expression("zone", "In", "a"), expression("disk", "Exists")))
    assert matches(spec, labelled_node(zone="a", disk="ssd"))
    assert not matches(spec, labelled_node(zone="a"))


def test_one_term_is_enough():
    spec = requiring(term(expression("zone", "In", "a")), named("In", "n1"))
    assert matches(spec, labelled_node(zone="b"))


def test_a_term_without_conditions_and_a_selector_without_terms_match_nothing():
    assert not matches(requiring(), labelled_node())
    assert not matches(requiring(term()), labelled_node())


def test_a_node_is_picked_by_name():
    assert matches(requiring(named("In", "n1")), labelled_node())
    assert not matches(requiring(named("NotIn", "n1")), labelled_node())
    assert not matches(requiring(named("In", "n2")), labelled_node())


def test_the_node_selector_must_hold_as_well():
    spec = requiring(named("In", "n1"), disk="ssd")
    assert matches(spec, labelled_node(disk="ssd"))
    assert not matches(spec, labelled_node(disk="hdd"))


@given(
    st.lists(st.sampled_from(["a", "b", "c"]), min_size=1, max_size=3),
    st.sampled_from(["a", "b", "d", None]),
    st.sampled_from([("In", "NotIn"), ("Exists", "DoesNotExist")]),
)
def test_an_operator_and_its_opposite_never_agree(values, found, pair):
    first, second = (Requirement("zone", operator, tuple(values)) for operator in pair)
    assert first.is_met_by(found) is not second.is_met_by(found)
