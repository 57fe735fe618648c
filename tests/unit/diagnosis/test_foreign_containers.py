"""`why` and `doctor` name the containers outside of h9s that touch a stack, and tell writers from readers."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.foreign_containers import ANNOTATION, node_annotation, of_node, on_folders, pod_condition
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders
from h9s.diagnosis.stacks import STACK, of_stack
from h9s.diagnosis.verdict import Subject
from h9s.machine.checks.foreign_containers import foreign_container_checks
from tests.builders.foreign_containers import foreign_container
from tests.unit.diagnosis.objects import (
    LOST,
    backing_off,
    deployment,
    made,
    shop_pod,
    sized_node,
    snapshot_of,
)

FOLDER = "/srv/shop"
LABELS = {STACK_LABEL: "shop", SERVICE_LABEL: "app"}
OF_PROJECT = {"project": "shop", "service": "app"}
SHOP = Subject(STACK, "shop", "shop")


def pod_beside(*containers, read_only=False, **options):
    """Return the stack's pod on node n1, with the condition that its howbelet would write."""
    pod = shop_pod("web-1-a", "web-1", **options)
    pod.metadata.labels.update(LABELS)
    pod.spec.volumes.add(name="data").host_path.path = FOLDER
    pod.spec.containers[0].volume_mounts.add(name="data", mount_path="/data", read_only=read_only)
    if found := on_folders(containers, {FOLDER: FOLDER}):
        pod.status.conditions.append(pod_condition(found))
    return pod


def node_with(name, *containers, **options):
    node = sized_node(name, **options)
    node.metadata.annotations[ANNOTATION] = node_annotation(containers)
    return node


def stack_with(pod, *others, hidden=()):
    objects = deployment(pod, ready=1)
    service = objects[0]
    service.metadata.labels.update(LABELS)
    service.status.updated_replicas = service.status.available_replicas = service.status.replicas = 1
    return snapshot_of([*objects, *others], hidden=hidden)


def why(pod, *others, hidden=()):
    return of_stack(SHOP, stack_with(pod, *others, hidden=hidden))


@pytest.mark.parametrize(
    ("container", "level"),
    [
        (foreign_container("old", FOLDER, "/srv/other", **OF_PROJECT), "error"),
        (foreign_container("old", FOLDER, "/etc/localtime", image="shop:1"), "error"),
        (foreign_container("old", FOLDER, "/srv/other", image="shop:1"), "warning"),
        (foreign_container("old", FOLDER, project="shop", service="worker"), "warning"),
        (foreign_container("old", "/srv"), "warning"),
        (foreign_container("old", f"{FOLDER}/part"), "warning"),
        (foreign_container("old", FOLDER, restart_policy="always", **OF_PROJECT), "warning"),
    ],
)
def test_a_second_writer_is_a_fault_even_for_a_user_who_sees_no_nodes(container, level):
    verdict = why(pod_beside(container), hidden=[Node])
    assert (verdict.level, verdict.label) == (level, "Second writer")
    assert "container old on node n1" in verdict.cause
    assert FOLDER in verdict.cause
    assert "`docker update --restart=no old`" in verdict.next_step
    assert ("`docker stop old`" in verdict.next_step) == container.runs


@pytest.mark.parametrize(
    "pod",
    [
        pod_beside(foreign_container("other", "/:ro")),
        pod_beside(foreign_container("other", FOLDER), read_only=True),
        pod_beside(foreign_container("other", FOLDER, is_intended=True, **OF_PROJECT)),
    ],
    ids=["reader", "feeder", "intended"],
)
def test_other_users_of_the_folder_are_only_named(pod):
    verdict = why(pod)
    assert (verdict.level, verdict.label) == ("ok", "Up")
    assert sum("container other on node n1" in each for each in verdict.evidence) == 1


def test_a_folder_with_a_similar_name_is_another_one():
    assert why(pod_beside(foreign_container("other", f"{FOLDER}-2"))) == why(pod_beside())


def test_a_second_writer_explains_a_crash_but_does_not_hide_a_lost_node():
    twin = foreign_container("old", FOLDER, **OF_PROJECT)
    crashing = why(pod_beside(twin, container=backing_off(exitCode=1), conditions=()))
    assert crashing.label == "Second writer"
    down = sized_node("n1", conditions=[{"type": "Ready", "status": "Unknown"}])
    assert (
        why(pod_beside(twin, conditions=[LOST]), down).label == why(pod_beside(conditions=[LOST]), down).label
    )


def test_a_service_that_also_runs_under_compose_is_found_on_any_node_until_it_is_gone():
    old = foreign_container("shop-app-1", **OF_PROJECT)
    others = (
        foreign_container("a", project="shop", service="left"),
        foreign_container("b", project="blog", service="app"),
    )
    snapshot = stack_with(pod_beside(), node_with("n2", *others))
    assert of_stack(SHOP, snapshot).label == "Up"
    snapshot.put(node_with("n2", old, *others))
    verdict = of_stack(SHOP, snapshot)
    assert (verdict.level, verdict.label) == ("warning", "Runs twice")
    assert "`docker stop shop-app-1` on n2" in verdict.next_step
    snapshot.put(node_with("n2"))
    assert of_stack(SHOP, snapshot).label == "Up"


def test_a_container_is_named_once_although_nodes_share_their_engine():
    old = foreign_container("shop-app-1", FOLDER, **OF_PROJECT)
    verdict = why(pod_beside(old), node_with("n1", old), node_with("n2", old))
    assert verdict.label == "Second writer"
    assert not any("shop-app-1" in each for each in verdict.evidence)


@pytest.mark.parametrize(("mount", "label"), [("/srv", "Old folder in use"), ("/srv:ro", "Up")])
def test_a_container_on_an_adopted_folder_no_longer_shares_its_files(mount, label):
    name = host_folders.claim_name(FOLDER)
    metadata = {"annotations": {host_folders.FOLDER: FOLDER}}
    claim = made(PersistentVolumeClaim, name, metadata=metadata, spec={"volumeName": "pvc-1"})
    pod = pod_beside()
    host_folders.mount_adopted(pod.spec, claim)
    verdict = why(pod, claim, node_with("n2", foreign_container("job", mount)))
    assert verdict.label == label
    assert f"the stack has those files in the volume {name}" in " ".join((verdict.cause, *verdict.evidence))


def test_the_annotation_of_a_node_stays_small_and_may_be_damaged():
    many = [foreign_container(f"c{number}", f"/srv/{number}", project="p") for number in range(5000)]
    node = node_with("n1", *many)
    assert len(node.metadata.annotations[ANNOTATION]) <= 65 * 1024
    assert list(of_node(node)[:100]) == many[:100]
    assert node_annotation([foreign_container("monitor", "/:ro", "/var/run/docker.sock")]) == ""
    for text in ("{", "7", '[{"runs": "x"}]'):
        node.metadata.annotations[ANNOTATION] = text
        assert not of_node(node)


def test_doctor_finds_a_fault_in_a_twin_and_names_a_reader():
    assert not list(foreign_container_checks([pod_beside()]))
    pod = pod_beside(foreign_container("old", FOLDER, **OF_PROJECT), foreign_container("backup", "/srv:ro"))
    writers, others = foreign_container_checks([pod])
    [finding] = writers.findings
    assert not finding.is_warning
    assert f"stack shop: Docker's container old on node n1 writes to {FOLDER}" in finding.cause
    assert not others.findings
    assert f"container backup on node n1 reads {FOLDER} (it mounts /srv)" in others.summary
