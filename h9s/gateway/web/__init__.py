"""The web page, below /ui/. It is a client of the REST API like any other; see docs/web/index.md."""

from __future__ import annotations

from aiohttp import web

from h9s.api.access.oidc import PROVIDER_PATH
from h9s.api.access.sessions import PAGE_PATH
from h9s.client import Client
from h9s.gateway.web import provider, sessions
from h9s.gateway.web.files import Files
from h9s.gateway.web.manual import MANUAL_PATH, Manual


def is_for_page(http: web.BaseRequest) -> bool:
    """Return whether `Page` answers the request. At `/`, only browsers get the page."""
    path = http.rel_url.raw_path
    if path == "/":
        return http.method == "GET" and "text/html" in http.headers.get("Accept", "")
    return f"{path}/".startswith(PAGE_PATH)


class Page:
    """Serves the web page and the manual. That needs no credentials, because the files hold nothing about
    the cluster. `client` has the gateway's identity."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._files = Files()
        self._manual = Manual()

    async def serve(self, http: web.BaseRequest) -> web.Response:
        """Answer a request for which `is_for_page` holds. Raises StatusError, H9sError."""
        path = http.rel_url.raw_path
        if not path.startswith(PAGE_PATH):
            return web.Response(status=302, headers={"Location": PAGE_PATH})
        if path == sessions.SESSION_PATH:
            return await sessions.serve(http, self._client)
        if path == PROVIDER_PATH:
            return await provider.serve(http, self._client)
        if f"{path}/" == MANUAL_PATH:
            return web.Response(status=302, headers={"Location": MANUAL_PATH})
        if path.startswith(MANUAL_PATH):
            return await self._manual.serve(http, path.removeprefix(MANUAL_PATH) or "index.md")
        return await self._files.serve(http, path.removeprefix(PAGE_PATH) or "index.html")
