"""Devices and addresses are listed while another program adds some, as Docker does for each container."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import pytest
from pyroute2.netlink.marshal import Marshal

from h9s.network.links import LinkError, Links
from h9s.testing.namespaces import NetworkNamespace

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can make network namespaces")

# The kernel sends lists of these lengths in several parts.
DEVICES, ADDRESSES = 100, 2000


@pytest.fixture
def host() -> Iterator[NetworkNamespace]:
    host = NetworkNamespace(f"h9s-links-{os.getpid()}")
    commands = [f"link add a{each} type veth peer name b{each}" for each in range(DEVICES // 2)]
    commands += [f"address add 10.1.{each // 250}.{each % 250}/32 dev a0" for each in range(ADDRESSES)]
    host.run("ip", "-batch", "-", text="\n".join(commands))
    yield host
    host.close()


def change_while_listing(monkeypatch, commands: Iterator[str]) -> None:
    """Run the next command of `ip` whenever a part of a list has arrived."""
    parse = Marshal.parse

    def parse_after_a_change(self, *arguments):
        if command := next(commands, ""):
            subprocess.run(["ip", *command.split()], check=True)
        return parse(self, *arguments)

    monkeypatch.setattr(Marshal, "parse", parse_after_a_change)


def test_devices_are_listed_whole_if_one_is_added_meanwhile(host, monkeypatch):
    def names() -> list[str]:
        with Links() as kernel:
            change_while_listing(monkeypatch, iter(["link add new type bridge"]))
            return [link.name for link in kernel.links()]

    expected = [f"{end}{each}" for end in "ab" for each in range(DEVICES // 2)]
    assert {"lo", "new", *expected} <= set(host.call(names))


def test_addresses_are_listed_whole_if_one_is_removed_meanwhile(host, monkeypatch):
    def addresses() -> list[str]:
        with Links() as kernel:
            change_while_listing(monkeypatch, iter(["address delete 10.1.0.0/32 dev a0"]))
            return [str(address.ip) for _, address in kernel.addresses() if not address.is_loopback]

    expected = [f"10.1.{each // 250}.{each % 250}" for each in range(1, ADDRESSES)]
    assert sorted(host.call(addresses)) == sorted(expected)


def test_a_list_that_never_stands_still_is_an_error(host, monkeypatch):
    def names() -> None:
        with Links() as kernel:
            change_while_listing(monkeypatch, (f"link add new{each} type bridge" for each in range(1000)))
            kernel.links()

    with pytest.raises(LinkError, match="cannot list links: they keep changing"):
        host.call(names)
