"""The web page, below /ui/. It is a client of the REST API like any other; see docs/web.md."""

from __future__ import annotations

from aiohttp import web

from h9s.gateway.web.files import Files

PAGE_PATH = "/ui/"


def is_for_page(http: web.BaseRequest) -> bool:
    """Whether `Page` answers the request. At `/`, only browsers get the page."""
    path = http.rel_url.raw_path
    if path == "/":
        return http.method == "GET" and "text/html" in http.headers.get("Accept", "")
    return f"{path}/".startswith(PAGE_PATH)


class Page:
    """Needs no credentials: the files hold nothing about the cluster."""

    def __init__(self) -> None:
        self._files = Files()

    async def serve(self, http: web.BaseRequest) -> web.Response:
        """Answer a request for which `is_for_page` holds. Raises StatusError."""
        path = http.rel_url.raw_path
        if not path.startswith(PAGE_PATH):
            return web.Response(status=302, headers={"Location": PAGE_PATH})
        return await self._files.serve(http, path.removeprefix(PAGE_PATH) or "index.html")
