"""How a drill measures a Service that it cannot connect to."""

import pytest

from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s._pb.services_pb2 import Service
from h9s.compose import convert
from h9s.diagnosis.verdict import subject_of
from h9s.machine.maintenance.results import Presence, Probe, Watched, presences, to_watch
from tests.unit.compose.projects import read
from tests.unit.diagnosis.objects import deployment, shop_pod, snapshot_of

ORDER = Maintenance(spec=MaintenanceSpec(machines=["n1"]))


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def stack_with(keys, *nodes):
    """Return the subject of a stack's Service, and a cluster with a ready pod of it on each of the nodes."""
    objects = convert(
        read(f"services: {{db: {{image: db, {keys}}}}}"), stack="shop", namespace="shop"
    ).objects
    (service,) = (each for each in objects if isinstance(each, Service))
    service.spec.cluster_ip = service.spec.cluster_ip or "10.96.0.9"
    service.spec.ports[0].protocol = service.spec.ports[0].protocol or "TCP"
    ready = [shop_pod(f"db-{node}", "web-1", node=node) for node in nodes]
    for each in ready:
        each.metadata.labels.update(service.spec.selector)
    return subject_of(service), snapshot_of([service, shop_pod("other", node="n3"), *deployment(*ready)])


@pytest.mark.parametrize("keys", ["", "expose: [53/udp]", "expose: ['80'], deploy: {endpoint_mode: dnsrr}"])
@pytest.mark.parametrize(("nodes", "planned"), [(["n1"], "Pauses"), (["n1", "n2"], "Stays")])
def test_a_service_without_a_port_to_probe_is_judged_by_its_pods(keys, nodes, planned):
    subject, snapshot = stack_with(keys, *nodes)
    assert to_watch(ORDER, snapshot)[subject] == Watched(planned, "status")
    assert presences("n1", snapshot)[subject] == Presence(True, planned == "Stays")


def test_without_a_ready_pod_it_is_not_measured():
    subject, snapshot = stack_with("")
    assert to_watch(ORDER, snapshot)[subject] == Watched("Stays", "it has no address with a TCP port")
    assert subject not in presences("n1", snapshot)


def test_a_port_that_the_file_names_is_probed_whatever_its_number():
    subject, snapshot = stack_with("expose: ['65535']", "n1")
    assert to_watch(ORDER, snapshot)[subject].probe == Probe("10.96.0.9", 65535)
    assert subject not in presences("n1", snapshot)
