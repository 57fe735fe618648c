"""Refuses the requests that a browser sends on behalf of a page from another origin.

A browser sends a client certificate by itself, and `kubectl proxy` adds the user's credentials. So without
this check, any page that the user has open could act as the user.

Browsers say where a request comes from in `Sec-Fetch-Site`, which pages cannot set and which stays true
behind a reverse proxy. Where a browser leaves it out, as for plain HTTP and some WebSockets, `Origin` must
name the host that was asked. Other clients send neither header, except for some WebSocket libraries.
"""

from __future__ import annotations

import re

from aiohttp import web

from h9s.gateway.request import split_path
from h9s.gateway.status import StatusError
from h9s.gateway.streams.protocol_switches import TOKEN_PROTOCOL

_LOOPBACK = re.compile(r"(localhost|127\.0\.0\.1|\[::1\])(:[0-9]+)?")
#: The WebSocket library of Go needs an origin, and Kubernetes' own programs give it this one.
_PLACEHOLDER_ORIGIN = "http://localhost"
#: A proxy names itself with these. `kubectl proxy` sends the first.
_PROXY_HEADERS = ("X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "Forwarded", "Via")


def require_same_origin(http: web.BaseRequest, *, has_certificate: bool) -> None:
    """Raise StatusError if a page from another origin has made the request. `has_certificate` says that the
    request came with a client certificate."""
    if "Sec-Fetch-Site" not in http.headers and "Origin" not in http.headers:
        return
    if not has_certificate and _brings_its_own_token(http):
        return
    if "Sec-Fetch-Site" in http.headers:
        # "none" means that the user has made the request, for example by typing the URL.
        if http.headers["Sec-Fetch-Site"] in ("same-origin", "none"):
            return
        if _is_followed_link(http) or _loads_file_of_pod(http):
            return
        raise _forbidden("the browser says that a page from another origin has made this request")
    origin = http.headers["Origin"]
    if _is_own_origin(http, origin) or _is_library(http, origin):
        return
    raise _forbidden(
        f"the request comes from the origin {origin[:200]!r}, which is not the host that it was sent to; a"
        " reverse proxy must pass on the header Host, or set X-Forwarded-Host"
    )


def _is_followed_link(http: web.BaseRequest) -> bool:
    """Return whether the browser opens the answer as a page, which the page that has the link cannot read."""
    return http.method == "GET" and http.headers.get("Sec-Fetch-Dest") == "document"


def _loads_file_of_pod(http: web.BaseRequest) -> bool:
    """Return whether a page loads a script, style or image through the proxy of a pod or service. The pages
    that this proxy serves are sandboxed, so even their own files come from another origin."""
    # A browser sends `Origin` whenever the page wants to read the answer. Such a request is not exempt,
    # because the pod could allow the read with its own CORS headers.
    if http.method not in ("GET", "HEAD") or "Upgrade" in http.headers or "Origin" in http.headers:
        return False
    path = split_path(http.rel_url.raw_path)
    if path is None or path.api_version != "v1" or len(path.below) < 3:
        return False
    plural, _, subresource = path.below[:3]
    return plural in ("pods", "services") and subresource == "proxy"


def _is_own_origin(http: web.BaseRequest, origin: str) -> bool:
    """Return whether the origin is the host that the request was sent to, directly or through a proxy. A page
    from another origin cannot set the headers of proxies, because no preflight request succeeds."""
    host = _plain_host(origin.partition("://")[2])
    if not host:
        return False
    # `kubectl proxy` replaces the host, and only says that it has forwarded the request.
    if "X-Forwarded-For" in http.headers and _LOOPBACK.fullmatch(host):
        return True
    forwarded = http.headers.get("X-Forwarded-Host", "").split(",")
    return host in map(_plain_host, [http.headers.get("Host", ""), *forwarded])


def _plain_host(host: str) -> str:
    return host.strip().lower().removesuffix(":443").removesuffix(":80")


def _is_library(http: web.BaseRequest, origin: str) -> bool:
    """Return whether the origin is only the placeholder that a Go program gives its WebSocket library."""
    is_browser = http.headers.get("User-Agent", "").startswith("Mozilla/")
    return origin == _PLACEHOLDER_ORIGIN and not is_browser


def _brings_its_own_token(http: web.BaseRequest) -> bool:
    """Return whether the request has a token that its sender must know, which another page does not."""
    protocols = http.headers.getall("Sec-WebSocket-Protocol", ())
    if any(TOKEN_PROTOCOL in line for line in protocols):
        # The web page's terminal sends its token in this way. An `Authorization` header would have priority
        # over that token, and a proxy may have added it.
        return "Authorization" not in http.headers
    # A browser never adds a bearer token by itself, but a proxy may.
    is_bearer = http.headers.get("Authorization", "").lower().startswith("bearer ")
    return is_bearer and not any(name in http.headers for name in _PROXY_HEADERS)


def _forbidden(reason: str) -> StatusError:
    return StatusError(403, "Forbidden", f"cross-origin requests are forbidden: {reason}")
