"""Which ports a port-forward joins."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2, services_pb2
from h9s.cli.commands.port_forward.forwarder import ForwardedPort, parse_ports
from h9s.errors import CommandError, UsageError
from h9s.syntax import int_or_string
from tests.builders.pods import reported_pod

PORTS = st.integers(1, 65535)


def _pod() -> core_pb2.Pod:
    result = reported_pod("web")
    result.spec.containers[0].ports.add(name="http", container_port=8080)
    result.spec.containers[0].ports.add(name="dns", container_port=53, protocol="UDP")
    return result


def _service(*, headless: bool = False) -> services_pb2.Service:
    result = services_pb2.Service()
    result.metadata.name = "web"
    result.spec.cluster_ip = "None" if headless else "10.96.0.7"
    result.spec.ports.add(name="web", port=80, target_port=int_or_string.of("http"))
    result.spec.ports.add(name="admin", port=81, target_port=int_or_string.of(9000), protocol="TCP")
    result.spec.ports.add(name="same", port=82)
    result.spec.ports.add(name="lost", port=83, target_port=int_or_string.of("nobody"))
    return result


@given(local=PORTS, remote=PORTS)
def test_port_numbers(local: int, remote: int) -> None:
    assert parse_ports([f"{local}:{remote}"], _pod()) == [ForwardedPort(local, remote)]
    assert parse_ports([f"{remote}", f":{remote}"], _pod()) == [
        ForwardedPort(remote, remote),
        ForwardedPort(0, remote),
    ]


@pytest.mark.parametrize(
    ("argument", "pair"),
    [("http", (8080, 8080)), (":http", (0, 8080)), ("0:http", (0, 8080)), ("7000:http", (7000, 8080))],
)
def test_named_ports_of_a_pod(argument: str, pair: tuple[int, int]) -> None:
    assert parse_ports([argument], _pod()) == [ForwardedPort(*pair)]


@pytest.mark.parametrize(
    ("argument", "pair"),
    [
        ("80", (80, 8080)),
        ("web", (80, 8080)),
        ("8000:web", (8000, 8080)),
        (":admin", (0, 9000)),
        ("81", (81, 9000)),
        ("82", (82, 82)),
    ],
)
def test_service_ports_map_to_target_ports(argument: str, pair: tuple[int, int]) -> None:
    assert parse_ports([argument], _pod(), _service()) == [ForwardedPort(*pair)]


def test_headless_service_ports_are_pod_ports() -> None:
    assert parse_ports(["80"], _pod(), _service(headless=True)) == [ForwardedPort(80, 80)]


@pytest.mark.parametrize("argument", ["", ":", "80:", "1:2:3", "0", "65536", "x:80", "70000:80", "-1:80"])
def test_an_invalid_port_is_a_usage_error(argument: str) -> None:
    with pytest.raises(UsageError):
        parse_ports([argument], _pod())


def test_a_local_port_can_be_given_only_once() -> None:
    with pytest.raises(UsageError, match="8080 is given twice"):
        parse_ports(["8080:80", "8080:81"], _pod())
    assert parse_ports([":80", ":81"], _pod()) == [ForwardedPort(0, 80), ForwardedPort(0, 81)]


def test_an_unknown_port_error_lists_the_ports() -> None:
    with pytest.raises(CommandError, match=r"no TCP port named 'dns'; the names are: http"):
        parse_ports(["dns"], _pod())
    with pytest.raises(CommandError, match=r'service "web" has no TCP port 99; it has: 80 \(web\), 81'):
        parse_ports(["99"], _pod(), _service())
    with pytest.raises(CommandError, match="no TCP port named 'nobody'"):
        parse_ports(["lost"], _pod(), _service())
