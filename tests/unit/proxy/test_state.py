"""What a proxy does follows from the objects alone, however they came to be so."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2, meta_pb2, network_pb2, services_pb2
from h9s.clock import SystemClock
from h9s.proxy.service_rules import (
    NO_RULES,
    AddressKind,
    EndpointAddress,
    HealthCheck,
    Machine,
    ServiceKey,
    ServiceRules,
)
from h9s.proxy.state import ProxyState
from tests.unit.proxy.support import endpoint, endpoint_slice, service

NODES = ("n1", "n2", "n3")
#: Those of the proxy's own machine.
OWN = ("n1", "n2")
DNS = "10.96.0.10"


def rules(*objects: Any) -> ServiceRules:
    """What becomes of service `web`."""
    state = ProxyState(OWN, SystemClock())
    for obj in objects:
        tell(state, None, obj)
    return state.take_changes().services.get(("default", "web"), NO_RULES)


def tell(state: ProxyState, old: Any, new: Any) -> None:
    handlers: dict[Any, Any] = {
        services_pb2.Service: state.service_changed,
        services_pb2.EndpointSlice: state.slice_changed,
        core_pb2.Node: state.node_changed,
        network_pb2.ClusterNetwork: state.network_changed,
    }
    handlers[type(new if old is None else old)](old, new)


def reached_addresses(found: ServiceRules, kind: AddressKind = AddressKind.CLUSTER_IP) -> list[str]:
    (frontend,) = [each for each in found.frontends if each.kind is kind]
    return [target.address for target in frontend.external.endpoints]


def test_ready_endpoints_and_those_without_conditions_get_traffic():
    found = rules(
        service(),
        endpoint_slice(
            endpoint("1.1.1.1", ready=True), endpoint("1.1.1.2"), endpoint("1.1.1.3", ready=False)
        ),
    )
    assert reached_addresses(found) == ["1.1.1.1", "1.1.1.2"]


def test_terminating_endpoints_get_traffic_only_while_no_other_is_ready():
    ending = endpoint("1.1.1.1", ready=False, serving=True, terminating=True)
    assert reached_addresses(rules(service(), endpoint_slice(ending))) == ["1.1.1.1"]
    assert reached_addresses(rules(service(), endpoint_slice(ending, endpoint("1.1.1.2", ready=True)))) == [
        "1.1.1.2"
    ]


def test_a_terminating_endpoint_that_does_not_serve_gets_no_traffic():
    ended = endpoint("1.1.1.1", ready=False, serving=False, terminating=True)
    assert reached_addresses(rules(service(), endpoint_slice(ended))) == []


def test_a_local_policy_uses_only_endpoints_on_this_machine():
    here, there = endpoint("1.1.1.1", "n2"), endpoint("1.1.1.2", "n3")
    spec: dict[str, Any] = {
        "type": "NodePort",
        "external_traffic_policy": "Local",
        "health_check_node_port": 31000,
    }
    found = rules(service(**spec), endpoint_slice(here, there))
    assert reached_addresses(found) == ["1.1.1.1", "1.1.1.2"]
    assert reached_addresses(found, AddressKind.NODE_PORT) == ["1.1.1.1"]
    (node_port,) = [each for each in found.frontends if each.kind is AddressKind.NODE_PORT]
    assert [target.address for target in node_port.internal.endpoints] == ["1.1.1.1", "1.1.1.2"]
    assert not node_port.masquerades
    assert found.health_check == HealthCheck(31000, 1)


def test_with_a_local_policy_the_last_local_endpoint_serves_until_it_ends():
    ending = endpoint("1.1.1.1", ready=False, serving=True, terminating=True)
    spec: dict[str, Any] = {"type": "NodePort", "external_traffic_policy": "Local"}
    found = rules(service(**spec), endpoint_slice(ending, endpoint("1.1.1.2", "n3")))
    assert reached_addresses(found, AddressKind.NODE_PORT) == ["1.1.1.1"]
    assert reached_addresses(found) == ["1.1.1.2"]


def test_the_health_check_fails_while_the_last_local_endpoint_terminates():
    ending = endpoint("1.1.1.1", ready=False, serving=True, terminating=True)
    spec: dict[str, Any] = {
        "type": "LoadBalancer",
        "external_traffic_policy": "Local",
        "health_check_node_port": 31000,
    }
    found = rules(service(**spec), endpoint_slice(ending, endpoint("1.1.1.2", "n3")))
    assert reached_addresses(found, AddressKind.NODE_PORT) == ["1.1.1.1"]
    assert found.health_check == HealthCheck(31000, 0)


def test_each_port_uses_its_own_ports_in_the_slices():
    both = service()
    del both.spec.ports[:]
    both.spec.ports.add(name="a", port=80, protocol="TCP")
    both.spec.ports.add(name="b", port=53, protocol="UDP")
    ends = endpoint_slice(endpoint("1.1.1.1"))
    del ends.ports[:]
    ends.ports.add(name="b", port=5353, protocol="UDP")
    ends.ports.add(name="a", port=8080, protocol="TCP")
    found = {each.key.port: each.external.endpoints for each in rules(both, ends).frontends}
    assert found == {80: (EndpointAddress("1.1.1.1", 8080),), 53: (EndpointAddress("1.1.1.1", 5353),)}


def test_headless_services_and_external_names_have_no_rules():
    assert rules(service(cluster_ip="None"), endpoint_slice(endpoint("1.1.1.1"))) == NO_RULES
    assert rules(service(type="ExternalName", cluster_ip=""), endpoint_slice(endpoint("1.1.1.1"))) == NO_RULES


def test_source_ranges_are_merged_and_an_invalid_one_admits_no_client():
    balanced = service(
        type="LoadBalancer", load_balancer_source_ranges=["10.0.0.0/9", "10.128.0.0/9", "nonsense"]
    )
    balanced.status.load_balancer.ingress.add(ip="203.0.113.1")
    (frontend,) = [each for each in rules(balanced).frontends if each.kind is AddressKind.LOAD_BALANCER]
    assert frontend.source_ranges == ("10.0.0.0/8", "255.255.255.255/32")


def test_the_older_of_two_services_gets_an_external_address():
    state = ProxyState(OWN, SystemClock())
    younger = service("a", created=2, external_ips=["203.0.113.1"], cluster_ip="10.96.0.2")
    older = service("b", created=1, external_ips=["203.0.113.1"])
    tell(state, None, younger)
    state.take_changes()
    tell(state, None, older)
    changes = state.take_changes().services
    assert [each.key.address for each in changes["default", "a"].frontends] == ["10.96.0.2"]
    assert {each.key.address for each in changes["default", "b"].frontends} == {"10.96.0.1", "203.0.113.1"}
    tell(state, older, None)
    changes = state.take_changes().services
    assert changes["default", "b"] == NO_RULES
    assert {each.key.address for each in changes["default", "a"].frontends} == {"10.96.0.2", "203.0.113.1"}


def test_nobody_takes_a_port_of_a_service_that_forwards_all():
    state = ProxyState(OWN, SystemClock())
    port = services_pb2.ServicePort(port=5432, protocol="TCP")
    tell(state, None, service("a", external_ips=["10.96.0.1"], cluster_ip="10.96.0.2", ports=[port]))
    state.take_changes()
    database = service("db", created=2)
    database.metadata.annotations["h9s.io/all-ports"] = "true"
    tell(state, None, database)
    changes = state.take_changes().services
    assert [each.key.address for each in changes["default", "a"].frontends] == ["10.96.0.2"]
    assert [each.key.address for each in changes["default", "db"].frontends] == ["10.96.0.1"]
    tell(state, database, None)
    assert len(state.take_changes().services["default", "a"].frontends) == 2


def test_a_change_affects_only_its_service():
    state = ProxyState(OWN, SystemClock())
    for name in ("a", "b"):
        tell(state, None, service(name, cluster_ip=f"10.96.0.{ord(name)}"))
    state.take_changes()
    tell(state, None, endpoint_slice(endpoint("1.1.1.1"), of="a"))
    assert list(state.take_changes().services) == [("default", "a")]
    assert not state.take_changes()


def test_the_dns_address_is_not_forwarded_without_endpoints():
    network = network_pb2.ClusterNetwork(spec=network_pb2.ClusterNetworkSpec(dns_address=DNS))
    dns = service(cluster_ip=DNS, cluster_ips=[DNS])
    assert rules(dns, network) == NO_RULES
    assert reached_addresses(rules(dns, network, endpoint_slice(endpoint("1.1.1.1")))) == ["1.1.1.1"]


def test_the_machines_addresses_come_from_its_nodes_and_the_cluster():
    state = ProxyState(OWN, SystemClock())
    for name, number in (("n1", 1), ("n2", 2), ("n3", 3)):
        node = core_pb2.Node(spec=core_pb2.NodeSpec(pod_cidr=f"10.244.{number}.0/24"))
        node.metadata.name = name
        node.status.addresses.add(type="InternalIP", address=f"192.168.0.{number}")
        node.status.addresses.add(type="Hostname", address=name)
        tell(state, None, node)
    tell(
        state,
        None,
        network_pb2.ClusterNetwork(
            spec=network_pb2.ClusterNetworkSpec(pod_cidr="10.244.0.0/16", service_cidr="10.96.0.0/16")
        ),
    )
    assert state.take_changes().machine == Machine(
        node_addresses=frozenset({"192.168.0.1", "192.168.0.2"}),
        other_node_addresses=frozenset({"192.168.0.3"}),
        own_pod_ranges=frozenset({"10.244.1.0/24", "10.244.2.0/24"}),
        pod_range="10.244.0.0/16",
        service_range="10.96.0.0/16",
    )
    tell(state, None, core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n3")))
    changed = state.take_changes().machine
    assert changed is not None
    assert not changed.other_node_addresses
    tell(state, core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n3")), None)
    assert state.take_changes().machine is None


# Any history of changes, against what follows from the objects at its end.

conditions = st.sampled_from(
    [
        {},
        {"ready": True},
        {"ready": False},
        {"ready": False, "serving": True, "terminating": True},
        {"ready": False, "serving": False, "terminating": True},
    ]
)
addresses = st.sampled_from([f"1.1.1.{number}" for number in range(1, 6)])
#: An address is on one node, whatever slices say of it.
endpoints = st.builds(
    lambda address, states: endpoint(address, NODES[int(address[-1]) % len(NODES)], **states),
    addresses,
    conditions,
)
policies = st.sampled_from(["Cluster", "Local"])


@st.composite
def services(draw: Any, name: str) -> services_pb2.Service:
    return service(
        name,
        created=draw(st.integers(1, 2)),
        type=draw(st.sampled_from(["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"])),
        cluster_ip=draw(st.sampled_from([f"10.96.0.{ord(name)}", "None", DNS])),
        external_ips=draw(
            st.lists(st.sampled_from(["203.0.113.1", "203.0.113.2", "::1"]), max_size=2, unique=True)
        ),
        internal_traffic_policy=draw(policies),
        external_traffic_policy=draw(policies),
        session_affinity=draw(st.sampled_from(["None", "ClientIP"])),
    )


names = st.sampled_from(["a", "b", "c"])
changes = st.one_of(
    names.flatmap(lambda name: st.tuples(st.just(("service", name)), st.none() | services(name))),
    st.tuples(names, st.sampled_from(["1", "2"])).flatmap(
        lambda key: st.tuples(
            st.just(("slice", *key)),
            st.none()
            | st.lists(endpoints, max_size=3).map(
                lambda found: endpoint_slice(*found, of=key[0], name=key[1])
            ),
        )
    ),
)


@given(st.lists(st.tuples(changes, st.booleans()), max_size=25))
def test_any_history_leads_to_the_rules_of_the_current_objects(history):
    state = ProxyState(OWN, SystemClock())
    tell(state, None, network_pb2.ClusterNetwork(spec=network_pb2.ClusterNetworkSpec(dns_address=DNS)))
    objects: dict[Any, Any] = {}
    known: dict[ServiceKey, ServiceRules] = {}

    def take() -> None:
        for key, found in state.take_changes().services.items():
            assert known.get(key, NO_RULES) != found
            known[key] = found

    for (key, new), is_taken in history:
        old = objects.pop(key, None)
        if new is not None:
            objects[key] = new
        if old is not None or new is not None:
            tell(state, old, new)
        if is_taken:
            take()
    take()
    assert meaning(known) == slow_definition(objects)


def meaning(known: dict[ServiceKey, ServiceRules]) -> dict[Any, Any]:
    return {
        each.key: (
            name,
            [t.address for t in each.external.endpoints],
            [t.address for t in each.internal.endpoints],
        )
        for (_, name), found in known.items()
        for each in found.frontends
    }


def slow_definition(objects: dict[Any, Any]) -> dict[Any, Any]:
    """Each address in turn: who has it, and who answers there."""
    found: dict[Any, Any] = {}
    alive = [each for key, each in objects.items() if key[0] == "service"]
    for each in sorted(
        alive, key=lambda made: (made.metadata.creation_timestamp.seconds, made.metadata.name)
    ):
        spec, name = each.spec, each.metadata.name
        if spec.type == "ExternalName" or spec.cluster_ip == "None":
            continue
        ends = [e for key, made in objects.items() if key[:2] == ("slice", name) for e in made.endpoints]
        everywhere = answer(ends)
        local = answer([e for e in ends if e.node_name in OWN])
        inside = local if spec.internal_traffic_policy == "Local" else everywhere
        outside = local if spec.external_traffic_policy == "Local" else everywhere
        claims = [(spec.cluster_ip, 80, inside, inside)] if inside or spec.cluster_ip != DNS else []
        claims += [(address, 80, outside, everywhere) for address in spec.external_ips if ":" not in address]
        if spec.type in ("NodePort", "LoadBalancer"):
            claims.append(("", 30080, outside, everywhere))
        for address, port, out, into in claims:
            found.setdefault((address, "TCP", port), (name, out, into))
    return found


def answer(ends: list[services_pb2.Endpoint]) -> list[str]:
    def is_ready(each: services_pb2.Endpoint) -> bool:
        return each.conditions.ready or not each.conditions.HasField("ready")

    ready = {each.addresses[0] for each in ends if is_ready(each)}
    ending = {each.addresses[0] for each in ends if each.conditions.serving and each.conditions.terminating}
    return sorted(ready or ending)
