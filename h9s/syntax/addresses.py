"""Network addresses as text."""

from __future__ import annotations

import ipaddress


def is_ip(text: str) -> bool:
    """Return whether the text is an IP address, of version 4 or 6."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def format_address(host: str, port: int | str) -> str:
    """Return "host:port", or "[v6]:port" for an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def host_of(address: str) -> str:
    """Return the host in "host:port" or "[v6]:port"."""
    return address.rpartition(":")[0].strip("[]")
