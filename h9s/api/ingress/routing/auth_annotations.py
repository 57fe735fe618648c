"""Parses the values of the annotations that put a sign-in service in front of an Ingress. No I/O.

Each parser raises ValueError. Templates keep nginx's variables, in the form `${name}`; scripts.lua fills them
in.
"""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import parse_qs, quote

from h9s.api.ingress.auth_urls import AuthUrl, parse_auth_url

#: The variables that scripts.lua knows. `_SYNONYMS` translates nginx's other names into these.
_VARIABLES = (
    *("scheme", "host", "http_host", "request_uri", "escaped_request_uri"),
    *("request_method", "remote_addr"),
)
_SYNONYMS = {
    "best_http_host": "http_host",
    "server_name": "host",
    "pass_access_scheme": "scheme",
    "proxy_add_x_forwarded_for": "remote_addr",
}
_VARIABLE = re.compile(r"\$(?:\{(\w*)\}|(\w*))")
_MAX_LENGTH, _MAX_VARIABLES, _MAX_HEADERS = 1024, 16, 64
_HEADER = re.compile(r"[A-Za-z0-9_-]{1,128}")
#: These say where a message ends, or what becomes of its connection.
_FRAMING = {"connection", "content-length", "expect", "keep-alive", "te", "transfer-encoding", "upgrade"}
_COMMENT = re.compile(r"(?:\s|#[^\n]*+)*")
_SET_HEADER = re.compile(r"""proxy_set_header\s+([\w-]+)\s+(?:"([^"\\]*)"|'([^'\\]*)'|([^\s;"'\\]+))\s*;""")


class ExternalAuth(NamedTuple):
    """The service that decides about each request.

    The path and query of `url`, `signin` and the values of `request_headers` are templates. A header whose
    value is empty is not sent.
    """

    url: AuthUrl
    method: str
    signin: str
    request_headers: tuple[tuple[str, str], ...]
    response_headers: tuple[str, ...]
    always_sets_cookies: bool


def parse_url(text: str) -> AuthUrl:
    """Parse the value of `auth-url`, and turn its path and query into a template."""
    url = parse_auth_url(text)
    return url._replace(path_and_query=_url_template(url.path_and_query.partition("#")[0]))


def parse_signin(text: str, parameter: str) -> str:
    """Parse the value of `auth-signin` into a template.

    `parameter` names the query parameter that tells the sign-in page which URL the visitor has asked for. It
    is added to the query, unless the query has it already.
    """
    template = _url_template(text)
    if not re.match(r"(https?|\$\{scheme\})://.|/(?![/$])", template):
        raise ValueError("expected a URL or a path")
    query = template.partition("?")[2]
    if parameter in parse_qs(query):
        return template
    if query:
        separator = "&"
    elif template.endswith("?"):
        separator = ""
    else:
        separator = "?"
    return f"{template}{separator}{parameter}=${{scheme}}://${{http_host}}${{escaped_request_uri}}"


def parse_header_names(text: str) -> tuple[str, ...]:
    """Parse the value of `auth-response-headers` into names in lower case."""
    names = tuple(dict.fromkeys(_header_name(name) for name in text.replace(",", " ").split()))
    if len(names) > _MAX_HEADERS or "host" in names:
        raise ValueError(f"expected at most {_MAX_HEADERS} headers, and not Host")
    return names


def parse_snippet(text: str) -> dict[str, str]:
    """Return the headers that an `auth-snippet` sets, with names in lower case."""
    if len(text) > 16 * _MAX_LENGTH:
        raise ValueError(f"expected at most {16 * _MAX_LENGTH} characters")
    headers: dict[str, str] = {}
    # Each round removes the white space and comments at the beginning, and then one directive.
    while text := _COMMENT.sub("", text, count=1):
        match = _SET_HEADER.match(text)
        if match is None or len(headers) == _MAX_HEADERS:
            raise ValueError(f"expected only lines `proxy_set_header NAME VALUE;`, at most {_MAX_HEADERS}")
        name = match[1]
        value = match[2] or match[3] or match[4] or ""
        # Common snippets clear Content-Length. The body is never sent, so such a line can be skipped.
        if value or name.lower() not in _FRAMING:
            headers[_header_name(name)] = parse_template(value)
        text = text[match.end() :]
    return headers


def parse_template(text: str) -> str:
    """Parse the value of a header into a template."""
    if not text.isprintable() or len(text) > _MAX_LENGTH or text.count("$") > _MAX_VARIABLES:
        raise ValueError(f"expected one line of at most {_MAX_LENGTH} characters and {_MAX_VARIABLES} `$`")
    return _VARIABLE.sub(_variable, text)


def _url_template(text: str) -> str:
    return quote(parse_template(text), safe="%/:?#[]@!$&'()*+,;={}")


def _variable(match: re.Match[str]) -> str:
    name = match[1] or match[2] or ""
    name = _SYNONYMS.get(name, name)
    if name not in _VARIABLES:
        raise ValueError(f"${name[:60]} is not one of the variables ${', $'.join(_VARIABLES)}")
    return f"${{{name}}}"


def _header_name(text: str) -> str:
    if not _HEADER.fullmatch(text) or text.lower() in _FRAMING:
        raise ValueError(f"{text[:60]!r} is not a header that can be set")
    return text.lower()
