from h9s.ingress.status import addresses_of, allowed_addresses, with_addresses, with_annotation
from tests.builders.ingress import ingress, rule
from tests.builders.nodes import node, node_at


def node_with_addresses(name, *addresses):
    return node(name, ready="True", addresses=dict(addresses))


def site(*addresses):
    made = ingress("site", rule("a.b"))
    for address in addresses:
        made.status.load_balancer.ingress.add(ip=address)
    return made


def shown(updated):
    return [one.ip for one in updated.status.load_balancer.ingress]


def test_external_addresses_have_priority_over_internal_ones():
    inside, outside = ("InternalIP", "10.0.0.1"), ("ExternalIP", "192.0.2.1")
    assert addresses_of(node_with_addresses("n1", inside, outside)) == ["192.0.2.1"]
    assert addresses_of(node_with_addresses("n1", inside)) == ["10.0.0.1"]


def test_the_annotation_has_priority_over_a_nodes_addresses():
    plain = node_at("n1", "10.0.0.1")
    told = with_annotation(plain, ["192.0.2.1", "192.0.2.2"])
    assert told is not None
    assert addresses_of(told) == ["192.0.2.1", "192.0.2.2"]
    assert with_annotation(told, ["192.0.2.1", "192.0.2.2"]) is None
    assert with_annotation(told, []) == plain


def test_only_addresses_of_ready_nodes_stay():
    nodes = [
        node_at("n1", "10.0.0.1"),
        node_at("n2", "10.0.0.2", ready=False),
        node_at("n3", "10.0.0.3"),
    ]
    allowed = allowed_addresses(nodes)
    updated = with_addresses(
        site("10.0.0.1", "10.0.0.2", "10.0.0.9"), ["10.0.0.3"], allowed=allowed, is_ours=True
    )
    assert shown(updated) == ["10.0.0.1", "10.0.0.3"]


def test_a_node_whose_haproxy_fails_is_left_out():
    nodes = [node_at("n1", "10.0.0.1"), node_at("n2", "10.0.0.2")]
    nodes[1].status.conditions.add(type="IngressControllerReady", status="False")
    before = site("10.0.0.1", "10.0.0.2")
    updated = with_addresses(before, ["10.0.0.2"], allowed=allowed_addresses(nodes), is_ours=True)
    assert shown(updated) == ["10.0.0.1"]


def test_without_a_ready_node_the_other_addresses_stay():
    allowed = allowed_addresses([node_at("n1", "10.0.0.1", ready=False)])
    assert shown(with_addresses(site(), ["10.0.0.1"], allowed=allowed, is_ours=True)) == ["10.0.0.1"]


def test_a_correct_status_is_not_written_again():
    allowed = allowed_addresses([node_at("n1", "10.0.0.3")])
    assert with_addresses(site("10.0.0.3"), ["10.0.0.3"], allowed=allowed, is_ours=True) is None


def test_an_ingress_of_another_class_loses_only_our_addresses():
    allowed = allowed_addresses([])
    updated = with_addresses(site("10.0.0.2", "10.0.0.3"), ["10.0.0.3"], allowed=allowed, is_ours=False)
    assert shown(updated) == ["10.0.0.2"]
    assert with_addresses(site("10.0.0.2"), ["10.0.0.3"], allowed=allowed, is_ours=False) is None
