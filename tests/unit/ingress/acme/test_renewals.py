"""Certificates are renewed when the authority asks for it."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from h9s.ingress.acme.authority import AuthorityError, Window
from h9s.ingress.acme.renewals import time_within
from h9s.ingress.acme.schedule import DAY, HOUR, MINUTE
from h9s.ingress.acme.tls_secrets import certificate_id
from tests.unit.client.virtual import virtual
from tests.unit.ingress.acme.worlds import cluster, site


async def issue(world, start, end):
    """The authority wants it renewed between these seconds from now. Returns its id."""
    now = world.clock.wall()
    world.authority.window = lambda order: Window(now + start, now + end) if order == 0 else None
    await world.client.create(site("shop", "a.example"))
    await asyncio.sleep(15)
    return certificate_id(x509.load_pem_x509_certificate(await world.chain("shop")))


def test_the_id_is_that_of_the_example_in_rfc_9773():
    key, name, day = ec.generate_private_key(ec.SECP256R1()), x509.Name([]), datetime(2030, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 0x87654321, day, day)
    issuer = x509.AuthorityKeyIdentifier(
        bytes.fromhex("69885B6B87464041E1B37B847BA0AE2CDE01C8D4"), None, None
    )
    signed = builder.add_extension(issuer, critical=False).sign(key, hashes.SHA256())
    assert certificate_id(signed) == "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE"
    assert certificate_id(builder.sign(key, hashes.SHA256())) == ""


def test_certificates_are_spread_over_the_window():
    assert {int(time_within(Window(10, 20), str(number))) for number in range(200)} == set(range(10, 20))


@pytest.mark.parametrize(("start", "due"), [(20, 20), (70, 70), (200, 74)])
@virtual
async def test_it_is_renewed_in_the_window_but_with_a_sixth_left_at_least(start, due):
    async with cluster("n1", "n2") as world:
        name = await issue(world, start * DAY, (start + 1) * DAY)
        revision = world.api.objects.revision
        await world.skip(due * DAY - HOUR)
        # Only `skip` has written.
        assert (len(world.authority.issued), world.api.objects.revision) == (1, revision + 2)
        await world.skip(DAY + 2 * HOUR)
        assert [order.replaces for order in world.authority.orders] == ["", name]
        assert await world.chain("shop") == world.authority.issued[1]


@virtual
async def test_a_window_that_moves_into_the_past_renews_at_the_next_question_but_not_for_ever():
    async with cluster("n1") as world:
        await issue(world, 60 * DAY, 61 * DAY)
        world.authority.window = lambda _: Window(0, 1)
        await world.skip(5 * HOUR)
        assert (len(world.authority.issued), world.authority.requests.count("renewal_window")) == (1, 1)
        await world.skip(HOUR)
        assert len(world.authority.issued) == 2
        for _ in range(6):
            await world.skip(2 * HOUR)
        assert len(world.authority.issued) == 3


@virtual
async def test_the_last_window_holds_while_the_authority_fails_and_retry_after_is_kept():
    async with cluster("n1") as world:
        await issue(world, 20 * HOUR, 21 * HOUR)
        world.authority.errors["renewal_window"] = AuthorityError("down", retry_after=DAY)
        for _ in range(3):
            await world.skip(6 * HOUR + MINUTE)
        assert (len(world.authority.issued), world.authority.requests.count("renewal_window")) == (1, 2)
        await world.skip(3 * HOUR)
        assert len(world.authority.issued) == 2


@pytest.mark.parametrize("error", [AuthorityError("down"), KeyError()])
@virtual
async def test_without_an_answer_it_is_renewed_with_a_third_left_and_replaces_nothing(error):
    async with cluster("n1") as world:
        world.authority.errors["renewal_window"] = error
        await issue(world, DAY, 2 * DAY)
        await world.skip(59 * DAY)
        assert len(world.authority.issued) == 1
        await world.skip(DAY + MINUTE)
        assert [order.replaces for order in world.authority.orders] == ["", ""]


@virtual
async def test_it_is_renewed_although_the_authority_refuses_to_replace_it():
    async with cluster("n1") as world:
        world.authority.replaced.add(await issue(world, DAY, 2 * DAY))
        await world.skip(2 * DAY)
        assert await world.chain("shop") == world.authority.issued[1]
        assert (world.authority.requests.count("place_order"), await world.warnings("shop")) == (3, [])
