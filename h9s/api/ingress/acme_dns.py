"""Reads and checks the Secret h9s-acme-dns. No message quotes one of its values: tenants read them in events.

Lexicon and dnspython are large, so only the checks that need them import them.
"""

from __future__ import annotations

import base64
import re
from argparse import ArgumentParser
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from h9s._pb import config_pb2
from h9s.api.ingress.acme import DNS_SECRET, NAMESPACE
from h9s.syntax.addresses import format_address, is_ip
from h9s.syntax.names import dns_subdomain_problem
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from dns.tsig import Key

T = TypeVar("T")

#: How messages name the Secret.
SECRET = f"secret {NAMESPACE}/{DNS_SECRET}"
DNS_PORT = 53
_WAIT_SECONDS, _LONGEST_WAIT_SECONDS, _LONGEST_TTL = 600, 7200, 86_400
_ADDRESS = re.compile(r"(?:\[(.+)\]|([^:]+))(?::([0-9]{1,5}))?")
#: The providers of Lexicon that are not offered. `auto` runs nslookup, `localzone` changes files on whichever
#: machine orders the certificate, and h9s' own `rfc2136` takes the place of `ddns`.
_EXCLUDED = ("auto", "ddns", "localzone")
#: The entries that the provider rfc2136 requires, and its one optional entry.
_REQUIRED, _ALGORITHM = ("server", "key_name", "key_secret"), "key_algorithm"
_ALGORITHMS = tuple(f"hmac-{name}" for name in ("md5", "sha1", "sha224", "sha256", "sha384", "sha512"))
#: All other entries of a provider count as credentials.
PUBLIC_OPTIONS = ("server", "key_name", _ALGORITHM)


class DnsError(Exception):
    """A failure of DNS settings or of a DNS provider. Its message has no credentials, so it fits an event."""


class Server(NamedTuple):
    """A name server."""

    address: str
    port: int = DNS_PORT

    def __str__(self) -> str:
        return format_address(self.address, self.port)


@dataclass(frozen=True)
class DnsSettings:
    """The settings in the Secret. If there is a `problem`, only `domains` and `version` count."""

    provider: str = ""
    #: The provider's own entries, with the credentials.
    options: Mapping[str, str] = field(default_factory=dict, repr=False)
    #: The hosts in these domains are proven by DNS. If there are no domains, all hosts are.
    domains: tuple[str, ...] = ()
    #: The provider's name for the zone of the records. It is needed if that zone has no SOA record.
    zone: str = ""
    #: The servers that are asked for zones and CNAMEs. By default, these are the machine's resolvers.
    resolvers: tuple[Server, ...] = ()
    #: The servers that must show a record before the authority is asked. By default, these are the zone's.
    nameservers: tuple[Server, ...] = ()
    wait_seconds: int = _WAIT_SECONDS
    #: 0 stands for the provider's default.
    ttl: int = 0
    #: The resourceVersion of the Secret.
    version: str = ""
    #: What is wrong with the Secret, or "".
    problem: str = ""

    def covers(self, host: str) -> bool:
        """Return whether a host, or a wildcard, is proven by DNS."""
        return not self.domains or any(f".{host}".endswith(f".{domain}") for domain in self.domains)


def settings_in(secret: config_pb2.Secret) -> DnsSettings:
    """Read the settings in the Secret.

    `auth-token` means the same as `auth_token`, and values are stripped.
    """
    entries = {
        name.replace("-", "_"): value.decode(errors="replace").strip() for name, value in secret.data.items()
    }
    problems = [] if entries.get("provider") else ["it has no entry provider"]

    def take(name: str, parse: Callable[[str], T], default: T) -> T:
        text = entries.pop(name, "")
        try:
            return parse(text) if text else default
        except ValueError as error:
            problems.append(f"its entry {name} {error}")
            return default

    return DnsSettings(
        provider=take("provider", str.lower, ""),
        domains=take("domains", _domains, ()),
        zone=take("zone", _domain, ""),
        resolvers=take("resolvers", _servers, ()),
        nameservers=take("nameservers", _servers, ()),
        wait_seconds=take("wait_seconds", lambda text: _seconds(text, _LONGEST_WAIT_SECONDS), _WAIT_SECONDS),
        ttl=take("ttl", lambda text: _seconds(text, _LONGEST_TTL), 0),
        # `take` has removed each entry that it has read, so only the provider's own are left.
        options=entries,
        version=secret.metadata.resource_version,
        problem=f"{SECRET}: {'; '.join(problems)}" if problems else "",
    )


def check_provider(provider: str, options: Mapping[str, str]) -> None:
    """Raise DnsError if there is no such provider, or it does not take these entries. Calls no provider."""
    if provider == "rfc2136":
        tsig_access(options)
    # If a provider's packages are missing here, nothing is checked, because the servers may have them.
    # `options_of` refuses an excluded or unknown provider.
    elif provider not in _providers() or _has_packages(provider):
        options_of(provider, options)


def _providers() -> list[str]:
    from lexicon._private.discovery import find_providers

    return [name for name in find_providers() if name not in _EXCLUDED]


def _has_packages(provider: str) -> bool:
    """Return whether the packages are installed that one of `_providers` needs."""
    from lexicon._private.discovery import find_missing_extras

    return not find_missing_extras(provider)


def options_of(provider: str, given: Iterable[str] = ()) -> dict[str, Any]:
    """Return the entries that a provider takes, with their defaults.

    Raises DnsError, also if others are given.
    """
    from lexicon._private.discovery import load_provider_module

    if provider not in _providers():
        hint = suggestion(provider, ["rfc2136", *_providers()])
        # Tenants read this message, and the value may be a credential in the wrong entry. So it is quoted
        # only if it resembles the name of a provider.
        named = f"provider {provider!r}" if hint else "entry provider"
        raise DnsError(f"{SECRET}: its {named} is neither rfc2136 nor a provider of Lexicon{hint}")
    if not _has_packages(provider):
        raise DnsError(
            f"{provider} needs more packages: run `h9s repair --add 'dns-lexicon[{provider}]'` on each"
            " machine that serves Ingresses"
        )
    parser = ArgumentParser()
    load_provider_module(provider).Provider.configure_parser(parser)
    known = {action.dest: action.default for action in parser._actions if action.dest != "help"}
    if unknown := sorted(given - known.keys()):
        raise DnsError(f"{SECRET}: {provider} takes {', '.join(known)}, but not {unknown[0][:60]}")
    return known


def tsig_access(options: Mapping[str, str]) -> tuple[Server, Key]:
    """Return the server and the key that the entries of rfc2136 name. Raises DnsError."""
    import dns.exception
    import dns.name
    import dns.tsig

    if not all(map(options.get, _REQUIRED)) or options.keys() - {*_REQUIRED, _ALGORITHM}:
        raise DnsError(
            f"{SECRET}: rfc2136 needs {', '.join(_REQUIRED)}, and otherwise accepts only {_ALGORITHM}"
        )
    algorithm = options.get(_ALGORITHM, "hmac-sha256").lower()
    if algorithm not in _ALGORITHMS:
        raise DnsError(f"{SECRET}: its entry {_ALGORITHM} must be one of {', '.join(_ALGORITHMS)}")
    try:
        server = server_at(options["server"])
    except ValueError as error:
        raise DnsError(f"{SECRET}: its entry server {error}") from None
    try:
        secret = base64.b64decode(options["key_secret"], validate=True)
        name = dns.tsig.HMAC_MD5 if algorithm == "hmac-md5" else dns.name.from_text(algorithm)
        return server, dns.tsig.Key(options["key_name"], secret, name)
    except (ValueError, dns.exception.DNSException):
        raise DnsError(f"{SECRET}: key_name must be a DNS name, and key_secret in base64") from None


def server_at(text: str) -> Server:
    """Parse the address of a name server. Raises ValueError, whose message fits after "its entry NAME"."""
    if is_ip(text):
        return Server(text)
    if match := _ADDRESS.fullmatch(text):
        server = Server(match[1] or match[2], int(match[3] or DNS_PORT))
        if is_ip(server.address) and 0 < server.port < 65536:
            return server
    raise ValueError("must name servers by IP address, as 192.0.2.1 or 192.0.2.1:5353")


def _servers(text: str) -> tuple[Server, ...]:
    return tuple(map(server_at, text.replace(",", " ").split()))


def _domains(text: str) -> tuple[str, ...]:
    return tuple(map(_domain, text.replace(",", " ").split()))


def _domain(text: str) -> str:
    domain = text.lower().removesuffix(".")
    if dns_subdomain_problem(domain):
        raise ValueError(
            "must contain only domains such as example.com, each of which includes its subdomains"
        )
    return domain


def _seconds(text: str, most: int) -> int:
    if not re.fullmatch(r"[0-9]{1,9}", text) or not 1 <= int(text) <= most:
        raise ValueError(f"must be a number of seconds from 1 to {most}")
    return int(text)
