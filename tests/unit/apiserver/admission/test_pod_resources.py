"""Resizes, and the resources of a pod as a whole: what is stored, refused and counted."""

import copy

import pytest

from h9s._pb import config_pb2
from h9s.api.validation import validate_create, validate_update
from h9s.api.workloads import resize
from h9s.client.operations import create, update, update_status
from h9s.errors import ForbiddenError, InvalidError
from h9s.placement.pod_requirements import held_by, requirements_of
from tests.builders.access import granted, rule
from tests.builders.metadata import meta
from tests.unit.api.sample_objects import complete
from tests.unit.apiserver.auth.roles import ALICE, cluster_with
from tests.unit.apiserver.support import virtual

SMALL = "requests: {cpu: 100m}"


def pod_with_resources(resources=SMALL, spec="", container=""):
    containers = f"containers: [{{name: c, image: i, resources: {{{resources}}}, {container}}}]"
    return complete(
        f"{{kind: Pod, metadata: {{name: a, namespace: default}}, spec: {{{containers}, {spec}}}}}"
    )


def resizing(cluster, wanted):
    operation = update(resize.written(cluster.get(wanted), wanted))
    operation.subresource = "resize"
    return operation


def reporting(stored, cpu):
    status = stored.status.container_statuses.add(name="c", state={"running": {}})
    if cpu:
        status.resources.requests["cpu"] = status.allocated_resources["cpu"] = cpu
    return stored


@pytest.mark.parametrize(
    ("own", "resources", "requests", "qos"),
    [
        ("limits: {memory: 1024Mi}", "", {"memory": "1Gi"}, "Burstable"),
        ("limits: {memory: 1Gi, cpu: 1}", "", {"memory": "1Gi", "cpu": "1"}, "Guaranteed"),
        ("limits: {memory: 1Gi, cpu: 1}", SMALL, {"memory": "1Gi", "cpu": "100m"}, "Burstable"),
        ("requests: {memory: 1Gi}", "limits: {cpu: 1, memory: 1Gi}", {"memory": "1Gi"}, "Burstable"),
        ("", "limits: {cpu: 1, memory: 1Gi}", {}, "Guaranteed"),
    ],
)
def test_defaults_and_class(own, resources, requests, qos):
    made = pod_with_resources(resources, f"resources: {{{own}}}")
    assert (made.spec.resources.requests, made.status.qos_class) == (requests, qos)
    assert validate_create(made) == []


@pytest.mark.parametrize(
    ("own", "resources", "path"),
    [
        ("limits: {memory: 1Gi}", "limits: {memory: 2Gi}, requests: {memory: 1}", "containers[0].resources"),
        ("requests: {cpu: 1}", "requests: {cpu: 2}", "resources.requests[cpu]"),
        ("requests: {cpu: 2}, limits: {cpu: 1}", "", "resources.requests[cpu]"),
        ("limits: {ephemeral-storage: 1Gi}", "", "resources.limits[ephemeral-storage]"),
        ("limits: {hugepages-2Mi: 2Mi}", "", "resources"),
        ("requests: {cpu: much}", "", "resources.requests[cpu]"),
        ("limits: {cpu: 1}", "requests: {cpu: much}", "containers[0].resources"),
    ],
)
def test_invalid_resources_of_a_pod(own, resources, path):
    (error,) = validate_create(pod_with_resources(resources, f"resources: {{{own}}}"))
    assert error.path.startswith(f"spec.{path}")


def test_invalid_policies():
    policy = "{resourceName: cpu, restartPolicy: RestartContainer}"
    assert validate_create(pod_with_resources(container=f"resizePolicy: [{policy}]")) == []
    assert validate_create(pod_with_resources(container=f"resizePolicy: [{policy}, {policy}]"))
    stored = pod_with_resources(spec="restartPolicy: Never", container=f"resizePolicy: [{policy}]")
    assert validate_create(stored)
    # Earlier versions accepted it.
    bound = copy.deepcopy(stored)
    bound.spec.node_name = "n1"
    assert validate_update(bound, stored) == []


INIT = "initContainers: [{name: i, image: i, resources: {requests: {cpu: %d}}}]"
POLICY = "resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]"


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (pod_with_resources(""), pod_with_resources(), "QoS class, from BestEffort to Burstable"),
        (pod_with_resources(), pod_with_resources("requests: {memory: 1Gi}"), "cannot be removed"),
        (
            pod_with_resources("limits: {cpu: 1}, requests: {memory: 1}"),
            pod_with_resources("limits: {cpu: 0}, requests: {memory: 1}"),
            "0 means",
        ),
        (
            pod_with_resources(),
            pod_with_resources("requests: {cpu: 100m, ephemeral-storage: 1}"),
            "only cpu and memory",
        ),
        (pod_with_resources(), pod_with_resources(SMALL + ", limits: {cpu: 50m}"), "more than the limit"),
        (pod_with_resources(), pod_with_resources("requests: {cpu: much}"), "much"),
        (pod_with_resources(), pod_with_resources(container=POLICY), "resizePolicy"),
        (pod_with_resources(), pod_with_resources(spec=INIT % 1), "cannot add, remove"),
        (pod_with_resources(spec=INIT % 1), pod_with_resources(spec=INIT % 2), "only sidecars"),
        (
            pod_with_resources(spec="resources: {limits: {cpu: 1}}"),
            pod_with_resources("requests: {cpu: 50m}"),
            "pod-level",
        ),
    ],
)
@virtual
async def test_refused_resizes(old, new, message):
    cluster, _ = await cluster_with(old)
    with pytest.raises(InvalidError, match=message):
        await cluster.commit(resizing(cluster, new))


@virtual
async def test_only_the_subresource_resizes_and_it_does_nothing_else():
    cluster, _ = await cluster_with(pod_with_resources(), *granted(rule("update", "pods")))
    larger = pod_with_resources("requests: {cpu: 1}")
    with pytest.raises(InvalidError, match="cannot be changed"):
        await cluster.commit(update(resize.written(cluster.get(larger), larger)))
    with pytest.raises(ForbiddenError, match="pods/resize"):
        await cluster.commit(resizing(cluster, larger), caller=ALICE)
    await cluster.commit(*map(create, granted(rule("update", "pods/resize"), name="more")))
    other = cluster.get(larger)
    other.spec.containers[0].image = "other"
    operation = update(other)
    operation.subresource = "resize"
    with pytest.raises(InvalidError, match="cannot change other fields"):
        await cluster.commit(operation, caller=ALICE)
    await cluster.commit(resizing(cluster, larger), caller=ALICE)
    assert cluster.get(larger).spec.containers[0].resources.requests == {"cpu": "1"}


@virtual
async def test_limit_ranges_and_quotas_hold_and_a_smaller_pod_frees_nothing_until_it_is():
    quota = config_pb2.ResourceQuota(metadata=meta("q", "default"))
    quota.spec.hard["cpu"] = "2"
    least = config_pb2.LimitRange(metadata=meta("l", "default"))
    least.spec.limits.add(type="Pod", min={"cpu": "50m"})
    cluster, _ = await cluster_with(quota, least)
    await cluster.commit(create(pod_with_resources("requests: {cpu: 1}")))
    await cluster.commit(update_status(reporting(cluster.get(pod_with_resources()), "1")))
    for cpu, message in (("3", "would be exceeded"), ("10m", "minimum cpu")):
        with pytest.raises(ForbiddenError, match=message):
            await cluster.commit(resizing(cluster, pod_with_resources(f"requests: {{cpu: {cpu}}}")))
    await cluster.commit(resizing(cluster, pod_with_resources()))
    assert cluster.get(quota).status.used == {"cpu": "1"}
    done = cluster.get(pod_with_resources())
    done.status.ClearField("container_statuses")
    with pytest.raises(InvalidError, match="allocatedResources"):
        await cluster.commit(update_status(reporting(copy.deepcopy(done), "much")))
    await cluster.commit(update_status(reporting(done, "100m")))
    shared = pod_with_resources("", "resources: {limits: {cpu: 1}}")
    shared.metadata.name = "shared"
    await cluster.commit(create(shared))
    assert cluster.get(quota).status.used == {"cpu": "1100m"}


@virtual
async def test_a_pod_whose_node_reports_no_resources_cannot_be_resized():
    cluster, _ = await cluster_with(pod_with_resources())
    await cluster.commit(update_status(reporting(cluster.get(pod_with_resources()), "")))
    with pytest.raises(InvalidError, match="no support for resize"):
        await cluster.commit(resizing(cluster, pod_with_resources("requests: {cpu: 1}")))


@pytest.mark.parametrize(
    ("asked", "has", "infeasible_at", "millis"),
    [("2", "1", 0, 2000), ("1", "2", 0, 2000), ("9", "1", 2, 1000), ("3", "1", 1, 3000)],
)
def test_the_scheduler_counts_the_larger_unless_it_is_infeasible(asked, has, infeasible_at, millis):
    made = reporting(pod_with_resources(f"requests: {{cpu: {asked}}}"), has)
    made.metadata.generation = 2
    if infeasible_at:
        made.status.conditions.add(
            type=resize.PENDING, reason="Infeasible", observed_generation=infeasible_at
        )
    assert held_by(made).requests.cpu_millis == millis


def test_the_scheduler_counts_the_requests_of_a_pod_before_those_of_its_containers():
    made = pod_with_resources("requests: {cpu: 1, memory: 1Ki}", "resources: {requests: {cpu: 2}}")
    assert requirements_of(made).requests == (2000, 1024)
