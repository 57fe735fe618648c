"""An Ingress is not ready unless requests get through it."""

import pytest

from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.networking_pb2 import IngressClass
from h9s.api.ingress.ingress_secrets import CLOSED_BECAUSE
from h9s.api.stacks.held_routes import held
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.rules import diagnose
from tests.unit.diagnosis.cases import SERVICE, SILENT, SLICE
from tests.unit.diagnosis.objects import NOBODY, READY, SERVER, WORKS, ingress, made, sized_node, snapshot_of

OTHER_CLASS = made(IngressClass, "other", spec={"controller": "example.com/other"})
PASSWORDS = {"auth-type": "basic", "auth-secret": "users"}


def judged(subject, *others, hidden=()):
    snapshot = snapshot_of([subject, SERVICE, SLICE, *others], hidden=hidden)
    verdict = diagnose(subject, snapshot)
    assert (problem_of(subject, snapshot) is not None) == verdict.is_unwell
    return verdict


@pytest.mark.parametrize(
    ("conditions", "label"),
    [
        ([READY], "Not served"),
        ([SILENT, WORKS], "No controller"),
        ([READY, WORKS | {"status": "Unknown"}], "No controller"),
    ],
)
def test_an_address_in_the_status_does_not_make_it_ready(conditions, label):
    verdict = judged(ingress(), sized_node("n1", conditions=conditions))
    assert verdict.is_unwell
    assert ("may still serve outdated" in verdict.cause) == (label == "No controller")
    assert (verdict.label, verdict.evidence) == (
        label,
        ("its status still has the address 192.0.2.9",),
    )


def test_only_the_controllers_of_its_own_class_count():
    lost = sized_node("n2", conditions=[SILENT, WORKS])
    lost.metadata.annotations["h9s.io/ingress-classes-80"] = "inner"
    assert "last ran on n2" in judged(ingress(ingressClassName="inner"), SERVER, lost).cause
    assert judged(ingress(ingressClassName="howbe"), OTHER_CLASS).label == "Not served"
    assert judged(ingress({"auth-tls-secret": "ca"}, ingressClassName="other"), OTHER_CLASS).label == "Ready"


@pytest.mark.parametrize(
    ("annotations", "others", "cause"),
    [
        (NOBODY, [], "all its requests get status 403"),
        ({"denylist-source-range": "0.0.0.0/1,128.0.0.0/1"}, [], "403"),
        ({"denylist-source-range": "10.0.0.0/8", "allowlist-source-range": "10.1.0.0/16"}, [], "403"),
        ({"allowlist-source-range": "office"}, [], "all requests get 503"),
        ({"auth-tls-secret": "ca"}, [], "auth-tls-secret cannot protect them"),
        ({}, [ingress({"auth-tls-secret": "ca"}, name="api", path="/api")], "'api' has auth-tls-secret"),
        ({"auth-url": "http://sso.infra.svc/check"}, [], "requests for shop.test get 503"),
        (PASSWORDS, [], "the Secret “users” does not exist"),
        (PASSWORDS, [made(Secret, "users", type="Opaque", data={"htpasswd": ""})], "has no key 'auth'"),
        ({}, [ingress(name="earlier")], "shop.test/ is already used"),
    ],
)
def test_one_that_lets_no_request_through_is_unwell(annotations, others, cause):
    verdict = judged(ingress(annotations), SERVER, *others)
    assert verdict.is_unwell
    assert cause in verdict.cause


@pytest.mark.parametrize(
    "annotations", [{}, PASSWORDS, {"denylist-source-range": "10.0.0.0/8"}, {"proxy-body-size": "big"}]
)
def test_one_that_lets_some_clients_in_is_ready(annotations):
    users = made(Secret, "users", type="Opaque", data={"auth": "YTpi"})
    assert judged(ingress(annotations), SERVER, users, ingress(name="later")).label == "Ready"


def test_a_closed_path_is_a_problem_only_if_its_owner_has_not_closed_it():
    closed = ingress(NOBODY, path="/admin")
    assert judged(closed, SERVER)[:2] == ("idle", "Closed")
    closed.metadata.labels["h9s.io/stack"] = "shop"
    closed.metadata.annotations[CLOSED_BECAUSE] = "its middleware is unknown"
    assert judged(closed, hidden=[Node])[:3] == (
        "warning",
        "Closed",
        "all its requests get status 403, because its middleware is unknown",
    )


def test_without_an_address_it_is_not_called_ready_to_who_cannot_see_the_nodes():
    fresh = ingress()
    fresh.ClearField("status")
    assert judged(fresh, hidden=[Node]).label == "Unknown"


@pytest.mark.parametrize(
    ("worker", "shared", "label"),
    [
        (True, {"vip": "192.0.2.9"}, "Partly served"),
        (False, {"vip": "192.0.2.9", "ingress": True}, "Partly served"),
        (True, {"vip": "192.0.2.9", "ingress": True}, "Ready"),
        (True, {"vip": "192.0.2.8"}, "Ready"),
        (True, {}, "Ready"),
    ],
)
def test_every_server_that_can_hold_its_address_needs_the_ingress(worker, shared, label):
    settings = ClusterSettings(metadata=ObjectMeta(name="cluster"))
    settings.status.servers.add(name="n2", worker=worker, shared=shared)
    starting = sized_node("n2", conditions=[READY])
    verdict = judged(ingress(), SERVER, starting, settings)
    assert (verdict.label, "does not run the ingress controller: n2" in verdict.cause) == (
        label,
        label != "Ready",
    )


def test_a_guard_is_named_with_the_way_out():
    subject = ingress()
    subject.metadata.annotations["traefik.ingress.kubernetes.io/router.middlewares"] = "auth@file"
    verdict = judged(subject, SERVER)
    assert (verdict.label, "auth@file" in verdict.cause) == ("Closed", True)
    assert "h9s.io/guards-nothing=auth@file" in verdict.next_step


def test_a_controller_that_leaves_its_ports_to_a_proxy_says_so():
    waiting = sized_node(
        "n1", conditions=[READY, WORKS | {"status": "False", "message": "a proxy has port 80"}]
    )
    waiting.metadata.annotations["h9s.io/ingress-ports"] = "none"
    assert judged(ingress(), waiting).cause == "on n1, a proxy has port 80"


def test_a_held_ingress_names_the_entry_point_and_the_deploy_that_opens_it():
    subject = ingress()
    subject.metadata.labels["h9s.io/stack"] = "wiki"
    verdict = judged(held(subject, ["web@edge"]), SERVER)
    assert verdict[:2] == ("error", "Closed")
    assert "status 403, because it lacks the protection of Traefik's entry point web@edge" in verdict.cause
    assert f"`howbectl stack redeploy wiki -n {subject.metadata.namespace}`" in verdict.next_step
