"""The files and ports of a local cluster. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from h9s.client.access.kubeconfig import CONTEXT, LOCAL_API_HOST
from h9s.machine_parts import layout as machine
from h9s.machine_parts.layout import APISERVER, DEFAULT_BASE_PORT, HOWBELET, INGRESS, PROXY, Ports

HOST = LOCAL_API_HOST
REPLICA_IDS = ("r1", "r2", "r3")
#: One beside each replica.
GATEWAYS = ("g1", "g2", "g3")


def default_state_dir() -> Path:
    """Return `~/.h9s`."""
    return Path.home() / ".h9s"


def context_name(state_dir: Path) -> str:
    """Return the name of a cluster in kubeconfigs: `h9s` for the default one, else `h9s-NAME`."""
    if state_dir.resolve() == default_state_dir().resolve():
        return CONTEXT
    name = re.sub(r"[^\w.]+", "-", state_dir.name).strip(".-").removeprefix(f"{CONTEXT}-")
    return f"{CONTEXT}-{name or 'local'}"


def node_names(workers: int) -> tuple[str, ...]:
    """Return the names of the workers: n1, n2 and so on."""
    return tuple(f"n{number}" for number in range(1, workers + 1))


@dataclass(frozen=True, kw_only=True)
class MachinePaths(machine.Layout):
    """The paths of one machine. All machines share the state directory. `names` has the names of its
    components by kind, such as `r1` for the apiserver."""

    names: Mapping[str, str]

    @property
    def server(self) -> Path:
        """The folder of its replica."""
        return self.data(APISERVER)

    @property
    def pki(self) -> Path:
        """The folder of the certificates, which all machines share."""
        return Layout(self.state).pki_dir

    @property
    def replica_files(self) -> tuple[Path, Path]:
        """The certificate and the key of the apiserver, which are named after the replica."""
        return self.pki / f"{self.server.name}.crt", self.pki / f"{self.server.name}.key"

    @property
    def secret_keys(self) -> Path:
        """The keys that encrypt Secrets, which all machines share."""
        return Layout(self.state).secret_keys

    def reference(self, path: Path) -> str:
        """Return how the apiserver's configuration names a file. Here that is the whole path, because some
        files are outside the folder of the replica."""
        return str(path)

    def client_config(self, component: str) -> Path:
        """Return the client configuration that is named after the component. Proxy and ingress share the
        howbelet's."""
        name = self.names[HOWBELET if component in (PROXY, INGRESS) else component]
        return Layout(self.state).clients_dir / f"{name}.yaml"

    def data(self, component: str) -> Path:
        """Return the data directory that is named after the component."""
        return self.state / self.names.get(component, component)


@dataclass(frozen=True)
class Layout:
    """The paths and ports of one cluster. It creates and opens nothing."""

    state_dir: Path
    base_port: int = DEFAULT_BASE_PORT

    def ports(self, name: str = "r1") -> Ports:
        """Return the ports of the machine that runs a component, such as `r1`, `g2` or `n3`. The number in
        the name is that of the machine, and the base ports of the machines are 10 apart."""
        return Ports(self.base_port + 10 * (int(name[1:]) - 1))

    def gateway_address(self, name: str) -> str:
        """Return the address of one gateway."""
        return f"{HOST}:{self.ports(name).gateway}"

    @property
    def local_api_port(self) -> int:
        """The port that leads to all gateways."""
        return self.ports().local_api

    @property
    def local_api_address(self) -> str:
        """The address that leads to all gateways."""
        return self.ports().local_api_address

    @property
    def ingress_ports(self) -> tuple[int, int]:
        """The ports of howbe-ingress for HTTP and HTTPS requests."""
        return self.base_port + 57, self.base_port + 58

    def api_address(self, replica_id: str) -> str:
        """Return the API address of a replica."""
        return f"{HOST}:{self.ports(replica_id).api}"

    @property
    def api_addresses(self) -> tuple[str, ...]:
        """The API addresses of all replicas."""
        return tuple(self.api_address(replica_id) for replica_id in REPLICA_IDS)

    @property
    def settings_file(self) -> Path:
        """The settings of the last start."""
        return self.state_dir / "cluster.yaml"

    @property
    def lock_file(self) -> Path:
        """The file that is locked while the cluster is started or stopped."""
        return self.state_dir / "lock"

    @property
    def pki_dir(self) -> Path:
        """The CA of the cluster and the certificates of the replicas."""
        return self.state_dir / "pki"

    @property
    def secret_keys(self) -> Path:
        """The keys that encrypt Secrets."""
        return self.pki_dir / "secret-keys.yaml"

    @property
    def admin_config(self) -> Path:
        """The administrator's client configuration."""
        return self.state_dir / "howbectl.yaml"

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig, with this cluster alone."""
        return self.state_dir / "kubeconfig"

    @property
    def log_dir(self) -> Path:
        """The folder with the log of each process."""
        return self.state_dir / "logs"

    @property
    def run_dir(self) -> Path:
        """The folder with the record of each running process."""
        return self.state_dir / "run"

    @property
    def clients_dir(self) -> Path:
        """The client configurations of components and nodes."""
        return self.state_dir / "clients"

    def data_dir(self, name: str) -> Path:
        """Return the data of a replica or of a howbelet."""
        return self.state_dir / name / "data" if name in REPLICA_IDS else self.state_dir / name

    def log_file(self, name: str) -> Path:
        """Return the log of a process."""
        return self.log_dir / f"{name}.log"

    def record_file(self, name: str) -> Path:
        """Return the record of a process."""
        return self.run_dir / f"{name}.pid"
