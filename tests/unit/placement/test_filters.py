"""A pod fits a node or is told every reason why not, with numbers."""

import pytest

from h9s._pb import core_pb2, meta_pb2
from h9s.api.workloads.pods import Resources
from h9s.placement.filters import rejections
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.node_affinity import Requirement, Term
from h9s.placement.pod_requirements import HostPort, NodePreference, PodRequirements, requirements_of
from h9s.placement.taints import Taint, Toleration
from tests.unit.placement.batches import placement_node

GI = 1024**3


def details(requirements: PodRequirements, node: ObservedNode) -> list[str]:
    return [str(reason) for reason in rejections(requirements, node)]


def test_a_pod_without_demands_fits_a_ready_node():
    assert rejections(PodRequirements(), placement_node()) == ()


def test_a_cordoned_node_takes_nothing():
    (reason,) = rejections(PodRequirements(), placement_node(unschedulable=True))
    assert reason.summary == "node(s) were unschedulable"
    assert "cordoned" in reason.detail


def test_a_node_that_is_not_ready_says_why():
    node = core_pb2.Node(
        metadata=meta_pb2.ObjectMeta(name="n1"),
        status=core_pb2.NodeStatus(
            conditions=[meta_pb2.Condition(type="Ready", status="Unknown", reason="NodeStatusUnknown")]
        ),
    )
    (reason,) = rejections(PodRequirements(), observed_node(node))
    assert reason.summary == "node(s) were not ready"
    assert reason.detail == "not ready: Ready is Unknown (NodeStatusUnknown)"


def test_a_node_whose_pods_have_no_network_takes_only_who_tolerates_it():
    conditions = [
        meta_pb2.Condition(type="Ready", status="True"),
        meta_pb2.Condition(type="NetworkUnavailable", status="True", message="no range"),
    ]
    node = core_pb2.Node(
        metadata=meta_pb2.ObjectMeta(name="n1"), status=core_pb2.NodeStatus(conditions=conditions)
    )
    assert details(PodRequirements(), observed_node(node)) == [
        "not ready: its pods have no network: no range"
    ]
    toleration = Toleration("node.kubernetes.io/network-unavailable", "Exists", "", "NoSchedule")
    assert details(PodRequirements(tolerations=(toleration,)), observed_node(node)) == []
    conditions[1].status = "False"
    del node.status.conditions[:]
    node.status.conditions.extend(conditions)
    assert details(PodRequirements(), observed_node(node)) == []


def test_a_node_that_never_reported_is_not_ready():
    node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1"))
    assert details(PodRequirements(), observed_node(node)) == ["not ready: it has not reported yet"]


def test_missing_cpu_is_told_with_numbers():
    node = placement_node(requested=Resources(3500, 0))
    assert details(PodRequirements(Resources(2000, 0)), node) == [
        "Insufficient cpu: requested 2, free 0.5 of 4"
    ]


def test_missing_memory_is_told_with_numbers():
    node = placement_node(requested=Resources(0, 7 * GI))
    (reason,) = rejections(PodRequirements(Resources(0, 2 * GI)), node)
    assert reason.summary == "Insufficient memory"
    assert reason.detail == "Insufficient memory: requested 2Gi, free 1Gi of 8Gi"


def test_every_missing_resource_is_a_reason():
    reasons = rejections(PodRequirements(Resources(5000, 9 * GI)), placement_node(pod_count=110))
    assert [reason.summary for reason in reasons] == [
        "Too many pods",
        "Insufficient cpu",
        "Insufficient memory",
    ]


def test_exactly_what_is_free_fits():
    node = placement_node(requested=Resources(1000, 6 * GI))
    assert rejections(PodRequirements(Resources(3000, 2 * GI)), node) == ()


def test_a_pod_without_requests_fits_an_overcommitted_node():
    assert rejections(PodRequirements(), placement_node(requested=Resources(9000, 9 * GI))) == ()


def test_a_full_node_takes_no_more_pods():
    assert details(PodRequirements(), placement_node(max_pods=2, pod_count=2)) == [
        "Too many pods: 2 of at most 2"
    ]


def test_the_node_selector_names_what_is_missing_and_what_is_there():
    requirements = PodRequirements(node_selector=(("disk", "ssd"), ("os", "linux"), ("zone", "a")))
    node = placement_node(labels={"os": "linux", "disk": "hdd"})
    (reason,) = rejections(requirements, node)
    assert reason.summary == "node(s) didn't match nodeSelector disk=ssd,zone=a"
    assert reason.detail == (
        "didn't match nodeSelector disk=ssd,zone=a: disk is 'hdd', there is no label zone"
    )


@pytest.mark.parametrize(
    ("taken", "wanted", "conflict"),
    [
        (HostPort("TCP", 80), HostPort("TCP", 80), True),
        (HostPort("TCP", 80), HostPort("UDP", 80), False),
        (HostPort("TCP", 80), HostPort("TCP", 81), False),
        (HostPort("TCP", 80, "10.0.0.1"), HostPort("TCP", 80, "10.0.0.2"), False),
        (HostPort("TCP", 80, "10.0.0.1"), HostPort("TCP", 80), True),
    ],
)
def test_a_host_port_is_taken_once(taken, wanted, conflict):
    reasons = rejections(PodRequirements(host_ports=(wanted,)), placement_node(host_ports=(taken,)))
    assert [reason.filter for reason in reasons] == (["hostPorts"] if conflict else [])


def test_a_cordoned_node_takes_who_tolerates_that():
    toleration = Toleration("node.kubernetes.io/unschedulable", "Exists", "", "NoSchedule")
    assert rejections(PodRequirements(tolerations=(toleration,)), placement_node(unschedulable=True)) == ()


def test_a_silent_node_takes_who_tolerates_everything():
    node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1"))
    node.status.conditions.add(type="Ready", status="Unknown")
    everything = PodRequirements(tolerations=(Toleration("", "Exists", "", ""),))
    assert rejections(everything, observed_node(node)) == ()
    node.metadata.deletion_timestamp.seconds = 1
    assert details(everything, observed_node(node)) == ["not ready: it is being deleted"]


def test_a_taint_must_be_tolerated():
    node = placement_node(taints=(Taint("slow", "", "PreferNoSchedule"), Taint("gpu", "yes", "NoSchedule")))
    (reason,) = rejections(PodRequirements(), node)
    assert reason.summary == "node(s) had untolerated taint gpu=yes:NoSchedule"
    assert rejections(PodRequirements(tolerations=(Toleration("gpu", "Exists", "", ""),)), node) == ()


def test_node_affinity_says_what_it_requires():
    requirements = PodRequirements(node_terms=(Term(labels=(Requirement("zone", "In", ("a", "b")),)),))
    (reason,) = rejections(requirements, placement_node(labels={"zone": "c"}))
    assert reason.summary == "node(s) didn't match Pod's node affinity/selector"
    assert reason.detail.endswith("it requires (zone in (a,b))")
    assert rejections(requirements, placement_node(labels={"zone": "b"})) == ()


def test_what_a_node_does_not_declare_it_does_not_have():
    requirements = PodRequirements(extended=(("example.com/dongle", 2),))
    assert details(requirements, placement_node()) == [
        "Insufficient example.com/dongle: requested 2, free 0 of 0"
    ]
    node = placement_node(extended={"example.com/dongle": 3})
    assert rejections(requirements, node) == ()
    assert details(requirements, node.with_pod(requirements)) == [
        "Insufficient example.com/dongle: requested 2, free 1 of 3"
    ]


def test_all_filters_speak_at_once():
    requirements = PodRequirements(Resources(8000, 0), node_selector=(("disk", "ssd"),))
    reasons = rejections(requirements, placement_node(unschedulable=True, not_ready="Ready is False"))
    assert [reason.filter for reason in reasons] == ["schedulable", "ready", "nodeSelector", "resources"]


def test_a_demand_is_read_from_the_pod():
    pod = core_pb2.Pod(
        spec=core_pb2.PodSpec(
            node_selector={"b": "2", "a": "1"},
            containers=[
                core_pb2.Container(
                    ports=[core_pb2.ContainerPort(container_port=80, host_port=8080, host_ip="0.0.0.0")],
                    resources=core_pb2.ResourceRequirements(requests={"cpu": "250m", "memory": "64Mi"}),
                ),
                core_pb2.Container(
                    ports=[core_pb2.ContainerPort(container_port=81)],
                    resources=core_pb2.ResourceRequirements(limits={"cpu": "1"}),
                ),
            ],
        )
    )
    assert requirements_of(pod) == PodRequirements(
        requests=Resources(1250, 64 * 1024**2),
        node_selector=(("a", "1"), ("b", "2")),
        host_ports=(HostPort("TCP", 8080),),
        tolerations=(Toleration("node.kubernetes.io/memory-pressure", "Exists", "", "NoSchedule"),),
    )


def test_init_containers_and_sidecars_take_of_what_a_node_has_once():
    pod = core_pb2.Pod()
    init = [pod.spec.init_containers.add(restart_policy=policy) for policy in ("Always", "")]
    for container, dongles in zip([*init, pod.spec.containers.add()], "142", strict=True):
        container.resources.requests["example.com/dongle"] = dongles
        container.ports.add(container_port=80, host_port=8000 + int(dongles))
    assert requirements_of(pod) == PodRequirements(
        host_ports=(HostPort("TCP", 8001), HostPort("TCP", 8002)), extended=(("example.com/dongle", 5),)
    )


def test_affinity_tolerations_and_extended_resources_are_read_from_the_pod():
    pod = core_pb2.Pod()
    container = pod.spec.containers.add()
    container.resources.requests.update({"example.com/dongle": "3", "ephemeral-storage": "1Gi"})
    container.ports.add(container_port=80)
    pod.spec.host_network = True
    pod.spec.tolerations.add(key="gpu", operator="Exists")
    affinity = pod.spec.affinity.node_affinity
    wish = affinity.preferred_during_scheduling_ignored_during_execution.add(weight=7)
    wish.preference.match_expressions.add(key="disk", operator="Exists")
    required = affinity.required_during_scheduling_ignored_during_execution
    required.node_selector_terms.add().match_fields.add(key="metadata.name", operator="In", values=["n1"])
    assert requirements_of(pod) == PodRequirements(
        host_ports=(HostPort("TCP", 80),),
        extended=(("ephemeral-storage", 1 << 30), ("example.com/dongle", 3)),
        node_terms=(Term(fields=(Requirement("metadata.name", "In", ("n1",)),)),),
        preferences=(NodePreference(7, Term(labels=(Requirement("disk", "Exists"),))),),
        tolerations=(Toleration("gpu", "Exists", "", ""),),
    )


def test_a_pod_that_nobody_understands_fits_nowhere_and_says_why():
    pod = core_pb2.Pod()
    pod.spec.containers.add().resources.requests["cpu"] = "much"
    (reason,) = rejections(requirements_of(pod), placement_node())
    assert "'much' is not a quantity" in reason.detail


def test_a_node_that_nobody_understands_takes_no_work():
    node = core_pb2.Node(status=core_pb2.NodeStatus(allocatable={"cpu": "much"}))
    node.status.conditions.add(type="Ready", status="True")
    (reason,) = rejections(PodRequirements(), observed_node(node))
    assert "'much' is not a quantity" in reason.detail


def test_a_node_is_read_with_its_pods():
    node = core_pb2.Node(
        metadata=meta_pb2.ObjectMeta(name="n1", labels={"os": "linux"}),
        spec=core_pb2.NodeSpec(unschedulable=True),
        status=core_pb2.NodeStatus(
            capacity={"cpu": "8"},
            allocatable={"cpu": "4", "memory": "8Gi", "pods": "10"},
            conditions=[meta_pb2.Condition(type="Ready", status="True")],
        ),
    )
    observed = observed_node(
        node, [PodRequirements(Resources(500, GI)), PodRequirements(host_ports=(HostPort("TCP", 80),))]
    )
    assert observed.labels == {"os": "linux"}
    assert observed.unschedulable
    assert not observed.not_ready
    assert observed.max_pods == 10
    assert observed.pod_count == 2
    assert observed.free == Resources(3500, 7 * GI)
    assert observed.host_ports == (HostPort("TCP", 80),)


def test_a_device_with_another_domain_or_a_typo_is_suggested():
    node = placement_node(extended={"h9s.io/serial": 1})
    for name in ("example.com/serial", "h9s.io/seriel"):
        (reason,) = rejections(PodRequirements(extended=((name, 1),)), node)
        assert reason.summary == f"Insufficient {name} (did you mean h9s.io/serial?)"
    (reason,) = rejections(PodRequirements(extended=(("h9s.io/serial", 2),)), node)
    assert reason.summary == "Insufficient h9s.io/serial"
