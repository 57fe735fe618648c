"""Hosts are proven by DNS: with BIND, with Lexicon against an imitation of PowerDNS' API, and with pebble."""

from __future__ import annotations

from contextlib import asynccontextmanager
from functools import partial

import pytest
from aiohttp import web
from lexicon._private.providers import gandi

from h9s._pb import config_pb2, networking_pb2
from h9s.api.ingress.acme import NAMESPACE
from h9s.api.ingress.acme_dns import DnsError, Server, options_of, settings_in
from h9s.api.manifests import codec
from h9s.ingress.acme.dns01 import lexicon_call
from h9s.ingress.acme.dns01.zone_client import ZoneClient
from h9s.ingress.acme.dns01.zones import Record
from h9s.ingress.acme.permission import allow_acme
from h9s.ingress.acme.state import secret_name, state_in
from tests.integration.apiserver.serving import serving
from tests.integration.ingress.bind import KEY, Bind, running_bind
from tests.integration.ingress.ingress_process import NODE, Running, endpoint_slice, ingress, service
from tests.integration.ingress.pebble import running_pebble
from tests.integration.ingress.upstreams import Upstream, secure_answer
from tests.integration.ports import free_ports
from tests.waiting import until

NAME = "_acme-challenge.home.example"
RECORDS = [Record(NAME, "-first"), Record(NAME, "second")]
TOKEN = "s3cret/token"


@pytest.fixture
async def bind(tmp_path):
    async with running_bind(tmp_path) as running:
        yield running


def zones_of(bind, **changes):
    return ZoneClient(settings_in(bind.secret(**changes)), port=bind.port)


@pytest.mark.bind
async def test_records_are_located_added_seen_at_the_zones_servers_and_removed(bind):
    zones = zones_of(bind, nameservers="")
    assert await zones.locate("*.home.example") == (NAME, "home.example")
    assert await zones.locate("shop.fixed.example") == ("shop.proofs.example", "proofs.example")
    # The CNAME of a wildcard is no delegation.
    below_wildcard = "a.dynamic.home.example"
    assert await zones.locate(below_wildcard) == (f"_acme-challenge.{below_wildcard}", "home.example")
    for host, cause in (("loop.fixed.example", "more than 8 CNAMEs"), ("a." * 120 + "example", "too long")):
        with pytest.raises(DnsError, match=cause):
            await zones.locate(host)
    # A host's owner must not have records made that harm the names of others.
    for label in ("host", "below", "alias", "star", "key"):
        with pytest.raises(
            DnsError, match=r"could hide the wildcard for www\.|cannot be used for validation"
        ):
            await zones.locate(f"to-{label}.fixed.example")
    assert await zones.locate("to-proof.fixed.example") == (
        "_acme-challenge.wild.fixed.example",
        "fixed.example",
    )

    server, down = Server("127.0.0.1", bind.port), Server("127.0.0.1", *free_ports(1))
    assert await zones.servers("home.example") == {"ns.home.example": [server]}
    for change, expected in ((zones.add, {"mine", "-first", "second"}), (zones.remove, {"mine"})):
        for _ in range(2):
            await change("home.example", RECORDS)
        assert await zones.values([server], NAME) == expected
    assert await zones.values([server], "none.home.example") == set()
    assert await zones.values([down], NAME) is None


@pytest.mark.bind
async def test_an_update_that_fails_says_why_and_shows_no_key(bind):
    for zone, changes, cause in (
        ("fixed.example", {}, "answers REFUSED"),
        ("other.example", {}, "answers NOTAUTH"),
        ("home.example", {"key_secret": KEY[::-1][1:] + "="}, "does not accept the key"),
        ("home.example", {"key_name": "other"}, "does not accept the key"),
        ("home.example", {"key_algorithm": "hmac-md5"}, "does not accept the key"),
        ("home.example", {"key_algorithm": KEY}, "key_algorithm must be one of"),
        ("home.example", {"key_secret": KEY + "!"}, "key_secret in base64"),
        ("home.example", {"key_secret": ""}, "rfc2136 needs server, key_name, key_secret"),
        ("home.example", {"server": KEY}, "must name servers by IP address"),
        ("home.example", {"server": f"127.0.0.1:{free_ports(1)[0]}"}, "ConnectionRefusedError"),
    ):
        with pytest.raises(DnsError, match=cause) as raised:
            await zones_of(bind, **changes).add(zone, [Record(f"_acme-challenge.{zone}", "value")])
        assert KEY not in str(raised.value)
    assert await bind.texts(NAME) == {"mine"}


@asynccontextmanager
async def powerdns():
    """Gives the entries for a Secret, and the zone's records by name. Its refusals quote the request."""
    rrsets: dict[str, list[dict[str, str]]] = {}

    async def handle(request):
        if request.headers["X-API-Key"] != TOKEN:
            return web.Response(status=401, reason=request.headers["X-API-Key"], text=str(request.headers))
        assert request.path == "/api/v1/servers/localhost/zones/home.example."
        if request.method == "PATCH":
            for one in (await request.json())["rrsets"]:
                rrsets[one["name"]] = one.get("records", []) if one["changetype"] == "REPLACE" else []
            return web.Response(status=204)
        listed = [{"name": name, "type": "TXT", "ttl": 60, "records": some} for name, some in rrsets.items()]
        return web.json_response({"kind": "Native", "rrsets": [one for one in listed if one["records"]]})

    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    entries = {"provider": "powerdns", "pdns-server": f"http://127.0.0.1:{runner.addresses[0][1]}"}
    try:
        yield {**entries, "auth_token": f"{TOKEN}\n", "server": "", "key_name": "", "key_secret": ""}, rrsets
    finally:
        await runner.cleanup()


async def test_lexicon_changes_records_and_its_failures_show_no_credentials(capfd):
    async with powerdns() as (entries, rrsets):
        zones = zones_of(Bind(), **entries)
        await zones.add("home.example", [Record(NAME, "mine"), *RECORDS])
        assert {one["content"] for one in rrsets[f"{NAME}."]} == {'"mine"', '"-first"', '"second"'}
        # The provider knows a part of the zone `example` under a name of its own.
        part = zones_of(Bind(), **entries, zone="home.example")
        await part.remove("example", [Record(NAME, "missing"), *RECORDS])
        assert [one["content"] for one in rrsets[f"{NAME}."]] == ['"mine"']
        for changes, cause in (
            ({"auth_token": f"old-{TOKEN}"}, "powerdns answers HTTP 401: check the credentials"),
            ({"auth_tokn": TOKEN}, "powerdns takes auth_token, pdns_server, .* but not auth_tokn"),
        ):
            with pytest.raises(DnsError, match=cause) as raised:
                await zones_of(Bind(), **entries | changes).add("home.example", RECORDS)
            assert "s3cret" not in str(raised.value)
    assert "s3cret" not in "".join(capfd.readouterr())


def test_lexicon_knows_the_providers_of_the_manual_and_no_others():
    for provider in ("cloudflare", "desec", "digitalocean", "gandi", "hetzner"):
        assert "auth_token" in options_of(provider)
    for provider in ("auto", "ddns", "localzone", "os.path"):
        with pytest.raises(DnsError, match="neither rfc2136 nor a provider"):
            options_of(provider)
    for credential in (TOKEN, "Xk3_p9Qz7LmW2a8B"):
        with pytest.raises(DnsError, match="its entry provider is neither") as raised:
            options_of(credential)
        assert credential not in str(raised.value)
    for typed, meant in (("rfc2163", "rfc2136"), ("cloudfare", "cloudflare")):
        with pytest.raises(DnsError, match=f"provider '{typed}' is neither .*, did you mean '{meant}'"):
            options_of(typed)
    with pytest.raises(DnsError, match=r"h9s repair --add 'dns-lexicon\[softlayer\]'"):
        options_of("softlayer")


@pytest.mark.bind
@pytest.mark.haproxy
@pytest.mark.pebble
async def test_a_name_its_wildcard_and_a_delegated_host_get_one_certificate(tmp_path, bind, capfd):
    upstream = await Upstream("web").start()
    (site,) = codec.load_manifests(ingress("site", "'*.home.example'", "web", tls="site-tls"))
    assert isinstance(site, networking_pb2.Ingress)
    site.spec.tls[0].hosts.extend(["home.example", "shop.fixed.example"])
    async with serving() as cluster, cluster.client() as client:
        await allow_acme(client)
        await client.create(bind.secret())
        await client.create(site)
        world = Running(cluster, client, tmp_path)
        # Nothing listens where it would validate by HTTP.
        async with running_pebble(tmp_path, http_port=free_ports(1)[0], resolver=bind.address) as pebble:
            await world.create(NODE, service("web"), endpoint_slice("web", upstream))
            await world.create(ingress("bad", "router.fixed.example", "web", tls="bad-tls"))
            await world.start(*pebble.settings.arguments())
            try:
                await check_one_certificate_covers_all_names(world, pebble)
                await check_only_its_own_records_are_removed(bind, client, pebble)
                await check_a_refusing_zone_is_explained(bind, world)
            finally:
                await world.stop()
                await upstream.stop()
    check_the_log_has_the_refusal_but_not_the_key(capfd)


async def check_one_certificate_covers_all_names(world, pebble):
    trust = await pebble.trust()
    assert await until(partial(secure_answer, world.https, "any.home.example", trust)) == "web"
    (issued,) = (await until(partial(world.events, "site"))).values()
    assert "for *.home.example, home.example, shop.fixed.example until" in issued
    assert pebble.certificates_issued() == 1


async def check_only_its_own_records_are_removed(bind, client, pebble):
    async def has_removed():
        name = secret_name(pebble.settings.server)
        state = state_in(await client.get(config_pb2.Secret, name, NAMESPACE))
        return all(one.zone == "fixed.example" for one in state.records.values())

    await until(has_removed)
    assert (await bind.texts(NAME), await bind.texts("shop.proofs.example")) == ({"mine"}, set())


async def check_a_refusing_zone_is_explained(bind, world):
    assert await until(partial(world.events, "bad")) == {
        "CertificateFailed": "router.fixed.example: cannot add a TXT record to the zone "
        f"fixed.example: {bind.address} answers REFUSED: it must have the zone, and let the key "
        "change this record"
    }


def check_the_log_has_the_refusal_but_not_the_key(capfd):
    log = capfd.readouterr().err
    assert "answers REFUSED" in log
    assert KEY not in log


def test_a_personal_access_token_goes_to_gandis_rest_api(monkeypatch):
    protocols = []
    monkeypatch.setattr(gandi.Provider, "authenticate", lambda client: protocols.append(client.protocol))
    for length, more in ((40, {}), (24, {}), (24, {"api_protocol": "rest"}), (40, {"api_protocol": "rpc"})):
        lexicon_call._change("gandi", {"auth_token": "a" * length, **more}, 0, "home.example", [], False)
    assert protocols == ["rest", "rpc", "rest", "rpc"]
