"""howbe-ingress gets certificates from pebble, which validates through a real HAProxy."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from h9s._pb import config_pb2
from h9s.ingress.acme.permission import allow_acme
from tests.integration.apiserver.serving import serving
from tests.integration.ingress.ingress_process import NODE, Running, endpoint_slice, ingress, service
from tests.integration.ingress.pebble import REFUSED_HOST, running_pebble
from tests.integration.ingress.upstreams import Upstream, get, secure_answer
from tests.waiting import until

pytestmark = [pytest.mark.haproxy, pytest.mark.pebble]


async def test_a_host_gets_a_trusted_certificate_beside_one_that_is_refused(tmp_path):
    web = await Upstream("web").start()
    async with serving() as cluster, cluster.client() as client:
        await allow_acme(client)
        world = Running(cluster, client, tmp_path)
        async with running_pebble(tmp_path, http_port=world.http) as pebble:
            await world.create(NODE, service("web"), endpoint_slice("web", web))
            await world.create(ingress("site", "a.example", "web", tls="site-tls"))
            await world.create(ingress("bad", REFUSED_HOST, "web", tls="bad-tls"))
            await world.start(*pebble.settings.arguments())
            try:
                trust = await check_the_host_gets_a_trusted_certificate(world, pebble)
                await check_the_refusal_of_the_other_host_is_explained(world)
                await check_foreign_challenges_reach_the_backend(web, world)
                await check_one_certificate_is_issued_and_stored(client, pebble)
                await check_a_missing_ca_file_stops_only_new_certificates(world, pebble, trust)
            finally:
                await world.stop()
                await web.stop()


async def check_the_host_gets_a_trusted_certificate(world, pebble):
    trust = await pebble.trust()
    assert await until(partial(secure_answer, world.https, "a.example", trust)) == "web"
    assert list(await until(partial(world.events, "site"))) == ["CertificateIssued"]
    return trust


async def check_the_refusal_of_the_other_host_is_explained(world):
    refused = await until(partial(world.events, "bad"))
    assert refused["CertificateFailed"].startswith(f"{REFUSED_HOST}: ")
    assert "forbidden by policy" in refused["CertificateFailed"]


async def check_foreign_challenges_reach_the_backend(web, world):
    # The challenges of other programs are their backends' business.
    assert await get(world.http, "a.example", "/.well-known/acme-challenge/other") == (200, "web")
    assert sum("acme-challenge" in request for request in web.requests) == 1


async def check_one_certificate_is_issued_and_stored(client, pebble):
    assert pebble.certificates_issued() == 1
    assert (await client.get(config_pb2.Secret, "site-tls")).type == "kubernetes.io/tls"


async def check_a_missing_ca_file_stops_only_new_certificates(world, pebble, trust):
    # Without its CA file, it still starts and serves.
    await world.stop()
    Path(pebble.settings.ca_file).unlink()
    await world.start(*pebble.settings.arguments())
    await world.create(ingress("late", "late.example", "web", tls="late-tls"))
    late = await until(partial(world.events, "late"))
    assert "--acme-ca-file: cannot read" in late["CertificateFailed"]
    assert await until(partial(secure_answer, world.https, "a.example", trust)) == "web"
