"""Tries to bind HAProxy's ports before HAProxy starts.

HAProxy itself says only in its log which port it cannot bind, and it fails altogether if IPv6 alone is
unavailable.
"""

from __future__ import annotations

import errno
import socket
from typing import NamedTuple

from h9s.ingress.haproxy_config import ListenOptions


class PortCheck(NamedTuple):
    """The result of trying the ports.

    `problem` says why HAProxy cannot listen, and what to do; it is "" if HAProxy can. `has_ipv6` says whether
    "all addresses" can include IPv6. `warning` says why not, unless the machine has no IPv6.
    """

    problem: str = ""
    has_ipv6: bool = False
    warning: str = ""


def check_ports(listen: ListenOptions) -> PortCheck:
    """Try to bind the ports, and return the result. The call blocks if a host is a name."""
    ports = [port for port in (listen.http_port, listen.https_port) if port]
    for host in listen.hosts:
        for port in ports:
            failure = _bind_error(host or "0.0.0.0", port)
            if failure == errno.EADDRINUSE:
                return PortCheck(f"{_taken(port)}, so no Ingress is served here: {_cure(port)}")
            if failure == errno.EADDRNOTAVAIL:
                return PortCheck(
                    f"this machine does not have the address {host}, so no Ingress is served here"
                )
    # IPv6 is tried only for the host "", which means all addresses.
    if "" not in listen.hosts:
        return PortCheck()
    for port in ports:
        failure = _bind_error("::", port, only_ipv6=True)
        if failure == errno.EADDRINUSE:
            warning = f"on IPv6, {_taken(port)}, so Ingresses are served only on IPv4: {_cure(port)}"
            return PortCheck(warning=f"{warning}, and restart howbe-ingress")
        # EACCES does not rule IPv6 out: HAProxy may have the right to bind low ports although this process
        # has not.
        if failure not in (0, errno.EACCES):
            return PortCheck()
    return PortCheck(has_ipv6=True)


def _taken(port: int) -> str:
    return f"port {port} is already in use by another program"


def _cure(port: int) -> str:
    return f"stop it or give it another port (`ss -ltnp sport = :{port}` shows which one)"


def _bind_error(host: str, port: int, *, only_ipv6: bool = False) -> int | None:
    """Bind the port as HAProxy does, which shares its ports with its successor. Return the errno, or 0 if
    there is no error."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if only_ipv6:
                trial.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            trial.bind((host, port))
    except OSError as error:
        return error.errno
    return 0
