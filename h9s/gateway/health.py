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
    problems = {name: await _apiserver_problem(client) if name == "apiservers" else "" for name in names}
    failed = any(problems.values())
    if not failed and "verbose" not in http.query:
        return web.Response(text="ok")
    lines = [
        f"[-]{name} failed: {problem}" if problem else f"[+]{name} ok" for name, problem in problems.items()
    ]
    lines.append(f"{endpoint} check {'failed' if failed else 'passed'}\n")
    return web.Response(status=500 if failed else 200, text="\n".join(lines))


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

    # The one that answered may be cut off from the others.
    return any(await asyncio.gather(*map(ask, client.servers)))


async def _apiserver_problem(client: Client) -> str:
    try:
        return "" if await has_leader(client) else "there is no leader"
    except H9sError as error:
        # Anybody may ask, so the addresses in the message stay in the log.
        logger.warning("not ready: %s", error.message)
        if error.fault == Fault.SERVER_REPLACED:
            return f"{REPLACED}: `h9s status` there says what to do"
        return "no apiserver answers"
