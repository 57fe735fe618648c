"""The values that configure howbe-ingress, in its options, in annotations and in the cluster's defaults."""

from __future__ import annotations

import ipaddress
import re
from urllib.parse import urlsplit

_MAX_RANGES = 10_000
_UNITS = {"": 1, "k": 2**10, "m": 2**20, "g": 2**30}
#: What a mailto: URL can have without encoding.
_EMAIL = re.compile(r"[A-Za-z0-9._+'=~-]{1,64}@[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63})+")
_MIN_HEADER_BYTES = 16 << 10
_MAX_HEADER_BYTES = 512 << 10


def parse_size(text: str) -> int:
    """Return the bytes of a size as nginx writes it, such as `8m`, but at most 2**62. Raises ValueError."""
    found = re.fullmatch(r"([0-9]{1,18})([kmg]?)", text.lower())
    if found is None:
        raise ValueError("expected a size such as 512k, 8m or 1g")
    return min(int(found[1]) * _UNITS[found[2]], 2**62)


def parse_header_size(text: str) -> int:
    """Return the bytes of a limit for headers. Raises ValueError."""
    try:
        size = parse_size(text)
    except ValueError:
        size = 0
    if not _MIN_HEADER_BYTES <= size <= _MAX_HEADER_BYTES:
        raise ValueError(f"{text[:60]!r} is not a size from 16k to 512k")
    return size


def parse_ranges(text: str) -> tuple[str, ...]:
    """Return the networks in a list of addresses and ranges. Raises ValueError."""
    parts = text.replace(",", " ").split()
    if not 0 < len(parts) <= _MAX_RANGES:
        raise ValueError(f"expected 1 to {_MAX_RANGES} addresses or ranges")
    found = []
    for part in parts:
        try:
            # Python accepts the name of an interface after "%", but HAProxy does not. The "?" makes Python
            # refuse it too.
            found.append(str(ipaddress.ip_network(part.replace("%", "?"), strict=False)))
        except ValueError:
            raise ValueError(f"{part[:60]!r} is not an address or range") from None
    return tuple(found)


def require_email(text: str) -> None:
    """Raise ValueError unless this can be the contact of an ACME account."""
    if not _EMAIL.fullmatch(text):
        raise ValueError(f"{text[:200]!r} is not an e-mail address")


def require_https_url(text: str) -> None:
    """Raise ValueError unless this is an HTTPS URL without credentials."""
    if not _is_https(text):
        raise ValueError(f"{text[:200]!r} is not of the form https://host[:port]/path")


def _is_https(url: str) -> bool:
    try:
        parts = urlsplit(url)
        is_address = bool(parts.hostname) and parts.port != 0 and parts.username is None
    except ValueError:
        return False
    return is_address and parts.scheme == "https" and re.fullmatch(r"[!-~]+", url) is not None
