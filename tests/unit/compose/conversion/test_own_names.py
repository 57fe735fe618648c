"""The names that a container has for itself, and its init, from the Compose file to the howbelet."""

import pytest

from h9s.kubelet.containers import etc_files
from h9s.kubelet.containers.container_config import sandbox_config
from h9s.kubelet.docker.engine_requests import sandbox_body
from h9s.kubelet.docker.labels import Owner
from tests.unit.compose.conversions import host_config, pod_of
from tests.unit.compose.projects import Converted, web

ALIAS = "networks: {default: {aliases: [broker]}}"


@pytest.mark.parametrize(
    ("keys", "hostname", "domain", "in_hosts"),
    [
        ([], "web", None, "web"),
        (["hostname: mail.example.org"], "mail.example.org", None, "mail.example.org mail web"),
        (["hostname: Rabbit_1"], "Rabbit_1", None, "Rabbit_1 web"),
        (["hostname: ldap", "domainname: example.org"], "ldap", "example.org", "ldap.example.org ldap web"),
        (["container_name: kafka-1", ALIAS], "web", None, "web broker kafka-1"),
        (["hostname: one", "scale: 2", ALIAS], "one", None, "one"),
        (["network_mode: host"], None, None, ""),
        (["network_mode: host", "hostname: plex"], "plex", None, ""),
    ],
)
def test_a_container_has_the_names_that_docker_gives_it(keys, hostname, domain, in_hosts):
    converted = Converted(web(*keys))
    pod = pod_of(converted)
    body = sandbox_body(sandbox_config(pod, attempt=0), owner=Owner("cluster", "n1"), image="pause")
    assert (body.get("Hostname"), body.get("Domainname")) == (hostname, domain)
    assert not [each for each in converted.warnings if ".hostname" in each or ".domainname" in each]
    assert etc_files.hosts(pod, pod_ip="10.244.0.9").partition("10.244.0.9")[2].split() == in_hosts.split()


def test_only_the_service_that_asks_for_an_init_gets_one_in_a_shared_pod():
    pod = pod_of(Converted(web(top="  guest: {image: a, init: true, network_mode: 'service:web'}")))
    asked = {each.name: host_config(pod, each) for each in pod.spec.containers}
    assert {name: each.get("Init") for name, each in asked.items()} == {"web": None, "guest": True}
    assert not any("PidMode" in each for each in asked.values())


@pytest.mark.parametrize(("given", "address"), [("192.0.2.5", "192.0.2.5"), ("host-gateway", "127.0.0.1")])
def test_extra_hosts_win_over_the_own_names_as_in_docker(given, address):
    extra = f"extra_hosts: ['cloud.example.com:{given}', 'broker:{given}']"
    pod = pod_of(Converted(web("hostname: cloud.example.com", ALIAS, extra)))
    entries = [line.split() for line in etc_files.files(pod, pod_ip="127.0.0.9")["/etc/hosts"].splitlines()]
    assert [each[0] for each in entries if "cloud.example.com" in each] == [address, "127.0.0.9"]
    assert [each[0] for each in entries if "broker" in each] == [address]
