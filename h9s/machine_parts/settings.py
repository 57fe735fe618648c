"""Reads the settings of a machine from its configuration file and the command line, which takes precedence.

`proto/h9s/v1/machine.proto` has the fields. Every one is optional.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from pathlib import Path

from h9s._pb import machine_pb2, network_pb2
from h9s.api.manifests import json_mapping
from h9s.api.volumes import replication, storage
from h9s.apiserver.settings import new_network
from h9s.errors import UsageError
from h9s.files.yaml_files import read_yaml
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.settings import IngressSettings
from h9s.kubelet.nodes.labels_and_taints import parse_node_labels, parse_node_taints
from h9s.kubelet.settings import images as image_settings
from h9s.kubelet.settings.devices import parse_devices, parse_shares
from h9s.kubelet.settings.eviction import eviction_policy
from h9s.kubelet.settings.pools import parse_pools
from h9s.machine_parts.layout import DEFAULT_BASE_PORT, Ports
from h9s.syntax.addresses import is_ip

RUNTIMES = ("docker", "process")
POD_NETWORKS = ("cluster", "engine")
STATE_METRICS = ("local", "all", "none")
STORAGE_CLASSES = (storage.LOCAL_PATH_CLASS, replication.CLASS)
LOG_LEVELS = ("debug", "info", "warning", "error")
#: Fields that the howbelet has as options of the same names.
IMAGE_GC_FIELDS = (
    "image_gc_high_threshold",
    "image_gc_low_threshold",
    "minimum_image_ttl_duration",
    "image_gc_scope",
)
EVICTION_FIELDS = (
    "system_reserved",
    "eviction_hard",
    "eviction_pressure_transition_period",
    "enforce_node_allocatable",
)


@dataclass(frozen=True)
class StateSnapshotSettings:
    """The schedule of state snapshots, and how many stay. If `every_hours` is 0, none are made."""

    every_hours: int = 12
    keep: int = 5
    directory: Path | None = None


@dataclass(frozen=True)
class MachineSettings:
    """The settings of a machine. An empty `address` is detected later. `join` has the join addresses, as
    "host:port"."""

    node_name: str
    address: str = ""
    external_address: str = ""
    join: tuple[str, ...] = ()
    token_file: str = ""
    agent_token_file: str = ""
    worker: bool = True
    node_labels: Mapping[str, str] = field(default_factory=dict)
    node_taints: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    shared_devices: tuple[str, ...] = ()
    #: The folders of the pools, by their names.
    pools: Mapping[str, str] = field(default_factory=dict)
    gpus: bool = True
    #: Those of `IMAGE_GC_FIELDS` that are set.
    image_gc: Mapping[str, int | str] = field(default_factory=dict)
    #: Those of `EVICTION_FIELDS` that are set.
    eviction: Mapping[str, str] = field(default_factory=dict)
    runtime: str = "docker"
    pod_network: str = "cluster"
    ingress: bool = False
    access_log: bool = True
    #: Which requests the ingress serves, and how: its classes, trusted proxies and the limit for headers.
    requests: IngressSettings = field(default_factory=IngressSettings)
    acme: AcmeSettings = field(default_factory=AcmeSettings)
    manage_firewall: bool = True
    #: If it is empty, the cluster's default storage class stays as it is.
    default_storage: str = ""
    #: The servers' virtual IP address, or "" for none.
    vip: str = ""
    #: The network interface for virtual addresses. If it is empty, that of `address` is used.
    interface: str = ""
    #: The program that moves a provider's floating addresses, or "". It runs as root, so only the machine's
    #: own file may name it.
    address_command: str = ""
    ports: Ports = field(default_factory=Ports)
    metrics_host: str = "127.0.0.1"
    #: If one of these two is empty, the component uses its own default.
    state_metrics: str = ""
    log_dir: str = ""
    network: network_pb2.ClusterNetworkSpec = field(default_factory=network_pb2.ClusterNetworkSpec)
    state_snapshots: StateSnapshotSettings = StateSnapshotSettings()
    log_level: str = "info"
    #: Whether a new machine inherits the cluster's defaults (`h9s.machine.joining.defaults`).
    cluster_defaults: bool = True
    #: The fields of machine.proto that the file or an option sets. No default of the cluster replaces them.
    given: frozenset[str] = field(default=frozenset(), compare=False)


def load_settings(path: Path, options: machine_pb2.MachineConfiguration | None = None) -> MachineSettings:
    """Read the configuration file, if there is one. The fields that `options` sets override it.

    Raises UsageError with all problems.
    """
    configuration = machine_pb2.MachineConfiguration()
    options = options or machine_pb2.MachineConfiguration()
    given = {descriptor.name for descriptor, _ in options.ListFields()}
    if path.exists():
        document = read_yaml(path, what="the configuration")
        if document not in (None, ""):
            if not isinstance(document, dict):
                raise UsageError(f"{path}: expected a mapping, found {type(document).__name__}")
            unread = json_mapping.read(configuration, document)
            problems = [f"{problem.path}: {problem.message}" for problem in unread]
            _refuse(problems or list(_problems(configuration)), f"{path}: ")
            # A protobuf message cannot tell an empty list from a missing one, so look at the document.
            given |= {each.name for each in options.DESCRIPTOR.fields if each.json_name in document}
            # Raises UsageError for ranges that no cluster can have.
            new_network(configuration.network, source=path)
    _refuse(list(_problems(options)), "")
    new_network(options.network, source=Path("the command line"))
    # MergeFrom appends to lists, but an option must replace the file's value. Only `network` is merged field
    # by field.
    for descriptor, _ in options.ListFields():
        if descriptor.name != "network":
            configuration.ClearField(descriptor.name)  # type: ignore[arg-type]
    if options.network.trusted_networks:
        configuration.network.ClearField("trusted_networks")
    configuration.MergeFrom(options)
    settings = replace(_settings(configuration, folder=path.parent), given=frozenset(given))
    # A shared device may be named in the file and offered by an option, so this is checked after the merge.
    parse_shares(settings.shared_devices, parse_devices(settings.devices))
    # The file may keep an ACME e-mail address while the ingress is off. Only the option requires an ingress.
    settings.acme.check(has_ingress=settings.ingress or not options.acme_email)
    _requests(options).require_ingress(settings.ingress)
    if options.acme_ca_file:
        # Check the file only when the option is given. A file that is lost later must not keep the control
        # plane from starting.
        settings.acme.tls_context()
    return settings


def _settings(message: machine_pb2.MachineConfiguration, *, folder: Path) -> MachineSettings:
    default = MachineSettings(node_name=message.node_name or socket.gethostname().lower())
    ports = Ports(message.base_port or DEFAULT_BASE_PORT)
    return MachineSettings(
        node_name=default.node_name,
        address=message.address,
        external_address=message.external_address,
        join=tuple(_with_port(address, ports.join) for address in message.join),
        token_file=_path(folder, message.token_file),
        agent_token_file=_path(folder, message.agent_token_file),
        worker=message.worker if message.HasField("worker") else default.worker,
        node_labels=dict(message.node_labels),
        node_taints=tuple(message.node_taints),
        devices=tuple(message.devices),
        shared_devices=tuple(message.shared_devices),
        pools=dict(message.pools),
        gpus=message.gpus if message.HasField("gpus") else default.gpus,
        image_gc=_image_gc(message),
        eviction=_eviction(message),
        runtime=message.runtime or default.runtime,
        pod_network=message.pod_network or default.pod_network,
        ingress=message.ingress,
        access_log=message.access_log if message.HasField("access_log") else default.access_log,
        requests=_requests(message),
        acme=AcmeSettings(message.acme_email, message.acme_server, _path(folder, message.acme_ca_file)),
        manage_firewall=message.manage_firewall
        if message.HasField("manage_firewall")
        else default.manage_firewall,
        default_storage=message.default_storage,
        vip=message.vip,
        address_command=_path(folder, message.address_command),
        interface=message.interface,
        ports=ports,
        metrics_host=message.metrics_host or default.metrics_host,
        state_metrics=message.state_metrics,
        log_dir=message.log_dir if message.log_dir == "none" else _path(folder, message.log_dir),
        network=message.network,
        state_snapshots=_state_snapshots(message, folder),
        log_level=message.log_level or default.log_level,
        cluster_defaults=message.cluster_defaults or not message.HasField("cluster_defaults"),
    )


def _state_snapshots(message: machine_pb2.MachineConfiguration, folder: Path) -> StateSnapshotSettings:
    # `backups` is the former name of `stateSnapshots`.
    fields = (*message.backups.ListFields(), *message.state_snapshots.ListFields())
    given = {each.name: value for each, value in fields}
    if "directory" in given:
        given["directory"] = Path(_path(folder, given["directory"]))
    return StateSnapshotSettings(**given)


def _requests(message: machine_pb2.MachineConfiguration) -> IngressSettings:
    """Return the settings for the requests that the ingress serves. Raises UsageError."""
    return IngressSettings(
        tuple(message.ingress_classes), tuple(message.trusted_proxies), message.max_header_size
    )


def _image_gc(message: machine_pb2.MachineConfiguration) -> dict[str, int | str]:
    """Return the given settings for the removal of unused images. Raises UsageError.

    They are checked here and not in `_problems`, which sees the file and the options separately. One
    threshold may be in the file, and the other among the options.
    """
    given = {each.name: value for each, value in message.ListFields() if each.name in IMAGE_GC_FIELDS}
    # The policy is built only to check the values.
    image_settings.image_gc_policy(
        high=given.get("image_gc_high_threshold", image_settings.DEFAULT_HIGH_PERCENT),
        low=given.get("image_gc_low_threshold", image_settings.DEFAULT_LOW_PERCENT),
        minimum_age=message.minimum_image_ttl_duration or image_settings.DEFAULT_MINIMUM_AGE,
        scope=message.image_gc_scope or "all",
    )
    return given


def _eviction(message: machine_pb2.MachineConfiguration) -> dict[str, str]:
    """Return the given settings for the eviction of pods. Raises UsageError."""
    given = {each.name: value for each, value in message.ListFields() if each.name in EVICTION_FIELDS}
    # The policy is built only to check the values.
    eviction_policy(**given)
    return given


def _refuse(problems: list[str], prefix: str) -> None:
    if problems:
        raise UsageError(prefix + "; ".join(problems))


def _problems(message: machine_pb2.MachineConfiguration) -> Iterator[str]:
    for descriptor, value in message.ListFields():
        if value == "":
            yield f"{descriptor.json_name}: is empty"
    for name, choices in (
        ("runtime", RUNTIMES),
        ("pod_network", POD_NETWORKS),
        ("log_level", LOG_LEVELS),
        ("state_metrics", STATE_METRICS),
        ("default_storage", STORAGE_CLASSES),
    ):
        value = getattr(message, name)
        if value and value not in choices:
            yield f"{_json(name)}: unknown value {value!r}; valid values are {', '.join(choices)}"
    for name in ("address", "vip", "metrics_host"):
        value = getattr(message, name)
        if value and not is_ip(value):
            yield f"{_json(name)}: {value!r} is not an IP address"
    if message.external_address and (":" in message.external_address or not is_ip(message.external_address)):
        yield f"externalAddress: {message.external_address!r} is not an IPv4 address"
    elif message.external_address and not _is_reachable(IPv4Address(message.external_address)):
        yield f"externalAddress: no other machine can reach {message.external_address}"
    for address in message.join:
        if not _is_host(address):
            yield f"join: {address!r} is not of the form host or host:port"
    try:
        # The howbelet would refuse them too, but only after the machine was set up.
        parse_node_labels(f"{key}={value}" for key, value in sorted(message.node_labels.items()))
        parse_node_taints(message.node_taints)
        parse_devices(message.devices)
        parse_pools(f"{name}={folder}" for name, folder in sorted(message.pools.items()))
    except UsageError as error:
        yield error.message
    if message.HasField("base_port") and not 1024 <= message.base_port <= 65_000:
        yield f"basePort: expected a port from 1024 to 65000, found {message.base_port}"
    yield from _state_snapshot_problems(message)


def _state_snapshot_problems(message: machine_pb2.MachineConfiguration) -> Iterator[str]:
    for name, given in (("stateSnapshots", message.state_snapshots), ("backups", message.backups)):
        if given.every_hours < 0:
            yield f"{name}.everyHours: expected 0 or more, found {given.every_hours}"
        if given.HasField("keep") and given.keep < 1:
            yield f"{name}.keep: expected a positive number, found {given.keep}"
        if given.HasField("directory") and not given.directory:
            yield f"{name}.directory: is empty"
    former = dict(message.backups.ListFields())
    for each, value in message.state_snapshots.ListFields():
        if former.get(each, value) != value:
            yield (
                f"stateSnapshots.{each.json_name} is {value}, but backups.{each.json_name} is {former[each]}:"
                " these are two names of one setting, so remove one of them"
            )


def _json(name: str) -> str:
    return str(machine_pb2.MachineConfiguration.DESCRIPTOR.fields_by_name[name].json_name)


def _is_reachable(address: IPv4Address) -> bool:
    return not (address.is_loopback or address.is_multicast or address.is_unspecified or address.is_reserved)


def _is_host(text: str) -> bool:
    host, colon, port = text.partition(":")
    if not host:
        return False
    return not colon or (port.isdecimal() and 0 < int(port) < 65536)


def _with_port(address: str, port: int) -> str:
    return address if ":" in address else f"{address}:{port}"


def _path(folder: Path, text: str) -> str:
    """Resolve a path relative to the folder of the configuration file. "-" stands for standard input."""
    return text if text in ("", "-") else str(folder / Path(text).expanduser())
