import random

import dns.flags
import dns.message
import dns.rcode
import pytest

from h9s.clock import SystemClock
from h9s.proxy.dns.messages import to_wire
from h9s.proxy.dns.packet_cache import PacketCache
from h9s.proxy.dns.resolver import Resolver
from h9s.proxy.dns.upstream import Server, Upstream
from h9s.proxy.dns.zone import Zone
from tests.builders.services import endpoint, endpoint_slice, port, service
from tests.unit.proxy.dns.objects import all_records

SVC = "default.svc.cluster.local"


class ResolverWithUpstream:
    """A resolver whose other name server answers every name with one address."""

    def __init__(self, *services):
        self.zone = Zone(domain="cluster.local", dns_address="10.96.0.10", ranges=["10.244.0.0/16"])
        for of, *slices in services:
            owner = (of.metadata.namespace, of.metadata.name)
            self.zone.replace(owner, all_records(of, slices, domain=self.zone.domain))
        self.is_away = False
        self.asked = []
        upstream = Upstream(
            lambda: [Server("192.0.2.1")],
            clock=SystemClock(),
            rng=random.Random(1),
            exchange=self._exchange,
        )
        self.resolver = Resolver(self.zone, upstream)
        self.resolver.is_ready = True

    async def ask(self, name, kind="A", **options):
        return await self.resolver.answer(dns.message.make_query(name, kind, **options))

    async def _exchange(self, query, server, *, timeout):
        if self.is_away:
            raise ConnectionRefusedError
        self.asked.append(query.question[0].to_text())
        reply = dns.message.make_response(query)
        name = query.question[0].name
        reply.answer.append(dns.rrset.from_text(name, 60, "IN", "A", "198.51.100.7"))
        return reply


def shown(records):
    return [line for one in records for line in one.to_text().splitlines()]


async def test_answers_for_the_clusters_names_are_authoritative():
    reply = await ResolverWithUpstream([service()]).ask(f"web.{SVC}")
    assert reply.flags & dns.flags.AA
    assert reply.flags & dns.flags.RA
    assert shown(reply.answer) == [f"web.{SVC}. 5 IN A 10.96.0.7"]


@pytest.mark.parametrize(
    ("name", "rcode", "apex"),
    [
        (f"other.{SVC}", dns.rcode.NXDOMAIN, "cluster.local."),
        (SVC, dns.rcode.NOERROR, "cluster.local."),
        ("9.9.244.10.in-addr.arpa", dns.rcode.NXDOMAIN, "244.10.in-addr.arpa."),
    ],
)
async def test_negative_answers_have_a_ttl(name, rcode, apex):
    reply = await ResolverWithUpstream([service()]).ask(name)
    assert (reply.rcode(), reply.answer) == (rcode, [])
    (soa,) = reply.authority
    assert soa.name.to_text() == apex
    assert (soa.ttl, soa[0].minimum) == (5, 5)


async def test_srv_records_come_with_the_addresses_of_their_targets():
    pods = [endpoint(f"10.244.0.{number}", hostname=f"db-{number}") for number in (1, 2)]
    world = ResolverWithUpstream([service(ip="None", ports=[port("sql")]), endpoint_slice(*pods)])
    reply = await world.ask(f"web.{SVC}", "SRV")
    assert len(reply.answer[0]) == 2
    assert sorted(shown(reply.additional)) == [f"db-{n}.web.{SVC}. 5 IN A 10.244.0.{n}" for n in (1, 2)]


async def test_other_names_are_forwarded():
    world = ResolverWithUpstream()
    reply = await world.ask("example.com")
    assert shown(reply.answer) == ["example.com. 60 IN A 198.51.100.7"]
    assert not reply.flags & dns.flags.AA
    await world.ask("example.com")
    assert world.asked == ["example.com. IN A"]


async def test_an_external_name_is_resolved():
    world = ResolverWithUpstream([service("db", type="ExternalName", ip="", external_name="example.com")])
    expected = [f"db.{SVC}. 5 IN CNAME example.com.", "example.com. 60 IN A 198.51.100.7"]
    for _ in range(2):
        assert shown((await world.ask(f"db.{SVC}")).answer) == expected
    assert shown((await world.ask(f"db.{SVC}", "CNAME")).answer) == expected[:1]


async def test_an_external_name_may_be_in_the_cluster():
    alias = service("alias", type="ExternalName", ip="", external_name=f"web.{SVC}")
    reply = await ResolverWithUpstream([service()], [alias]).ask(f"alias.{SVC}")
    assert shown(reply.answer)[-1] == f"web.{SVC}. 5 IN A 10.96.0.7"


async def test_a_loop_of_external_names_is_a_failure():
    ring = [
        [service(name, type="ExternalName", ip="", external_name=f"{other}.{SVC}")]
        for name, other in ("ab", "ba")
    ]
    assert (await ResolverWithUpstream(*ring).ask(f"a.{SVC}")).rcode() == dns.rcode.SERVFAIL


async def test_without_upstream_servers_only_other_names_fail():
    world = ResolverWithUpstream(
        [service()], [service("db", type="ExternalName", ip="", external_name="example.com")]
    )
    world.is_away = True
    assert (await world.ask("example.com")).rcode() == dns.rcode.SERVFAIL
    assert (await world.ask(f"db.{SVC}")).rcode() == dns.rcode.SERVFAIL
    assert (await world.ask(f"web.{SVC}")).rcode() == dns.rcode.NOERROR


async def test_before_the_zone_is_complete_no_name_is_denied():
    world = ResolverWithUpstream()
    world.resolver.is_ready = False
    assert (await world.ask(f"web.{SVC}")).rcode() == dns.rcode.SERVFAIL
    assert (await world.ask("example.com")).rcode() == dns.rcode.NOERROR


def told(made, resolver, query):
    """As the server does: what is kept, else made and kept."""
    wire = query.to_wire()
    if (ready := made.get(wire)) is not None:
        return ready, True
    answer = resolver.answer_now(query)
    made.put(wire, to_wire(answer, limit=512), answer)
    return to_wire(answer, limit=512), False


def test_responses_are_cached_until_a_record_changes():
    world = ResolverWithUpstream([service()])
    made = PacketCache(world.resolver)
    query = dns.message.make_query(f"web.{SVC}", "A", id=7)
    made.get(query.to_wire())
    assert [told(made, world.resolver, query)[1] for _ in range(3)] == [False, True, True]
    query.id = 8
    wire, was_kept = told(made, world.resolver, query)
    assert (dns.message.from_wire(wire).id, was_kept) == (8, True)
    world.zone.replace(("default", "web"), {})
    wire, was_kept = told(made, world.resolver, query)
    assert (dns.message.from_wire(wire).rcode(), was_kept) == (dns.rcode.NXDOMAIN, False)


def test_cached_responses_have_different_orders():
    pods = [endpoint(f"10.244.0.{number}") for number in range(6)]
    world = ResolverWithUpstream([service(ip="None"), endpoint_slice(*pods)])
    made = PacketCache(world.resolver)
    query = dns.message.make_query(f"web.{SVC}", "A")
    made.get(query.to_wire())
    first = []
    for _ in range(200):
        wire, was_kept = told(made, world.resolver, query)
        if was_kept:
            first.append(dns.message.from_wire(wire).answer[0].to_text())
    assert len(first) > 150
    assert len(set(first)) > 2


def test_long_queries_are_answered_but_not_cached():
    world = ResolverWithUpstream([service()])
    made = PacketCache(world.resolver)
    query = dns.message.make_query(f"web.{SVC}", "A", use_edns=0, pad=1200)
    assert len(query.to_wire()) > 1000
    made.get(query.to_wire())
    assert [told(made, world.resolver, query)[1] for _ in range(3)] == [False, False, False]
