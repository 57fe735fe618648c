"""The settings of a machine: its configuration file, and options of the command line before it.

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
from h9s.kubelet.settings.devices import parse_devices
from h9s.kubelet.settings.eviction import eviction_policy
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
    """The settings of a machine. An empty `address` is still to be found. `join` has the join addresses, as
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
    gpus: bool = True
    #: Those of `IMAGE_GC_FIELDS` that are set.
    image_gc: Mapping[str, int | str] = field(default_factory=dict)
    #: Those of `EVICTION_FIELDS` that are set.
    eviction: Mapping[str, str] = field(default_factory=dict)
    runtime: str = "docker"
    pod_network: str = "cluster"
    ingress: bool = False
    access_log: bool = True
    requests: IngressSettings = field(default_factory=IngressSettings)
    acme: AcmeSettings = field(default_factory=AcmeSettings)
    manage_firewall: bool = True
    #: "": the cluster's default class stays as it is.
    default_storage: str = ""
    vip: str = ""
    interface: str = ""
    ports: Ports = field(default_factory=Ports)
    metrics_host: str = "127.0.0.1"
    #: These two: "" is the default of the component.
    state_metrics: str = ""
    log_dir: str = ""
    network: network_pb2.ClusterNetworkSpec = field(default_factory=network_pb2.ClusterNetworkSpec)
    state_snapshots: StateSnapshotSettings = StateSnapshotSettings()
    log_level: str = "info"
    cluster_defaults: bool = True
    #: The fields of machine.proto that the file or an option sets. No default of the cluster replaces them.
    given: frozenset[str] = field(default=frozenset(), compare=False)


def load_settings(path: Path, options: machine_pb2.MachineConfiguration | None = None) -> MachineSettings:
    """Read the configuration file, if there is one; what `options` has comes first.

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
            # The message cannot tell an empty list from a missing one.
            given |= {each.name for each in options.DESCRIPTOR.fields if each.json_name in document}
            # Raises UsageError for ranges that no cluster can have.
            new_network(configuration.network, source=path)
    _refuse(list(_problems(options)), "")
    new_network(options.network, source=Path("the command line"))
    for descriptor, _ in options.ListFields():
        if descriptor.name != "network":
            configuration.ClearField(descriptor.name)  # type: ignore[arg-type]
    if options.network.trusted_networks:
        configuration.network.ClearField("trusted_networks")
    configuration.MergeFrom(options)
    settings = replace(_settings(configuration, folder=path.parent), given=frozenset(given))
    # The file may keep the address while the ingress is off.
    settings.acme.check(has_ingress=settings.ingress or not options.acme_email)
    _requests(options).require_ingress(settings.ingress)
    if options.acme_ca_file:
        # Check the file only when the option is given. A file that is lost later must not keep the control
        # plane from starting.
        settings.acme.tls_context()
    return settings


def _settings(found: machine_pb2.MachineConfiguration, *, folder: Path) -> MachineSettings:
    default = MachineSettings(node_name=found.node_name or socket.gethostname().lower())
    ports = Ports(found.base_port or DEFAULT_BASE_PORT)
    return MachineSettings(
        node_name=default.node_name,
        address=found.address,
        external_address=found.external_address,
        join=tuple(_with_port(address, ports.join) for address in found.join),
        token_file=_path(folder, found.token_file),
        agent_token_file=_path(folder, found.agent_token_file),
        worker=found.worker if found.HasField("worker") else default.worker,
        node_labels=dict(found.node_labels),
        node_taints=tuple(found.node_taints),
        devices=tuple(found.devices),
        gpus=found.gpus if found.HasField("gpus") else default.gpus,
        image_gc=_image_gc(found),
        eviction=_eviction(found),
        runtime=found.runtime or default.runtime,
        pod_network=found.pod_network or default.pod_network,
        ingress=found.ingress,
        access_log=found.access_log if found.HasField("access_log") else default.access_log,
        requests=_requests(found),
        acme=AcmeSettings(found.acme_email, found.acme_server, _path(folder, found.acme_ca_file)),
        manage_firewall=found.manage_firewall
        if found.HasField("manage_firewall")
        else default.manage_firewall,
        default_storage=found.default_storage,
        vip=found.vip,
        interface=found.interface,
        ports=ports,
        metrics_host=found.metrics_host or default.metrics_host,
        state_metrics=found.state_metrics,
        log_dir=found.log_dir if found.log_dir == "none" else _path(folder, found.log_dir),
        network=found.network,
        state_snapshots=_state_snapshots(found, folder),
        log_level=found.log_level or default.log_level,
        cluster_defaults=found.cluster_defaults or not found.HasField("cluster_defaults"),
    )


def _state_snapshots(found: machine_pb2.MachineConfiguration, folder: Path) -> StateSnapshotSettings:
    fields = (*found.backups.ListFields(), *found.state_snapshots.ListFields())
    given = {each.name: value for each, value in fields}
    if "directory" in given:
        given["directory"] = Path(_path(folder, given["directory"]))
    return StateSnapshotSettings(**given)


def _requests(found: machine_pb2.MachineConfiguration) -> IngressSettings:
    """Return the settings for the requests that the ingress serves. Raises UsageError."""
    return IngressSettings(tuple(found.ingress_classes), tuple(found.trusted_proxies), found.max_header_size)


def _image_gc(found: machine_pb2.MachineConfiguration) -> dict[str, int | str]:
    """Return the given settings for the removal of unused images. Raises UsageError.

    They are checked last, because one threshold may be in the file, and the other among the options.
    """
    given = {each.name: value for each, value in found.ListFields() if each.name in IMAGE_GC_FIELDS}
    image_settings.image_gc_policy(
        high=given.get("image_gc_high_threshold", image_settings.DEFAULT_HIGH_PERCENT),
        low=given.get("image_gc_low_threshold", image_settings.DEFAULT_LOW_PERCENT),
        minimum_age=found.minimum_image_ttl_duration or image_settings.DEFAULT_MINIMUM_AGE,
        scope=found.image_gc_scope or "all",
    )
    return given


def _eviction(found: machine_pb2.MachineConfiguration) -> dict[str, str]:
    """Return the given settings for the eviction of pods. Raises UsageError."""
    given = {each.name: value for each, value in found.ListFields() if each.name in EVICTION_FIELDS}
    eviction_policy(**given)
    return given


def _refuse(problems: list[str], prefix: str) -> None:
    if problems:
        raise UsageError(prefix + "; ".join(problems))


def _problems(found: machine_pb2.MachineConfiguration) -> Iterator[str]:
    for descriptor, value in found.ListFields():
        if value == "":
            yield f"{descriptor.json_name}: is empty"
    for name, choices in (
        ("runtime", RUNTIMES),
        ("pod_network", POD_NETWORKS),
        ("log_level", LOG_LEVELS),
        ("state_metrics", STATE_METRICS),
        ("default_storage", STORAGE_CLASSES),
    ):
        value = getattr(found, name)
        if value and value not in choices:
            yield f"{_json(name)}: unknown value {value!r}; valid values are {', '.join(choices)}"
    for name in ("address", "vip", "metrics_host"):
        value = getattr(found, name)
        if value and not is_ip(value):
            yield f"{_json(name)}: {value!r} is not an IP address"
    if found.external_address and (":" in found.external_address or not is_ip(found.external_address)):
        yield f"externalAddress: {found.external_address!r} is not an IPv4 address"
    elif found.external_address and not _is_reachable(IPv4Address(found.external_address)):
        yield f"externalAddress: no other machine can reach {found.external_address}"
    for address in found.join:
        if not _is_host(address):
            yield f"join: {address!r} is not of the form host or host:port"
    try:
        # The howbelet would refuse them too, but only after the machine was set up.
        parse_node_labels(f"{key}={value}" for key, value in sorted(found.node_labels.items()))
        parse_node_taints(found.node_taints)
        parse_devices(found.devices)
    except UsageError as error:
        yield error.message
    if found.HasField("base_port") and not 1024 <= found.base_port <= 65_000:
        yield f"basePort: expected a port from 1024 to 65000, found {found.base_port}"
    yield from _state_snapshot_problems(found)


def _state_snapshot_problems(found: machine_pb2.MachineConfiguration) -> Iterator[str]:
    for name, given in (("stateSnapshots", found.state_snapshots), ("backups", found.backups)):
        if given.every_hours < 0:
            yield f"{name}.everyHours: expected 0 or more, found {given.every_hours}"
        if given.HasField("keep") and given.keep < 1:
            yield f"{name}.keep: expected a positive number, found {given.keep}"
        if given.HasField("directory") and not given.directory:
            yield f"{name}.directory: is empty"
    former = dict(found.backups.ListFields())
    for each, value in found.state_snapshots.ListFields():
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
    return bool(host) and (not colon or (port.isdecimal() and 0 < int(port) < 65536))


def _with_port(address: str, port: int) -> str:
    return address if ":" in address else f"{address}:{port}"


def _path(folder: Path, text: str) -> str:
    """Resolve a path relative to the folder of the configuration file. "-" stands for standard input."""
    return text if text in ("", "-") else str(folder / Path(text).expanduser())
