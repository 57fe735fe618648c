"""Where HAProxy listens, and what is said if it cannot."""

from __future__ import annotations

import errno
import socket
import sys
from pathlib import Path

import pytest

from h9s.ingress.haproxy import Haproxy, HaproxyError
from h9s.ingress.haproxy_config import ListenOptions, render
from h9s.ingress.ports import PortCheck, check_ports
from tests.integration.ingress.annotated import annotated, site
from tests.integration.ingress.haproxy_process import running, wanted
from tests.integration.ingress.upstreams import get
from tests.integration.ports import free_ports
from tests.waiting import until

pytestmark = pytest.mark.haproxy

ADDRESSES = Path("/proc/net/if_inet6")
needs_ipv6 = pytest.mark.skipif(
    not ADDRESSES.exists() or f"{1:032x}" not in ADDRESSES.read_text(), reason="this machine has no ::1"
)
NOTHING = wanted({}, {})
#: The master of HAProxy 3.1 while its first worker tries to bind: it lists the worker, and later ends.
LISTS_EARLY = f"""#!{sys.executable}
import socket, sys
if "-c" in sys.argv:
    sys.exit()
with socket.socket(socket.AF_UNIX) as master:
    master.bind(sys.argv[-1].partition(",")[0])
    master.listen()
    for _ in range(6):
        with master.accept()[0] as client:
            if client.recv(100).startswith(b"show proc"):
                client.sendall(b"1 master 0 [failed: 0] 0s 3.1.0\\n# workers\\n2 worker 0 0s 3.1.0\\n")
sys.exit(1)
"""


@needs_ipv6
async def test_each_family_has_its_own_source_ranges_and_plain_addresses(tmp_path):
    expected = {
        ("allowlist", "0.0.0.0/0"): [200, 403],
        ("allowlist", "::/0"): [403, 200],
        ("allowlist", "127.0.0.1,::1"): [200, 200],
        ("denylist", "0.0.0.0/0"): [403, 200],
        ("denylist", "::/0"): [200, 403],
    }
    sites = [site(f"s{n}", {f"{kind}-source-range": text}) for n, (kind, text) in enumerate(expected)]
    clients = {"127.0.0.1": "127.0.0.1", "[::1]": "::1"}
    async with annotated(tmp_path, [site("open", {}), *sites], hosts=("",)) as world:
        for at, client in clients.items():
            for tls in (False, True):
                assert (await world.seen("open", at=at, tls=tls))["headers"]["x-forwarded-for"] == client
        await until(lambda: len(world.logged()) >= 4)
        assert sorted(line["client"] for line in world.logged()) == ["127.0.0.1"] * 2 + ["::1"] * 2
        for number, (rule, statuses) in enumerate(expected.items()):
            assert [await world.status(f"s{number}", at=at) for at in clients] == statuses, rule


@needs_ipv6
async def test_a_port_that_is_taken_only_on_ipv6_leaves_ipv4_served(tmp_path):
    listen = ListenOptions(free_ports(1)[0], 0)
    warnings: list[str] = []
    with socket.create_server(("::1", listen.http_port), family=socket.AF_INET6):
        async with running(tmp_path, check_ports=lambda: check_ports(listen)) as haproxy:
            haproxy.on_warning = warnings.append
            await haproxy.configure(render(NOTHING, {}, listen))
            assert (await get(listen.http_port, "any"))[0] == 404
    (warning,) = warnings
    assert f"on IPv6, port {listen.http_port} is already in use" in warning


def test_a_kernel_without_ipv6_is_no_problem(monkeypatch):
    class OnlyIpv4(socket.socket):
        def __init__(self, family):
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family)

    listen = ListenOptions(free_ports(1)[0], 0)
    monkeypatch.setattr(socket, "socket", OnlyIpv4)
    assert check_ports(listen) == PortCheck(problem="", has_ipv6=False, warning="")


async def test_a_taken_port_is_known_before_the_first_configuration(tmp_path):
    listen = ListenOptions(0, free_ports(1)[0], hosts=("127.0.0.1",))
    problems: list[str] = []
    async with running(tmp_path, check_ports=lambda: check_ports(listen)) as haproxy:
        haproxy.on_problem = problems.append
        with socket.create_server(("127.0.0.1", listen.https_port)):
            await haproxy.start_with_last()
            assert f"port {listen.https_port} is already in use" in problems[0]
            with pytest.raises(HaproxyError):
                await haproxy.configure(render(NOTHING, {}, listen))
        await haproxy.configure(render(NOTHING, {}, listen))
    assert problems[1:] == [""]


async def test_a_reload_that_cannot_bind_fails_and_the_next_one_works(tmp_path):
    first, second = (ListenOptions(port, 0, hosts=("127.0.0.1",)) for port in free_ports(2))
    async with running(tmp_path) as haproxy:
        await haproxy.configure(render(NOTHING, {}, first))
        with socket.create_server(("127.0.0.1", second.http_port)):
            for _ in range(2):
                with pytest.raises(HaproxyError, match="cannot load the new configuration"):
                    await haproxy.configure(render(NOTHING, {}, second))
            assert (await get(first.http_port, "any"))[0] == 404
        await haproxy.configure(render(NOTHING, {}, second))
        assert (await get(second.http_port, "any"))[0] == 404


async def test_a_worker_that_is_listed_but_never_serves_is_a_failed_start(tmp_path):
    program = tmp_path / "haproxy-3.1"
    program.write_text(LISTS_EARLY)
    program.chmod(0o755)
    with pytest.raises(HaproxyError, match="exited with code 1"):
        await Haproxy(tmp_path, program=str(program)).configure(render(NOTHING, {}, ListenOptions(80, 443)))
