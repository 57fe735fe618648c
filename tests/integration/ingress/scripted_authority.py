"""An ACME authority on loopback that gives the answers which a test chooses."""

from __future__ import annotations

import ssl
from contextlib import asynccontextmanager

from aiohttp import web

from h9s import pki
from h9s.clock import SystemClock
from h9s.ingress.acme.acme_client import connect
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.acme.tls_secrets import new_key
from tests.waiting import TIMEOUT_SECONDS

CA = pki.create_ca("authority")
OWN = pki.issue(CA, common_name="authority", organization="test", ip_addresses=["127.0.0.1"], server=True)
NONCE = {"Replay-Nonce": "bm9uY2U"}


def answer(body, status=200, **headers):
    async def handle(request):
        return web.json_response(body, status=status, headers={**NONCE, **headers})

    return handle


def raw(body, status=200, **headers):
    async def handle(request):
        return web.Response(body=body, status=status, headers=headers)

    return handle


@asynccontextmanager
async def session_with(folder, *, trust=CA.certificate, seconds=TIMEOUT_SECONDS, **handlers):
    """Serve the handlers, and yield a session with the URL below which they are."""

    async def handle(request):
        name, base = request.path[1:], f"https://{request.host}"
        usual = {
            "directory": answer(
                {f"new{each}": f"{base}/{each.lower()}" for each in ("Nonce", "Account", "Order")}
            ),
            "nonce": raw(b"", **NONCE),
            "account": answer({"status": "valid"}, 201, Location=f"{base}/me"),
        }
        return await (usual | handlers)[name](request)

    (folder / "own.pem").write_bytes(OWN.certificate + OWN.key)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(folder / "own.pem")
    runner = web.ServerRunner(web.Server(handle, handler_cancellation=True))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    base = f"https://127.0.0.1:{runner.addresses[0][1]}"
    (folder / "ca.pem").write_bytes(trust)
    settings = AcmeSettings("ops@example.org", f"{base}/directory", str(folder / "ca.pem"))
    try:
        async with connect(settings, SystemClock(), new_key(), seconds=seconds) as session:
            yield session, base
    finally:
        await runner.cleanup()
