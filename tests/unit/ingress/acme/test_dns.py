"""Proofs by DNS, with a provider in memory: who gets them, the wait, failures, and what is left behind."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2, networking_pb2
from h9s.api.access.confinement import CONFINED, INGRESS_HOSTS
from h9s.api.ingress.acme import DNS_SECRET, NAMESPACE
from h9s.api.ingress.acme_dns import DnsSettings, Server, settings_in
from h9s.api.ingress.page_name import ingress_for
from h9s.client.informer import key_of
from h9s.ingress.acme.schedule import DAY, MINUTE
from h9s.ingress.acme.wanted import demand_of
from tests.builders.ingress import ingress, rule
from tests.unit.client.virtual import until, virtual
from tests.unit.ingress.acme.worlds import cluster, site

BOTH = ("*.home.example", "home.example")


def secret(**entries):
    return config_pb2.Secret(
        metadata=meta_pb2.ObjectMeta(name=DNS_SECRET, namespace=NAMESPACE),
        data={name: text.encode() for name, text in {"provider": "fake", **entries}.items()},
    )


def namespace(name, hosts=None, *, confined=True):
    annotations = {} if hosts is None else {INGRESS_HOSTS: hosts}
    return meta_pb2.ObjectMeta(name=name, labels={CONFINED: str(confined).lower()}, annotations=annotations)


async def begin(world, *hosts, **entries):
    await world.client.create(core_pb2.Namespace(metadata=namespace("home", confined=False)))
    await world.client.create(secret(**entries))
    await world.client.create(site("shop", *hosts, namespace="home"))


def test_the_secret_is_read():
    entries = {
        "domains": "Home.example., b.org\n",
        "resolvers": "192.0.2.1, [::1]:54 ::1",
        "auth-token": "t\n",
    }
    settings = settings_in(secret(**entries))
    assert settings.resolvers == (Server("192.0.2.1", 53), Server("::1", 54), Server("::1", 53))
    assert (settings.options, settings.problem) == ({"auth_token": "t"}, "")
    assert "auth_token" not in repr(settings)
    assert all(map(settings.covers, (*BOTH, "a.b.b.org")))
    assert not any(map(settings.covers, ("myhome.example", "*.example", "home.example.org")))


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("provider", ""),
        ("domains", "*.s3cret.example"),
        ("resolvers", "s3cret.example"),
        ("nameservers", "192.0.2.1:70000"),
        ("wait_seconds", "s3cret"),
        ("ttl", "0"),
        ("zone", "s3cret/zone"),
    ],
)
def test_a_faulty_entry_is_named_at_the_ingress_without_its_value(name, value):
    one, dns = site("shop", "a.example"), settings_in(secret(**{name: value}))
    spaces = [namespace("default", confined=False)]
    (wanted,) = demand_of([one], [key_of(one)], {}, dns=dns, namespaces=spaces).certificates
    (problem,) = wanted.problems
    assert wanted.hosts == ()
    assert f"entry {name}" in problem.message
    assert "s3cret" not in problem.message


@pytest.mark.parametrize(
    ("own", "host", "cause"),
    [
        (namespace("team", confined=False), "*.home.example", ""),
        (namespace("team"), "mail.home.example", INGRESS_HOSTS),
        (namespace("unknown"), "mail.home.example", INGRESS_HOSTS),
        (namespace("team"), "by-http.example", ""),
        (namespace("team", "a.home.example"), "a.home.example", ""),
        (namespace("team", "a.home.example"), "*.a.home.example", INGRESS_HOSTS),
        (namespace("team", "*.a.home.example"), "*.a.home.example", ""),
        (namespace("team", "*.a.home.example"), "b.a.home.example", ""),
        (namespace("team", "*.a.home.example"), "a.home.example", INGRESS_HOSTS),
        (namespace("team", "*.a.home.example"), "*.b.a.home.example", INGRESS_HOSTS),
        (namespace("team", "*.used.home.example"), "*.used.home.example", "of another namespace"),
        (namespace("team", "*.kept.home.example"), "*.kept.home.example", "of another namespace"),
        (namespace("team", "*.kept.home.example"), "a.kept.home.example", "of another namespace"),
        (namespace("team", "a.kept.home.example"), "a.kept.home.example", ""),
    ],
)
def test_a_confined_namespace_gets_by_dns_only_what_is_set_aside_for_it_alone(own, host, cause):
    asking = site("shop", host, namespace="team")
    other = ingress("web", rule("a.used.home.example"), namespace="other", age=5)
    spaces = [own, namespace("other", "a.kept.home.example", confined=False)]
    dns = DnsSettings("fake", domains=("home.example",))
    (wanted,) = demand_of([asking, other], [key_of(asking)], {}, dns=dns, namespaces=spaces).certificates
    assert wanted.hosts == (() if cause else (host,))
    assert all(cause in problem.message for problem in wanted.problems)
    assert len(wanted.problems) == bool(cause)


def test_a_wildcard_of_another_namespace_does_not_take_the_pages_name():
    page, wild = ingress_for("cluster.home.example"), site("wild", "*.home.example", age=5)
    page.metadata.creation_timestamp.seconds = wild.metadata.creation_timestamp.seconds + 1
    (wanted,) = demand_of([wild, page], [key_of(page)], {}).certificates
    assert wanted.hosts == ("cluster.home.example",)


@virtual
async def test_a_wildcard_stands_for_its_hosts_which_keep_their_certificate_while_it_fails():
    async with cluster("n1") as world:
        await begin(world, "a.home.example", "home.example")
        await asyncio.sleep(10)
        world.authority.unreachable.add("*.home.example")
        changed = await world.client.get(networking_pb2.Ingress, "shop", "home")
        changed.spec.tls[0].hosts.append("*.home.example")
        await world.client.update(changed)
        await asyncio.sleep(20)
        assert len(world.authority.failures) == 1
        assert await world.hosts("shop", "home") == ("a.home.example", "home.example")
        world.authority.unreachable.clear()
        await world.skip(6 * MINUTE)
        assert await world.hosts("shop", "home") == BOTH


@virtual
async def test_one_order_waits_for_a_slow_server_but_no_dead_one_and_leaves_nothing():
    async with cluster("n1") as world:
        # Longer than an attempt by HTTP may take.
        world.zones.delays = {"quick": 0, "slow": 305, "dead": None}
        await begin(world, *BOTH, "web.other", domains="home.example")
        await asyncio.sleep(330)
        assert await world.hosts("shop", "home") == (*BOTH, "web.other")
        assert (len(world.authority.orders), world.authority.failures) == (1, [])
        assert (world.zones.records, await world.warnings("shop", "home")) == ({}, [])
        revision = world.api.objects.revision
        await asyncio.sleep(30)
        assert world.api.objects.revision == revision


@virtual
async def test_a_namespace_gets_its_certificate_once_the_host_is_set_aside():
    async with cluster("n1") as world:
        team = await world.client.create(core_pb2.Namespace(metadata=namespace("team")))
        await world.client.create(secret())
        await world.client.create(site("shop", "a.home.example", namespace="team"))
        await asyncio.sleep(15)
        (warning,) = await world.warnings("shop", "team")
        assert (INGRESS_HOSTS in warning, world.authority.requests) == (True, [])
        team.metadata.annotations[INGRESS_HOSTS] = "a.home.example"
        await world.client.update(team)
        await asyncio.sleep(15)
        assert await world.hosts("shop", "team") == ("a.home.example",)


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ({"errors": {"locate"}}, "home.example: locate fails"),
        ({"errors": {"add", "remove"}}, "cannot add a TXT record to the zone home.example: add fails"),
        ({"errors": {"servers"}}, "home.example: servers fails"),
        ({"delays": {"a": 0, "b": 1e9}}, "the TXT record _acme-challenge.home.example is still missing at b"),
        ({"delays": {"a": None}}, "no name server of home.example responds"),
    ],
)
@virtual
async def test_a_failure_is_named_once_costs_no_validation_and_the_order_goes_on_later(fault, cause):
    async with cluster("n1") as world:
        vars(world.zones).update(fault)
        await begin(world, "home.example", wait_seconds="10")
        for _ in range(2):
            await world.skip(2 * MINUTE)
        (warning,) = await world.warnings("shop", "home")
        assert cause in warning
        assert ("validate" in world.authority.requests, world.zones.records) == (False, {})
        world.zones.errors, world.zones.delays = set(), {"a": 0}
        await world.skip(3 * MINUTE)
        assert await world.hosts("shop", "home") == ("home.example",)
        assert (len(world.authority.orders), world.zones.records) == (1, {})


@pytest.mark.parametrize("is_mended", [False, True])
@virtual
async def test_a_failure_is_not_repeated_for_a_new_secret_before_that_is_tried(is_mended):
    async with cluster("n1") as world:
        world.zones.errors = {"add"}
        await begin(world, "*.home.example")

        async def failures():
            return sum("add fails" in one for one in await world.warnings("shop", "home"))

        await asyncio.sleep(10)
        await world.client.delete(config_pb2.Secret, DNS_SECRET, NAMESPACE)
        await asyncio.sleep(10)
        if is_mended:
            world.zones.errors = set()
        await world.client.create(secret())
        await asyncio.sleep(10)
        assert await failures() == 1
        await world.skip(MINUTE)
        assert await failures() == (1 if is_mended else 2)
        assert await world.hosts("shop", "home") == (("*.home.example",) if is_mended else ())


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("request_name", ["add", "validate"])
@virtual
async def test_a_successor_removes_the_records_also_if_the_ingress_is_gone(request_name, is_deleted):
    async with cluster("n1") as world:

        def kill_after(name: str) -> None:
            if name == request_name and "n1" in world.machines:
                world.kill("n1")

        world.authority.after = world.zones.after = kill_after
        await begin(world, *BOTH)
        await until(lambda: not world.machines)
        assert len(world.zones.records) == 2
        if is_deleted:
            await world.client.delete(networking_pb2.Ingress, "shop", "home")
        await world.start("n2")
        await asyncio.sleep(50)
        assert await world.hosts("shop", "home") == (() if is_deleted else BOTH)
        assert (len(world.authority.orders), world.authority.failures, world.zones.records) == (1, [], {})


@virtual
async def test_a_record_that_cannot_be_removed_is_named_once_and_removed_later():
    async with cluster("n1") as world:
        world.zones.errors = {"remove"}
        await begin(world, "home.example")
        for _ in range(3):
            await world.skip(5 * MINUTE)
        assert await world.hosts("shop", "home") == ("home.example",)
        assert await world.warnings("shop", "home") == [
            "cannot remove the TXT record _acme-challenge.home.example; trying for a week: remove fails"
        ]
        world.zones.errors = set()
        await world.skip(10 * MINUTE)
        assert world.zones.records == {}


@virtual
async def test_a_certificate_keeps_its_wildcard_while_the_secret_is_gone():
    async with cluster("n1") as world:
        await begin(world, *BOTH)
        await asyncio.sleep(15)
        await world.client.delete(config_pb2.Secret, DNS_SECRET, NAMESPACE)
        await world.skip(70 * DAY)
        assert (await world.hosts("shop", "home"), len(world.authority.orders)) == (BOTH, 1)
        (warning,) = await world.warnings("shop", "home")
        assert warning.endswith("there is no secret h9s-system/h9s-acme-dns")
        await world.skip(6 * DAY)
        assert await world.hosts("shop", "home") == ("home.example",)
