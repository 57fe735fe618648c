"""Decides which processes and files a machine has. Pure.

`inventory_of` turns a `MachineSpec` into the command lines of the machine's components, their client
configurations and the apiserver's configuration. `h9s server`, `h9s agent`, `h9s up` and the laboratory all
use it.

In this module, a *kind* is a kind of component, such as "scheduler", and not a kind of API object.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from h9s import pki
from h9s._pb import apiserver_pb2, network_pb2
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.machine_parts.layout import (
    APISERVER,
    BACKUPS,
    CONTROLLER_MANAGER,
    GATEWAY,
    HOWBELET,
    INGRESS,
    MACHINE_CONTROLLER,
    NOTIFIER,
    PROXY,
    SCHEDULER,
    Layout,
)
from h9s.machine_parts.settings import MachineSettings
from h9s.syntax.addresses import format_address

#: The maximum length of the common name in a certificate.
LONGEST_NAME = 64
#: The administrator's certificate lasts this long, because nothing renews it automatically.
_ADMIN_DAYS = 3650


@dataclass(frozen=True)
class Program:
    """The code that runs as a kind of component: the click command `main` of `module`.

    `command` is its name as a program, if it is installed as one. `metrics` are the prefixes of its metrics'
    names. Under a supervisor, all programs with the same `process` run together in one process of that name.
    A program without `process` runs in a process of its own.
    """

    module: str
    command: str = ""
    metrics: tuple[str, ...] = ()
    process: str = ""


CONTROL_LOOPS = "control-loops"
#: In start order. The proxy is before the howbelet, so that pods can resolve names from the beginning.
PROGRAMS = {
    APISERVER: Program(
        "h9s.apiserver.__main__", "howbe-apiserver", ("h9s_apiserver_", "h9s_raft_", "h9s_store_")
    ),
    GATEWAY: Program("h9s.gateway.__main__", "howbe-gateway", ("h9s_gateway_",)),
    SCHEDULER: Program("h9s.scheduler.__main__", "howbe-scheduler", ("h9s_scheduler_",), CONTROL_LOOPS),
    CONTROLLER_MANAGER: Program(
        "h9s.controllers.__main__", "howbe-controller-manager", ("h9s_controller_",), CONTROL_LOOPS
    ),
    NOTIFIER: Program("h9s.notifier.__main__", "howbe-notifier", process=CONTROL_LOOPS),
    BACKUPS: Program("h9s.backups.__main__", "howbe-backups", process=CONTROL_LOOPS),
    MACHINE_CONTROLLER: Program("h9s.machine.controller.__main__"),
    PROXY: Program("h9s.proxy.__main__", "howbe-proxy", ("h9s_proxy_", "h9s_dns_"), PROXY),
    HOWBELET: Program("h9s.kubelet.__main__", "howbelet", ("h9s_kubelet_",)),
    INGRESS: Program("h9s.ingress.__main__", "howbe-ingress", ("h9s_ingress_",), PROXY),
}
CONTROL_PLANE = (APISERVER, GATEWAY, SCHEDULER, CONTROLLER_MANAGER, NOTIFIER, BACKUPS)


def kinds_of(settings: MachineSettings, *, is_server: bool) -> tuple[str, ...]:
    """Return the kinds of components that `h9s server` or `h9s agent` runs, in start order."""
    without_node = (*(CONTROL_PLANE if is_server else ()), MACHINE_CONTROLLER)
    if is_server and not settings.worker:
        return without_node
    return (*without_node, PROXY, HOWBELET, *([INGRESS] if settings.ingress else []))


@dataclass(frozen=True)
class MachineSpec:
    """The description of a machine. `address` is its own, and `kinds` are those of its components, in start
    order."""

    settings: MachineSettings
    layout: Layout
    address: str
    kinds: tuple[str, ...]
    cluster_id: str = ""
    #: All replicas that the machine knows of, including its own.
    replicas: Sequence[apiserver_pb2.ReplicaConfiguration] = ()
    #: For each kind, the name of its process and certificate, such as "r1" for the apiserver. It is set only
    #: where several machines share a host, as in a local cluster.
    names: Mapping[str, str] = field(default_factory=dict)
    #: Whether the apiserver and the gateway listen on all addresses. They need that to answer at a virtual
    #: address, which the machine holds only at times.
    listens_everywhere: bool = True
    certificate_days: int = 365

    @classmethod
    def alone(
        cls, settings: MachineSettings, layout: Layout, address: str, *, is_server: bool
    ) -> MachineSpec:
        """Return a machine that has its host to itself, as with `h9s server` or `h9s agent`."""
        return cls(settings, layout, address, kinds_of(settings, is_server=is_server))

    @property
    def is_server(self) -> bool:
        """Whether the machine has the whole control plane."""
        return CONTROLLER_MANAGER in self.kinds

    @property
    def bind_address(self) -> str:
        """The address on which the machine's apiserver and gateway listen."""
        everywhere = "::" if ":" in self.address else "0.0.0.0"
        return everywhere if self.listens_everywhere else self.address

    @property
    def host_name(self) -> str:
        """The name of its host, for certificates."""
        # Only the machines of a local cluster have `names`.
        return "localhost" if self.names else self.settings.node_name

    @property
    def replica(self) -> apiserver_pb2.ReplicaConfiguration:
        """The id and the addresses of the machine's own replica."""
        ports = self.settings.ports
        return apiserver_pb2.ReplicaConfiguration(
            id=self.names.get(APISERVER, self.settings.node_name),
            api_address=format_address(self.address, ports.api),
            peer_address=format_address(self.address, ports.peer),
            join_address=format_address(self.address, ports.join),
        )

    @property
    def servers(self) -> tuple[str, ...]:
        """The API addresses for its clients: its own first."""
        replicas = [self.replica, *self.replicas] if APISERVER in self.kinds else self.replicas
        return tuple(dict.fromkeys(replica.api_address for replica in replicas))

    def certificate_name(self, kind: str) -> str:
        """Return the name in a component's certificate. Its suffix tells the apiservers what the component
        may do."""
        suffix = "" if kind == HOWBELET else f".{kind}"
        if kind == BACKUPS:
            # A restore must be able to create old objects that break a newer rule of validation. Apiservers
            # of all versions allow that to a machine controller, so the name ends like that of one.
            suffix += f".{MACHINE_CONTROLLER}"
        elif kind in self.names:
            return self.names[kind]
        return self.settings.node_name[: LONGEST_NAME - len(suffix)] + suffix


@dataclass(frozen=True)
class Component:
    """A component to start: the click command `main` of `module`, with its arguments. `ports` says what each
    port is for. `process` means the same as in `Program`."""

    name: str
    module: str
    arguments: tuple[str, ...] = ()
    kind: str = ""
    ports: Mapping[int, str] = field(default_factory=dict)
    process: str = ""

    def with_options(self, *options: str, ports: Mapping[int, str] | None = None) -> Component:
        """Return the component with further options, and the ports that these add."""
        return replace(self, arguments=(*self.arguments, *options), ports={**self.ports, **(ports or {})})

    def command(self, programs: Path) -> tuple[str, ...]:
        """Return the component's command line as a program of its own. `programs` is the folder of the
        executables."""
        return (str(programs / PROGRAMS[self.kind].command), *self.arguments)


@dataclass(frozen=True)
class ClientFile:
    """A client configuration, and whom its certificate names."""

    path: Path
    name: str
    role: str
    days: int


@dataclass(frozen=True)
class MachineInventory:
    """The processes and files of a machine. The gateway's certificate is not among `clients`: it depends on
    the cluster's network (`h9s.machine_parts.certificates`)."""

    #: By kind, in start order.
    components: dict[str, Component]
    clients: tuple[ClientFile, ...]
    #: The configuration of the machine's apiserver. It is unused on a machine without one.
    configuration: apiserver_pb2.ApiserverConfiguration


def inventory_of(machine: MachineSpec) -> MachineInventory:
    """Return the processes and files of a machine."""
    components = {kind: _component(kind, machine) for kind in machine.kinds}
    return MachineInventory(components, _clients(machine), _configuration(machine))


def passed_on_metrics(machine: MachineSpec) -> list[str]:
    """Return the options with which a howbelet passes on the metrics of this machine's other components."""
    settings = machine.settings
    # A component that listens on all addresses is reached over the loopback.
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(settings.metrics_host, settings.metrics_host)
    options = []
    for kind in machine.kinds:
        if kind != HOWBELET:
            name = machine.names.get(kind, kind)
            job = kind if name == kind else f"{kind}/{name}"
            options.append(f"--component-metrics={job}={format_address(host, settings.ports.metrics(kind))}")
    return options


def _component(kind: str, machine: MachineSpec) -> Component:
    settings, layout, ports = machine.settings, machine.layout, machine.settings.ports
    client = ["--client-config", str(layout.client_config(kind))]
    metrics = ["--metrics-address", f"{settings.metrics_host}:{ports.metrics(kind)}"]
    on_node = ["--node-name", settings.node_name, "--data-dir", str(layout.data(kind)), *metrics]
    listens = {}
    if kind == APISERVER:
        arguments = ["serve", "--config", str(layout.apiserver_config)]
        listens = {ports.api: "API", ports.peer: "peers", ports.join: "joining machines"}
    elif kind == GATEWAY:
        arguments = [*client, "--address", format_address(machine.bind_address, ports.gateway), *metrics]
        arguments += ["--advertise-address", format_address(machine.address, ports.gateway)]
        listens = {ports.gateway: "REST API"}
    elif kind in (SCHEDULER, CONTROLLER_MANAGER):
        arguments = [*client, "--identity", machine.names.get(kind, f"{settings.node_name}.{kind}"), *metrics]
        if kind == CONTROLLER_MANAGER and settings.state_metrics:
            arguments += ["--state-metrics", settings.state_metrics]
    elif kind == NOTIFIER:
        arguments = [*client, "--identity", settings.node_name, *metrics]
        arguments += ["--checkpoint", str(layout.notify_copy)]
    elif kind == BACKUPS:
        arguments = [*client, "--identity", settings.node_name, *metrics]
        arguments += ["--apiserver-config", str(layout.apiserver_config)]
    elif kind == MACHINE_CONTROLLER:
        arguments = ["--address", machine.address, *metrics]
    elif kind == PROXY:
        arguments = [*client, *on_node]
    elif kind == HOWBELET:
        arguments = [*(_rejoin(machine) or client), *on_node, *_howbelet_options(machine)]
        listens = {ports.howbelet: "logs and exec"}
    else:
        # The only kind that is left is the ingress.
        arguments = [*client, *on_node, *settings.requests.arguments(), *settings.acme.arguments()]
        if not settings.access_log:
            arguments.append("--no-access-log")
    listens[ports.metrics(kind)] = "metrics"
    name = machine.names.get(kind, kind)
    program = PROGRAMS[kind]
    return Component(name, program.module, tuple(arguments), kind, listens, program.process)


def _rejoin(machine: MachineSpec) -> list[str]:
    """Return the options with which a worker joins again if it was off until its certificate expired. There
    are none on a server, or without a join address and a token file that can be read again."""
    settings = machine.settings
    if machine.is_server or not settings.join or settings.token_file in ("", "-"):
        return []
    return ["--join", settings.join[0], "--token-file", settings.token_file]


def _howbelet_options(machine: MachineSpec) -> tuple[str, ...]:
    settings = machine.settings
    # Published ports answer at the virtual address too.
    external = settings.external_address or (settings.vip if machine.is_server else "")
    return (
        *("--address", machine.address),
        *(("--external-address", external) if external else ()),
        *("--port", str(settings.ports.howbelet)),
        *("--runtime", settings.runtime),
        *("--pod-network", settings.pod_network),
        # The proxy provides the cluster's DNS, and may start late on a busy machine. The howbelet waits for
        # it, because a pod that starts earlier would never use that DNS.
        "--dns-patience=60",
        *(f"--node-label={name}={value}" for name, value in sorted(settings.node_labels.items())),
        *((f"--node-label={SERVER_LABEL}=true",) if machine.is_server else ()),
        *(f"--node-taint={taint}" for taint in settings.node_taints),
        *(("--log-dir", settings.log_dir) if settings.log_dir else ()),
        *(f"--device={device}" for device in settings.devices),
        *(f"--share-device={share}" for share in settings.shared_devices),
        *(f"--pool={name}={folder}" for name, folder in sorted(settings.pools.items())),
        *(() if settings.gpus else ("--no-gpus",)),
        # Machines with `names` share a host, where both copies of a replicated volume would be on one disk.
        *(() if machine.names else ("--replicated-volumes",)),
        *(
            f"--{name.replace('_', '-')}={value}"
            for name, value in {**settings.image_gc, **settings.eviction}.items()
        ),
        *passed_on_metrics(machine),
    )


def _clients(machine: MachineSpec) -> tuple[ClientFile, ...]:
    roles = {
        SCHEDULER: pki.ROLE_COMPONENT,
        CONTROLLER_MANAGER: pki.ROLE_COMPONENT,
        NOTIFIER: pki.ROLE_COMPONENT,
        # Only administrators may read the cluster's own Secrets, copy its state and change its members.
        BACKUPS: pki.ROLE_ADMIN,
        MACHINE_CONTROLLER: pki.ROLE_ADMIN,
    }
    roles = {kind: role for kind, role in roles.items() if machine.is_server and kind in machine.kinds}
    # A server that runs no pods gets a howbelet's certificate too, since it may become a worker later.
    if machine.is_server or HOWBELET in machine.kinds:
        roles[HOWBELET] = pki.ROLE_NODE
    layout, days = machine.layout, machine.certificate_days
    clients = [
        ClientFile(layout.client_config(kind), machine.certificate_name(kind), role, days)
        for kind, role in roles.items()
    ]
    if machine.is_server:
        clients.append(ClientFile(layout.admin_config, "admin", pki.ROLE_ADMIN, _ADMIN_DAYS))
    return tuple(clients)


def _configuration(machine: MachineSpec) -> apiserver_pb2.ApiserverConfiguration:
    layout, settings, own = machine.layout, machine.settings, machine.replica
    certificate, key = map(layout.reference, layout.replica_files)
    ca, ca_key = map(layout.reference, layout.ca_files)
    configuration = apiserver_pb2.ApiserverConfiguration(
        cluster_id=machine.cluster_id,
        replica_id=own.id,
        data_dir=layout.reference(layout.apiserver_data),
        api_address=own.api_address,
        peer_address=own.peer_address,
        metrics_address=format_address(settings.metrics_host, settings.ports.metrics(APISERVER)),
        join_address=own.join_address,
        replicas=machine.replicas,
        pki=apiserver_pb2.PkiConfiguration(ca=ca, ca_key=ca_key, certificate=certificate, key=key),
        secret_keys=layout.reference(layout.secret_keys),
    )
    if machine.listens_everywhere:
        configuration.bind_address = machine.bind_address
    if settings.network != network_pb2.ClusterNetworkSpec():
        configuration.network.CopyFrom(settings.network)
    return configuration
