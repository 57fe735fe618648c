"""Kubernetes' functions of URLs, IP addresses and CIDRs."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import parse_qs, quote, unquote_to_bytes

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload, succeeds
from h9s.cel.values import TYPE_NAMES

#: The groups are the scheme, the authority, the path and the query.
_URL = re.compile(r"(?:([A-Za-z][A-Za-z0-9+.-]*):(?://([^/?#]*))?|(?=/))([^?#]*)(?:\?([^#]*))?(?:#.*)?")
#: The groups are the host name and the port.
_HOST = re.compile(r"(\[[^\]]*\]|[^\x00- #/?@\\^`{|}]*?)(?::([0-9]*))?")
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_PREFIX_LENGTH = re.compile(r"0|[1-9][0-9]{0,2}")


@dataclass(frozen=True, slots=True)
class URL:
    """The result of `url(text)`."""

    scheme: str
    #: The host with its port.
    host: str
    hostname: str
    port: str
    path: str
    query: str


@dataclass(frozen=True, slots=True)
class IP:
    """The result of `ip(text)`."""

    address: ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclass(frozen=True, slots=True)
class CIDR:
    """The result of `cidr(text)`. Its address may have bits beyond the prefix."""

    ip: IP
    network: ipaddress.IPv4Network | ipaddress.IPv6Network


TYPE_NAMES.update({URL: "kubernetes.URL", IP: "net.IP", CIDR: "net.CIDR"})


def parse_url(text: str) -> URL:
    """Parse an absolute URL or an absolute path. Raises EvaluationError."""
    match = None if _CONTROL.search(text) else _URL.fullmatch(text)
    if match is None:
        raise EvaluationError(f"URL parse error: {text[:80]!r} is no absolute URL and no absolute path")
    scheme, authority, path, query = match.groups("")
    host = authority.rpartition("@")[2]
    parts = _HOST.fullmatch(host)
    if parts is None or (":" in parts[1] and not parts[1].startswith("[")):
        raise EvaluationError(f"URL parse error: invalid host or port in {text[:80]!r}")
    if _BAD_ESCAPE.search(authority) or _BAD_ESCAPE.search(path):
        raise EvaluationError(f"URL parse error: invalid escape in {text[:80]!r}")
    # What follows `mailto:` is no path.
    path = path if path.startswith("/") else ""
    return URL(scheme.lower(), host, parts[1].strip("[]"), parts[2] or "", path, query)


def _query(budget: Budget, url: URL) -> dict[str, list[str]]:
    budget.charge_text(len(url.query))
    return parse_qs(url.query, keep_blank_values=True)


def _escaped_path(budget: Budget, url: URL) -> str:
    """Return the path as it was written if it needs no more escapes. Otherwise decode and escape it again."""
    budget.charge_text(len(url.path))
    if quote(url.path, safe="/$&+,:;=@!'()*[]%") == url.path:
        return url.path
    return quote(unquote_to_bytes(url.path), safe="/$&+,:;=@")


def _ip(text: str) -> IP:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise EvaluationError(f"IP Address {text[:80]!r} parse error during conversion from string") from None
    if isinstance(address, ipaddress.IPv6Address):
        if address.scope_id is not None:
            raise EvaluationError(f"IP address {text[:80]!r} with zone value is not allowed")
        if address.ipv4_mapped is not None:
            raise EvaluationError(f"IPv4-mapped IPv6 address {text!r} is not allowed")
    return IP(address)


def _cidr(text: str) -> CIDR:
    address, _, length = text.partition("/")
    ip = _ip(address)
    if not _PREFIX_LENGTH.fullmatch(length) or int(length) > ip.address.max_prefixlen:
        raise EvaluationError(f"network address {text[:80]!r} parse error: bad length of the prefix")
    return CIDR(ip, ipaddress.ip_network(text, strict=False))


def _contains_ip(cidr: CIDR, ip: IP) -> bool:
    return ip.address in cidr.network


def _contains_cidr(cidr: CIDR, other: CIDR) -> bool:
    return cidr.network.prefixlen <= other.network.prefixlen and _contains_ip(cidr, other.ip)


def _is_link_local_multicast(ip: IP) -> bool:
    # These are the addresses in 224.0.0.0/24, and IPv6 multicast addresses whose scope is 2.
    packed = ip.address.packed
    if ip.address.version == 4:
        return packed[:3] == b"\xe0\0\0"
    return packed[0] == 0xFF and packed[1] & 0x0F == 2


def _is_global_unicast(ip: IP) -> bool:
    """Return whether the address is global unicast. As in Go, that includes private addresses."""
    address = ip.address
    special = address.is_unspecified or address.is_loopback or address.is_multicast or address.is_link_local
    # The broadcast address 255.255.255.255 is excluded too.
    return not special and address.packed != b"\xff" * 4


_IP_TESTS: dict[str, Callable[[IP], bool]] = {
    ".isUnspecified": lambda ip: ip.address.is_unspecified,
    ".isLoopback": lambda ip: ip.address.is_loopback,
    ".isLinkLocalUnicast": lambda ip: ip.address.is_link_local,
    ".isLinkLocalMulticast": _is_link_local_multicast,
    ".isGlobalUnicast": _is_global_unicast,
}

#: A name that starts with a dot is a method. Its receiver is the first parameter.
OVERLOADS = [
    Overload("url", (str,), URL, parse_url),
    Overload("isURL", (str,), bool, succeeds(parse_url)),
    Overload(".getScheme", (URL,), str, lambda url: url.scheme),
    Overload(".getHost", (URL,), str, lambda url: url.host),
    Overload(".getHostname", (URL,), str, lambda url: url.hostname),
    Overload(".getPort", (URL,), str, lambda url: url.port),
    Overload(".getEscapedPath", (URL,), str, _escaped_path, metered=True),
    Overload(".getQuery", (URL,), dict, _query, metered=True),
    Overload("ip", (str,), IP, _ip),
    Overload("isIP", (str,), bool, succeeds(_ip)),
    Overload("ip.isCanonical", (str,), bool, lambda text: str(_ip(text).address) == text),
    Overload("string", (IP,), str, lambda ip: str(ip.address)),
    Overload(".family", (IP,), int, lambda ip: ip.address.version),
    *(Overload(name, (IP,), bool, test) for name, test in _IP_TESTS.items()),
    Overload("cidr", (str,), CIDR, _cidr),
    Overload("isCIDR", (str,), bool, succeeds(_cidr)),
    Overload("string", (CIDR,), str, lambda cidr: f"{cidr.ip.address}/{cidr.network.prefixlen}"),
    Overload(".containsIP", (CIDR, IP), bool, _contains_ip),
    Overload(".containsIP", (CIDR, str), bool, lambda cidr, text: _contains_ip(cidr, _ip(text))),
    Overload(".containsCIDR", (CIDR, CIDR), bool, _contains_cidr),
    Overload(".containsCIDR", (CIDR, str), bool, lambda cidr, text: _contains_cidr(cidr, _cidr(text))),
    Overload(".ip", (CIDR,), IP, lambda cidr: cidr.ip),
    Overload(".masked", (CIDR,), CIDR, lambda cidr: CIDR(IP(cidr.network.network_address), cidr.network)),
    Overload(".prefixLength", (CIDR,), int, lambda cidr: cidr.network.prefixlen),
]
