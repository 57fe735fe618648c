"""Services and Ingresses made from the command line."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2, networking_pb2, services_pb2
from h9s.api.manifests.codec import to_dict
from h9s.cli.commands.create.services import add_rule
from h9s.errors import UsageError
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _ports(service: services_pb2.Service) -> list[tuple[str, int, str, object]]:
    return [
        (port.get("name", ""), port["port"], port["protocol"], port["targetPort"])
        for port in to_dict(service)["spec"]["ports"]
    ]


def _service(cluster: FakeCluster, name: str = "web") -> services_pb2.Service:
    found = cluster.stored(services_pb2.Service, name)
    assert isinstance(found, services_pb2.Service)
    return found


def test_a_deployment_is_exposed_by_its_selector(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = deployment("web")
    web.metadata.labels["team"] = "a"
    cluster.put(web)
    result = howbectl("expose deployment web --port=80 --target-port=http --type=NodePort")
    assert result.stdout == "service/web exposed\n"
    service = _service(cluster)
    assert dict(service.spec.selector) == {"app": "web"}
    assert dict(service.metadata.labels) == {"team": "a"}
    assert service.spec.type == "NodePort"
    assert _ports(service) == [("", 80, "TCP", "http")]


def test_ports_default_to_those_of_the_pods(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = reported_pod("web", labels={"app": "x"})
    web.spec.containers[0].ports.add(container_port=80)
    web.spec.containers[0].ports.add(container_port=53, protocol="UDP")
    cluster.put(web)
    howbectl("expose pod/web")
    assert _ports(_service(cluster)) == [("port-1", 80, "TCP", 80), ("port-2", 53, "UDP", 53)]
    howbectl("expose pod web --name=dns --port=53 --selector=a=b,c=d")
    assert _ports(_service(cluster, "dns")) == [("", 53, "UDP", 53)]
    assert dict(_service(cluster, "dns").spec.selector) == {"a": "b", "c": "d"}


def test_a_service_can_be_exposed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    howbectl("expose deploy web --port=80 --target-port=8080")
    options = "--load-balancer-ip=1.2.3.4 --external-ip=5.6.7.8 --session-affinity=ClientIP --labels=a=b"
    result = howbectl(f"expose svc web --name=outside --port=443 --type=LoadBalancer {options}")
    assert result.stdout == "service/outside exposed\n"
    spec = _service(cluster, "outside").spec
    assert (spec.type, spec.load_balancer_ip, list(spec.external_ips)) == (
        "LoadBalancer",
        "1.2.3.4",
        ["5.6.7.8"],
    )
    assert spec.session_affinity == "ClientIP"
    assert dict(_service(cluster, "outside").metadata.labels) == {"a": "b"}


def test_a_headless_service_needs_no_port(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    assert howbectl("expose deploy web --cluster-ip=None").exit_code == 0
    assert _service(cluster).spec.cluster_ip == "None"


def test_a_dry_run_creates_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    result = howbectl("expose deploy/web --port=80 --dry-run=client -o yaml")
    assert "targetPort: 80" in result.stdout
    assert howbectl("expose deploy/web --port=80 --dry-run=client").stdout == (
        "service/web exposed (dry run)\n"
    )
    assert cluster.stored(services_pb2.Service, "web") is None


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("expose deploy web", 'error: deployment "web" declares no ports: specify them with --port'),
        ("expose pod bare --port=80", 'error: pod "bare" has no labels for the selector of a Service'),
        ("expose node n1 --port=80", 'Error from server (NotFound): nodes "n1" not found'),
        ("expose ns default --port=80", "error: namespaces cannot be exposed"),
        ("expose deploy web --port=http", "error: 'http' is not a port"),
        ("expose deploy web --port=80 --target-port=99999", "error: '99999' is not a port"),
        (
            "expose deploy web --port=80 --selector='a in (b,c)'",
            "error: --selector=a in (b,c): a",
        ),
        ("expose", "error: specify what to expose"),
    ],
)
def test_expose_errors(cluster: FakeCluster, howbectl: Howbectl, line: str, message: str) -> None:
    cluster.put(deployment("web"))
    cluster.put(reported_pod("bare"))
    assert howbectl(line).stderr.startswith(message)


def test_a_selector_of_expressions_cannot_be_exposed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = deployment("web")
    web.spec.selector.match_expressions.add(key="a", operator="Exists")
    cluster.put(web)
    assert "has a selector with expressions" in howbectl("expose deploy web --port=80").stderr


def test_run_creates_pod_and_service_in_one_transaction(cluster: FakeCluster, howbectl: Howbectl) -> None:
    before = cluster.objects.revision
    result = howbectl("run web --image=nginx:1 --port=80 --expose")
    assert result.stdout == "service/web created\npod/web created\n"
    assert cluster.objects.revision == before + 1
    assert dict(_service(cluster).spec.selector) == {"run": "web"}
    assert _ports(_service(cluster)) == [("", 80, "TCP", 80)]
    assert cluster.stored(core_pb2.Pod, "web") is not None
    assert howbectl("run x --image=nginx:1 --expose").stderr.startswith("error: --expose requires")


@pytest.mark.parametrize(
    ("line", "kind", "ports"),
    [
        ("clusterip web --tcp=80 --tcp=81:http", "ClusterIP", [("80", 80, 80), ("81-http", 81, "http")]),
        ("clusterip web --tcp=80,81:http", "ClusterIP", [("80", 80, 80), ("81-http", 81, "http")]),
        ("nodeport web --tcp=80:8080 --node-port=30080", "NodePort", [("80-8080", 80, 8080)]),
        ("loadbalancer web --tcp=443", "LoadBalancer", [("443", 443, 443)]),
    ],
)
def test_services_of_an_app(
    cluster: FakeCluster, howbectl: Howbectl, line: str, kind: str, ports: list[tuple[str, int, object]]
) -> None:
    assert howbectl(f"create service {line}").stdout == "service/web created\n"
    service = _service(cluster)
    assert service.spec.type == kind
    assert dict(service.spec.selector) == {"app": "web"}
    assert [(name, port, target) for name, port, _, target in _ports(service)] == ports
    assert {port.node_port for port in service.spec.ports} == ({30080} if kind == "NodePort" else {0})


def test_headless_and_external_name_services(cluster: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("create svc clusterip web").stderr.startswith("error: specify a port with --tcp")
    assert howbectl("create svc clusterip web --clusterip=None").exit_code == 0
    assert howbectl("create service externalname out --external-name=example.com").exit_code == 0
    assert _service(cluster, "out").spec.external_name == "example.com"


def test_an_ingress_from_rules(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl(
        "create ingress web --class=haproxy --default-backend=front:http --annotation=a=b"
        " --rule=a.com/*=web:80,tls=cert --rule=a.com/api=api:8080 --rule=b.com/=b:80,tls=cert"
        " --rule=/any=c:80"
    )
    assert result.stdout == "ingress.networking.k8s.io/web created\n"
    spec = to_dict(cluster.stored(networking_pb2.Ingress, "web"))["spec"]
    assert spec["ingressClassName"] == "haproxy"
    assert spec["defaultBackend"] == {"service": {"name": "front", "port": {"name": "http"}}}
    assert spec["tls"] == [{"hosts": ["a.com", "b.com"], "secretName": "cert"}]
    assert [
        (rule.get("host", ""), path["path"], path["pathType"], path["backend"]["service"]["name"])
        for rule in spec["rules"]
        for path in rule["http"]["paths"]
    ] == [
        ("a.com", "/", "Prefix", "web"),
        ("a.com", "/api", "Exact", "api"),
        ("b.com", "/", "Exact", "b"),
        ("", "/any", "Exact", "c"),
    ]


@pytest.mark.parametrize("rule", ["", "a.com", "a.com/=web", "a.com=web:80", "a.com/=web:80,ssl", "/=:80"])
def test_an_invalid_rule_is_a_usage_error(rule: str) -> None:
    with pytest.raises(UsageError):
        add_rule(networking_pb2.IngressSpec(), rule)
