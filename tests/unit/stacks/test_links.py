"""The links to what a stack publishes."""

import pytest
from google.protobuf.json_format import ParseDict

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.ingress_ports import PORTS_ANNOTATION
from h9s.api.stacks import stack_labels
from h9s.stacks.links import links_of
from tests.unit.compose.conversions import objects
from tests.unit.compose.projects import web


def urls(members, pods=(), nodes=()):
    return {each.text: each.url for each in links_of(members, pods, nodes)}


def test_published_ports_are_at_a_machine_of_the_service():
    pod = ParseDict(
        {"metadata": {"labels": {stack_labels.SERVICE_LABEL: "web"}}, "status": {"host_ip": "192.0.2.7"}},
        Pod(),
    )
    members = objects(web("ports: [8080:80, 4443:443, 53:53/udp, 127.0.0.1:9000:90]"))
    assert urls(members, [pod]) == {
        "8080->80/tcp": "http://192.0.2.7:8080/",
        "4443->443/tcp": "https://192.0.2.7:4443/",
        "53->53/udp": "",
        "127.0.0.1:9000->90/tcp": "",
    }
    assert set(urls(members).values()) == {""}


def test_a_host_port_shows_its_whole_ipv6_address():
    workload = Deployment()
    workload.spec.template.spec.containers.add().ports.add(host_ip="::1", host_port=9000, container_port=90)
    assert urls([workload]) == {"::1:9000->90/tcp": ""}


def test_an_ingress_has_https_for_the_hosts_of_its_certificates():
    hosts = ("a.test", "b.test", "*.c.test")
    rules = [{"host": each, "http": {"paths": [{"path": "/x y"}]}} for each in hosts]
    ingress = ParseDict({"spec": {"rules": rules, "tls": [{"hosts": ["a.test"]}]}}, Ingress())
    assert [*urls([ingress]).values()] == ["https://a.test/x%20y", "http://b.test/x%20y", ""]
    node = ParseDict({"metadata": {"annotations": {PORTS_ANNOTATION: "8080,8443"}}}, Node())
    assert urls([ingress], nodes=[node])["a.test/x y"] == "https://a.test:8443/x%20y"


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"rule": "Host(`a.test`) || Host(`b.test`)"}, ["http://a.test/", "http://b.test/"]),
        ({"rule": "Host(`a.test`) && PathPrefix(`/b`)", "entrypoints": "websecure"}, ["https://a.test/b"]),
        ({"rule": "Host(`a.test`)", "tls.certresolver": "acme"}, ["https://a.test/"]),
        ({"rule": "Host(`javascript:alert(1)`) || Host(`a.test@b.test`)"}, ["", ""]),
        ({"rule": "HostRegexp(`.+`)"}, []),
        ({"rule": "Host("}, []),
    ],
)
def test_the_labels_for_traefik_give_only_links_to_valid_hosts(options, expected):
    workload = ParseDict(
        {"metadata": {"labels": {stack_labels.ROUTING_LABEL: stack_labels.PROXIED}}}, Deployment()
    )
    labels = {f"traefik.http.routers.web.{key}": value for key, value in options.items()}
    workload.spec.template.metadata.annotations.update(labels)
    assert [*urls([workload]).values()] == expected
