"""Replicated volumes, images and addresses in plans: what simulated machines do not have."""

from __future__ import annotations

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.images import loaded_images
from h9s.api.volumes import replication, storage
from h9s.apiserver.rpc.plans import confirmed_status
from h9s.controllers.volumes.classes import replicated_class
from tests.sim.planning import make, said, text, workload
from tests.unit.planning.three_servers import plan, server_node


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
@pytest.mark.parametrize(
    ("has_second", "expected"),
    [(True, {"db": "Notice Pauses"}), (False, {"data": "Outage OnlyCopy", "db": "Outage NotReplaced"})],
)
def test_a_database_follows_the_second_copy_of_its_volume(kind, has_second, expected):
    spec = "storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
    found = plan(
        [server_node(1), server_node(2, copies=False), server_node(3, copies=has_second)],
        replicated_class(),
        make("v1 PersistentVolumeClaim", "data", f"spec: {{{spec}}}"),
        workload("db", kind=kind, pod="volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"),
    )
    assert [(each.fate, each.node) for each in found.change.pods] == [("Starts", "n1")]
    assert [said(each) for each in found.losses] == [expected, {}, {}]
    assert ("started on n3" in text(found.losses[0])) == has_second


@pytest.mark.parametrize("problem", ["", "its kernel has no DRBD"])
def test_the_advice_to_replicate_says_if_the_nodes_cannot(problem):
    nodes = [server_node(1), server_node(2), server_node(3)]
    for each in nodes[1:]:
        each.metadata.annotations[replication.NODE_OFFER] = replication.Offer(problem, 1 << 40).annotation()
    spec = "storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
    rules = f"provisioner: {storage.LOCAL_PATH}, volumeBindingMode: WaitForFirstConsumer"
    found = plan(
        nodes,
        make("storage.k8s.io/v1 StorageClass", "local", rules, namespace=""),
        make("v1 PersistentVolumeClaim", "data", f"spec: {{{spec}}}"),
        workload("db", pod="volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"),
    )
    assert "--class replicated" in str(found.losses)
    assert ("Two nodes must be able to hold a copy" in str(found.losses)) == bool(problem)


@pytest.mark.parametrize(("mode", "can_move"), [("Immediate", True), ("WaitForFirstConsumer", False)])
def test_an_external_provisioner_is_expected_to_create_its_volumes(mode, can_move):
    spec = "storageClassName: shares, accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}"
    rules = f"provisioner: example.com/shares, volumeBindingMode: {mode}"
    found = plan(
        [server_node(1), server_node(2), server_node(3)],
        make("storage.k8s.io/v1 StorageClass", "shares", rules, namespace=""),
        make("v1 PersistentVolumeClaim", "data", f"spec: {{{spec}}}"),
        workload("db", pod="volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]"),
    )
    assert [(each.fate, each.node) for each in found.change.pods] == [("Starts", "n1")]
    assert (said(found.losses[0])["db"] == "Notice Pauses") == can_move


@pytest.mark.parametrize("holders", [["n1"], ["n1", "n3"]])
def test_a_pod_needs_a_node_that_still_has_its_loaded_image(holders):
    image = LoadedImage()
    image.metadata.name, image.spec.image, image.spec.archive = (
        loaded_images.object_name("app:1"),
        "app:1",
        "sum",
    )
    for name in holders:
        image.status.nodes.add(name=name, archive="sum")
    loss = plan([image, *map(server_node, (1, 2, 3))], workload("web")).losses[0]
    only = {"web": "Outage CannotStart", image.metadata.name: "Notice OnlyCopy"}
    assert said(loss) == (only if len(holders) == 1 else {"web": "Notice Pauses"})


def test_a_virtual_address_moves_and_a_machines_own_does_not():
    def answering(kind, name, *numbers):
        addresses = [{"ip": f"192.0.2.{each}"} for each in numbers]
        return make(kind, name, {"status": {"loadBalancer": {"ingress": addresses}}})

    first, second, third = plan(
        [
            server_node(1, "IngressControllerReady", vip="192.0.2.9"),
            server_node(2, vip="192.0.2.9"),
            server_node(3),
            answering("v1 Service", "shared", 9, 1, 2),
            answering("networking.k8s.io/v1 Ingress", "site", 9, 1),
            make("v1 Service", "own", "spec: {externalIPs: [192.0.2.3]}"),
        ]
    ).losses
    assert said(first) == {"site": "Outage AddressLost", "": "Notice AddressLost"}
    assert "second machine with --ingress" in text(first)
    assert said(second) == {"": "Notice AddressLost"}
    assert "to 192.0.2.9, which fails over to another machine" in text(second)
    assert said(third)["own"] == "Outage AddressLost"


def test_what_a_plan_cannot_know_is_said():
    rule = "webhooks: [{name: a.example.com, rules: [{resources: [pods]}]}]"
    hook = make("admissionregistration.k8s.io/v1 MutatingWebhookConfiguration", "a", rule, "")
    found = plan(
        [hook, *map(server_node, (1, 2, 3))],
        workload("other", pod="schedulerName: second"),
        workload("files", pod="volumes: [{name: v, hostPath: {path: /srv}}]"),
    )
    assert "does not consult them" in found.notes[0]
    assert "waiting for second" in text(found.change)
    assert "may write to /srv on that machine" in text(found.losses[0])


@pytest.mark.parametrize(("host", "expected"), [("n1", {}), ("n9", {"agent": "Degraded DoesNotFit"})])
def test_a_new_daemon_set_needs_a_node(host, expected):
    agent = workload("agent", kind="DaemonSet", pod=f"nodeSelector: {{{storage.HOSTNAME_LABEL}: {host}}}")
    assert said(plan([server_node(1)], agent).change) == expected


@pytest.mark.parametrize(("name", "expected"), [("howbe", {}), ("nginx", {"site": "Outage Blocked"})])
def test_a_new_ingress_needs_a_class_that_is_served(name, expected):
    backend = "defaultBackend: {service: {name: web, port: {number: 80}}}"
    site = make("networking.k8s.io/v1 Ingress", "site", f"spec: {{ingressClassName: {name}, {backend}}}")
    web = make("v1 Service", "web", "spec: {ports: [{port: 80, protocol: TCP}]}")
    assert said(plan([server_node(1, "IngressControllerReady"), web], site).change) == expected


async def test_a_server_that_stays_behind_does_not_count():
    def status(*lags):
        found = ClusterStatusResponse()
        for number, lag in enumerate(lags):
            found.replicas.add(id=f"r{number}", connected=True, lag_entries=lag, caught_up=not lag)
        return found

    looks = [status(0, 1, 3), status(0, 0, 3)]
    confirmed = await confirmed_status(lambda: looks.pop(0))
    assert [each.connected for each in confirmed.replicas] == [True, True, False]


@pytest.mark.parametrize(("without", "outages"), [("n3", ["n1", "n2"]), ("removed", [])])
def test_a_virtual_address_may_move_to_a_server_without_the_ingress(without, outages):
    settings, vip = ClusterSettings(metadata=ObjectMeta(name="cluster")), "192.0.2.9"
    for name in ("n1", "n2", "n3", "removed"):
        settings.status.servers.add(name=name, worker=True, shared={"vip": vip, "ingress": name != without})
    site = make(
        "networking.k8s.io/v1 Ingress", "site", {"status": {"loadBalancer": {"ingress": [{"ip": vip}]}}}
    )
    nodes = [
        *(server_node(each, "IngressControllerReady", vip=vip) for each in (1, 2)),
        server_node(3, vip=vip),
    ]
    losses = plan([settings, site, *nodes], prefix="n").losses
    assert [each.nodes[0] for each in losses if said(each) == {"site": "Outage AddressLost"}] == outages
