"""The files and ports of a laboratory. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cluster.lab.topology import Topology
from h9s.machine_parts.layout import Layout, Ports

ROOT = Path("/var/lib/h9s-lab")
#: The same on all hosts.
PORTS = Ports()


def api_addresses(topology: Topology) -> tuple[str, ...]:
    """Return the API addresses of all apiservers."""
    return tuple(f"{host.address}:{PORTS.api}" for host in topology.control_plane)


@dataclass(frozen=True)
class LabLayout:
    """The paths of one laboratory. Creates and opens nothing."""

    number: int
    root: Path = ROOT

    @property
    def lock_file(self) -> Path:
        """Locked while a laboratory is created or removed."""
        return self.root / "lock"

    @property
    def images_dir(self) -> Path:
        """The image cache, shared by all laboratories."""
        return self.root / "images"

    @property
    def dependencies_dir(self) -> Path:
        """The Python packages that h9s needs, shared by all laboratories."""
        return self.root / "dependencies"

    @property
    def state_dir(self) -> Path:
        """Everything of this laboratory."""
        return self.root / str(self.number)

    @property
    def settings_file(self) -> Path:
        """The settings of the laboratory, and the process that owns it."""
        return self.state_dir / "lab.yaml"

    @property
    def admin_config(self) -> Path:
        """The administrator's client configuration, for this machine and for every host."""
        return self.state_dir / "howbectl.yaml"

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig for this machine, with a context for each gateway."""
        return self.state_dir / "kubeconfig"

    @property
    def hosts_kubeconfig(self) -> Path:
        """The administrator's kubeconfig for hosts, with their address that leads to all gateways."""
        return self.state_dir / "hosts-kubeconfig"

    @property
    def etc_dir(self) -> Path:
        """The files that hosts see in /etc instead of this machine's."""
        return self.state_dir / "etc"

    @property
    def run_dir(self) -> Path:
        """One record per process."""
        return self.state_dir / "run"

    @property
    def log_dir(self) -> Path:
        """One log per process."""
        return self.state_dir / "logs"

    @property
    def wheels_dir(self) -> Path:
        """The Python packages that bare hosts can install."""
        return self.state_dir / "wheels"

    @property
    def base_dir(self) -> Path:
        """What all bare hosts have on top of their system."""
        return self.state_dir / "base"

    def host_dir(self, host: str) -> Path:
        """The disk of a host."""
        return self.state_dir / "hosts" / host

    def address_file(self, host: str) -> Path:
        """The address of a host, if it was changed."""
        return self.state_dir / f"{host}.address"

    def fresh_files(self, host: str) -> Path:
        """What a bare host had written when it had started for the first time."""
        return self.host_dir(host) / "fresh-files"

    def engine_dir(self, host: str) -> Path:
        """The data of the engine."""
        return self.host_dir(host) / "docker"

    def devices_dir(self, host: str) -> Path:
        """Device files that are made here are offered by the host as h9s.io/serial."""
        return self.host_dir(host) / "devices"

    def machine(self, host: str) -> Layout:
        """The files of h9s on a host that is not bare."""
        return Layout(etc=self.state_dir, state=self.host_dir(host))

    def record_file(self, process: str) -> Path:
        """The record of a process."""
        return self.run_dir / f"{process}.pid"

    def log_file(self, process: str) -> Path:
        """The log of a process."""
        return self.log_dir / f"{process}.log"
