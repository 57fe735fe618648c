"""Renders HAProxy's configuration files. No I/O.

HAProxy looks hosts and paths up in maps, at a cost that does not grow with their number. Text from users
(hosts, paths) appears only in these maps, where only white space has a meaning; and paths have none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from h9s.ingress.backends import Backend, ServerSlots, server_name
from h9s.ingress.certificates import names_of
from h9s.ingress.rules import Key, Match, Rules, Target

MAIN = "haproxy.cfg"
HOSTS, EXACT, PREFIX, CERTIFICATE_LIST = "hosts.map", "exact.map", "prefix.map", "certificates.list"
CHALLENGES = "challenges.map"
#: The backend that answers with 503.
_UNAVAILABLE = "unavailable"
#: HAProxy rejects a configuration with a line that is too long.
_HOSTS_PER_LINE = 50
#: In the maps: all hosts without a rule.
_ANY_HOST = "_"


@dataclass(frozen=True)
class ListenOptions:
    """Where HAProxy listens, and the user that it runs as. An empty host: all addresses; port 0: do not
    listen."""

    http_port: int
    https_port: int
    hosts: tuple[str, ...] = ("",)
    user: str = ""


@dataclass(frozen=True)
class Contents:
    """Everything in a configuration but the endpoints. `bundles`: certificates with their keys, by Secret;
    `default_certificate`: for names without a certificate."""

    rules: Rules
    backends: Mapping[Target, Backend]
    bundles: Mapping[Key, bytes]
    default_certificate: bytes
    #: The answers to pending ACME challenges, by path.
    challenges: Mapping[str, str] = field(default_factory=dict)


def backend_name(target: Target) -> str:
    """The name of the backend for a port of a Service."""
    return f"{target.namespace}:{target.service}:{target.port}"


def render(contents: Contents, slots: Mapping[str, ServerSlots], listen: ListenOptions) -> dict[str, bytes]:
    """All files of a configuration, by name. HAProxy reads them from its working directory."""
    found = {
        HOSTS: _text(_host_lines(contents.rules)),
        EXACT: _text(_route_lines(contents.rules, exact=True)),
        PREFIX: _text(_route_lines(contents.rules, exact=False)),
        CHALLENGES: _text([f"{path} {answer}" for path, answer in sorted(contents.challenges.items())]),
        MAIN: _text(
            [
                *_global(listen),
                *_frontend(listen),
                *(line for target in sorted(contents.backends) for line in _backend(contents, slots, target)),
                f"backend {_UNAVAILABLE}",
                "    http-request return status 503 content-type text/plain "
                'string "The service for this request does not exist.\\n"',
            ]
        ),
        certificate_file(None): contents.default_certificate,
        CERTIFICATE_LIST: _text(_certificate_lines(contents)),
    }
    for secret, bundle in contents.bundles.items():
        found[certificate_file(secret)] = bundle
    return found


def certificate_file(secret: Key | None) -> str:
    """The file with a Secret's certificate; None: the default certificate."""
    return "fallback.pem" if secret is None else f"{secret[0]}:{secret[1]}.pem"


def _global(listen: ListenOptions) -> list[str]:
    return [
        "global",
        "    log stderr format raw local0 notice",
        "    ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets",
        "    hard-stop-after 30m",
        *([f"    user {listen.user}", f"    group {listen.user}"] if listen.user else []),
        "defaults",
        "    mode http",
        "    timeout connect 2s",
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
        "    option redispatch 1",
        "    retries 10",
        "    retry-on conn-failure empty-response",
        "    http-reuse safe",
    ]


def _frontend(listen: ListenOptions) -> list[str]:
    lines = ["frontend ingress"]
    for host in listen.hosts:
        address = f"[{host}]" if ":" in host else host
        if listen.http_port:
            lines.append(f"    bind {address}:{listen.http_port}")
        if listen.https_port:
            secure = f"ssl crt-list {CERTIFICATE_LIST} alpn h2,http/1.1"
            lines.append(f"    bind {address}:{listen.https_port} {secure}")
    return [
        *lines,
        "    option forwardfor",
        # Before any redirect, authentication or rewrite.
        "    http-request return status 200 content-type text/plain "
        f'lf-string "%[path,map_str({CHALLENGES})]" if {{ path,map_str({CHALLENGES}) -m found }}',
        "    http-request set-header X-Forwarded-Proto https if { ssl_fc }",
        "    http-request set-header X-Forwarded-Proto http if !{ ssl_fc }",
        "    http-request set-header X-Forwarded-Host %[req.hdr(host)]",
        # Do not repeat requests that may have had an effect.
        "    http-request disable-l7-retry if !{ method GET HEAD OPTIONS }",
        "    http-request set-var(txn.host) req.hdr(host),host_only,lower",
        f"    http-request set-var(txn.site) var(txn.host),map_str({HOSTS})",
        f"    http-request set-var(txn.site) var(txn.host),regsub(^[^.]+,*),map_str({HOSTS})"
        " if !{ var(txn.site) -m found }",
        f"    http-request set-var(txn.site) str({_ANY_HOST}) if !{{ var(txn.site) -m found }}",
        "    http-request set-var(txn.path) path",
        "    http-request set-var(txn.key) var(txn.site),concat(,txn.path)",
        f"    http-request set-var(txn.backend) var(txn.key),map_str({EXACT})",
        f"    http-request set-var(txn.backend) var(txn.key),concat(/),map_beg({PREFIX})"
        " if !{ var(txn.backend) -m found }",
        "    http-request return status 404 content-type text/plain "
        'string "There is nothing here.\\n" if !{ var(txn.backend) -m found }',
        "    use_backend %[var(txn.backend)]",
    ]


def _backend(contents: Contents, slots: Mapping[str, ServerSlots], target: Target) -> list[str]:
    backend, name = contents.backends[target], backend_name(target)
    options = {"h2": " proto h2", "https": " ssl verify none"}.get(backend.protocol, "")
    lines = [f"backend {name}"]
    lines += (
        ["    balance source", "    hash-type consistent"]
        if backend.is_sticky
        else ["    balance roundrobin"]
    )
    for number, address in enumerate(slots[name].addresses):
        if address is None:
            lines.append(f"    server {server_name(number)} 127.0.0.1:1{options} disabled")
        else:
            host = f"[{address.host}]" if ":" in address.host else address.host
            lines.append(f"    server {server_name(number)} {host}:{address.port}{options}")
    return lines


def _host_lines(rules: Rules) -> list[str]:
    hosts = sorted({match.host for match in rules.routes if match.host})
    return [f"{host} {host}" for host in hosts]


def _route_lines(rules: Rules, *, exact: bool) -> list[str]:
    found: list[tuple[Match, Target | None]] = [
        (match, target) for match, target in rules.routes.items() if match.exact is exact
    ]
    return [
        f"{match.host or _ANY_HOST}{match.path} {backend_name(target) if target else _UNAVAILABLE}"
        for match, target in sorted(found, key=lambda one: one[0])
    ]


def _certificate_lines(contents: Contents) -> list[str]:
    lines = [certificate_file(None)]
    taken: set[str] = set()
    for certificate in contents.rules.certificates:
        if certificate.secret not in contents.bundles:
            continue
        # The oldest Ingress gets the name. Always list the names: HAProxy would otherwise choose by the key
        # type.
        named = certificate.hosts or names_of(contents.bundles[certificate.secret])
        hosts = [host for host in named if host not in taken]
        taken.update(hosts)
        file = certificate_file(certificate.secret)
        lines += [
            " ".join([file, *hosts[start : start + _HOSTS_PER_LINE]])
            for start in range(0, len(hosts), _HOSTS_PER_LINE)
        ]
    return lines


def _text(lines: Sequence[str]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()
