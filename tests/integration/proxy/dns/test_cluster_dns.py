"""The cluster's DNS with real sockets, on an address of the loopback network."""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket

import dns.asyncquery
import dns.flags
import dns.message
import dns.query
import dns.rcode
import pytest

from h9s._pb import meta_pb2, network_pb2
from h9s.clock import SystemClock
from h9s.network import own_name_servers
from h9s.proxy.dns.cluster_dns import ClusterDns
from tests.builders.services import endpoint, endpoint_slice, port, service
from tests.integration.ports import free_ports
from tests.waiting import TIMEOUT_SECONDS

HOST = "127.77.0.10"
SVC = "default.svc.cluster.local"


def network(*upstream, dns_address=HOST):
    return network_pb2.ClusterNetwork(
        metadata=meta_pb2.ObjectMeta(name="cluster"),
        spec=network_pb2.ClusterNetworkSpec(
            pod_cidr="10.244.0.0/16",
            service_cidr="127.77.0.0/16",
            dns_address=dns_address,
            cluster_domain="cluster.local",
            upstream_dns=upstream,
        ),
    )


class FakeNameServer(asyncio.DatagramProtocol):
    """Another name server: every name has the address 198.51.100.7, or as many as are asked for."""

    def __init__(self):
        self.asked = []
        self.count = 1

    async def open(self):
        loop = asyncio.get_running_loop()
        # Not port 0: one that the kernel finds free for UDP may be in use for TCP.
        self.address = ("127.0.0.1", free_ports(1)[0])
        self.server = await asyncio.start_server(self._connected, *self.address)
        self.transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=self.address)
        return "{}:{}".format(*self.address)

    def close(self):
        self.transport.close()
        self.server.close()

    def datagram_received(self, data, addr):
        reply = self._reply(data)
        if len(reply.answer[0]) > 50:
            reply.answer.clear()
            reply.flags |= dns.flags.TC
        wire = reply.to_wire()
        # First something that is no answer to the question.
        stranger = dns.message.make_response(dns.message.make_query("stranger.example", "A"))
        self.transport.sendto(stranger.to_wire(), addr)
        self.transport.sendto(b"rubbish", addr)
        self.transport.sendto(wire, addr)

    async def _connected(self, reader, writer):
        length = int.from_bytes(await reader.readexactly(2), "big")
        writer.write(
            self._reply(await reader.readexactly(length)).to_wire(max_size=65535, prepend_length=True)
        )
        await writer.drain()
        writer.close()

    def _reply(self, data):
        query = dns.message.from_wire(data)
        self.asked.append(query.question[0].name.to_text())
        reply = dns.message.make_response(query)
        addresses = [f"198.51.{number // 200}.{number % 200}" for number in range(self.count)]
        reply.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "A", *addresses))
        return reply


@contextlib.asynccontextmanager
async def running(**options):
    names = ClusterDns(clock=SystemClock(), rng=random.Random(1), port=0, **options)
    task = asyncio.create_task(names.run())
    try:
        yield names
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def listening(names):
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while names.address is None:
            await asyncio.sleep(0.01)
    return names.address


async def ask(names, name, kind="A", *, tcp=False, **options):
    host, number = await listening(names)
    query = dns.message.make_query(name, kind, **options)
    how = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
    return await how(query, host, port=number, timeout=TIMEOUT_SECONDS)


def shown(reply):
    return sorted(line for one in reply.answer for line in one.to_text().splitlines())


async def until(names, name, expected):
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while shown(await ask(names, name)) != expected:
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
async def test_names_of_services_are_answered(tcp):
    async with running() as names:
        names.service_changed(None, service(ports=[port("http")]))
        names.network_changed(None, network())
        names.mark_ready()
        await until(names, f"web.{SVC}", [f"web.{SVC}. 5 IN A 10.96.0.7"])
        assert shown(await ask(names, f"web.{SVC}", tcp=tcp)) == [f"web.{SVC}. 5 IN A 10.96.0.7"]
        missing = await ask(names, f"other.{SVC}", tcp=tcp)
        assert missing.rcode() == dns.rcode.NXDOMAIN


async def test_a_change_is_in_the_next_answer():
    async with running() as names:
        of = service(ip="None")
        names.network_changed(None, network())
        names.service_changed(None, of)
        names.mark_ready()
        one = endpoint_slice(endpoint("10.244.0.1"))
        names.slice_changed(None, one)
        await until(names, f"web.{SVC}", [f"web.{SVC}. 5 IN A 10.244.0.1"])
        for number in range(2, 30):
            other = endpoint_slice(endpoint(f"10.244.0.{number}"))
            names.slice_changed(one, other)
            # The records follow within a few turns of the loop, and wait for no timer.
            for _ in range(5):
                await asyncio.sleep(0)
            assert shown(await ask(names, f"web.{SVC}")) == [f"web.{SVC}. 5 IN A 10.244.0.{number}"]
            one = other
        names.service_changed(of, None)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while (await ask(names, f"web.{SVC}")).rcode() != dns.rcode.NXDOMAIN:
                await asyncio.sleep(0.01)


async def test_a_service_of_several_slices_follows_each_of_them_and_itself():
    def answer(*addresses):
        return [f"web.{SVC}. 5 IN A {address}" for address in addresses]

    async with running() as names:
        headless = service(ip="None")
        first = endpoint_slice(endpoint("10.244.0.1"), name="web-a")
        second = endpoint_slice(endpoint("10.244.0.2"), name="web-b")
        # Slices may come before their service.
        names.slice_changed(None, first)
        names.slice_changed(None, second)
        names.network_changed(None, network())
        names.service_changed(None, headless)
        names.mark_ready()
        await until(names, f"web.{SVC}", answer("10.244.0.1", "10.244.0.2"))
        names.slice_changed(first, None)
        await until(names, f"web.{SVC}", answer("10.244.0.2"))
        with_address = service()
        names.service_changed(headless, with_address)
        await until(names, f"web.{SVC}", answer("10.96.0.7"))
        names.service_changed(with_address, headless)
        await until(names, f"web.{SVC}", answer("10.244.0.2"))


async def test_a_long_answer_is_truncated_over_udp_and_complete_over_tcp():
    pods = [endpoint(f"10.244.{number // 200}.{number % 200}") for number in range(150)]
    async with running() as names:
        names.network_changed(None, network())
        names.service_changed(None, service(ip="None"))
        names.slice_changed(None, endpoint_slice(*pods))
        names.mark_ready()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not (short := await ask(names, f"web.{SVC}")).answer:
                await asyncio.sleep(0.01)
        longer = await ask(names, f"web.{SVC}", use_edns=0, payload=1232)
        whole = await ask(names, f"web.{SVC}", tcp=True)
        assert short.flags & longer.flags & dns.flags.TC
        assert not whole.flags & dns.flags.TC
        assert 15 < len(short.answer[0]) < len(longer.answer[0]) < len(whole.answer[0]) == 150


async def test_before_the_zone_is_complete_queries_fail():
    async with running() as names:
        names.network_changed(None, network())
        assert (await ask(names, f"web.{SVC}")).rcode() == dns.rcode.SERVFAIL
        names.mark_ready()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while (await ask(names, f"web.{SVC}")).rcode() != dns.rcode.NXDOMAIN:
                await asyncio.sleep(0.01)


async def test_changed_upstream_servers_do_not_affect_the_clusters_names():
    async with running() as names:
        names.network_changed(None, network())
        for number in range(500):
            names.service_changed(None, service(f"s{number}"))
        names.mark_ready()
        while (await ask(names, f"s499.{SVC}")).rcode() != dns.rcode.NOERROR:
            await asyncio.sleep(0.01)
        names.network_changed(None, network("192.0.2.1"))
        answers = [await ask(names, f"s{number}.{SVC}") for number in range(10)]
        assert {answer.rcode() for answer in answers} == {dns.rcode.NOERROR}


async def test_other_names_are_forwarded_and_cached():
    other = FakeNameServer()
    upstream = await other.open()
    try:
        async with running() as names:
            # The first server is not there at all.
            names.network_changed(None, network("127.0.0.1:1", upstream))
            names.mark_ready()
            expected = ["example.com. 60 IN A 198.51.0.0"]
            assert shown(await ask(names, "example.com")) == expected
            assert (await ask(names, "EXAMPLE.com", tcp=True)).rcode() == dns.rcode.NOERROR
            assert other.asked == ["example.com."]
            other.count = 120
            assert len((await ask(names, "many.example", tcp=True)).answer[0]) == 120
    finally:
        other.close()


async def test_other_names_fail_without_an_upstream_server():
    async with running() as names:
        names.network_changed(None, network("127.0.0.1:1"))
        assert (await ask(names, "example.com")).rcode() == dns.rcode.SERVFAIL


async def test_malformed_queries_do_not_stop_the_server():
    rng = random.Random(7)
    async with running() as names:
        names.network_changed(None, network())
        names.mark_ready()
        address = await listening(names)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as rude:
            for _ in range(300):
                rude.sendto(rng.randbytes(rng.randrange(0, 80)), address)
        reader, writer = await asyncio.open_connection(*address)
        writer.write(b"\0\x0c" + b"ab" + b"\x01\0" + b"\0\x01" + bytes(6))
        length = int.from_bytes(await reader.readexactly(2), "big")
        reply = dns.message.from_wire(await reader.readexactly(length))
        assert (reply.id, reply.rcode()) == (0x6162, dns.rcode.FORMERR)
        writer.close()
        assert (await ask(names, "dns-version.cluster.local", "TXT")).rcode() == dns.rcode.NOERROR


async def test_a_connection_serves_several_queries():
    async with running() as names:
        names.network_changed(None, network())
        names.service_changed(None, service())
        names.mark_ready()
        await until(names, f"web.{SVC}", [f"web.{SVC}. 5 IN A 10.96.0.7"])
        reader, writer = await asyncio.open_connection(*await listening(names))
        queries = [dns.message.make_query(f"web.{SVC}", kind) for kind in ("A", "AAAA", "A")]
        writer.write(b"".join(query.to_wire(prepend_length=True) for query in queries))
        for query in queries:
            length = int.from_bytes(await reader.readexactly(2), "big")
            assert query.is_response(dns.message.from_wire(await reader.readexactly(length)))
        writer.close()


async def test_two_processes_may_listen_during_an_upgrade():
    async with running() as first:
        first.network_changed(None, network())
        first.mark_ready()
        _, number = await listening(first)
        async with running() as second:
            second._port = number
            second.network_changed(None, network())
            second.mark_ready()
            assert await listening(second) == (HOST, number)


async def test_the_address_may_change_and_a_failure_to_listen_is_retried():
    taken = []

    def place(address):
        taken.append(address)
        if address == "127.77.0.11" and len(taken) < 3:
            raise PermissionError("only root may")

    async with running(add_address=place) as names:
        names.network_changed(None, network())
        names.mark_ready()
        assert (await listening(names))[0] == HOST
        names.network_changed(None, network(dns_address="127.77.0.11"))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while names.address == (HOST, names._port) or "127.77.0.11" not in taken:
                await asyncio.sleep(0.01)
        names.network_changed(None, network("192.0.2.1", dns_address="127.77.0.11"))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while names.address is None or names.address[0] != "127.77.0.11":
                await asyncio.sleep(0.01)


@pytest.mark.parametrize("tcp", [False, True])
async def test_a_pods_own_servers_get_its_other_names_and_nobody_elses(tcp, tmp_path, monkeypatch):
    monkeypatch.setattr(own_name_servers, "FOLDER", tmp_path / "links")
    pod, other = "127.77.1.1", "127.77.1.2"
    (tmp_path / "servers").write_text("192.0.2.53")
    own_name_servers.announce(pod, tmp_path / "servers")

    async def exchange(query, server, **_):
        reply = dns.message.make_response(query)
        reply.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "A", server.host))
        return reply

    async def address(name, source):
        host, number = await listening(names)
        how = dns.asyncquery.tcp if tcp else dns.asyncquery.udp
        reply = await how(dns.message.make_query(name, "A"), host, TIMEOUT_SECONDS, number, source)
        return reply.answer[0][0].address

    async with running(exchange=exchange) as names:
        names.network_changed(None, network("192.0.2.1"))
        names.service_changed(None, service())
        names.mark_ready()
        await until(names, f"web.{SVC}", [f"web.{SVC}. 5 IN A 10.96.0.7"])
        assert await address(f"web.{SVC}", pod) == "10.96.0.7"
        found = [await address("printer.test", source) for source in (other, pod, other, pod)]
        assert found == ["192.0.2.1", "192.0.2.53"] * 2
        # Another pod gets the address.
        own_name_servers.announce(pod, None)
        assert await address("printer.test", pod) == "192.0.2.1"
