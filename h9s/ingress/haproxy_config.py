"""Renders HAProxy's configuration files. No I/O.

HAProxy looks hosts and paths up in maps, at a cost that does not grow with their number. The entries need
no escaping, because only white space is special in a map, and paths have none. Hosts with protected paths
or regular expressions are routed by scripts.lua instead.

Either way, the result is the variable txn.route. It has four fields, separated by `|`: the backend, the
Ingress, when to redirect to HTTPS, and which of the backend's paths has matched.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.resources import files

from h9s.api.ingress.routing.annotations import BackendOptions
from h9s.api.ingress.routing.rules import VERIFIED, Key, Match, Rules, ServiceBackend
from h9s.ingress import access_log, forwarding, holding
from h9s.ingress.annotation_config import annotation_lines, answer, route_id, with_lua
from h9s.ingress.backends import Backend, ServerSlots, server_name
from h9s.ingress.certificate_list import (
    certificate_file,
    certificate_lines,
    certificate_names,
    is_among,
    secure_names,
)
from h9s.ingress.htpasswd import PasswordSource, Users
from h9s.ingress.lua_data import ANY_HOST, render_data, scripted_hosts
from h9s.ingress.password_server import DIRECTORY_VARIABLE
from h9s.ingress.settings import DEFAULT_HEADER_BYTES, MAX_ANNOTATED_HEADER_BYTES

MAIN = "haproxy.cfg"
HOSTS, EXACT, PREFIX, CERTIFICATE_LIST = "hosts.map", "exact.map", "prefix.map", "certificates.list"
CHALLENGES = "challenges.map"
#: HAProxy listens on IPv6 if it has this environment variable, so a stored configuration also works after
#: IPv6 was turned off.
IPV6_VARIABLE = "H9S_IPV6"
#: The backend that answers with 503.
_UNAVAILABLE = "unavailable"
_SECURE_HOSTS, _SCRIPTS, _SCRIPT_DATA = "secure.list", "scripts.lua", "data.lua"
_SCRIPTS_TEXT = files(__package__).joinpath(_SCRIPTS).read_bytes()
_SERVER_OPTIONS = {"h2": " proto h2", "https": " ssl verify none", "h2-tls": " ssl verify none alpn h2"}
#: The file of trusted CAs and the server options for HTTPS to a host outside the cluster. In the options,
#: `str.format` fills in the host's name.
_AUTHORITIES = "authorities.pem"
_VERIFIED = f" ssl verify required ca-file {_AUTHORITIES} alpn http/1.1 sni str({{0}}) verifyhost {{0}}"
#: The part of a buffer that stays free for what rules add: headers, and a rewritten path with its groups.
_REWRITE_BYTES = 12 << 10
#: The most headers in a message. It is high because in HTTP/2 each cookie may be a header of its own.
_MAX_HEADERS = 256
#: The backends that only answer.
_FIXED_BACKENDS = {
    _UNAVAILABLE: answer(503, "The service for this request does not exist."),
    "closed": answer(503, "This Ingress is closed: see its events."),
    "add-www": "http-request redirect code 308 location %[var(txn.scheme)]://www.%[req.hdr(host)]%[pathq]",
    "remove-www": "http-request redirect code 308 location %[var(txn.scheme)]://%[req.hdr(host),bytes(4)]%[pathq]",
}


@dataclass(frozen=True)
class ListenOptions:
    """Where HAProxy listens, the user that it runs as, and what it accepts. An empty host means all
    addresses. HAProxy does not listen for a port that is 0. If `header_bytes` is 0, the Ingresses decide."""

    http_port: int
    https_port: int
    hosts: tuple[str, ...] = ("",)
    user: str = ""
    trusted_proxies: tuple[str, ...] = ()
    header_bytes: int = 0

    @property
    def most_header_bytes(self) -> int:
        """The largest headers that an Ingress can ask for."""
        return self.header_bytes or MAX_ANNOTATED_HEADER_BYTES


@dataclass(frozen=True)
class Contents:
    """Everything in a configuration but the endpoints. `bundles` are the certificates with their keys, by
    Secret. `default_certificate` is for names without a certificate."""

    rules: Rules
    backends: Mapping[ServiceBackend, Backend]
    bundles: Mapping[Key, bytes]
    default_certificate: bytes
    #: The answers to pending ACME challenges, by path.
    challenges: Mapping[str, str] = field(default_factory=dict)
    users: Mapping[PasswordSource, Users] = field(default_factory=dict)
    #: The certificates by which hosts outside the cluster are verified.
    authorities: bytes = b""


def backend_name(service_backend: ServiceBackend) -> str:
    """Return the name of the backend for a port of a Service."""
    name = f"{service_backend.namespace or '_host'}:{service_backend.service}:{service_backend.port}"
    if service_backend.protocol:
        return f"{name}:_{service_backend.protocol}"
    return f"{name}:{service_backend.ingress}" if service_backend.ingress else name


def render(contents: Contents, slots: Mapping[str, ServerSlots], listen: ListenOptions) -> dict[str, bytes]:
    """Return all files of a configuration, by name. HAProxy reads them from its working directory. `slots`
    has the addresses of each backend's endpoints, by the backend's name."""
    rules = contents.rules
    names = certificate_names(rules, contents.bundles)
    secure = secure_names(names, contents.bundles) if listen.https_port else set()
    values = {match: _route_value(rules, match, secure) for match in rules.routes}
    scripted = scripted_hosts(rules)
    mapped = {match: value for match, value in values.items() if match.host not in scripted}
    has_scripts = bool(scripted) or any(
        one.annotations.backend.max_body_bytes for one in rules.origins.values()
    )
    config_files = {
        _SECURE_HOSTS: _text(sorted(secure)),
        HOSTS: _text(_host_lines(contents.rules)),
        EXACT: _text(_route_lines(mapped, exact=True)),
        PREFIX: _text(_route_lines(mapped, exact=False)),
        CHALLENGES: _text([f"{path} {answer}" for path, answer in sorted(contents.challenges.items())]),
        MAIN: _text(
            [
                *_global(listen, rules, has_scripts=has_scripts),
                *_frontend(listen, has_challenges=bool(contents.challenges)),
                *_indented(_routing(has_scripts=has_scripts)),
                *_indented(_https_redirect(listen)),
                *_indented(forwarding.header_lines()),
                "    use_backend %[var(txn.route),field(1,|)]",
                *_sign_in_frontend(listen, rules),
                *_backends(contents, slots),
            ]
        ),
        holding.SCRIPT: holding.SCRIPT_TEXT,
        certificate_file(None): contents.default_certificate,
        CERTIFICATE_LIST: _text(certificate_lines(names)),
    }
    if has_scripts:
        config_files[_SCRIPTS] = _SCRIPTS_TEXT
        unmapped = {match: value for match, value in values.items() if match not in mapped}
        config_files[_SCRIPT_DATA] = render_data(rules, unmapped, contents.users, backend_name)
    if any(service_backend.protocol == VERIFIED for service_backend in contents.backends):
        # HAProxy would reject an empty file. The default certificate is a safe filler, because it has
        # signed nothing.
        config_files[_AUTHORITIES] = contents.authorities or contents.default_certificate
    for secret, bundle in contents.bundles.items():
        config_files[certificate_file(secret)] = bundle
    return config_files


def _global(listen: ListenOptions, rules: Rules, *, has_scripts: bool) -> list[str]:
    asked = max([DEFAULT_HEADER_BYTES, *(one.annotations.header_bytes for one in rules.origins.values())])
    header_bytes = listen.header_bytes or min(asked, listen.most_header_bytes)
    return [
        "global",
        "    log stderr format raw local0 notice",
        "    ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets",
        # Nothing uses HAProxy's own HTTP client. Reading the system's CAs for it is most of a reload's work.
        "    httpclient.ssl.verify none",
        # This saves memory: a worker takes 64 bytes for each file that it may open, and systemd allows a
        # million.
        "    fd-hard-limit 131072",
        # HAProxy's own form of a message takes 8 bytes more for each header.
        f"    tune.bufsize {header_bytes + 8 * _MAX_HEADERS + _REWRITE_BYTES}",
        f"    tune.maxrewrite {_REWRITE_BYTES}",
        f"    tune.http.maxhdr {_MAX_HEADERS}",
        # For WebSockets. `Haproxy` ends old workers sooner if there are many.
        "    hard-stop-after 24h",
        *_indented(with_lua(f"lua-load-per-thread {holding.SCRIPT}")),
        *_indented(with_lua(f"lua-load-per-thread {_SCRIPTS}") if has_scripts else []),
        *([f"    user {listen.user}", f"    group {listen.user}"] if listen.user else []),
        "defaults",
        "    mode http",
        f"    timeout connect {holding.ATTEMPT_SECONDS}s",
        "    timeout client 60s",
        "    timeout server 60s",
        "    timeout queue 10s",
        "    timeout tunnel 1h",
        "    timeout http-request 15s",
        "    timeout http-keep-alive 60s",
        # Close idle connections only with a response, so that a restart does not break a client's next
        # request.
        "    option idle-close-on-response",
        "    option http-keep-alive",
        # Otherwise a held request would be carried out although its client has given up and sent it again.
        "    option abortonclose",
        "    option redispatch 1",
        f"    retries {holding.RETRIES}",
        "    retry-on conn-failure empty-response",
        "    http-reuse safe",
    ]


def _frontend(listen: ListenOptions, *, has_challenges: bool) -> list[str]:
    challenge = (
        "    http-request return status 200 content-type text/plain "
        f'lf-string "%[path,map_str({CHALLENGES})]" if {{ path,map_str({CHALLENGES}) -m found }}'
    )
    lines = ["frontend ingress"]
    for host in listen.hosts:
        lines += _indented(_binds(listen, f"[{host}]" if ":" in host else host))
        if not host:
            # Sockets of their own: on a shared one, IPv4 clients would be logged and forwarded as ::ffff:….
            binds = [f"{line} v6only" for line in _binds(listen, "[::]")]
            lines += _indented([f".if defined({IPV6_VARIABLE})", *binds, ".endif"])
    return [
        *lines,
        *_indented(access_log.CONFIGURATION),
        *_indented(forwarding.client_lines(listen.trusted_proxies)),
        "    http-request set-var(txn.host) req.fhdr(host),host_only,lower,rtrim(.)",
        "    http-request set-var(txn.path) path",
        # Challenges are answered before any redirect, authentication or rewrite.
        *([challenge] if has_challenges else []),
        # Do not repeat requests that may have had an effect.
        "    http-request disable-l7-retry if !{ method GET HEAD OPTIONS }",
    ]


def _sign_in_frontend(listen: ListenOptions, rules: Rules) -> list[str]:
    """Return the frontend through which scripts.lua asks sign-in services, with the balancing and the retries
    of all backends."""
    if not any(origin.asks for origin in rules.origins.values()):
        return []
    owner = f" user {listen.user}" if listen.user else ""
    return [
        "frontend sign-in",
        f'    bind "unix@/proc/self/fd/${{{DIRECTORY_VARIABLE}}}/sign-in.sock" mode 600{owner}',
        "    http-request set-var(txn.backend) req.fhdr(h9s-backend)",
        "    http-request del-header h9s-backend",
        # By this header, the script tells the service's answers from HAProxy's own error pages.
        "    http-response set-header h9s-answered yes",
        "    use_backend %[var(txn.backend)]",
    ]


def _binds(listen: ListenOptions, address: str) -> list[str]:
    lines = [f"bind {address}:{listen.http_port}"] if listen.http_port else []
    if listen.https_port:
        lines.append(f"bind {address}:{listen.https_port} ssl crt-list {CERTIFICATE_LIST} alpn h2,http/1.1")
    return lines


def _routing(*, has_scripts: bool) -> list[str]:
    """Return the lines that set txn.route, or answer with an error.

    They first set txn.site to the host whose rules apply: the request's own, else a wildcard for it, else
    `ANY_HOST`. Then they try its exact paths, its prefixes and the script.
    """
    no_site, no_route = "if !{ var(txn.site) -m found }", "if !{ var(txn.route) -m found }"
    scripts = [
        *with_lua(f"http-request lua.route {no_route}"),
        f"{answer(400, 'This path is not allowed.')} if {{ var(txn.refusal) -m int 400 }}",
        f"{answer(414, 'This path is too long.')} if {{ var(txn.refusal) -m int 414 }}",
    ]
    return [
        f"http-request set-var(txn.site) var(txn.host),map_str({HOSTS})",
        f"http-request set-var(txn.site) var(txn.host),regsub(^[^.]+,*),map_str({HOSTS}) {no_site}",
        f"http-request set-var(txn.site) str({ANY_HOST}) {no_site}",
        "http-request set-var(txn.key) var(txn.site),concat(,txn.path)",
        f"http-request set-var(txn.route) var(txn.key),map_str({EXACT})",
        f"http-request set-var(txn.route) var(txn.key),concat(/),map_beg({PREFIX}) {no_route}",
        *(scripts if has_scripts else []),
        f"{answer(404, 'There is nothing here.')} {no_route}",
    ]


def _https_redirect(listen: ListenOptions) -> list[str]:
    port = "" if listen.https_port in (0, 443) else f":{listen.https_port}"
    when = "var(txn.route),field(3,|) -m str"
    return [
        # A proxy in front may have ended TLS, and a redirect would then send its clients in circles. So
        # without --trusted-proxy, any client that claims to use HTTPS is believed here. A false claim only
        # spares that client the redirect, and is not passed on to pods.
        *(
            f"http-request del-header {name} unless {forwarding.PROXIED}"
            for name in ("X-Forwarded-Proto", "Forwarded")
            if listen.trusted_proxies
        ),
        "acl is_https ssl_fc",
        "acl is_https req.hdr(X-Forwarded-Proto,1) -m str -i https wss",
        "acl is_https req.hdr(Forwarded,1) -m sub -i proto=https proto=\\x22https",
        # A route that ends in `|never|` has no redirect and no annotated path. It gets no txn.scheme, so none
        # of the following applies to it.
        "http-request set-var(txn.scheme) str(http) unless { var(txn.route) -m end |never| }",
        "http-request set-var(txn.scheme) str(https) if { var(txn.scheme) -m found } is_https",
        "acl is_http var(txn.scheme) -m str http",
        f"acl wants_https {when} always",
        f"acl wants_https_by_host {when} by-host",
        f"acl has_certificate var(txn.host) -m str -f {_SECURE_HOSTS}",
        f"acl has_certificate var(txn.host),regsub(^[^.]+,*) -m str -f {_SECURE_HOSTS}",
        "acl is_challenge path_beg /.well-known/acme-challenge/",
        f"http-request redirect code 308 location https://%[var(txn.host)]{port}%[pathq]"
        " if is_http wants_https !is_challenge || is_http wants_https_by_host !is_challenge has_certificate",
    ]


def _route_value(rules: Rules, match: Match, secure: Collection[str]) -> str:
    """Return the value of a route in HAProxy's maps. `secure` are the names with a certificate."""
    origin, host = rules.origins.get(match), match.host
    if origin is None:
        return _backend_of_route(rules, match)
    annotations, redirect = origin.annotations, "never"
    if annotations.force_ssl_redirect:
        redirect = "always"
    elif annotations.ssl_redirect and secure and not origin.www_of:
        if is_among(host, secure):
            redirect = "always"
        # The rule is for many hosts, so HAProxy checks for each request whether its host has a certificate.
        elif not host or host.startswith("*"):
            redirect = "by-host"
    path = route_id(match) if origin.www_of or annotations.backend != BackendOptions() else ""
    return "|".join([_backend_of_route(rules, match), "/".join(origin.ingress), redirect, path])


def _backend_of_route(rules: Rules, match: Match) -> str:
    service_backend = rules.routes[match]
    origin = rules.origins.get(match)
    if origin is not None:
        if origin.www_of:
            return "add-www" if origin.www_of == f"www.{match.host}" else "remove-www"
        if origin.annotations.backend.is_closed:
            return "closed"
        if origin.annotations.backend.redirect:
            return ":".join(["_redirect", *origin.ingress])
    return backend_name(service_backend) if service_backend else _UNAVAILABLE


def server_options(contents: Contents) -> dict[str, str]:
    """Return, by the name of each backend, what follows the address in the lines of its servers."""
    rules = contents.rules
    annotated = _annotated_routes(rules)
    found = {}
    for service_backend, backend in contents.backends.items():
        name = backend_name(service_backend)
        matches = annotated.get(name)
        asked = rules.origins[matches[0]].annotations.backend.protocol if matches else ""
        protocol = service_backend.protocol or asked or backend.protocol
        if protocol == VERIFIED:
            found[name] = _VERIFIED.format(service_backend.service)
        else:
            found[name] = _SERVER_OPTIONS.get(protocol, "")
    return found


def _annotated_routes(rules: Rules) -> dict[str, list[Match]]:
    """Return the routes whose annotations change their backend, by its name."""
    annotated: dict[str, list[Match]] = defaultdict(list)
    for match, origin in rules.origins.items():
        if origin.annotations.backend != BackendOptions():
            annotated[_backend_of_route(rules, match)].append(match)
    return annotated


def _backends(contents: Contents, slots: Mapping[str, ServerSlots]) -> list[str]:
    rules = contents.rules
    annotated, of_servers = _annotated_routes(rules), server_options(contents)
    by_name = {backend_name(service_backend): service_backend for service_backend in contents.backends}
    lines = []
    for name in sorted({*by_name, *annotated} - _FIXED_BACKENDS.keys()):
        lines.append(f"backend {name}")
        options = BackendOptions()
        if matches := annotated.get(name):
            origin = rules.origins[matches[0]]
            options = origin.annotations.backend
            lines += _indented(annotation_lines(origin.ingress[0], options, matches, contents.users))
        if service_backend := by_name.get(name):
            lines += _servers(contents.backends[service_backend], slots[name], of_servers[name])
            lines += _indented(_attempts(service_backend, options, of_servers[name]))
            if service_backend.namespace:
                has_few_retries = bool(options.connect_timeout or service_backend.protocol)
                lines += _indented(
                    holding.backend_lines(is_waiting=slots[name].is_waiting, has_few_retries=has_few_retries)
                )
    for name, rule in _FIXED_BACKENDS.items():
        lines += [f"backend {name}", f"    {rule}"]
    return lines


def _servers(backend: Backend, slots: ServerSlots, options: str) -> list[str]:
    lines = (
        ["    balance source", "    hash-type consistent"]
        if backend.is_sticky
        else ["    balance roundrobin"]
    )
    for number, address in enumerate(slots.addresses):
        # A free slot needs some address. It is never used, because the server is disabled.
        if address is None:
            lines.append(f"    server {server_name(number)} 127.0.0.1:1{options} disabled")
        else:
            lines.append(f"    server {server_name(number)} {address}{options}")
    return lines


def _attempts(service_backend: ServiceBackend, annotated: BackendOptions, options: str) -> list[str]:
    """Return the lines for a backend whose attempts to connect differ from the defaults. `options` are those
    of its servers."""
    lines = []
    is_outside = not service_backend.namespace
    if (is_outside or options.startswith(" ssl ")) and not annotated.connect_timeout:
        # This time includes the handshake of TLS.
        lines.append("timeout connect 2s")
    if service_backend.protocol or is_outside:
        # Only a sign-in service has a protocol of its own, or no namespace. It gets few retries, because
        # scripts.lua decides how long to go on asking.
        lines.append("retries 2")
    return lines


def _host_lines(rules: Rules) -> list[str]:
    hosts = sorted({match.host for match in rules.routes if match.host})
    return [f"{host} {host}" for host in hosts]


def _route_lines(values: Mapping[Match, str], *, exact: bool) -> list[str]:
    return [
        f"{match.host or ANY_HOST}{match.path} {values[match]}"
        for match in sorted(values)
        if match.exact is exact
    ]


def _indented(lines: Iterable[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def _text(lines: Sequence[str]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()
