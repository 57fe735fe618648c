"""The files and ports of a machine. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from h9s.client.access.kubeconfig import GATEWAY_OFFSET, LOCAL_API_HOST, LOCAL_API_OFFSET

DEFAULT_BASE_PORT = 7400

APISERVER = "apiserver"
GATEWAY = "gateway"
SCHEDULER = "scheduler"
CONTROLLER_MANAGER = "controller-manager"
NOTIFIER = "notifier"
BACKUPS = "backups"
MACHINE_CONTROLLER = "machine-controller"
HOWBELET = "howbelet"
PROXY = "proxy"
INGRESS = "ingress"
#: The process that runs the components of an installed machine.
SUPERVISOR = "supervisor"


@dataclass(frozen=True)
class Layout:
    """The paths of a machine. It creates and opens nothing."""

    etc: Path = Path("/etc/h9s")
    state: Path = Path("/var/lib/h9s")
    run: Path = Path("/run/h9s")

    @property
    def configuration(self) -> Path:
        """The file with the user's settings (machine.proto). It may be missing."""
        return self.etc / "config.yaml"

    @property
    def environment(self) -> Path:
        """The file with the environment variables of the systemd service. It may be missing."""
        return self.etc / "environment"

    @property
    def token(self) -> Path:
        """The token of a machine whose cluster did not answer yet when it was installed."""
        return self.etc / "token"

    @property
    def acme_ca(self) -> Path:
        """The CA certificates of the ACME authority, if the machine got them from the cluster."""
        return self.etc / "cluster-acme-ca.crt"

    @property
    def admin_config(self) -> Path:
        """The administrator's client configuration, on servers."""
        return self.etc / "howbectl.yaml"

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig, for use on this machine."""
        return self.etc / "kubeconfig"

    @property
    def identity(self) -> Path:
        """The file that has this machine's role, node name and cluster id. It is written last when the
        machine has founded or joined a cluster."""
        return self.state / "machine.yaml"

    @property
    def name_refusal(self) -> Path:
        """The file that says why the cluster has refused this machine's name. Nothing runs here while it
        exists."""
        return self.state / "name-refused"

    @property
    def set_aside(self) -> Path:
        """The folder with the state that this machine had before it was reset to become a new one, as a
        clone is. Only a person removes it."""
        return self.state / "set-aside"

    @property
    def server(self) -> Path:
        """The folder with the files that only a server has."""
        return self.state / "server"

    @property
    def apiserver_config(self) -> Path:
        """The configuration of the apiserver."""
        return self.server / "apiserver.yaml"

    @property
    def apiserver_data(self) -> Path:
        """The data of the apiserver."""
        return self.server / "data"

    @property
    def pki(self) -> Path:
        """The folder of `ca_files` and `replica_files`."""
        return self.server / "pki"

    @property
    def ca_files(self) -> tuple[Path, Path]:
        """The certificate and the key of the cluster's CA."""
        return self.pki / "ca.crt", self.pki / "ca.key"

    @property
    def replica_files(self) -> tuple[Path, Path]:
        """The certificate and the key of the apiserver."""
        return self.pki / "replica.crt", self.pki / "replica.key"

    def reference(self, path: Path) -> str:
        """Return how the apiserver's configuration names a file: relative to itself, so the folder may be
        moved."""
        return str(path.relative_to(self.server))

    @property
    def secret_keys(self) -> Path:
        """The keys that encrypt Secrets."""
        return self.server / "secret-keys.yaml"

    @property
    def join_tokens(self) -> Path:
        """The tokens with which servers and workers join."""
        return self.server / "join-tokens.yaml"

    @property
    def notify_copy(self) -> Path:
        """The notifier's copy of the setting of `howbectl notify --save`, for use while the cluster is
        unreachable. It may be missing."""
        return self.server / "notify"

    @property
    def state_snapshots(self) -> Path:
        """The default directory of state snapshots."""
        return self.state / "backups"

    @property
    def takeover_record(self) -> Path:
        """The file that says what this machine took over by `--adopt`, and where that is."""
        return self.state / "adoption.yaml"

    @property
    def docker_note(self) -> Path:
        """Docker's configuration before it was changed for h9s."""
        return self.state / "docker-daemon.json.before"

    @property
    def default_storage_note(self) -> Path:
        """The value of `defaultStorage` that this server has applied."""
        return self.state / "default-storage"

    def client_config(self, component: str) -> Path:
        """Return the client configuration of a component. Proxy and ingress share the howbelet's."""
        if component in (HOWBELET, PROXY, INGRESS):
            return self.data(HOWBELET) / "howbelet.yaml"
        return self.state / "clients" / f"{component}.yaml"

    def data(self, component: str) -> Path:
        """Return the data directory of the howbelet, proxy or ingress. It is the one that these programs use
        by default when root runs them."""
        return self.state / component

    @property
    def supervisor_state(self) -> Path:
        """The JSON file that tells `h9s status` what the supervisor runs."""
        return self.run / "supervisor.json"

    @property
    def hangs(self) -> Path:
        """The folder with the last hang of each process."""
        return self.run / "hangs"

    @property
    def address_failures(self) -> Path:
        """The file with the failed calls of the machine's address command."""
        return self.run / "address-failures.json"

    @property
    def lock(self) -> Path:
        """The file that the supervisor locks while it runs."""
        return self.run / "lock"


@dataclass(frozen=True)
class Ports:
    """The ports of a machine."""

    base: int = DEFAULT_BASE_PORT

    @property
    def api(self) -> int:
        """The port of the apiserver's API."""
        return self.base

    @property
    def peer(self) -> int:
        """The port for Raft's messages between replicas."""
        return self.base + 1

    @property
    def join(self) -> int:
        """The port at which machines join."""
        return self.base + 3

    @property
    def gateway(self) -> int:
        """The port of Kubernetes' REST API."""
        return self.base + GATEWAY_OFFSET

    @property
    def local_api(self) -> int:
        """The port that forwards connections from this machine's programs to any of the gateways."""
        return self.base + LOCAL_API_OFFSET

    @property
    def local_api_address(self) -> str:
        """The "host:port" of `local_api`."""
        return f"{LOCAL_API_HOST}:{self.local_api}"

    @property
    def howbelet(self) -> int:
        """The howbelet's port for logs, exec and port-forward."""
        return self.base + 60

    def metrics(self, component: str) -> int:
        """Return the port of a component's metrics."""
        offsets = {
            APISERVER: 2,
            GATEWAY: GATEWAY_OFFSET + 1,
            SCHEDULER: 40,
            CONTROLLER_MANAGER: 50,
            MACHINE_CONTROLLER: 52,
            NOTIFIER: 53,
            BACKUPS: 54,
            PROXY: 55,
            INGRESS: 56,
            HOWBELET: 61,
        }
        return self.base + offsets[component]
