"""Chooses and opens the port for Prometheus. A port that is taken never keeps a node from starting."""

from __future__ import annotations

import os
import socket
from ipaddress import ip_address
from pathlib import Path

from h9s.api.nodes.scrape_ports import KUBELET_PORT, spare_port
from h9s.syntax.addresses import is_ip

#: The systemd services of other kubelets. If one is enabled, the usual port is left to it even while it is
#: free: such a kubelet fails without its port, and after a reboot it may start later than h9s.
_KUBELETS = ("k3s", "k3s-agent", "kubelet", "rke2-agent", "rke2-server")
_ENABLED_UNITS = Path("/etc/systemd/system/multi-user.target.wants")


def open_scrape_port(
    address: str, howbelet_port: int, *, units: Path = _ENABLED_UNITS
) -> tuple[socket.socket, str]:
    """Return a listening socket, and a warning if it does not have the usual port. Raises OSError."""

    def listen(port: int) -> socket.socket:
        return socket.create_server(
            (address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET
        )

    if not is_ip(address) or ip_address(address).is_loopback:
        # Several nodes may share this address. If one had the usual port, Prometheus would take its metrics
        # for those of each of them. So a free port is used.
        return listen(0), ""
    owner = next((name for name in _KUBELETS if os.path.lexists(units / f"{name}.service")), "")
    if owner:
        cause = f"is left to {owner}.service, which is enabled"
    else:
        try:
            return listen(KUBELET_PORT), ""
        except OSError:
            cause = "is already in use by another program"
    try:
        spare = listen(spare_port(howbelet_port))
    except (OSError, OverflowError):
        spare = listen(0)
    return spare, (
        f"port {KUBELET_PORT} {cause}, so this node's metrics are at port {spare.getsockname()[1]}. "
        "Prometheus' discovery of nodes finds them there, but its operator does not. "
        f"Restart h9s when port {KUBELET_PORT} is free"
    )
