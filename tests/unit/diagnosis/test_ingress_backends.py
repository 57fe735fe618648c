"""What `why` says about an Ingress that leads to a stack's service, or to pods behind a network policy."""

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.networking_pb2 import Ingress, IngressClass, NetworkPolicy
from h9s._pb.services_pb2 import EndpointSlice, Service
from h9s.compose import convert
from h9s.diagnosis.rules import diagnose
from tests.unit.compose.projects import pasted
from tests.unit.diagnosis.cases import SERVICE, SLICE
from tests.unit.diagnosis.objects import NOBODY, SERVER, ingress, made, shop_pod, sized_node, snapshot_of

ISOLATED = "networks: [back]"


def stack(keys="", *, node="n2"):
    """The objects of the Compose service `shop`, with its pod and endpoint."""
    project = pasted(f"services: {{shop: {{image: a, {keys}}}}}\nnetworks: {{back: }}", name="a")
    found = convert(project, stack="a", namespace="shop").objects
    (service,) = (each for each in found if isinstance(each, Service))
    pod = shop_pod("a", node=node)
    pod.metadata.labels.update(service.spec.selector)
    ports = [{"name": each.name, "port": each.port} for each in service.spec.ports]
    labels = {"kubernetes.io/service-name": "shop"}
    return [
        *found,
        pod,
        made(EndpointSlice, "shop-1", metadata={"labels": labels}, endpoints=[{}], ports=ports),
    ]


def judged(subject, *others, hidden=()):
    objects = [subject, SERVER, sized_node("n2"), *(each for each in others if each is not subject)]
    return diagnose(subject, snapshot_of(objects, hidden=hidden))


def policy(*rules):
    return made(NetworkPolicy, "guard", spec={"ingress": list(rules)})


@pytest.mark.parametrize("keys", ["", "expose: [9000]"])
def test_a_port_that_the_file_does_not_list_is_served(keys):
    verdict = judged(ingress(), *stack(keys))
    assert verdict.label == "Ready"
    assert "check that the program listens at that port" in verdict.evidence[0]


@pytest.mark.parametrize("port", [{"name": "http"}, {"name": "any"}, {"number": 65535}])
def test_a_name_or_the_placeholder_is_no_port_of_the_program(port):
    subject = ingress(defaultBackend={"service": {"name": "shop", "port": port}})
    verdict = judged(subject, *stack())
    assert verdict.label == "Port missing"
    assert "the number of the port at which the program listens" in verdict.next_step


@pytest.mark.parametrize("keys", [ISOLATED, f"{ISOLATED}, expose: [80]"])
def test_the_networks_of_a_stack_drop_requests_from_another_machine(keys):
    verdict = judged(ingress(), *stack(keys))
    assert (verdict.level, verdict.label) == ("warning", "Blocked")
    assert "“shop” does not open port 80 to other machines" in verdict.cause
    assert "`x-h9s-host: shop.test:80`" in verdict.next_step
    unsure = judged(ingress(), *stack(keys), hidden=[Node])
    assert (unsure.level, unsure.next_step) == ("idle", verdict.next_step)


def test_the_advice_does_not_replace_an_ingress_that_protects_something():
    verdict = judged(ingress({"allowlist-source-range": "192.0.2.0/24"}), *stack(ISOLATED))
    assert verdict.next_step == "create another NetworkPolicy that allows port 80 from everywhere"


def test_both_ways_that_the_advice_names_open_the_port():
    objects = stack(f"{ISOLATED}, x-h9s-host: 'http://shop.test:80'")
    assert judged(next(each for each in objects if isinstance(each, Ingress)), *objects).label == "Ready"
    assert (
        judged(ingress(), *stack(ISOLATED), policy({"ports": [{"port": {"intValue": 80}}]})).label == "Ready"
    )


def test_no_policy_is_blamed_for_requests_that_it_does_not_see():
    assert judged(ingress(), *stack(ISOLATED, node="n1")).label == "Ready"
    assert not judged(ingress(NOBODY, path="/metrics"), *stack(ISOLATED)).is_unwell
    other = made(IngressClass, "other", spec={"controller": "example.com/other"})
    assert judged(ingress(ingressClassName="other"), other, *stack(ISOLATED)).label == "Ready"


@pytest.mark.parametrize(
    ("peer", "label"),
    [({"namespaceSelector": {}}, "Blocked"), ({"ipBlock": {"cidr": "192.0.2.0/24"}}, "Ready")],
)
def test_only_addresses_admit_a_machine_to_any_other_pod(peer, label):
    verdict = judged(ingress(), SERVICE, SLICE, shop_pod("a", node="n2"), policy({"from": [peer]}))
    assert verdict.label == label
    assert ("port 8080 without `from`" in verdict.next_step) == (label == "Blocked")
