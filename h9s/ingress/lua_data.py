"""Renders the routes and users that scripts.lua works with. No I/O.

Text from users appears only in strings in which all but letters, digits and some punctuation is escaped.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote, unquote_to_bytes

from h9s.api.ingress.auth_urls import REQUEST_HOST
from h9s.api.ingress.routing.annotations import BackendOptions
from h9s.api.ingress.routing.path_patterns import MATCH_LIMIT, pattern_of
from h9s.api.ingress.routing.rules import Match, Rules, ServiceBackend
from h9s.api.network.replacements import WAIT_SECONDS
from h9s.ingress.htpasswd import PasswordSource, Users

#: In the maps and the scripts: all hosts without a rule.
ANY_HOST = "_"
#: How long a sign-in service may be silent, unless the Ingress allows its pods less.
_ANSWER_SECONDS = 15
_TO_ESCAPE = re.compile(rb"[^\w/.:|$*()=,^?!-]")


def scripted_hosts(rules: Rules) -> set[str]:
    """Return the hosts that scripts.lua routes: those with a protected path, a rewrite or a regular
    expression."""
    return {
        match.host
        for match, origin in rules.origins.items()
        if match.regex or origin.annotations.has_regex_paths or origin.annotations.backend.protects
    }


def source_name(source: PasswordSource) -> str:
    """Return the argument of the action `lua.authenticate`."""
    return f"{source.namespace}:{source.name}:{'map' if source.is_map else 'file'}"


def render_data(
    rules: Rules,
    values: Mapping[Match, str],
    users: Mapping[PasswordSource, Users],
    backend_name: Callable[[ServiceBackend], str],
) -> bytes:
    """Return the file data.lua. `values` has the routes of the scripted hosts, each with the text that it
    would have in HAProxy's map files if its host needed no script."""
    by_host: dict[str, dict[Match, dict[str, Any]]] = defaultdict(dict)
    for match in sorted(values):
        origin = rules.origins[match]
        by_host[match.host][match] = {
            "value": values[match],
            "length": _length(match),
            "is_exact": match.exact,
            "protects": origin.annotations.backend.protects,
            "ingress": "/".join(origin.ingress),
            # The backend of the sign-in service. `_lua` leaves out a field that is False.
            "asks": origin.asks is not None and backend_name(origin.asks),
        }
    data = {
        "sites": {host or ANY_HOST: _site(routes) for host, routes in by_host.items()},
        "questions": {
            "/".join(one.ingress): _question(one.annotations.backend, one.asks)
            for one in rules.origins.values()
            if one.asks
        },
        "users": {source_name(source): users[source] for source in sorted(users)},
    }
    return b"return " + _lua(data) + b"\n"


def _length(match: Match) -> int:
    """Return the length by which paths compete. The slash at the end of a prefix does not count."""
    if match.regex or match.exact:
        return len(match.path)
    return len(match.path.rstrip("/") or "/")


def _question(options: BackendOptions, service: ServiceBackend) -> dict[str, Any]:
    """Return how to ask the sign-in service of an Ingress. The headers are those of ingress-nginx."""
    auth = options.external_auth
    assert auth is not None
    host = "${http_host}" if auth.url.host == REQUEST_HOST else auth.url.host
    headers = {
        "host": f"[{host}]" if ":" in host else host,
        "x-original-url": "${scheme}://${http_host}${request_uri}",
        "x-original-uri": "${request_uri}",
        "x-original-method": "${request_method}",
        "x-auth-request-redirect": "${request_uri}",
        "x-sent-from": "nginx-ingress-controller",
        # Sign-in services also base their decision on these headers, so the client must not supply them.
        "x-forwarded-host": "${http_host}",
        "x-forwarded-method": "",
        "x-forwarded-uri": "",
        **dict(auth.request_headers),
    }
    return {
        "method": auth.method,
        "target": auth.url.path_and_query,
        "headers": headers,
        "signin": auth.signin or False,
        # These headers of the service's answer go on to the pod. The client's own are removed by "reserved".
        "passed": dict.fromkeys(auth.response_headers, True),
        "reserved": {name.replace("_", "-"): True for name in auth.response_headers},
        "always_sets_cookies": auth.always_sets_cookies,
        "seconds": min(options.idle_timeout or _ANSWER_SECONDS, _ANSWER_SECONDS),
        # Only a service in the cluster has a namespace, and pods that may be replaced.
        "wait_seconds": WAIT_SECONDS if service.namespace else 0,
    }


def _site(routes: Mapping[Match, dict[str, Any]]) -> dict[str, Any]:
    """Return the tables in which the script looks up the paths of one host."""
    plain = {match: route for match, route in routes.items() if not match.regex}
    site = _plain_routes(plain, lower=False)
    site["protects"] = any(route["protects"] for route in routes.values())
    if site["protects"] and any(match.path != match.path.lower() for match in plain):
        # Some servers ignore case, so the script also looks for a protected path in lower case.
        site["lenient"] = _plain_routes(plain, lower=True)
    if len(plain) < len(routes):
        site["patterns"] = _patterns({match.path: route for match, route in routes.items() if match.regex})
    return site


def _plain_routes(routes: Mapping[Match, dict[str, Any]], *, lower: bool) -> dict[str, Any]:
    """Return the exact and the prefix routes by their normalized paths. `depth` is the most slashes in any of
    them, which limits how many prefixes of a request's path the script tries."""
    found: dict[str, Any] = {"exact": {}, "prefix": {}, "depth": 0}
    # Of two spellings of one path, the protected one stays, because it sorts last and overwrites the other.
    for match, route in sorted(routes.items(), key=lambda item: item[1]["protects"]):
        path = quote(re.sub(b"//+", b"/", unquote_to_bytes(match.path)), safe="/!$&'()*+,;=:@")
        found["exact" if match.exact else "prefix"][path.lower() if lower else path] = route
        found["depth"] = max(found["depth"], path.count("/"))
    return found


def _patterns(routes: Mapping[str, dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the regular expressions to try, the longest first."""
    return [
        {
            **routes[text],
            "literal": pattern_of(text).literal,
            "pattern": f"(*LIMIT_MATCH={MATCH_LIMIT})^(?:{text})",
            # HAProxy reports a match that exceeds the limit as a mismatch. The opposite tells them apart.
            "opposite_pattern": f"(*LIMIT_MATCH={MATCH_LIMIT})^(?!{text})",
        }
        for text in sorted(routes, key=lambda text: (-len(text), not routes[text]["protects"], text))
    ]


def _lua(value: object) -> bytes:
    if isinstance(value, Mapping):
        fields = (b"[%s]=%s" % (_lua(key), _lua(item)) for key, item in value.items() if item is not False)
        return b"{%s}\n" % b",".join(fields)
    if isinstance(value, list):
        return b"{%s}" % b",".join(map(_lua, value))
    if isinstance(value, str | bytes):
        text = value.encode() if isinstance(value, str) else value
        return b'"%s"' % _TO_ESCAPE.sub(lambda found: b"\\%03d" % found[0][0], text)
    assert isinstance(value, int)
    return str(value).lower().encode()
