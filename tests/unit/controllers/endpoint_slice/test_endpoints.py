"""Endpoints say what the slices say; those that users keep are shown as slices."""

from __future__ import annotations

import copy

from h9s._pb import meta_pb2, services_pb2
from h9s.controllers.endpoint_slice.decide import FROM_ENDPOINTS
from tests.unit.controllers.endpoint_slice.endpoint_slice_world import SliceWorld, service, serving_pod, world


def endpoints(cluster: SliceWorld) -> services_pb2.Endpoints:
    found = cluster.get(services_pb2.Endpoints, "web")
    assert found is not None
    return found


def test_endpoints_list_ready_and_not_ready_addresses():
    cluster = world(
        serving_pod("a", ip="10.0.0.1"),
        serving_pod("b", ip="10.0.0.2", ready=False),
        serving_pod("c", ip="10.0.0.3"),
    )
    cluster.begin_deletion("c")
    cluster.settle()
    (subset,) = endpoints(cluster).subsets
    assert [each.ip for each in subset.addresses] == ["10.0.0.1"]
    assert [each.ip for each in subset.not_ready_addresses] == ["10.0.0.2"]
    assert [(port.name, port.port) for port in subset.ports] == [("p0", 8080)]
    assert subset.addresses[0].target_ref.name == "a"


def test_endpoints_exist_without_pods_and_are_deleted_with_the_service():
    cluster = world()
    assert not endpoints(cluster).subsets
    cluster.remove(cluster.service())
    cluster.settle()
    assert cluster.get(services_pb2.Endpoints, "web") is None


def test_endpoints_are_truncated_at_a_thousand_addresses():
    cluster = world(
        *(serving_pod(f"p{number:04}", ip=f"10.1.{number // 250}.{number % 250}") for number in range(1010))
    )
    late = copy.deepcopy(cluster.pod("p0000"))
    late.status.conditions[0].status = "False"
    cluster.put(late)
    cluster.settle()
    told = endpoints(cluster)
    assert sum(len(subset.addresses) for subset in told.subsets) == 1000
    assert not any(subset.not_ready_addresses for subset in told.subsets)
    assert told.metadata.annotations["endpoints.kubernetes.io/over-capacity"] == "truncated"


def given_endpoints(**labels: str) -> services_pb2.Endpoints:
    made = services_pb2.Endpoints(metadata=meta_pb2.ObjectMeta(name="web", labels=labels))
    subset = made.subsets.add()
    subset.addresses.add(ip="192.168.0.1")
    subset.not_ready_addresses.add(ip="192.168.0.2")
    subset.ports.add(name="db", port=5432, protocol="TCP")
    return made


def test_endpoints_of_users_are_mirrored_to_slices():
    cluster = SliceWorld()
    cluster.put(service(selector={}), given_endpoints(team="db"), serving_pod("a"))
    cluster.settle()
    (only,) = cluster.kept(FROM_ENDPOINTS)
    assert only.metadata.labels["team"] == "db"
    assert [(e.addresses[0], e.conditions.ready) for e in only.endpoints] == [
        ("192.168.0.1", True),
        ("192.168.0.2", False),
    ]
    assert [(port.name, port.port) for port in only.ports] == [("db", 5432)]
    assert endpoints(cluster).subsets == given_endpoints().subsets
    cluster.remove(endpoints(cluster))
    cluster.settle()
    assert cluster.slices() == []


def test_endpoints_of_users_survive_their_service_but_their_slices_do_not():
    cluster = SliceWorld()
    cluster.put(service(selector={}), given_endpoints())
    cluster.settle()
    cluster.remove(cluster.service())
    cluster.settle()
    assert cluster.slices() == []
    assert endpoints(cluster).subsets


def test_the_skip_mirror_label_prevents_mirroring():
    cluster = SliceWorld()
    labels = {"endpointslice.kubernetes.io/skip-mirror": "true"}
    cluster.put(service(selector={}), given_endpoints(**labels))
    cluster.settle()
    assert cluster.slices() == []
