"""Reads the annotations of ingress-nginx. No I/O.

A bad value is reported and ignored. But if the Ingress would then be less protected than its owner wants, it
is closed: its requests get the status 503.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple, TypeVar
from urllib.parse import quote

from h9s._pb import networking_pb2, services_pb2
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX, auth_secret_of
from h9s.api.ingress.routing import auth_annotations, protections
from h9s.api.ingress.routing.auth_annotations import ExternalAuth
from h9s.syntax.ingress_options import parse_ranges, parse_size

T = TypeVar("T")

#: In a redirect, a rewrite or a prefix: a group of the path's regular expression, or a variable of nginx.
VARIABLE = re.compile(r"\$([1-9]|request_uri\b|host\b|scheme\b)")
_MAX_TEXT_LENGTH = 1024
#: HAProxy counts milliseconds in 31 bits.
_MAX_TIMEOUT_SECONDS = 24 * 86_400
#: The default of nginx's `proxy-read-timeout`.
_DEFAULT_READ_SECONDS = 60
_PROTOCOLS = {"HTTP": "http", "AUTO_HTTP": "http", "HTTPS": "https", "GRPC": "h2", "GRPCS": "h2-tls"}
#: The texts that Go reads as booleans.
_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")


class Redirect(NamedTuple):
    """A redirect with its status code. `location` may contain a `VARIABLE`."""

    location: str
    code: int


class BasicAuth(NamedTuple):
    """The Secret and the realm for basic authentication.

    If `is_map` is set, each key of the Secret is a user. Otherwise its key `auth` is an htpasswd file.
    """

    secret: str
    is_map: bool
    realm: str


class Cookie(NamedTuple):
    """The cookie that keeps a client with one pod.

    An empty `path` means that of the rule. Times are in seconds.
    """

    name: str
    path: str
    domain: str
    same_site: str
    is_secure: bool
    max_age: int | None
    expires: int | None


@dataclass(frozen=True)
class BackendOptions:
    """The options for which an Ingress needs a backend of its own in HAProxy.

    0, "" and None mean that an option is not set. Times are in seconds.
    """

    is_closed: bool = False
    #: The address ranges of the clients that are let in, and of those that are refused.
    allowed: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()
    auth: BasicAuth | None = None
    external_auth: ExternalAuth | None = None
    redirect: Redirect | None = None
    app_root: str = ""
    rewrite_target: str = ""
    forwarded_prefix: str = ""
    max_body_bytes: int = 0
    connect_timeout: int = 0
    #: The time limit for a pod that neither sends nor reads.
    idle_timeout: int = 0
    cookie: Cookie | None = None
    #: "http", "https", "h2" or "h2-tls".
    protocol: str = ""
    is_logged: bool = True

    @property
    def protects(self) -> bool:
        """Whether some clients are refused."""
        return bool(self.is_closed or self.allowed or self.denied or self.auth or self.external_auth)


@dataclass(frozen=True)
class Annotations:
    """What the annotations of one Ingress ask for. `problems` has the reasons and messages for events."""

    backend: BackendOptions = BackendOptions()
    ssl_redirect: bool = True
    force_ssl_redirect: bool = False
    www_redirect: bool = False
    has_regex_paths: bool = False
    #: The size limit for the headers of a response, or 0 if it is not set.
    header_bytes: int = 0
    #: The annotation that closes the whole host, not only the paths of this Ingress.
    host_protection: str = ""
    #: Why the Ingress is closed, and how to open it if that needs more than correcting an annotation.
    closed_because: str = ""
    way_out: str = ""
    problems: tuple[tuple[str, str], ...] = ()

    def closed(self) -> Annotations:
        """Return a copy of the annotations that refuses all requests."""
        return replace(self, backend=BackendOptions(is_closed=True))


NO_ANNOTATIONS = Annotations()


def annotations_of(
    ingress: networking_pb2.Ingress, services: Iterable[services_pb2.Service] = ()
) -> Annotations:
    """Read an Ingress's annotations. `services` are the Services that it leads to."""
    values = {
        key: text
        for key, text in ingress.metadata.annotations.items()
        if protections.FOR_A_CONTROLLER.fullmatch(key)
    }
    inherited = [protection for each in services for protection in protections.protections_of_service(each)]
    if not values and not inherited:
        return NO_ANNOTATIONS
    reader = _Reader(values)
    # This is the older name of `allowlist-source-range`, which wins if both are set.
    allowed: tuple[str, ...] = reader.get("whitelist-source-range", parse_ranges, (), closes=True)
    read_timeout = reader.get("proxy-read-timeout", _timeout, 0)
    send_timeout = reader.get("proxy-send-timeout", _timeout, 0)
    idle_timeout = 0
    if read_timeout or send_timeout:
        # HAProxy has one time-out for both directions, so the longer one counts.
        idle_timeout = max(read_timeout or _DEFAULT_READ_SECONDS, send_timeout)
    permanent = _redirect(reader, "permanent", 301)
    temporal = _redirect(reader, "temporal", 302)
    backend = BackendOptions(
        allowed=reader.get("allowlist-source-range", parse_ranges, allowed, closes=True),
        denied=reader.get("denylist-source-range", parse_ranges, (), closes=True),
        auth=_auth(reader, auth_secret_of(ingress)),
        external_auth=_external_auth(reader),
        redirect=temporal or permanent,
        app_root=reader.get("app-root", _app_root, ""),
        # Without the rewrite, clients would reach other paths of the pods.
        rewrite_target=reader.get("rewrite-target", _template, "", closes=True),
        forwarded_prefix=reader.get("x-forwarded-prefix", _template, ""),
        max_body_bytes=reader.get("proxy-body-size", parse_size, 0),
        connect_timeout=reader.get("proxy-connect-timeout", _timeout, 0),
        idle_timeout=idle_timeout,
        cookie=_cookie(reader),
        protocol=_PROTOCOLS.get(reader.get("backend-protocol", _one_of(*_PROTOCOLS), ""), ""),
        is_logged=reader.get("enable-access-log", _boolean, True),
    )
    parsed = Annotations(
        backend=backend,
        ssl_redirect=reader.get("ssl-redirect", _boolean, True),
        force_ssl_redirect=reader.get("force-ssl-redirect", _boolean, False),
        www_redirect=reader.get("from-to-www-redirect", _boolean, False),
        has_regex_paths=reader.get("use-regex", _boolean, False, closes=backend.protects)
        or f"{NGINX_PREFIX}rewrite-target" in values,
        header_bytes=reader.get("proxy-buffer-size", parse_size, 0),
    )
    # The caller has already left out the Ingresses that are canaries. This annotation is read only so that
    # `canary: false` is not reported as unsupported.
    reader.get("canary", _boolean, False)
    reader.report_unread()
    # These are the protections that h9s cannot apply: those in unread annotations, and those of the Services.
    asked = [*protections.protections_in(reader.unread), *inherited]
    way_out = ""
    # The Ingress is closed by an annotation that is bad or surely protects, or by one of these protections.
    if reader.is_closed:
        cause = "; ".join(message for _, message in reader.problems)
    elif protections.in_force(ingress, asked):
        cause, way_out = protections.explain(ingress, asked)
        reader.problems.append((protections.UNAPPLIED, f"{cause}; {way_out}"))
    else:
        return replace(parsed, problems=tuple(reader.problems))
    parsed = replace(
        parsed, closed_because=cause, way_out=way_out, host_protection=protections.host_protection(ingress)
    )
    return replace(parsed.closed(), problems=tuple(reader.problems))


class _Reader:
    """A parser of the annotations of one Ingress, which collects their problems."""

    def __init__(self, values: dict[str, str]) -> None:
        #: The annotations that `get` has not been asked for yet. Those left at the end are not supported.
        self.unread = dict(values)
        #: The reason and the message of an event for each problem.
        self.problems: list[tuple[str, str]] = []
        self.is_closed = False

    def has(self, name: str) -> bool:
        return NGINX_PREFIX + name in self.unread

    def get(self, name: str, parse: Callable[[str], T], default: T, *, closes: bool = False) -> T:
        """Return the parsed value of an annotation, or the default if it is missing or invalid.

        `parse` raises ValueError for an invalid value, which closes the Ingress if `closes` is set.
        """
        text = self.unread.pop(NGINX_PREFIX + name, None)
        if text is None:
            return default
        try:
            return parse(text.strip())
        except ValueError as error:
            self.report(f"{name}: {text[:60]!r}: {error}", closes=closes)
            return default

    def report(self, message: str, *, closes: bool) -> None:
        self.is_closed |= closes
        consequence = "all requests get 503" if closes else "it is ignored"
        self.problems.append(("BadAnnotation", f"{message}; {consequence}"))

    def report_unread(self) -> None:
        """Report the annotations that have no effect, and close the Ingress if one of them surely protects
        it.
        """
        names = {key.removeprefix(NGINX_PREFIX): key for key in sorted(self.unread)}
        if not names:
            return
        message = f"these annotations have no effect: {', '.join(names)}"
        protecting = [
            name for name, key in names.items() if protections.surely_refuses(key, self.unread[key])
        ]
        if protecting:
            self.is_closed = True
            message = f"all requests get 503, because {', '.join(protecting)} cannot protect them; {message}"
        self.problems.append(("UnsupportedAnnotations", message))


def _auth(reader: _Reader, secret: str) -> BasicAuth | None:
    """Read basic authentication. `secret` is the name in `auth-secret`, or "" if that is in another
    namespace.
    """
    realm = reader.get("auth-realm", _realm, "")
    kind = reader.get("auth-secret-type", _one_of("auth-file", "auth-map"), "auth-file", closes=True)
    has_type = reader.has("auth-type")
    has_secret = reader.has("auth-secret")
    if has_type != has_secret:
        reader.report("auth-type and auth-secret must be used together", closes=True)
    reader.get("auth-type", _one_of("basic"), "", closes=True)
    parse_name = _matching(
        r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?", "a Secret in the namespace of the Ingress"
    )
    name = reader.get("auth-secret", lambda _: parse_name(secret), "", closes=True)
    return BasicAuth(name, kind == "auth-map", realm) if name else None


def _external_auth(reader: _Reader) -> ExternalAuth | None:
    if not reader.has("auth-url"):
        return None
    parameter = reader.get("auth-signin-redirect-param", _matching(r"[\w.-]{1,64}", "a name"), "rd")
    back_to = reader.get("auth-request-redirect", auth_annotations.parse_template, "")
    # The service may decide by these headers, and the pods trust those of its answer.
    headers: dict[str, str] = reader.get("auth-snippet", auth_annotations.parse_snippet, {}, closes=True)
    if back_to:
        headers.setdefault("x-auth-request-redirect", back_to)
    names: tuple[str, ...] = reader.get(
        "auth-response-headers", auth_annotations.parse_header_names, (), closes=True
    )
    method = reader.get("auth-method", _one_of(*_METHODS), "GET", closes=True)
    signin = reader.get("auth-signin", lambda text: auth_annotations.parse_signin(text, parameter), "")
    always_sets_cookies = reader.get("auth-always-set-cookie", _boolean, False)
    url = reader.get("auth-url", auth_annotations.parse_url, None, closes=True)
    if url is None:
        return None
    return ExternalAuth(url, method, signin, tuple(headers.items()), names, always_sets_cookies)


def _redirect(reader: _Reader, kind: str, default_code: int) -> Redirect | None:
    codes = _one_of("301", "302", "303", "307", "308")
    code = reader.get(f"{kind}-redirect-code", codes, str(default_code))
    location = reader.get(f"{kind}-redirect", _location, "")
    return Redirect(location, int(code)) if location else None


def _cookie(reader: _Reader) -> Cookie | None:
    if not reader.get("affinity", _one_of("cookie"), ""):
        return None
    # Both modes have the same effect: a client stays with its pod, and gets another pod if that one fails.
    reader.get("affinity-mode", _one_of("persistent", "balanced"), "")
    name = _matching(r"[\w.-]{1,128}", "letters, digits, '_', '.' and '-'")
    path = _matching(r"/[!-:<-~]{0,512}", "a path")
    domain = _matching(r"[\w.-]{1,254}", "a domain")
    seconds = _matching(r"\d{1,9}", "a number of seconds")
    max_age = reader.get("session-cookie-max-age", seconds, "")
    expires = reader.get("session-cookie-expires", seconds, "")
    return Cookie(
        name=reader.get("session-cookie-name", name, "INGRESSCOOKIE"),
        path=reader.get("session-cookie-path", path, ""),
        domain=reader.get("session-cookie-domain", domain, ""),
        same_site=reader.get("session-cookie-samesite", _one_of("None", "Lax", "Strict"), ""),
        is_secure=reader.get("session-cookie-secure", _boolean, False),
        max_age=int(max_age) if max_age else None,
        expires=int(expires) if expires else None,
    )


def _matching(pattern: str, expected: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if not re.fullmatch(pattern, text, re.ASCII):
            raise ValueError(f"expected {expected}")
        return text

    return parse


def _one_of(*choices: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        for choice in choices:
            if choice.lower() == text.lower():
                return choice
        raise ValueError(f"expected {' or '.join(choices)}")

    return parse


def _boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise ValueError("expected true or false")
    return _BOOLEANS[text.lower()]


def _timeout(text: str) -> int:
    seconds = _matching(r"0*[1-9]\d{0,17}s?", "a number of seconds above 0")(text)
    return min(int(seconds.removesuffix("s")), _MAX_TIMEOUT_SECONDS)


def _realm(text: str) -> str:
    if not text.isprintable() or len(text.encode()) > 256:
        raise ValueError("expected one line of at most 256 bytes")
    return text


def _template(text: str, *, also_safe: str = "") -> str:
    """Return the text percent-encoded for a URL, with its variables kept. Raises ValueError."""
    encoded = quote(text, safe="%/:?[]@!$&'()*+,;=" + also_safe)
    if not text.isprintable() or len(encoded) > _MAX_TEXT_LENGTH:
        raise ValueError(f"expected one line of at most {_MAX_TEXT_LENGTH} characters")
    if "$" in VARIABLE.sub("", encoded) or encoded.count("$") > 16:
        raise ValueError("the variables are $1 to $9, $request_uri, $host and $scheme, 16 at most")
    return encoded


def _location(text: str) -> str:
    return _template(_matching(r"(?s)(https?://|\$scheme://|/).*", "a URL or a path")(text), also_safe="#")


def _app_root(text: str) -> str:
    return _template(_matching(r"(?s)/[^/].*", "a path below /")(text), also_safe="#")
