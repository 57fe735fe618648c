"""Host ports of pods: reserves them on the host, and removes stale UDP flows.

The kernel keeps sending a UDP flow to the same pod as its first packet. When a port belongs to another
pod, the flow has to be deleted, or its client would never reach the new pod.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable

from h9s.kubelet.network.nftables_rules import EVERY_ADDRESS, HostPort
from h9s.network.conntrack import UDP, Conntrack, Flow

_KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}


class HostPorts:
    """Reserves host ports by binding sockets, so that no other program listens there in vain. The sockets
    are never used: nftables redirects packets to the pod before they arrive there."""

    def __init__(self) -> None:
        self._held: dict[str, list[socket.socket]] = {}

    def hold(self, sandbox_id: str, ports: Iterable[HostPort]) -> None:
        """Reserve these ports for the sandbox, all or none. Raises OSError if one is in use."""
        if sandbox_id in self._held:
            return
        held: list[socket.socket] = []
        try:
            for port in ports:
                if port.protocol in _KINDS:
                    held.append(socket.socket(socket.AF_INET, _KINDS[port.protocol]))
                    _bind(held[-1], port)
        except OSError:
            for one in held:
                one.close()
            raise
        if held:
            self._held[sandbox_id] = held

    def release(self, sandbox_id: str) -> None:
        """Release the sandbox's ports."""
        for one in self._held.pop(sandbox_id, ()):
            one.close()

    def close(self) -> None:
        """Release all ports; the rules that lead to pods stay."""
        for sandbox_id in list(self._held):
            self.release(sandbox_id)


def _bind(one: socket.socket, port: HostPort) -> None:
    try:
        one.bind((str(port.host_address), port.host_port))
    except OSError as error:
        why = {
            errno.EADDRINUSE: "is in use",
            errno.EADDRNOTAVAIL: "is of an address that this machine does not have",
        }
        reason = why.get(error.errno or 0, f"cannot be had ({error.strerror})")
        raise OSError(error.errno, f"host port {port} {reason}") from error


def forget_stale(changed: Iterable[HostPort], ports: Collection[HostPort], *, local: Collection[str]) -> None:
    """Delete the UDP flows to the `changed` host ports that go to the wrong place.

    `ports` has all host ports as they are now, and `local` the host's addresses. The call works in this
    thread's network namespace, and blocks. Raises OSError.
    """
    numbers = {port.host_port for port in changed if port.protocol == "udp"}
    if not numbers:
        return
    conntrack = Conntrack()
    try:
        for number in numbers:
            for flow in conntrack.flows(UDP, number):
                if is_stale(flow, ports, local=local):
                    conntrack.delete(flow)
    finally:
        conntrack.close()


def is_stale(flow: Flow, ports: Iterable[HostPort], *, local: Collection[str]) -> bool:
    """Return whether a UDP flow to the host goes elsewhere than the ports say."""
    if flow.destination not in local:
        return False
    targets = {
        str(port.host_address): (str(port.pod), port.pod_port)
        for port in ports
        if port.protocol == "udp" and port.host_port == flow.destination_port
    }
    endpoint = targets.get(flow.destination) or targets.get(str(EVERY_ADDRESS))
    # `flow.endpoint` is where the packets go after NAT. If no pod has the port, they must not be redirected.
    return (flow.endpoint, flow.endpoint_port) != (endpoint or (flow.destination, flow.destination_port))
