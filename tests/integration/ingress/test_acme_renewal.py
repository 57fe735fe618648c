"""The authority's renewal information (RFC 9773), from a pebble that has it and from faulty authorities."""

from __future__ import annotations

import pytest
from cryptography import x509

from h9s.clock import SystemClock
from h9s.ingress.acme.acme_client import connect
from h9s.ingress.acme.authority import HTTP_01, READY, VALID, AuthorityError, Window
from h9s.ingress.acme.tls_secrets import certificate_id, new_key, signing_request
from tests.integration.ingress.pebble import running_pebble
from tests.integration.ingress.scripted_authority import answer, raw, session_with
from tests.integration.ports import free_ports
from tests.kubernetes import tools
from tests.waiting import until

HOSTS = ["a.example"]
START, END = "2030-01-01T00:00:00Z", "2030-01-01T02:00:00.123456789+01:00"


async def certificate_from(session, url):
    async def has(status):
        return (await session.order(url)).status == status

    order = await session.order(url)
    await session.validate((await session.authorization(*order.authorizations)).challenges[HTTP_01].url)
    await until(lambda: has(READY))
    await session.finalize(order.finalize, signing_request(new_key(), HOSTS))
    await until(lambda: has(VALID))
    return x509.load_pem_x509_certificate(await session.certificate((await session.order(url)).certificate))


@pytest.mark.pebble
async def test_pebble_names_a_window_and_lets_a_certificate_be_replaced_once(tmp_path):
    program = str(tools.newer_pebble())
    async with (
        running_pebble(tmp_path, http_port=free_ports(1)[0], program=program, validates=False) as pebble,
        connect(pebble.settings, SystemClock(), new_key()) as session,
        connect(pebble.settings, SystemClock(), b"") as anonymous,
    ):
        await session.register()
        first = await certificate_from(session, await session.place_order(HOSTS))
        name = certificate_id(first)
        window = await anonymous.renewal_window(name)
        assert window is not None
        assert first.not_valid_before_utc.timestamp() < window.start < first.not_valid_after_utc.timestamp()
        assert await anonymous.renewal_window(f"{name.partition('.')[0]}.AQ") is None

        await certificate_from(session, await session.place_order(HOSTS, name))
        with pytest.raises(AuthorityError) as raised:
            await session.place_order(HOSTS, name)
        assert (raised.value.ends_order, raised.value.hosts) == (True, {})


async def window_from(folder, handler):
    async def directory(request):
        return await answer({"renewalInfo": f"https://{request.host}/info/"})(request)

    async with session_with(folder, directory=directory, **{"info/id": handler}) as (session, _):
        return await session.renewal_window("id")


async def test_a_window_is_read_and_a_faulty_one_is_none(tmp_path):
    good = {"suggestedWindow": {"start": START, "end": END}, "explanationURL": "https://a.example/\n"}
    expected = Window(1893456000, 1893459600.123456, "https://a.example/ ", 600)
    assert await window_from(tmp_path, answer(good, 200, **{"Retry-After": "600"})) == expected
    for faulty in (
        answer({"suggestedWindow": {"start": END, "end": START}}),
        answer({"suggestedWindow": {"start": START, "end": "2031-01-01"}}),
        answer({"suggestedWindow": {"start": 1, "end": None}}),
        answer([]),
        raw(b"unknown", 404),
        raw(b"unknown", 500),
    ):
        assert await window_from(tmp_path, faulty) is None
    with pytest.raises(AuthorityError) as raised:
        await window_from(tmp_path, raw(b"later", 503, **{"Retry-After": "90"}))
    assert raised.value.retry_after == 90
    async with session_with(tmp_path) as (session, _):
        assert await session.renewal_window("id") is None
