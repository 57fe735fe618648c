"""What EndpointSlices say, and how little is written for it."""

from __future__ import annotations

import copy
import random

from h9s._pb import api_pb2, core_pb2, services_pb2
from h9s.api.network import services
from h9s.api.network.services import HEADLESS_LABEL, MANAGED_BY_LABEL, SERVICE_NAME_LABEL
from h9s.api.objects import from_any
from h9s.apiserver.commit.transactions import MAX_OPERATIONS
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.controllers.cluster import Cluster
from h9s.controllers.endpoint_slice.controller import EndpointSliceController
from h9s.controllers.endpoint_slice.decide import decide_slices
from h9s.testing.fake_api import FakeApi
from tests.unit.controllers.endpoint_slice.endpoint_slice_world import SliceWorld, service, serving_pod, world

Op = api_pb2.Operation


def written(decision) -> list[services_pb2.EndpointSlice]:
    writes = [op for op in decision.operations if op.verb in (Op.CREATE, Op.UPDATE)]
    found = [from_any(op.object) for op in writes]
    return [each for each in found if isinstance(each, services_pb2.EndpointSlice)]


def endpoint(cluster: SliceWorld, name: str) -> services_pb2.Endpoint:
    (found,) = (each for one in cluster.kept() for each in one.endpoints if each.target_ref.name == name)
    return found


def test_a_slice_has_all_fields_that_proxies_and_dns_need():
    cluster = world(
        serving_pod("a", hostname="first", subdomain="web"), serving_pod("b", node="n2", ready=False)
    )
    (only,) = cluster.kept()
    assert only.address_type == "IPv4"
    assert dict(only.metadata.labels) == {
        "team": "a",
        SERVICE_NAME_LABEL: "web",
        MANAGED_BY_LABEL: "endpointslice-controller.k8s.io",
    }
    (owner,) = only.metadata.owner_references
    assert (owner.kind, owner.name, owner.controller) == ("Service", "web", True)
    assert [(port.name, port.port, port.protocol) for port in only.ports] == [("p0", 8080, "TCP")]
    first, second = endpoint(cluster, "a"), endpoint(cluster, "b")
    assert (first.hostname, first.node_name, first.zone) == ("first", "n1", "east")
    assert (second.hostname, second.node_name, second.zone) == ("", "n2", "west")
    assert (first.conditions.ready, first.conditions.serving, first.conditions.terminating) == (
        True,
        True,
        False,
    )
    assert not second.conditions.ready
    assert first.target_ref.uid == cluster.pod("a").metadata.uid
    assert cluster.said() == cluster.defined()


def test_a_terminating_pod_is_serving_but_not_ready():
    cluster = world(serving_pod("a"))
    cluster.begin_deletion("a")
    cluster.settle()
    conditions = endpoint(cluster, "a").conditions
    assert (conditions.ready, conditions.serving, conditions.terminating) == (False, True, True)


def test_pods_that_have_ended_or_have_no_address_are_no_endpoints():
    over, failed, new = serving_pod("over"), serving_pod("failed"), serving_pod("new")
    over.status.phase, failed.status.phase = "Succeeded", "Failed"
    new.status.pod_ip = ""
    del new.status.pod_ips[:]
    assert world(over, failed, new).kept() == []


def test_publish_not_ready_addresses_lists_all_pods_as_ready():
    cluster = world(serving_pod("a", ready=False), publish_not_ready_addresses=True)
    conditions = endpoint(cluster, "a").conditions
    assert (conditions.ready, conditions.serving) == (True, False)


def test_pods_whose_named_ports_differ_have_slices_of_their_own():
    cluster = world(
        serving_pod("a", ports={"http": 80}),
        serving_pod("b", ports={"http": 81}),
        serving_pod("c", ports={"http": 80}),
        serving_pod("d"),
        ports=("http", 9090),
    )
    found = {
        tuple(sorted(port.port for port in each.ports)): sorted(e.target_ref.name for e in each.endpoints)
        for each in cluster.kept()
    }
    assert found == {(80, 9090): ["a", "c"], (81, 9090): ["b"], (9090,): ["d"]}


def test_a_named_port_of_a_sidecar_counts():
    made = serving_pod("a")
    sidecar = core_pb2.Container(name="mesh", restart_policy="Always")
    sidecar.ports.add(name="http", container_port=15001, protocol="TCP")
    preparation = core_pb2.Container(name="prepare")
    preparation.ports.add(name="http", container_port=1, protocol="TCP")
    made.spec.init_containers.extend([preparation, sidecar])
    cluster = world(made, ports=("http",))
    assert [port.port for each in cluster.kept() for port in each.ports] == [15001]


def test_headless_services_are_marked_and_need_no_ports():
    cluster = world(serving_pod("a"), ports=(), cluster_ip="None")
    (only,) = cluster.kept()
    assert HEADLESS_LABEL in only.metadata.labels
    assert not only.ports


def test_two_families_have_slices_of_their_own():
    made = serving_pod("a", ip="10.0.0.1")
    made.status.pod_ips.add(ip="fd00::1")
    cluster = world(made, ip_families=["IPv4", "IPv6"])
    found = {each.address_type: each.endpoints[0].addresses[0] for each in cluster.kept()}
    assert found == {"IPv4": "10.0.0.1", "IPv6": "fd00::1"}


def test_a_change_of_one_pod_is_a_change_of_one_slice():
    cluster = world(*(serving_pod(f"p{number:03}") for number in range(250)))
    assert sorted(len(each.endpoints) for each in cluster.kept()) == [50, 100, 100]
    for change in (
        lambda: cluster.make_ready("p007", ready=False),
        lambda: cluster.make_ready("p007"),
        lambda: cluster.begin_deletion("p107"),
        lambda: cluster.remove(cluster.pod("p107")),
        lambda: cluster.put(serving_pod("q1")),
    ):
        change()
        assert len(written(cluster.step())) == 1
        assert cluster.said() == cluster.defined()
    assert len(cluster.kept()) == 3


def test_slices_without_endpoints_are_deleted():
    cluster = world(serving_pod("a"))
    cluster.remove(cluster.pod("a"))
    cluster.settle()
    assert cluster.kept() == []


def test_a_pod_that_changes_its_address_stays_in_its_slice():
    cluster = world(*(serving_pod(f"p{number:03}") for number in range(150)))
    before = {e.target_ref.name: each.metadata.name for each in cluster.kept() for e in each.endpoints}
    moved = copy.deepcopy(cluster.pod("p003"))
    moved.status.pod_ip = moved.status.pod_ips[0].ip = "10.9.9.9"
    cluster.put(moved)
    assert len(written(cluster.step())) == 1
    after = {e.target_ref.name: each.metadata.name for each in cluster.kept() for e in each.endpoints}
    assert after == before
    assert cluster.said() == cluster.defined()


def test_other_ports_make_other_slices_in_one_commit():
    cluster = world(serving_pod("a"))
    changed = copy.deepcopy(cluster.service())
    changed.spec.ports[0].target_port.int_value = 9999
    cluster.put(changed)
    cluster.step()
    (only,) = cluster.kept()
    assert [port.port for port in only.ports] == [9999]


def test_labels_of_the_service_are_passed_on():
    cluster = world(serving_pod("a"))
    changed = copy.deepcopy(cluster.service())
    changed.metadata.labels["team"] = "b"
    cluster.put(changed)
    cluster.settle()
    assert cluster.kept()[0].metadata.labels["team"] == "b"


def test_slices_of_others_are_left_alone():
    foreign = services_pb2.EndpointSlice(address_type="IPv4")
    foreign.metadata.name = "mine"
    foreign.metadata.labels[SERVICE_NAME_LABEL] = "web"
    foreign.endpoints.add(addresses=["10.1.1.1"])
    cluster = world(foreign, serving_pod("a"))
    cluster.remove(cluster.service())
    cluster.settle()
    assert [each.metadata.name for each in cluster.slices()] == ["mine"]


def test_without_a_selector_there_are_no_slices_of_pods():
    cluster = world(serving_pod("a"))
    changed = copy.deepcopy(cluster.service())
    changed.spec.selector.clear()
    cluster.put(changed)
    cluster.step()
    assert cluster.kept() == []


def test_a_service_that_was_made_anew_has_slices_of_its_own():
    cluster = world(serving_pod("a"))
    (before,) = cluster.kept()
    cluster.remove(cluster.service())
    cluster.put(service())
    cluster.settle()
    (after,) = cluster.kept()
    assert after.metadata.uid != before.metadata.uid
    assert after.metadata.owner_references[0].uid == cluster.service().metadata.uid


def test_a_service_that_comes_to_very_many_ready_pods_gets_them_in_several_commits():
    cluster = SliceWorld()
    cluster.put(service(), *(serving_pod(f"p{n}", ip=f"10.1.{n // 250}.{n % 250 + 1}") for n in range(1100)))
    sizes = []
    while operations := cluster.step().operations:
        sizes.append(len(operations))
    assert max(sizes) <= MAX_OPERATIONS
    assert cluster.said() == cluster.defined()
    assert len(cluster.kept()) == 11


def test_a_pod_that_is_deleted_meanwhile_is_not_listed_as_ready():
    cluster = world(serving_pod("a", ready=False))
    cluster.make_ready("a")
    late = decide_slices(cluster.observe())
    cluster.begin_deletion("a")
    assert not cluster.try_commit(late)
    cluster.settle()
    assert not endpoint(cluster, "a").conditions.ready


def test_two_that_decide_on_the_same_state_make_one_slice():
    cluster = SliceWorld()
    cluster.put(service(), serving_pod("a"))
    decisions = [decide_slices(cluster.observe()) for _ in range(2)]
    assert [cluster.try_commit(decision) for decision in decisions] == [True, False]
    cluster.settle()
    assert len(cluster.kept()) == 1


def test_a_slice_name_that_is_taken_is_skipped():
    cluster = SliceWorld()
    cluster.put(service(), serving_pod("a"))
    (wanted,) = written(decide_slices(cluster.observe()))
    taken = services_pb2.EndpointSlice(address_type="IPv4")
    taken.metadata.name = wanted.metadata.name
    cluster.put(taken)
    cluster.settle()
    assert cluster.said() == cluster.defined() != set()


async def test_one_pod_s_change_costs_little_among_a_thousand_services(monkeypatch):
    clock = SystemClock()
    config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
    cluster = Cluster(Client(config, clock=clock, rng=random.Random(1), transport=FakeApi()))
    for number in range(1000):
        made = service(f"s{number}", selector={"app": "shop", "part": f"{number}"})
        made.metadata.uid = f"s{number}"
        cluster.services.apply(("default", made.metadata.name), made)
    changed = None
    for number in range(10_000):
        labels = {"app": "shop", "part": f"{number % 1000}"}
        changed = serving_pod(f"p{number}", labels=labels)
        changed.metadata.uid, changed.metadata.resource_version = changed.metadata.name, "1"
        cluster.pods.apply(("default", changed.metadata.name), changed)
    assert changed is not None
    controller = EndpointSliceController(cluster)
    wake = next(each for each in controller.watches() if each.collection is cluster.pods)
    assert set(wake.keys(changed, changed)) == {("default", "s999")}
    looked_at: list[str] = []

    def counted(service, namespace, labels):
        looked_at.append(labels["part"])
        return services.selects_pod(service, namespace, labels)

    monkeypatch.setattr("h9s.controllers.cluster.selects_pod", counted)
    decision = await controller.decide(("default", "s999"))
    assert len(looked_at) == 10
    assert not decision.operations, "its namespace is not there"
