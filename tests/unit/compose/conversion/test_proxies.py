"""What services become if a Traefik runs on the cluster's docker.sock."""

from __future__ import annotations

import base64
import json

import pytest

from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec
from h9s.api.manifests.codec import from_dict
from h9s.backups.objects import select
from h9s.errors import InvalidError
from tests.unit.compose.projects import Converted, web, write

SOCKET = "volumes: ['/run/docker.sock:/var/run/docker.sock']"
TRAEFIK = "command: [--providers.swarm.refreshSeconds=5s, --providers.docker]"
REMOTE = "command: --providers.docker.endpoint=tcp://pass:2375"
ROUTED = "labels: {traefik.enable: true}"
CLUSTER, BY_PROXY = {"docker_socket": "cluster"}, {"routing": "proxy"}


def described(found, name="web"):
    (text,) = found.one("Secret", f"{name}-docker-labels")["data"].values()
    return json.loads(base64.b64decode(text))


def test_without_the_option_a_service_keeps_its_machines_docker_and_is_told_of_the_other():
    found = Converted(web(SOCKET))
    assert found.volume_at("/var/run/docker.sock")["hostPath"] == {"path": "/run/docker.sock"}
    assert [each["kind"] for each in found.manifests] == ["Service", "Deployment"]
    assert "--docker-socket cluster" in found.losses[0]
    assert "--docker-socket cluster" in Converted(web(SOCKET, TRAEFIK)).warnings[0]


def test_a_proxy_gets_the_view_and_its_clients_addresses_at_every_node():
    found = Converted(web(SOCKET, TRAEFIK, "ports: [{target: 80, published: 81, mode: host}]"), flags=CLUSTER)
    metadata, spec = found.template()["metadata"], found.template()["spec"]
    assert metadata["annotations"]["h9s.io/docker-socket"] == "/var/run/docker.sock"
    assert "shared-network.h9s.io/shop-default" in metadata["labels"]
    assert (spec["serviceAccountName"], spec["automountServiceAccountToken"]) == ("shop-docker-socket", False)
    assert "volumes" not in spec
    assert found.one("Service", "web-published")["metadata"]["annotations"] == {
        "h9s.io/client-address": "keep"
    }
    assert not found.losses


def test_traefik_may_read_through_another_service_and_others_keep_their_docker():
    top = f"  pass: {{image: a/docker-socket-proxy, {SOCKET}}}\n  ci: {{image: a/act_runner, {SOCKET}}}"
    found = Converted(web(REMOTE, top=top), flags={"docker_socket": "cluster=pass"})
    assert ["serviceAccountName" in found.template(it)["spec"] for it in ("web", "pass", "ci")] == [
        False,
        True,
        False,
    ]
    assert not found.losses
    assert "services.ci" in Converted(web(REMOTE, top=top), flags=CLUSTER).losses[0]


def test_a_proxy_in_the_pod_of_another_service():
    found = Converted(
        web(SOCKET, TRAEFIK, "network_mode: service:vpn", top="  vpn: {image: a, ports: ['81:80']}"),
        flags=CLUSTER,
    )
    assert "web.container.h9s.io/docker-socket" in found.template("vpn")["metadata"]["annotations"]
    assert found.template("vpn")["spec"]["serviceAccountName"] == "shop-docker-socket"
    assert "h9s.io/client-address" in found.one("Service", "vpn-published")["metadata"]["annotations"]
    assert described(found)["networks"] == ["shop_default"]


@pytest.mark.parametrize(
    ("keys", "seconds"),
    [(ROUTED, 6), (f"deploy: {{{ROUTED}}}", 11), ("tty: true", 0), (f"{ROUTED}, volumes: [/srv/a:/a]", 0)],
)
def test_a_pod_answers_until_traefik_has_dropped_it(keys, seconds):
    spec = Converted(web(SOCKET, TRAEFIK, top=f"  app: {{image: a, {keys}}}"), flags=CLUSTER).template("app")[
        "spec"
    ]
    assert spec["containers"][0].get("lifecycle") == (
        {"preStop": {"sleep": {"seconds": seconds}}} if seconds else None
    )
    assert spec["terminationGracePeriodSeconds"] == 10 + seconds


def test_traefik_does_not_expose_what_it_could_not_reach_in_docker():
    top = "  near: {image: a}\n  far: {image: a, networks: [p]}\nnetworks: {p: {external: true}}"
    found = Converted(web(SOCKET, TRAEFIK, top=top), flags=CLUSTER)
    assert "labels" not in described(found, "near")
    assert described(found, "far")["labels"] == {"traefik.enable": "false"}


def test_a_traefik_that_would_not_get_the_view_is_refused():
    with pytest.raises(InvalidError, match="would not get the cluster's view"):
        Converted(web(TRAEFIK, "volumes: [/var/run:/var/run]"), flags=CLUSTER)


def test_the_file_that_traefik_is_told_to_read_counts():
    write({"static.yml": "providers: {docker: {}}\nentryPoints: {web: {http: {middlewares: [a@file]}}}"})
    text = "services: {t: {image: traefik, command: --configFile=/s.yml, volumes: ['./static.yml:/s.yml']}}"
    assert "guards" in str(Converted(text).one("ConfigMap", "shop-stack-options"))


def test_client_certificates_of_an_entry_point_close_its_routers():
    proxy = "command: [--providers.docker, --entrypoints.websecure.http.tls.options=strict@file]"
    text = web(
        "expose: [80]",
        "labels: ['traefik.http.routers.a.rule=Host(`a.test`)']",
        top=f"  t: {{image: a, {proxy}}}",
    )
    assert "get status 403" in Converted(text).losses[0]
    assert not Converted(text, flags={"harmless_middlewares": "strict@file"}).losses


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ({"docker_socket": "clsuter"}, "must be cluster"),
        ({"docker_socket": "cluster=wbe"}, "no service 'wbe' mounts"),
        ({"shared_networks": "back"}, "no network 'back'"),
        (BY_PROXY, "Traefik of its own"),
        (CLUSTER | {"routing": "ingress"}, "Traefik of its own"),
    ],
)
def test_options_that_cannot_act_are_refused(flags, message):
    with pytest.raises(InvalidError, match=message):
        Converted(web(SOCKET, TRAEFIK), flags=flags)


def test_a_restore_brings_back_the_right_to_the_view_but_gives_it_to_no_copy():
    saved = [from_dict(each) for each in Converted(web(SOCKET, TRAEFIK), flags=CLUSTER).manifests]
    both = {"ClusterRoleBinding", "Deployment"}
    for stack, copy, expected in (("shop", "", both), ("", "", both), ("shop", "copy", set())):
        spec = BackupRestoreSpec(namespace=saved[0].metadata.namespace, stack=stack, copy_to=copy)
        assert {type(each).__name__ for each in select(saved, spec, [])} & both == expected


def test_workloads_say_which_side_of_the_proxy_they_are_on():
    for found, side in (
        (Converted(web(SOCKET, TRAEFIK, ROUTED), flags=CLUSTER), "proxy"),
        (Converted(web(ROUTED), flags=BY_PROXY), "proxied"),
        (Converted(web("expose: [80]"), flags=BY_PROXY), None),
    ):
        assert found.one("Deployment", "web")["metadata"]["labels"].get("h9s.io/routing") == side


@pytest.mark.parametrize(
    ("command", "ports"),
    [("--providers.docker --entrypoints.a.address=:81", [81]), ("--providers.docker", [80]), ("--ping", [])],
)
def test_a_proxy_on_the_host_network_declares_the_ports_that_are_known(command, ports):
    text = f"services: {{web: {{image: traefik, network_mode: host, {SOCKET}, command: '{command}'}}}}"
    (container,) = Converted(text, flags=CLUSTER).template()["spec"]["containers"]
    assert [each["hostPort"] for each in container.get("ports", ())] == ports


def test_only_a_proxy_gets_the_annotation_for_which_the_last_release_refuses_clients():
    published = Converted(web("ports: ['80:80']")).one("Service", "web-published")
    assert published["metadata"]["annotations"] == {"h9s.io/client-address-optional": "true"}
