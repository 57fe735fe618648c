"""Where the annotation `auth-url` of an Ingress leads, and whether a confined namespace may have it. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection
from typing import NamedTuple

from h9s._pb import meta_pb2, networking_pb2
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX

#: A namespace's annotation: the values of `auth-url` that its Ingresses may have although it is confined,
#: separated by commas.
AUTH_URLS = "h9s.io/auth-urls"
#: Stands for the host of the request.
REQUEST_HOST = "$host"
_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_URL = re.compile(
    r"(?P<scheme>https?|\$scheme)://"
    rf"(?P<host>\$(?:best_http_|http_)?host|\[[0-9a-f:.]{{2,45}}\]|{_LABEL}(?:\.{_LABEL}){{0,20}})\.?"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<rest>[/?].*)?",
    re.ASCII | re.IGNORECASE,
)
#: The annotation `auth-snippet` has nginx directives that set headers of the request to the sign-in service.
#: These are the headers, with their values, by which common snippets describe the visitor's request as it is.
#: Other headers or values could lead to another site at the service's address, or pose as another client.
_TRUE_HEADERS = {
    "x-forwarded-host": r"\$(?:best_http_|http_)?host",
    "x-forwarded-proto": r"\$scheme",
    "x-(?:forwarded|original)-method": r"\$request_method",
    "x-(?:forwarded|original)-uri": r"\$request_uri",
    "x-original-url": r"\$scheme://\$(?:best_http_|http_)?host\$request_uri",
    "x-forwarded-for|x-real-ip": r"\$(?:remote_addr|proxy_add_x_forwarded_for)",
    "content-length|connection": '""',
}
_TRUE_HEADER = "|".join(rf'(?:{name})\s+(?:{value}|"{value}")' for name, value in _TRUE_HEADERS.items())
_TRUE_SNIPPET = re.compile(rf"(?:\s|#[^\n]*+|proxy_set_header\s+(?:{_TRUE_HEADER})\s*;)*", re.IGNORECASE)


class AuthUrl(NamedTuple):
    """A parsed `auth-url`.

    `host` is a name in lower case, an address or `REQUEST_HOST`. `path_and_query` begins with a slash.
    """

    is_https: bool
    host: str
    port: int
    path_and_query: str

    def service(self, domain: str) -> tuple[str, str] | None:
        """Return the namespace and the name of the Service, if the host is `NAME.NAMESPACE.svc`, with the
        cluster's domain or without."""
        name, _, rest = self.host.partition(".")
        namespace, _, suffix = rest.partition(".")
        return (namespace, name) if suffix in ("svc", f"svc.{domain}") else None

    def is_own_host(self, ingress: networking_pb2.Ingress) -> bool:
        """Return whether the URL leads to a host of the Ingress itself."""
        return self.host == REQUEST_HOST or any(self.host == one.host.lower() for one in ingress.spec.rules)


def parse_auth_url(text: str) -> AuthUrl:
    """Parse the value of `auth-url`. Raises ValueError if it is invalid."""
    match = _URL.fullmatch(text)
    if match is None or not 0 < int(match["port"] or 1) < 2**16:
        raise ValueError(f"expected an HTTP or HTTPS URL whose host is a name, an address or {REQUEST_HOST}")
    scheme = match["scheme"].lower()
    host = match["host"].lower()
    if host.startswith("$"):
        host = REQUEST_HOST
    elif scheme == "$scheme":
        raise ValueError(f"$scheme needs the host {REQUEST_HOST}")
    elif host.startswith("["):
        host = str(ipaddress.IPv6Address(host[1:-1]))
    # `$scheme` counts as https.
    is_https = scheme != "http"
    port = int(match["port"] or (443 if is_https else 80))
    return AuthUrl(is_https, host, port, "/" + (match["rest"] or "").removeprefix("/"))


def allowed_auth_urls(namespace: meta_pb2.ObjectMeta) -> frozenset[str]:
    """Return the URLs that the namespace's annotation allows."""
    return frozenset(namespace.annotations.get(AUTH_URLS, "").replace(",", " ").split())


def judged_auth_annotations(metadata: meta_pb2.ObjectMeta) -> tuple[str, ...]:
    """Return the values that `confined_auth_problem` looks at."""
    names = ("auth-url", "auth-method", "auth-snippet")
    return tuple(metadata.annotations.get(NGINX_PREFIX + name, "").strip() for name in names)


def confined_auth_problem(ingress: networking_pb2.Ingress, allowed: Collection[str], domain: str) -> str:
    """Return why a confined namespace may not have this Ingress, or "" if it may.

    `allowed` are the URLs in the namespace's annotation, and `domain` is the cluster's domain. The URL is
    restricted because the request to it comes from a machine, past all NetworkPolicies, and the Ingress's
    pods can get the headers of the answer.
    """
    text, method, snippet = judged_auth_annotations(ingress.metadata)
    if not text:
        return ""
    try:
        url = parse_auth_url(text)
    except ValueError as error:
        return f"auth-url: {error}"
    service = url.service(domain)
    is_own = (service[0] == ingress.metadata.namespace) if service else url.is_own_host(ingress)
    if is_own:
        return ""
    if text not in allowed:
        return (
            "auth-url must point to a Service of this namespace or to a host of this Ingress, or be listed "
            f"in the namespace's annotation {AUTH_URLS}"
        )
    if method.upper() not in ("", "GET", "HEAD"):
        return f"auth-method must be GET or HEAD for a URL of {AUTH_URLS}"
    if not _TRUE_SNIPPET.fullmatch(snippet):
        return (
            f"auth-snippet may tell a URL of {AUTH_URLS} only the request's own host, scheme, method, URI "
            "and client, as in `proxy_set_header X-Forwarded-Host $http_host;`"
        )
    return ""
