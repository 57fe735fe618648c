"""Whom a Service reaches, whom it does not, and why."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.details import PREFIX, Check, Details
from h9s.diagnosis.readiness import no_match_hint, why_not_ready
from h9s.syntax import int_or_string
from tests.builders.events import event
from tests.builders.metadata import START
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _service(**selector: str) -> services_pb2.Service:
    result = services_pb2.Service()
    result.metadata.name, result.metadata.namespace = "web", "default"
    result.spec.cluster_ip = "10.96.0.7"
    result.spec.selector.update(selector)
    result.spec.ports.add(name="http", port=80, target_port=int_or_string.of("http"))
    return result


def _slice(*named: core_pb2.Pod, ports: bool = True) -> services_pb2.EndpointSlice:
    result = services_pb2.EndpointSlice(address_type="IPv4")
    result.metadata.name, result.metadata.namespace = f"web-{len(named)}-{ports}", "default"
    result.metadata.labels["kubernetes.io/service-name"] = "web"
    if ports:
        result.ports.add(name="http", port=8080, protocol="TCP")
    for each in named:
        leaves = each.metadata.HasField("deletion_timestamp")
        is_ready = each.status.conditions[0].status == "True"
        endpoint = result.endpoints.add(addresses=[each.status.pod_ip], node_name=each.spec.node_name)
        endpoint.conditions.ready = is_ready and not leaves
        endpoint.conditions.serving, endpoint.conditions.terminating = is_ready, leaves
        target = endpoint.target_ref
        target.kind, target.name, target.uid = "Pod", each.metadata.name, each.metadata.uid
    return result


def _pod(name: str, address: str = "10.1.0.1", **options: object) -> core_pb2.Pod:
    result = reported_pod(name, labels={"app": "web"}, **options)  # type: ignore[arg-type]
    result.status.pod_ip = address
    result.spec.containers[0].ports.add(name="http", container_port=8080)
    return result


def _rows(text: str, title: str) -> list[str]:
    """The lines of a table, blanks made one."""
    lines = text.splitlines()
    begin = next(number for number, line in enumerate(lines) if line.startswith(title))
    rows = []
    for line in lines[begin + 3 :]:
        if not line.startswith("  "):
            break
        rows.append(" ".join(line.split()))
    return rows


def test_every_endpoint_with_its_pod_and_why_it_is_not_ready(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    well, ill = _pod("web-1"), _pod("web-2", "10.1.0.2", ready=False)
    ill.spec.containers[0].readiness_probe.http_get.path = "/healthy"
    ill.spec.containers[0].readiness_probe.http_get.port.string_value = "http"
    leaving = _pod("web-3", "10.1.0.3")
    leaving.metadata.deletion_timestamp.seconds = START
    for each in (_service(app="web"), well, ill, leaving, _slice(well, ill, leaving)):
        cluster.put(each)
    said = event(
        "e1",
        about="web-2",
        reason="Unhealthy",
        message="Readiness probe failed: HTTP status 503",
        type="Warning",
    )
    said.involved_object.uid = ill.metadata.uid
    details = Details(container="app", check=Check.READINESS, text="HTTP status 503")
    said.metadata.annotations.update(details.written(PREFIX))
    cluster.put(said)
    text = howbectl("describe service web").stdout
    assert "Endpoints (1 of 3 ready):\n" in text
    assert _rows(text, "Endpoints") == [
        "10.1.0.1 http:8080/TCP pod/web-1 n1 yes",
        "10.1.0.2 http:8080/TCP pod/web-2 n1 no container app: its readiness probe has not succeeded"
        " (http-get http://:http/healthy): HTTP status 503",
        "10.1.0.3 http:8080/TCP pod/web-3 n1 terminating, serving terminating",
    ]
    assert "Missing Pods" not in text


def test_selected_pods_without_an_endpoint(cluster: FakeCluster, howbectl: Howbectl) -> None:
    well, ended = _pod("web-1"), _pod("old", "10.1.0.8", phase="Succeeded", ready=False)
    addressless, new = _pod("web-2", "", phase="Pending", ready=False), _pod("web-3", "10.1.0.3")
    addressless.status.container_statuses[0].state.waiting.reason = "ErrImagePull"
    placeless = _pod("web-4", "", phase="Pending", ready=False, node="")
    placeless.status.conditions.add(type="PodScheduled", status="False", message="0/2 nodes are available")
    for each in (_service(app="web"), well, ended, addressless, new, placeless, _slice(well)):
        cluster.put(each)
    assert _rows(howbectl("describe service web").stdout, "Missing Pods") == [
        "web-2 n1 has no address yet: container app waits: ErrImagePull",
        "web-3 n1 no EndpointSlice lists it yet",
        "web-4 <none> is waiting for a node: 0/2 nodes are available",
    ]


def test_a_pod_without_the_named_port(cluster: FakeCluster, howbectl: Howbectl) -> None:
    portless = _pod("web-1")
    del portless.spec.containers[0].ports[:]
    for each in (_service(app="web"), portless, _slice(portless, ports=False)):
        cluster.put(each)
    assert _rows(howbectl("describe service web").stdout, "Endpoints") == [
        "10.1.0.1 <none> pod/web-1 n1 yes declares no TCP port named 'http' (port http)"
    ]


def test_published_addresses_that_are_not_ready(cluster: FakeCluster, howbectl: Howbectl) -> None:
    service, ill = _service(app="web"), _pod("web-1", ready=False)
    service.spec.publish_not_ready_addresses = True
    piece = _slice(ill)
    piece.endpoints[0].conditions.ready = True
    for each in (service, ill, piece):
        cluster.put(each)
    (row,) = _rows(howbectl("describe service web").stdout, "Endpoints")
    assert row.endswith("yes published although container app is not ready yet")


def test_only_pods_that_have_ended(cluster: FakeCluster, howbectl: Howbectl) -> None:
    ended = _pod("web-1", phase="Failed", ready=False)
    ended.status.reason = "Evicted"
    cluster.put(_service(app="web"))
    cluster.put(ended)
    assert _rows(howbectl("describe service web").stdout, "Missing Pods") == [
        "web-1 n1 has terminated (Failed): Evicted"
    ]


def test_services_without_a_selector(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(_service())
    assert "it has no selector: you must create its Endpoints or EndpointSlices yourself" in (
        howbectl("describe service web").stdout
    )
    network = network_pb2.ClusterNetwork()
    network.metadata.name, network.spec.dns_address = "cluster", "10.96.0.7"
    cluster.put(network)
    text = howbectl("describe service web").stdout
    assert "it is the cluster's DNS: every machine's howbe-proxy answers there directly" in text
    assert "yourself" not in text
    outside = _service()
    outside.spec.type, outside.spec.external_name = "ExternalName", "example.com"
    cluster.put(outside)
    text = howbectl("describe service web").stdout
    assert "Endpoints" not in text
    assert "example.com" in text


@pytest.mark.parametrize(
    ("selector", "labels", "hint"),
    [
        (
            {"app": "wbe"},
            [{"app": "web"}, {"app": "web"}, {"app": "db"}],
            "closest match: 2 pods with app=web instead",
        ),
        ({"app": "web", "tier": "a"}, [{"app": "web"}], "closest match: 1 pod with no tier=a"),
        (
            {"app": "web", "tier": "a"},
            [{"app": "web", "tier": "b"}, {"app": "x", "tier": "y"}],
            "closest match: 1 pod with tier=b instead of tier=a",
        ),
        ({"app": "web"}, [{"run": "web"}], "no pod has a label app; there are pods with run=web"),
        ({"app": "web"}, [{}], "no pod has a label app"),
        ({"app": "web"}, [], "there are no pods in namespace default"),
    ],
)
def test_a_selector_without_matches_suggests_similar_labels(
    selector: dict[str, str], labels: list[dict[str, str]], hint: str
) -> None:
    pods = [reported_pod(f"p{number}", labels=each) for number, each in enumerate(labels)]
    assert no_match_hint(_service(**selector), pods).startswith(hint)


def test_matching_pods_of_other_namespaces_are_mentioned(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(_service(app="web"))
    cluster.put(reported_pod("web-1", namespace="prod", labels={"app": "web"}))
    assert (
        "the selector matches no pod; matching pods exist in another namespace: prod"
        in howbectl("describe service web").stdout
    )


def _startup(each: core_pb2.Pod) -> None:
    each.spec.containers[0].startup_probe.tcp_socket.port.int_value = 80
    each.spec.containers[0].readiness_probe.tcp_socket.port.int_value = 81


def _gate(each: core_pb2.Pod) -> None:
    each.status.container_statuses[0].ready = True
    each.spec.readiness_gates.add(condition_type="a.io/one")
    each.spec.readiness_gates.add(condition_type="a.io/two")
    each.status.conditions.add(type="a.io/two", status="False", reason="Draining")


def _crash(each: core_pb2.Pod) -> None:
    each.status.container_statuses[0].state.ClearField("running")
    each.status.container_statuses[0].state.waiting.reason = "CrashLoopBackOff"
    each.status.container_statuses[0].state.waiting.message = "back-off 10s"


def _ended(each: core_pb2.Pod) -> None:
    each.status.container_statuses[0].state.terminated.exit_code = 3
    each.status.container_statuses[0].state.terminated.reason = "Error"


def _initializing(each: core_pb2.Pod) -> None:
    each.spec.init_containers.add(name="prepare")
    each.status.init_container_statuses.add(name="prepare").state.running.SetInParent()


def _lost(each: core_pb2.Pod) -> None:
    each.status.container_statuses[0].ready = True
    each.status.conditions[0].reason = "NodeNotReady"


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (_startup, "container app: its startup probe has not succeeded (tcp-socket :80)"),
        (_gate, "readiness gate a.io/one is not set; readiness gate a.io/two is False: Draining"),
        (_crash, "container app waits: CrashLoopBackOff: back-off 10s"),
        (_ended, "container app exited with code 3: Error"),
        (_initializing, "init container prepare is still running"),
        (_lost, "Ready is False: NodeNotReady"),
    ],
)
def test_reasons_for_not_being_ready(make: Callable[[core_pb2.Pod], None], reason: str) -> None:
    found = reported_pod("web", ready=False)
    make(found)
    assert why_not_ready(found) == reason


def test_a_pod_that_is_ready_has_no_reason() -> None:
    assert why_not_ready(reported_pod("web")) == ""


def test_pod_cidrs_of_a_node(cluster: FakeCluster, howbectl: Howbectl) -> None:
    found = reported_node("n1")
    found.spec.pod_cidr = "10.244.3.0/24"
    found.spec.pod_cidrs.append("10.244.3.0/24")
    cluster.put(found)
    lines = [line.split() for line in howbectl("describe node n1").lines]
    assert ["PodCIDR:", "10.244.3.0/24"] in lines
    assert ["PodCIDRs:", "10.244.3.0/24"] in lines


def test_nodes_with_a_silent_proxy(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(_service(app="web"))
    machine = reported_node("n1")
    machine.status.conditions.add(type="ServiceProxyReady", status="Unknown", message="names do not work")
    cluster.put(machine)
    assert ["n1", "names", "do", "not", "work"] in [
        line.split() for line in howbectl("describe service web").lines
    ]
