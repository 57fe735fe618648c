"""`--prefer-node` keeps the services that work with their machine on that machine, and ties nothing."""

from __future__ import annotations

import pytest

from tests.unit.compose.projects import Converted, web

OLD = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["old"]}]}


def node_affinity(key, **flags):
    return Converted(web(key), flags=flags).template()["spec"].get("affinity", {}).get("nodeAffinity")


@pytest.mark.parametrize(
    "key",
    [
        "network_mode: host",
        "ports: ['127.0.0.1:8080:80']",
        "extra_hosts: ['host.docker.internal:host-gateway']",
        "volumes: ['/var/log:/logs:ro']",
    ],
)
def test_a_service_that_uses_its_machine_prefers_the_node(key):
    assert node_affinity(key, preferred_node="old") == {
        "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": OLD}]
    }
    assert node_affinity(key) is None


@pytest.mark.parametrize("key", ["ports: ['8080:80']", "volumes: ['/etc/localtime:/etc/localtime:ro']"])
def test_other_services_prefer_no_node(key):
    assert node_affinity(key, preferred_node="old") is None
