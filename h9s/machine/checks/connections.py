"""Finds out why another machine cannot be reached: its network, its program, or its certificate."""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from collections.abc import Iterator
from dataclasses import dataclass

from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import Verdict, warning
from h9s.kubelet.network.peer_routes import OVERLAY_PORT
from h9s.server_names import APISERVER_NAME

#: How a connection to a port can end.
OPEN, REFUSED, SILENT = "open", "refused", "silent"
_UDP_SECONDS = 0.3


@dataclass(frozen=True)
class PortAnswer:
    """The outcome of a connection to a port. `purpose` says what the port is for, and `is_required` that a
    program has to listen there."""

    host: str
    port: int
    purpose: str
    result: str
    protocol: str = "TCP"
    is_required: bool = True


async def try_port(
    host: str, port: int, purpose: str, *, timeout: float, is_required: bool = True
) -> PortAnswer:
    """Connect to a TCP port and close the connection."""
    result = SILENT
    try:
        # A blocking connect in a thread leaves the timeout to the kernel. A busy event loop could report a
        # timeout although the answer has arrived.
        await asyncio.to_thread(lambda: socket.create_connection((host, port), timeout).close())
        result = OPEN
    except ConnectionRefusedError:
        result = REFUSED
    except OSError:
        # A timeout, a missing route and all other errors count as SILENT.
        pass
    return PortAnswer(host, port, purpose, result, is_required=is_required)


async def is_listening(address: str, *, timeout: float) -> bool:
    """Return whether a program listens at "host:port". The kernel answers for it, however slow it is."""
    host, _, port = address.rpartition(":")
    return (await try_port(host.strip("[]"), int(port), "", timeout=timeout)).result == OPEN


def try_overlay(host: str) -> PortAnswer:
    """Send an empty datagram to the VXLAN port. An open port drops it without a reply, so the result is
    SILENT unless the port is closed. The call blocks for 0.3 s."""
    result = SILENT
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.settimeout(_UDP_SECONDS)
        try:
            probe.connect((host, OVERLAY_PORT))
            probe.send(b"")
            probe.recv(1)
        except OSError as error:
            if error.errno == errno.ECONNREFUSED:
                result = REFUSED
    return PortAnswer(host, OVERLAY_PORT, "pods (VXLAN)", result, "UDP")


async def tls_error(host: str, port: int, *, authorities: bytes, timeout: float) -> str:
    """Return why this machine does not accept the apiserver's certificate; "" if it does, or if the
    connection fails for another reason."""
    context = ssl.create_default_context(cadata=authorities.decode("ascii"))
    context.set_alpn_protocols(["h2"])
    try:
        async with time_limit(timeout):
            _, writer = await asyncio.open_connection(host, port, ssl=context, server_hostname=APISERVER_NAME)
        writer.close()
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    except (OSError, TimeoutError):
        pass
    return ""


def port_findings(answer: PortAnswer) -> Iterator[Verdict]:
    """Judge a port of a machine whose API answers."""
    where = f"{answer.protocol} port {answer.port} of {answer.host}, for {answer.purpose}"
    # An open UDP port is silent too, so only a refusal tells anything.
    if answer.protocol == "UDP" and answer.result != REFUSED:
        return
    if answer.result == SILENT:
        yield warning(f"{where}, does not respond", "allow it in the firewalls between the two machines")
    elif answer.result == REFUSED and answer.is_required:
        yield warning(
            f"{where}, refuses connections",
            "run `h9s status` there: either the component is not running, or a firewall is rejecting the "
            "connection",
        )
