"""The two ways to sign in. Both block, return the gateway's answer with the tokens, and raise H9sError."""

from __future__ import annotations

import asyncio
import hmac
import socket
import time
import webbrowser
from collections.abc import Sequence
from threading import Thread
from typing import Any

import click
from aiohttp import web

from h9s.api.access.oidc import SCOPE_ADVICE
from h9s.cli.login.gateways import Gateways
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError
from h9s.syntax.control_characters import printable

#: The ports for the redirect. kubelogin uses the same, so one client at the provider works for both programs.
PORTS = (8000, 18000)
#: How long a person has to sign in.
_PERSON_SECONDS = 600
_TOO_LATE = f"the sign-in was not completed within {_PERSON_SECONDS // 60} minutes"
#: How much the polling interval grows when the provider answers `slow_down` (RFC 8628).
_SLOW_DOWN_SECONDS = 5


def with_browser(gateways: Gateways, ports: Sequence[int], *, opens: bool, **fields: str) -> dict[str, Any]:
    """Sign in with a browser, which the provider sends back to the first free one of `ports`. Return the
    gateway's answer.

    With `opens`, a browser is started. `fields` are added to the request that redeems the code for tokens.
    """
    with _listen(ports) as listener:
        redirect = f"http://localhost:{listener.getsockname()[1]}"
        begun = gateways.ask("begin", redirectUri=redirect)
        click.echo(
            f"Sign in with a browser on this machine (if there is none, use --device):\n\n  {begun['url']}\n",
            err=True,
        )
        if opens:
            # Use a thread, because for some browsers `open` returns only when they are closed.
            Thread(target=webbrowser.open, args=[begun["url"]], daemon=True).start()
        code = asyncio.run(_receive_code(listener, begun["state"]))
    return gateways.ask("redeem", code=code, verifier=begun["verifier"], redirectUri=redirect, **fields)


def with_device_code(gateways: Gateways, *, clock: Clock, **fields: str) -> dict[str, Any]:
    """Sign in with a code that the person enters on any machine, and return the gateway's answer. `fields`
    are added to each request that polls for the tokens."""
    begun = gateways.ask("begin-device")
    click.echo(
        f"Open this on any machine. The code is {printable(begun['userCode'])}\n\n  {begun['url']}\n",
        err=True,
    )
    interval = begun["intervalSeconds"]
    deadline = clock.monotonic() + _PERSON_SECONDS
    while clock.monotonic() < deadline:
        time.sleep(interval)
        answer = gateways.ask("poll", code=begun["code"], verifier=begun.get("verifier", ""), **fields)
        if "waiting" not in answer:
            return answer
        interval += _SLOW_DOWN_SECONDS if answer["waiting"] == "slow_down" else 0
    raise CommandError(_TOO_LATE)


def _listen(ports: Sequence[int]) -> socket.socket:
    for port in ports:
        try:
            return socket.create_server(("127.0.0.1", port))
        except OSError as error:
            reason = f"cannot listen on port {port}: {error.strerror}"
    raise CommandError(f"{reason}. Use --device, or a --port that the provider knows")


async def _receive_code(listener: socket.socket, state: str) -> str:
    """Wait until the browser is redirected to `listener`, and return the authorization code. `state` is the
    nonce of this sign-in."""
    arrived: asyncio.Future[dict[str, str]] = asyncio.get_running_loop().create_future()

    async def answer(request: web.BaseRequest) -> web.Response:
        # Any web page can send the browser to this port. Only the provider's redirect has the right `state`.
        if arrived.done() or not hmac.compare_digest(ascii(request.query.get("state")), ascii(state)):
            return web.Response(status=400, text="This is not the sign-in that howbectl is waiting for.\n")
        arrived.set_result(dict(request.query))
        return web.Response(text="You can close this page, and go back to howbectl.\n")

    runner = web.ServerRunner(web.Server(answer), shutdown_timeout=1)
    await runner.setup()
    try:
        await web.SockSite(runner, listener).start()
        async with time_limit(_PERSON_SECONDS):
            query = await arrived
    except TimeoutError:
        raise CommandError(_TOO_LATE) from None
    finally:
        await runner.cleanup()
    if "code" not in query:
        said = ": ".join(query[name] for name in ("error", "error_description") if name in query)
        advice = SCOPE_ADVICE if query.get("error") == "invalid_scope" else ""
        raise CommandError(f"the provider answers {said or 'without a code'}{advice}")
    return query["code"]
