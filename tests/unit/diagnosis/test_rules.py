"""The cause and the next step for each kind of trouble."""

import random
import re

import pytest

from h9s import pki
from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node
from h9s._pb.extensions_pb2 import CustomObject
from h9s._pb.networking_pb2 import IngressClass
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.services_pb2 import Service
from h9s.api.details import Check
from h9s.api.kinds import KINDS
from h9s.api.stacks import stack_labels
from h9s.api.workloads.pod_templates import REVISION_LABEL
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import identity_of
from h9s.diagnosis.stacks import is_up, service_state
from tests.builders.metadata import START
from tests.unit.cli.fake_cluster import FixedClock
from tests.unit.diagnosis.cases import (
    ALIAS,
    CASES,
    CLAIM,
    DB,
    HELD,
    INGRESS,
    SERVICE,
    SILENT,
    UNBOUND,
    stranded,
    unready,
    waiting,
    with_local_volume,
)
from tests.unit.diagnosis.objects import (
    READY,
    asking,
    backing_off,
    deployment,
    event,
    made,
    pending,
    shop_pod,
    sized_node,
    snapshot_of,
)


@pytest.mark.parametrize(("objects", "wanted"), CASES)
def test_the_cause_and_the_next_step(objects, wanted):
    verdict = diagnose(objects[0], snapshot_of(objects))
    assert re.match(wanted, f"{verdict.level}/{verdict.label}: {verdict.cause} => {verdict.next_step}")
    assert verdict.next_step or not verdict.is_unwell


@pytest.mark.parametrize(
    ("age", "failed", "label"),
    [(40, Check.STARTUP, "Starting"), (40, Check.READINESS, "Not ready"), (3600, Check.STARTUP, "Not ready")],
)
def test_a_readiness_probe_is_not_blamed_before_it_has_run(age, failed, label):
    database = unready({"started": True}, startupProbe={}, readinessProbe={"periodSeconds": 5})
    database.status.container_statuses[0].state.running.started_at.seconds = START - age
    failure = event("a", "no response", "Unhealthy", container="app", check=failed, text="no response")
    verdict = diagnose(database, snapshot_of([database, failure]))
    assert verdict.label == label
    assert ("correct the readiness probe" in verdict.next_step) == (label == "Not ready")


def test_who_cannot_see_replicated_volumes_is_not_advised_to_delete_a_node():
    snapshot = snapshot_of(with_local_volume(600, home="n2"), hidden=[ReplicatedVolume])
    assert "delete node" not in diagnose(DB, snapshot).next_step


def test_the_chain_leads_to_the_cause():
    verdict = diagnose(INGRESS, snapshot_of([INGRESS, SERVICE, UNBOUND, CLAIM]))
    assert [each.name for each in verdict.chain] == ["shop", "new", "data"]


def test_an_external_name_is_not_called_ready_to_who_cannot_see_the_classes():
    verdict = diagnose(INGRESS, snapshot_of([INGRESS, ALIAS], hidden=[IngressClass]))
    assert (verdict.label, "ExternalName" in verdict.cause) == ("Unknown", True)


def test_without_the_nodes_the_schedulers_own_words_remain():
    objects = deployment(
        pending("1 Insufficient cpu", owner="web-1"), event("new", "n1: free 0.2", "FailedScheduling")
    )
    verdict = diagnose(objects[0], snapshot_of(objects, hidden=[Node]))
    assert (verdict.nodes, verdict.unseen) == ((), ("nodes",))
    assert "event FailedScheduling: n1: free 0.2" in verdict.evidence


@pytest.mark.parametrize("metadata", [{}, HELD])
def test_a_bare_object_of_any_kind_has_a_verdict(metadata):
    for kind in KINDS:
        obj = made(kind.message, "bare", metadata=metadata)
        verdict = diagnose(obj, snapshot_of([obj]))
        assert verdict.next_step or not verdict.is_unwell, kind


def test_a_snapshot_that_follows_changes_agrees_with_a_new_one():
    rng, pool = random.Random(1), [each for objects, _ in CASES for each in objects]
    following, shown = snapshot_of([], now=0), {}
    for step in range(600):
        following.put(rng.choice(pool), deleted=rng.random() < 0.2)
        following.advance(now := step if step < 300 else START + step)
        while following.outdated:
            identity, _ = following.outdated.popitem()
            shown[identity] = diagnose(following.objects[identity], following)
        fresh = snapshot_of(following.objects.values(), now=now)
        for identity, obj in fresh.objects.items():
            assert shown[identity] == diagnose(obj, fresh), (step, identity)


def test_a_change_outdates_only_what_depends_on_it():
    objects = [
        *deployment(shop_pod("a", "web-1"), shop_pod("b", "web-1"), wanted=2, ready=2),
        shop_pod("lone"),
        sized_node("n1"),
    ]
    snapshot = snapshot_of(objects)
    for each in objects:
        diagnose(each, snapshot)
    snapshot.outdated.clear()
    snapshot.advance(START + 3600)
    snapshot.put(waiting("ErrImagePull"))
    assert set(snapshot.outdated) == set(map(identity_of, objects[:3]))


@pytest.mark.parametrize(("ready", "replicas"), [(READY, "1/1"), (SILENT, "0/1")])
@pytest.mark.parametrize(
    ("cls", "parts"),
    [
        (
            Deployment,
            {
                "spec": {"replicas": 1},
                "status": dict.fromkeys(
                    ("replicas", "readyReplicas", "updatedReplicas", "availableReplicas"), 1
                ),
            },
        ),
        (
            Job,
            {
                "metadata": {"annotations": {stack_labels.MODE: "one-off"}},
                "status": {"active": 1, "ready": 1},
            },
        ),
    ],
)
def test_a_service_of_a_stack_is_up_only_if_the_node_of_its_pod_is_ready(cls, parts, ready, replicas):
    workload, its_pod = made(cls, "web", **parts), shop_pod("a", "web")
    for each in (workload, its_pod):
        each.metadata.labels.update({stack_labels.STACK_LABEL: "shop", stack_labels.SERVICE_LABEL: "web"})
    snapshot = snapshot_of([workload, its_pod, sized_node("n1", conditions=[ready])])
    state = service_state(workload, snapshot)
    assert is_up(workload, snapshot) == state.is_up == (ready is READY)
    assert state.replicas == replicas
    assert ("n1 is not ready" in str(state.problem)) == (ready is SILENT)


def test_room_that_a_preempting_pod_holds_is_not_free():
    low, high = (
        pending("1 Insufficient cpu", requests={"cpu": "1"}),
        asking("high", requests={"cpu": "1500m"}),
    )
    high.status.nominated_node_name = "n1"
    snapshot = snapshot_of([low, high, sized_node("n1")])
    assert diagnose(low, snapshot).nodes == (("n1", ("cpu 500m short (1 requested, 500m of 2 free)",)),)
    snapshot.put(asking("high", requests={"cpu": "1500m"}))
    snapshot.advance(START)
    assert diagnose(low, snapshot).next_step.startswith("it fits on n1 now")


def test_a_certificate_is_judged_again_only_when_its_time_comes():
    secret = made(Secret, "tls", type="kubernetes.io/tls")
    secret.data["tls.crt"] = pki.create_ca("shop.example", days=90, clock=FixedClock()).certificate
    snapshot, levels = snapshot_of([secret]), []
    for day in range(100):
        snapshot.advance(START + day * 86_400)
        levels += [diagnose(secret, snapshot).level for _ in snapshot.outdated]
        snapshot.outdated.clear()
    assert levels == ["ok", "warning", "error"]


def test_pods_of_one_owner_share_a_trial_only_if_they_ask_for_the_same():
    objects = [
        pending(
            "1 Insufficient cpu",
            name=cpu,
            owner="db",
            initContainers=[{"resources": {"requests": {"cpu": cpu}}}],
        )
        for cpu in "34"
    ]
    snapshot = snapshot_of([*objects, sized_node("n1")])
    for each in objects:
        assert f"from {each.metadata.name} to 2" in diagnose(each, snapshot).next_step


def test_a_next_step_tells_a_custom_kind_from_its_built_in_namesake():
    metadata = made(Service, "shop", metadata=HELD).metadata
    custom = CustomObject(api_version="example.com/v1", kind="Service", plural="services", metadata=metadata)
    assert "edit services.example.com/shop" in diagnose(custom, snapshot_of([custom])).next_step


@pytest.mark.parametrize(("revision", "is_old"), [("db-2", False), ("db-1", True)])
def test_the_lost_pod_of_a_stateful_set_is_old_only_if_its_revision_is(revision, is_old):
    db = made(StatefulSet, "db", spec={"replicas": 1}, status={"replicas": 1, "updateRevision": "db-2"})
    lost = stranded()
    lost.metadata.labels[REVISION_LABEL] = revision
    assert ("of an old one" in diagnose(db, snapshot_of([db, lost])).evidence[0]) == is_old


@pytest.mark.parametrize(("policy", "is_quoted"), [("File", True), ("FallbackToLogsOnError", False)])
def test_a_verdict_points_to_a_log_but_never_quotes_it(policy, is_quoted):
    """Notifications pass verdicts on to people who may not read the log."""
    crashing = unready(backing_off(exitCode=1, message="password=hunter2"))
    crashing.spec.containers[0].termination_message_policy = policy
    verdict = diagnose(crashing, snapshot_of([crashing]))
    assert ("hunter2" in repr(verdict)) == is_quoted
    assert verdict.log == ("a", "app", False)


def test_a_service_that_was_rolled_back_needs_attention_although_it_runs():
    web, *rest = deployment(shop_pod("a", "web-1"), ready=1)
    assert diagnose(web, snapshot_of([web, *rest])).level == "ok"
    web.metadata.annotations["h9s.io/rollback"] = "done: it crashed"
    verdict = diagnose(web, snapshot_of([web, *rest]))
    assert (verdict.level, verdict.cause) == ("warning", "the update was rolled back: it crashed")


def test_a_service_whose_only_pod_is_being_replaced_is_not_unhealthy():
    web, replica_set, old = deployment(shop_pod("a", "web-1"))
    web.spec.template.metadata.labels["app"] = "web"
    old.metadata.deletion_timestamp.seconds = int(START)
    service = made(Service, "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]})
    assert diagnose(service, snapshot_of([service, web, replica_set, old])).level == "busy"
    assert diagnose(service, snapshot_of([service, web, replica_set])).label == "No endpoints"


def test_a_pod_that_waits_for_a_restored_volume_is_not_unhealthy():
    waiting = {"reason": "ContainerCreating", "message": "no"}
    stuck = shop_pod("a", container={"state": {"waiting": waiting}}, phase="Pending", conditions=())
    said = event("a", "no", fault="GettingVolume", name="db", waiting="ContainerCreating", container="app")
    verdict = diagnose(stuck, snapshot_of([stuck, said]))
    assert (verdict.level, verdict.cause) == ("busy", "the claim “db” is getting a new volume")
