"""Warnings: one line for each cause."""

import pytest

from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Places
from tests.unit.compose.projects import Converted, read, web


def test_a_cause_has_one_line_with_its_services_and_harmless_ones_come_last():
    keys = "{image: a, logging: {driver: none}, volumes: ['v:/v:z', '/dev/a:/a:Z'], pids_limit: 5}"
    found = Converted("services:\n" + "".join(f"  {name}: {keys}\n" for name in "abc") + "volumes: {v: }")
    assert [each.split(": ")[1] for each in found.warnings] == [
        "services.a.pids_limit",
        "services.a.logging",
        "services.a.volumes[1].bind.selinux",
    ]
    assert all(each.endswith("; also in b, c") for each in found.warnings)


def test_a_shared_line_names_every_value():
    top = Keys({"services": {"a": {}, "b": {}}}, (), Places())
    for service, about in (("a", "x"), ("a", "y"), ("b", "x"), ("b", "z")):
        top.section("services").section(service).note("volumes", "is odd", about=about)
    assert top.warnings() == ["services.a.volumes: x: is odd; also in a (y), b (x, z)"]


def test_an_unset_variable_is_empty_and_named():
    found = Converted(web("environment: {A: x$ONE, B: '${TWO}y'}", top="  db: {image: a$ONE}"))
    assert found.container["env"] == [{"name": "A", "value": "x"}, {"name": "B", "value": "y"}]
    assert found.warnings == [
        "compose.yaml:4: services.web.environment.A: variables that are not set are treated as empty: ONE "
        "(web, db), TWO (web)"
    ]


@pytest.mark.parametrize(
    "line",
    [
        "runtime: ${RUNTIME:-}",
        "runtime: runc",
        "network_mode: ${MODE:-}",
        "userns_mode: host",
        "cgroup: private",
        "pids_limit: ${LIMIT:--1}",
        "cpu_rt_runtime: ${TIME:-0}",
        "networks: {default: {ipv4_address: '${ADDRESS:-}'}}",
        "networks: {default: {use_service_name_alias: '${ALIAS:-yes}'}}",
    ],
)
def test_a_key_of_a_service_that_asks_for_the_default_needs_no_warning(line):
    assert Converted(web(line)).warnings == []


@pytest.mark.parametrize(
    "network",
    [
        "{enable_ipv6: '${IPV6:-false}'}",
        "{enable_ipv4: '${IPV4:-True}'}",
        "{driver: '${DRIVER:-}'}",
        "{driver_opts: {com.docker.network.bridge.enable_icc: 'true'}}",
        "{driver_opts: {com.docker.network.enable_ipv6: 'false'}}",
    ],
)
def test_a_key_of_a_network_that_asks_for_the_default_needs_no_warning(network):
    assert Converted(web(top=f"networks: {{default: {network}}}")).warnings == []


@pytest.mark.parametrize(
    "network",
    [
        "{enable_ipv6: '${IPV6:-true}'}",
        "{enable_ipv4: false}",
        "{driver_opts: {com.docker.network.bridge.enable_icc: 'false'}}",
    ],
)
def test_the_opposite_of_a_default_is_a_lost_function_even_if_it_is_false(network):
    (loss,) = Converted(web(top=f"networks: {{default: {network}}}")).losses
    assert "networks.default." in loss


def test_ports_are_no_loss_on_the_network_of_the_host():
    found = Converted(web("network_mode: host", "ports: ['81:81']", "expose: [81]"))
    assert found.losses == []
    assert "uses the ports of its machine" in found.warnings[0]


def test_a_variable_that_stands_for_a_boolean_is_read_as_one():
    text = web(
        "volumes: [{type: bind, source: /a, target: /a, read_only: '${NO}'}]",
        "environment: {DEBUG: '${NO}'}",
        top="networks: {default: {internal: '${NO}', external: '${NO}'}}",
    )
    project = read(text, environment={"NO": "false"})
    assert project.services["web"]["volumes"][0]["read_only"] is False
    assert project.model["networks"]["default"] == {"internal": False, "external": False}
    assert project.services["web"]["environment"] == {"DEBUG": "false"}
