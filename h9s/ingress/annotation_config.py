"""Renders the lines of an HAProxy backend for the annotations of its Ingress. No I/O.

Text from users is escaped with `_word`, so that it stays one argument. Where HAProxy reads a format, `%`
is doubled too, so that the text cannot insert any of HAProxy's values.

The lines read variables of the request, `txn.*`, that `haproxy_config` and `scripts.lua` set.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence

from h9s.api.ingress.routing.annotations import VARIABLE, BackendOptions, Cookie
from h9s.api.ingress.routing.path_patterns import MATCH_LIMIT, pattern_of
from h9s.api.ingress.routing.rules import Match
from h9s.ingress.htpasswd import PasswordSource, Users
from h9s.ingress.lua_data import source_name

#: HAProxy accepts 64 words in a line.
_RANGES_PER_LINE = 50
_TO_ESCAPE = re.compile(rb"[^\w/.:;=,@%+*?()\[\]|^-]")
_VARIABLES = {"request_uri": "%[pathq]", "host": "%[var(txn.host)]", "scheme": "%[var(txn.scheme)]"}
#: A temporary header for the groups of a path's regular expression. Only `replace-header` takes the
#: expression as an argument of its own and gives access to its groups.
_GROUPS_HEADER = "h9s-groups"
#: ingress-nginx tries three times.
_CONNECT_RETRIES = 2


def route_id(match: Match) -> str:
    """Return an id that tells the paths of one backend apart. It is a hash of the match without its host."""
    return hashlib.sha256(repr(match[1:]).encode()).hexdigest()[:12]


def answer(status: int, text: str) -> str:
    """Return a rule that answers with a line of text."""
    return f'http-request return status {status} content-type text/plain string "{text}\\n"'


def with_lua(*lines: str) -> list[str]:
    """Return the lines in a block that an HAProxy without Lua skips."""
    return [".if feature(LUA)", *lines, ".endif"]


def annotation_lines(
    namespace: str, options: BackendOptions, matches: Sequence[Match], users: Mapping[PasswordSource, Users]
) -> list[str]:
    """Return the lines for a backend that serves these paths."""
    by_path = {route_id(match): match for match in sorted(matches)}
    return [
        *([] if options.is_logged else ["http-request set-log-level silent"]),
        *_source_ranges(options),
        *_groups(options, by_path),
        *_redirects(options),
        *_authentication(namespace, options, users),
        *_external_authentication(options),
        *_body_limit(options.max_body_bytes),
        *_rewrite(options, by_path),
        *_timeouts(options),
        *(_cookie(options.cookie, by_path) if options.cookie else []),
    ]


def range_acls(name: str, ranges: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the lines that declare ACLs, and conditions of which one holds for any client in these
    ranges.

    As in nginx, a range matches only clients of its own address family. By itself, HAProxy would find IPv4
    clients in ::/0, and 2002:a00:1:: in 10.0.0.0/8.
    """
    lines, terms = [f"acl {name}_over_ipv4 src ::ffff:0:0/96"], []
    for acl, family, own in (
        (f"{name}4", f"{name}_over_ipv4", [one for one in ranges if ":" not in one]),
        (f"{name}6", f"!{name}_over_ipv4", [one for one in ranges if ":" in one]),
    ):
        lines += [
            f"acl {acl} src {' '.join(own[start : start + _RANGES_PER_LINE])}"
            for start in range(0, len(own), _RANGES_PER_LINE)
        ]
        if own:
            terms.append(f"{family} {acl}")
    return lines, terms


def _source_ranges(options: BackendOptions) -> list[str]:
    lines = []
    for name, ranges, verb in (("denied", options.denied, "if"), ("allowed", options.allowed, "unless")):
        if ranges:
            acls, terms = range_acls(name, ranges)
            lines += [*acls, f"{answer(403, 'This address has no access.')} {verb} {' || '.join(terms)}"]
    return lines


def _groups(options: BackendOptions, by_path: Mapping[str, Match]) -> list[str]:
    """Return the lines that set txn.groups to the groups of the path's regular expression, each after a `|`.
    A canonical path has this character only in encoded form."""
    location = options.redirect.location if options.redirect else ""
    if not re.search(r"\$\d", options.rewrite_target + options.forwarded_prefix + location):
        return []
    groups = _word("".join(f"|\\{number}" for number in range(1, 10)))
    lines = [f"http-request set-header {_GROUPS_HEADER} %[var(txn.canonical)]"]
    for name, match in by_path.items():
        if match.regex:
            pattern = _word(f"(*LIMIT_MATCH={2 * MATCH_LIMIT})(?i)^(?:{match.path})")
            lines.append(f"http-request replace-header {_GROUPS_HEADER} {pattern} {groups} if {_is(name)}")
    return [
        *lines,
        f"http-request set-var(txn.groups) req.fhdr({_GROUPS_HEADER})",
        f"http-request del-header {_GROUPS_HEADER}",
    ]


def _redirects(options: BackendOptions) -> list[str]:
    lines = []
    if options.app_root:
        lines.append(f"http-request redirect code 302 location {_format(options.app_root)} if {{ path / }}")
    if options.redirect:
        location, code = options.redirect
        lines.append(f"http-request redirect code {code} location {_format(location)}")
    return lines


def _authentication(
    namespace: str, options: BackendOptions, users: Mapping[PasswordSource, Users]
) -> list[str]:
    if options.auth is None:
        return []
    source = PasswordSource(namespace, options.auth.secret, options.auth.is_map)
    unavailable = answer(503, "Passwords cannot be checked now.")
    if not users.get(source):
        return [unavailable]
    realm = re.sub(r'["\\]', r"\\\g<0>", options.auth.realm).replace("%", "%%")
    challenge = _word(f'Basic realm="{realm}"')
    return [
        *with_lua(f"http-request lua.authenticate {source_name(source)}"),
        f"{answer(401, 'A user name and a password are needed.')} hdr WWW-Authenticate {challenge}"
        " if { var(txn.authenticated) -m str no }",
        f"{unavailable} unless {{ var(txn.authenticated) -m str yes }}",
        "http-request del-header Authorization",
    ]


def _external_authentication(options: BackendOptions) -> list[str]:
    if options.external_auth is None:
        return []
    return [
        *with_lua("http-request lua.ask", "http-response lua.add-cookies if { var(txn.cookies) -m found }"),
        f"{answer(500, 'The sign-in cannot be checked now.')} unless {{ var(txn.admitted) -m bool }}",
    ]


def _body_limit(limit: int) -> list[str]:
    if not limit:
        return []
    return [
        f"{answer(413, 'The request is too large.')} if {{ req.hdr_val(content-length) gt {limit} }}",
        *with_lua(f"filter lua.body-limit {limit}"),
        'http-error status 400 content-type text/plain string "The request is too large or malformed.\\n"',
        "http-after-response set-status 413 if { var(txn.too_large) -m found }",
    ]


def _rewrite(options: BackendOptions, by_path: Mapping[str, Match]) -> list[str]:
    lines = []
    if options.forwarded_prefix:
        lines.append(f"http-request set-header X-Forwarded-Prefix {_format(options.forwarded_prefix)}")
    rewrite_target = options.rewrite_target
    if not rewrite_target:
        return lines
    if rewrite_target.startswith(("http://", "https://", "$scheme")):
        return [*lines, f"http-request redirect code 302 location {_format(rewrite_target)}"]
    path, mark, query = rewrite_target.partition("?")
    # As in ingress-nginx, a path is not rewritten to itself: "/" with the target "/" passes everything on.
    exceptions = "".join(f" !{_is(name)}" for name, match in by_path.items() if match.path == rewrite_target)
    condition = f" if{exceptions}" if exceptions else ""
    lines += [
        f"http-request set-var-fmt(txn.target) /{_format(path)}{condition}",
        # Refuse a rewritten path with "." or ".." in it. A group may begin in the middle of a path element,
        # so "/files(.*)" would turn the harmless "/files../secret" into "../secret".
        answer(400, "This path is not allowed.")
        + " if { var(txn.target),url_dec -m reg [/\\x5c\\x5c][.][.]?([/;\\x5c\\x5c]|\\x24) }",
        "http-request set-path %[var(txn.target),regsub(^/+,/)] if { var(txn.target) -m found }",
    ]
    # As in nginx, the request's query follows that of the target, unless the target ends in "?".
    if query and not query.endswith("?"):
        lines += [
            f"http-request set-query {_format(query)}&%[query] if {{ query -m found }}",
            f"http-request set-pathq %[path]?{_format(query)} unless {{ query -m found }}",
        ]
    elif mark:
        lines.append(f"http-request set-pathq %[path]{_format(f'?{query[:-1]}') if query[:-1] else ''}")
    return lines


def _timeouts(options: BackendOptions) -> list[str]:
    lines = []
    if options.connect_timeout:
        lines += [f"timeout connect {options.connect_timeout}s", f"retries {_CONNECT_RETRIES}"]
    if options.idle_timeout:
        lines += [f"timeout server {options.idle_timeout}s", f"timeout tunnel {options.idle_timeout}s"]
    return lines


def _cookie(cookie: Cookie, by_path: Mapping[str, Match]) -> list[str]:
    """Return the lines that keep a client on one pod by a cookie. Its value is a hash of the pod's address,
    so it is the same on all machines."""
    attributes = []
    if cookie.domain:
        attributes.append(f"Domain={cookie.domain}")
    if cookie.max_age is not None:
        attributes.append(f"Max-Age={cookie.max_age}")
    if cookie.expires is not None:
        attributes.append(f"Expires=%[date({cookie.expires}),http_date]")
    if cookie.same_site:
        attributes.append(f"SameSite={cookie.same_site}")
    attributes.append("HttpOnly")
    replace = "http-after-response replace-header Set-Cookie"
    ours = f"{re.escape(cookie.name)}=[0-9a-f]{{16}}"
    lines = [f"cookie {cookie.name} insert indirect nocache dynamic", "dynamic-cookie-key h9s"]
    for name, match in by_path.items():
        path = (cookie.path or _cookie_path(match)).replace("%", "%%").replace("\\", "\\\\")
        new = _word("; ".join(["\\1", f"Path={path}", *attributes]))
        lines.append(f"{replace} {_word(f'^({ours}); path=/$')} {new} if {_is(name)}")
    condition = "" if cookie.is_secure else " if { ssl_fc }"
    secure = _word("\\1; Secure")
    return [*lines, f"{replace} {_word(f'^({ours}; .*)')} {secure}{condition}"]


def _cookie_path(match: Match) -> str:
    """Return a path under which browsers send the cookie with all requests of a rule."""
    if match.regex:
        # The literal is in lower case, but browsers compare the case.
        written = match.path.replace("\\", "")[: len(pattern_of(match.path).literal)]
        return written.rpartition("/")[0] or "/"
    if ";" in match.path:
        # A semicolon would end the cookie's attribute.
        return "/"
    return match.path.rstrip("/") or "/"


def _is(route: str) -> str:
    """Return the condition that a request has the route with this `route_id`.

    `txn.route` has the form BACKEND|INGRESS|REDIRECT|ROUTE_ID.
    """
    return f"{{ var(txn.route),field(4,|) -m str {route} }}"


def _format(template: str) -> str:
    """Return an HAProxy format for a text with nginx's variables."""
    # Literal texts and the names of variables alternate: "/a/$1" is split into "/a/", "1" and "".
    parts = VARIABLE.split(template)
    parts[::2] = [_word(text.replace("%", "%%")) for text in parts[::2]]
    parts[1::2] = [
        _VARIABLES.get(name) or f"%[var(txn.groups),field({int(name) + 1},|)]" for name in parts[1::2]
    ]
    return "".join(parts)


def _word(text: str) -> str:
    """Return the text as one argument for HAProxy, with special characters as hexadecimal escapes."""
    return _TO_ESCAPE.sub(lambda found: b"\\x%02x" % found[0][0], text.encode()).decode()
