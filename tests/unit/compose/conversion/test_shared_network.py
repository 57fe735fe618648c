"""`network_mode: service:NAME`."""

from __future__ import annotations

import pytest

from h9s.cli.stacks.tables import service_rows
from h9s.compose import convert
from tests.unit.compose.conversions import host_config, pod_of
from tests.unit.compose.projects import Converted, read, refusal, web
from tests.unit.diagnosis.objects import snapshot_of

FILE = """\
services:
  db: {image: db}
  vpn: {image: vpn, ports: ["8080:80"], volumes: ["data:/a"], group_add: [7], healthcheck: {test: "true"}}
  web:
    image: app
    network_mode: service:vpn
    restart: always
    tmpfs: /run
    volumes: ["data:/b"]
    depends_on: {db: {condition: service_started}, vpn: {condition: service_healthy}}
  last: {image: a, depends_on: [web]}
volumes: {data: }
"""


def test_both_run_in_one_pod_under_both_names_and_each_keeps_its_own_settings():
    converted = Converted(FILE)
    assert converted.warnings == []
    assert {each["metadata"]["name"] for each in converted.all("Deployment")} == {"db", "vpn", "last"}
    for name in ("web", "vpn", "vpn-published"):
        assert converted.one("Service", name)["spec"]["selector"]["h9s.io/service"] == "vpn"
    pod = pod_of(converted, "vpn")
    (vpn,), (app,) = pod.spec.init_containers, pod.spec.containers
    assert (vpn.restart_policy, vpn.volume_mounts[0].name) == ("Always", app.volume_mounts[0].name)
    asked = [host_config(pod, each) for each in (vpn, app)]
    assert [(each.get("GroupAdd"), each.get("Tmpfs")) for each in asked] == [
        (["7"], None),
        (None, {"/run": ""}),
    ]
    assert pod.metadata.annotations["h9s.io/depends-on"] == "db=service_started"
    assert pod_of(converted, "last").metadata.annotations["h9s.io/depends-on"] == "vpn=service_started"
    conversion = convert(read(FILE), stack="shop", namespace="shop")
    assert "web" not in conversion.order
    assert [(row[0], row[3]) for row in service_rows(conversion.objects, snapshot_of([]))[-2:]] == [
        ("vpn", "vpn"),
        ("web", "app"),
    ]


def test_pods_never_wait_for_each_other():
    converted = Converted(FILE.replace("{image: db}", "{image: db, depends_on: [vpn]}"))
    assert "schedulingGates" not in converted.template("vpn")["spec"]
    assert "does not wait for a service that waits for its pod" in converted.warnings[0]


def test_an_ingress_reaches_the_service_through_the_policy_of_its_host():
    labels = "{traefik.enable: 'true', traefik.http.routers.a.rule: 'Host(`a.test`)',"
    labels += " traefik.http.services.a.loadbalancer.server.port: '81'}"
    top = "  vpn: {image: a, networks: [back]}\nnetworks: {back: }\n"
    converted = Converted(web("network_mode: service:vpn", f"labels: {labels}", top=top))
    rules = converted.one("NetworkPolicy", "vpn")["spec"]["ingress"]
    assert rules[-1] == {"ports": [{"port": 81, "protocol": "TCP"}]}


def test_a_task_keeps_its_pod_with_a_warning():
    converted = Converted(web("network_mode: service:vpn", "restart: 'no'", top="  vpn: {image: a}\n"))
    assert len(converted.all("Job")) == 1
    assert "a task cannot share a pod" in converted.warnings[0]


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["network_mode: service:vpm"], "no service 'vpm' runs"),
        (["network_mode: service:web"], "web would use its own network"),
        (["network_mode: service:vpn", "ports: ['80:80']"], "the service uses the network of vpn"),
    ],
)
def test_what_docker_refuses_is_refused(lines, message):
    assert message in refusal(web(*lines, top="  vpn: {image: a}\n"))
