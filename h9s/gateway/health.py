"""/livez, /readyz, /healthz and /metrics. A gateway is ready while it reaches an apiserver that knows a
leader."""

from __future__ import annotations

import asyncio
import logging

from aiohttp import web
from prometheus_client import generate_latest

from h9s.api.backups.generations import REPLACED
from h9s.api.details import Fault
from h9s.client import Client
from h9s.errors import H9sError
from h9s.gateway import authentication
from h9s.gateway.status import StatusError, unknown_path
from h9s.monitoring.exposition import CONTENT_TYPE
from h9s.monitoring.metrics import REGISTRY

logger = logging.getLogger(__name__)

#: The checks of each endpoint.
CHECKS = {"livez": ("ping",), "readyz": ("ping", "apiservers"), "healthz": ("ping", "apiservers")}
METRICS_PATH = "/metrics"
#: The header that names the fault of a failed check, for programs.
FAULT_HEADER = "H9s-Fault"
#: The text for each fault. Keep the first two as they are, because the web page of 0.4.0 looks for them.
_PROBLEMS = {
    Fault.NO_LEADER: "there is no leader",
    Fault.NO_APISERVER: "no apiserver answers",
    Fault.SERVER_REPLACED: f"{REPLACED}: `h9s status` there says what to do",
}
_TIMEOUT = 2.0


async def serve(http: web.BaseRequest, client: Client) -> web.Response:
    """Answer for all checks of an endpoint, or for the one that the path names. Raises StatusError."""
    endpoint, _, only = http.path.strip("/").partition("/")
    if only and only not in CHECKS[endpoint]:
        raise unknown_path()
    names = (
        [only]
        if only
        else [name for name in CHECKS[endpoint] if name not in http.query.getall("exclude", [])]
    )
    # Only the check of the apiservers can fail.
    fault = await _apiserver_fault(client) if "apiservers" in names else None
    if fault is None and "verbose" not in http.query:
        return web.Response(text="ok")
    lines = [
        f"[-]{name} failed: {_PROBLEMS[fault]}" if fault and name == "apiservers" else f"[+]{name} ok"
        for name in names
    ]
    if fault is None:
        return web.Response(text="\n".join([*lines, f"{endpoint} check passed\n"]))
    text = "\n".join([*lines, f"{endpoint} check failed\n"])
    return web.Response(status=500, text=text, headers={FAULT_HEADER: fault.value})


async def serve_metrics(http: web.BaseRequest, user: Client) -> web.Response:
    """Return the gateway's own metrics, for a user who may get this path. Raises H9sError and StatusError."""
    await authentication.check(user)
    if http.method not in ("GET", "HEAD"):
        raise StatusError(405, "MethodNotAllowed", f"{http.path} can only be read", {})
    body = await asyncio.to_thread(generate_latest, REGISTRY)
    return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE})


async def has_leader(client: Client) -> bool:
    """Return whether an apiserver knows a leader. Raises H9sError if none answers."""
    if (await client.cluster_status(timeout=_TIMEOUT)).leader_id:
        return True

    async def ask(server: str) -> str:
        try:
            return (await client.cluster_status(server, timeout=_TIMEOUT)).leader_id
        except H9sError as error:
            logger.debug("%s does not answer: %s", server, error.message)
            return ""

    # The apiserver that answered may be cut off from the others, so ask all of them.
    return any(await asyncio.gather(*map(ask, client.servers)))


async def _apiserver_fault(client: Client) -> Fault | None:
    try:
        return None if await has_leader(client) else Fault.NO_LEADER
    except H9sError as error:
        # Anybody may ask, so the addresses in the message stay in the log.
        logger.warning("not ready: %s", error.message)
        return Fault.SERVER_REPLACED if error.fault == Fault.SERVER_REPLACED else Fault.NO_APISERVER
