"""An authority that refuses, limits, hangs or sends garbage gives one error that names the cause."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from aiohttp import web

from cluster.slowness import scaled
from h9s import pki
from h9s.ingress.acme.authority import AuthorityError
from h9s.ingress.acme.transport import retry_after_seconds
from tests.integration.ingress.scripted_authority import NONCE, answer, raw, session_with

HOSTS = ["a.example", "b.example"]


def problem(code, status, headers=None, **fields):
    return answer({"type": f"urn:ietf:params:acme:error:{code}", **fields}, status, **(headers or {}))


async def dripping(request):
    response = web.StreamResponse()
    await response.prepare(request)
    with suppress(ConnectionError):
        while True:
            await response.write(b" ")
            await asyncio.sleep(0.02)
    return response


async def test_a_request_leaves_the_shared_threads_to_the_event_loop(tmp_path):
    """The loop needs one of them to resolve the authority's name."""

    async def nonce(_):
        await asyncio.to_thread(int)
        return web.Response(headers=NONCE)

    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    async with session_with(tmp_path, nonce=nonce, seconds=scaled(10)) as (session, base):
        await session.register()
        assert session._net.account.uri == f"{base}/me"


async def failure_with(folder, **options) -> AuthorityError:
    async with session_with(folder, **options) as (session, base):
        try:
            await session.register()
            await session.place_order(HOSTS)
            await session.order(f"{base}/order")
            await session.authorization(f"{base}/order")
        except AuthorityError as error:
            return error
    raise AssertionError("nothing has failed")


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"directory": raw(b"<html>")}, "not ACME (HTTP 200)"),
        ({"directory": answer([1])}, "not ACME (HTTP 200)"),
        ({"directory": answer({})}, "not ACME (HTTP 200)"),
        ({"directory": raw(b"[" * 100_000)}, "not ACME (HTTP 200)"),
        ({"directory": raw(b"gone", 404)}, "not ACME (HTTP 404)"),
        ({"directory": raw(b"", 302, Location="/directory")}, "not ACME (HTTP 302)"),
        ({"directory": raw(b"x" * 300_000)}, "more than 262144 bytes"),
        ({"directory": raw(b"", 302, Location="http://127.0.0.1:1/")}, "a URL without TLS"),
        ({"directory": dripping, "seconds": 0.2}, "did not respond within 0.2 s"),
        ({"trust": pki.create_ca("other").certificate}, "see --acme-ca-file"),
        ({"nonce": raw(b"")}, "no valid nonce"),
        ({"account": problem("badNonce", 400, detail="stale")}, "stale (badNonce)"),
        ({"account": problem("invalidContact", 400, detail="no\n\x1bsuch")}, "no  such (invalidContact)"),
        ({"order": answer({}, 201)}, "not ACME (HTTP 201)"),
        ({"order": answer({"status": 5}, 201, Location="x")}, "not ACME (HTTP 201)"),
        ({"order": answer({"type": 1, "subproblems": [None, 3]}, 400)}, "not ACME (HTTP 400)"),
    ],
)
async def test_a_bad_answer_is_named(tmp_path, options, cause):
    assert cause in (await failure_with(tmp_path, **options)).message


async def test_a_limit_says_how_long_to_wait_and_ends_no_order(tmp_path):
    error = await failure_with(tmp_path, order=problem("rateLimited", 429, {"Retry-After": "7200"}))
    assert (error.retry_after, error.ends_order, error.affects_all, error.hosts) == (7200, False, False, {})
    error = await failure_with(tmp_path, order=raw(b"maintenance", 503, **{"Retry-After": "60"}))
    assert (error.retry_after, error.ends_order, error.affects_all) == (60, False, True)


@pytest.mark.parametrize(
    "fields",
    [
        {"detail": 'Cannot issue for "b.example": forbidden'},
        {"subproblems": [{"detail": "forbidden", "identifier": {"type": "dns", "value": "b.example"}}]},
    ],
)
async def test_only_the_host_that_is_refused_is_blamed(tmp_path, fields):
    error = await failure_with(tmp_path, order=problem("rejectedIdentifier", 400, **fields))
    assert list(error.hosts) == ["b.example"]


async def test_a_session_that_ends_leaves_no_thread_waiting(tmp_path):
    asked = asyncio.Event()

    async def hanging(request):
        asked.set()
        await asyncio.Event().wait()

    async with session_with(tmp_path, directory=hanging, seconds=3600) as (session, _):
        registering = asyncio.create_task(session.register())
        await asked.wait()
    with pytest.raises(AuthorityError, match="closed"):
        await registering


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("Thu, 01 Jan 1970 01:00:00 GMT", 3000), ("soon", 0), ("", 0), ("-5", 0), ("9" * 400, 8 * 86_400)],
    ids=["date", "word", "empty", "negative", "huge"],
)
def test_retry_after(header, seconds):
    assert retry_after_seconds(header, now=600) == seconds
