"""Turns a host's firewall on and off, as its administrator would."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum

from cluster.lab.bare.laboratory import BareLaboratory


class Firewall(Enum):
    """Both are installed on every bare host, and off."""

    UFW = "ufw"
    FIREWALLD = "firewalld"


def enable_firewall(lab: BareLaboratory, name: str, firewall: Firewall, *, ports: Iterable[str] = ()) -> None:
    """Let only these ports in, such as "7400/tcp", also after a restart. Raises MachineError."""
    if firewall is Firewall.UFW:
        for port in ports:
            lab.run(name, "ufw", "allow", port)
        lab.run(name, "ufw", "--force", "enable")
        return
    if options := [f"--add-port={port}" for port in ports]:
        lab.run(name, "firewall-offline-cmd", *options)
    lab.run(name, "systemctl", "enable", "--now", "firewalld")
    # Docker looks for firewalld only when it starts.
    lab.run(name, "systemctl", "restart", "docker")


def disable_firewall(lab: BareLaboratory, name: str, firewall: Firewall) -> None:
    """Turn it off; its settings stay. Raises MachineError."""
    if firewall is Firewall.UFW:
        lab.run(name, "ufw", "disable")
        return
    lab.run(name, "systemctl", "disable", "--now", "firewalld")
    lab.run(name, "systemctl", "restart", "docker")
