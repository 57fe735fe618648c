"""oauth2-proxy's recipe for ingress-nginx, with the real program behind howbe-ingress."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer as HttpServer
from yarl import URL

from tests.builders.ingress import path
from tests.conda_forge import conda_forge_program
from tests.integration.ingress.annotated import site
from tests.integration.ingress.ingress_process import endpoint_slice, running, service
from tests.integration.ingress.upstreams import Upstream

pytestmark = [pytest.mark.haproxy, pytest.mark.slow]


def provider() -> web.Application:
    """Takes everybody for Ann."""

    async def login(request):
        back = URL(request.query["redirect_uri"]).with_query(code="c", state=request.query["state"])
        raise web.HTTPFound(back)

    async def answer(request):
        return web.json_response({"access_token": "t", "email": "ann@example.org"})

    application = web.Application()
    application.add_routes([web.get("/login", login), web.post("/token", answer), web.get("/user", answer)])
    return application


async def end(process):
    if process.returncode is None:
        process.terminate()
    await process.wait()


async def test_a_visitor_signs_in_and_comes_back_to_the_page(tmp_path):
    program = await asyncio.to_thread(conda_forge_program, "oauth2-proxy", "7.15")
    async with AsyncExitStack() as stack:
        pod, sso = await Upstream("web").start(), Upstream("sso")
        stack.push_async_callback(pod.stop)
        people = await stack.enter_async_context(HttpServer(provider()))
        process = await start_oauth2_proxy(program, sso, people)
        stack.push_async_callback(end, process)
        world = await stack.enter_async_context(running(tmp_path))
        await world.create(
            service("web"), endpoint_slice("web", pod), service("sso"), endpoint_slice("sso", sso)
        )
        await check_nobody_reaches_the_pod_before_signing_in(pod, world)

        browser = await stack.enter_async_context(aiohttp.ClientSession())
        page = f"http://localhost:{world.http}/notes?a=1&b=2"
        await check_the_visitor_returns_under_the_providers_name(pod, browser, page)
        await check_nobody_passes_while_the_proxy_is_down(pod, process, browser, page)


async def start_oauth2_proxy(program, sso, people):
    endpoints = {"login": "/login", "redeem": "/token", "profile": "/user", "validate": "/user"}
    return await asyncio.create_subprocess_exec(
        program,
        *(f"--{name}-url={people.make_url(where)}" for name, where in endpoints.items()),
        *("--provider=keycloak", "--client-id=a", "--client-secret=b", f"--cookie-secret={'c' * 32}"),
        *(f"--http-address={sso.host}:8080", "--reverse-proxy", "--set-xauthrequest", "--email-domain=*"),
        "--cookie-secure=false",
    )


async def check_nobody_reaches_the_pod_before_signing_in(pod, world):
    recipe = {
        "auth-url": "https://$host/oauth2/auth",
        # The recipe has https://$host: the test has no certificate, and no standard port.
        "auth-signin": "http://$http_host/oauth2/start?rd=$escaped_request_uri",
        "auth-response-headers": "X-Auth-Request-Email",
    }
    await world.client.create(site("app", recipe, host="localhost"))
    await world.until("localhost", 503)
    await world.client.create(site("sso", None, path("/oauth2", to="sso"), host="localhost"))
    await world.until("localhost", 302)
    assert not pod.requests


async def check_the_visitor_returns_under_the_providers_name(pod, browser, page):
    async with browser.get(page, headers={"X-Auth-Request-Email": "root@example.org"}) as response:
        steps = [one.url.path for one in response.history]
        assert steps == ["/notes", "/oauth2/start", "/login", "/oauth2/callback"]
        assert (str(response.url), await response.text()) == (page, "web")
    (request,) = pod.requests
    assert "x-auth-request-email: ann@example.org\r\n" in request
    assert "root@" not in request


async def check_nobody_passes_while_the_proxy_is_down(pod, process, browser, page):
    await end(process)
    async with browser.get(page) as response:
        assert response.status == 500
    assert len(pod.requests) == 1
