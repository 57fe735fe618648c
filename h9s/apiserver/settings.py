"""The apiserver's configuration file: YAML in, one frozen dataclass out.

`proto/h9s/v1/apiserver.proto` has the fields. They are read as manifests are, so errors look the same: they
name the file, the field, and what was expected.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from google.protobuf.message import Message

from h9s._pb import apiserver_pb2, network_pb2
from h9s.api import validation
from h9s.api.defaults import set_defaults
from h9s.api.manifests import json_mapping
from h9s.api.network.cluster_network import DIRECT, NAME
from h9s.apiserver.data.data_dir import AUDIT
from h9s.errors import UsageError
from h9s.files.yaml_files import read_yaml
from h9s.raft.settings import HistorySettings
from h9s.syntax.addresses import format_address, is_ip


@dataclass(frozen=True)
class ReplicaSettings:
    """One member of the control plane. Addresses are "host:port"."""

    id: str
    api_address: str
    peer_address: str
    #: Where machines join; empty if unknown.
    join_address: str = ""


@dataclass(frozen=True)
class PkiSettings:
    """Where the certificates are. The CA's key signs the certificates of joining nodes."""

    ca: Path
    ca_key: Path
    certificate: Path
    key: Path


@dataclass(frozen=True)
class Timings:
    """The durations that can be configured, in milliseconds."""

    #: The shortest and longest time without a message of the leader before an election. The connections of a
    #: killed leader break, so it is replaced at once.
    election_timeout_ms: tuple[int, int] = (1000, 1500)
    heartbeat_ms: int = 100
    #: Without a heartbeat for so long, a node is not ready.
    node_grace_period_ms: int = 5000
    #: How often howbelets of version 0.1 send a heartbeat; later ones keep a stream open.
    node_heartbeat_ms: int = 1000
    #: How long a call without a deadline of its own may take.
    request_timeout_ms: int = 10_000
    #: How often watches get a bookmark.
    bookmark_ms: int = 2000


@dataclass(frozen=True)
class AuditSettings:
    """Where the audit log is, and how much of it is kept."""

    path: Path
    #: The size of one file.
    max_bytes: int = 32 << 20
    #: The number of files, including the current one.
    max_files: int = 4


@dataclass(frozen=True)
class Settings:
    """The configuration of one apiserver. `metrics_address` and `join_address` may be empty, and are then not
    served."""

    cluster_id: str
    replica_id: str
    data_dir: Path
    api_address: str
    peer_address: str
    metrics_address: str
    join_address: str
    replicas: tuple[ReplicaSettings, ...]
    pki: PkiSettings
    timings: Timings = Timings()
    #: The file of the keys that encrypt Secrets; without it, no Secrets can be stored.
    secret_keys: Path | None = None
    #: The file of the tokens with which servers and workers join; without it, they need one from
    #: `howbectl worker join`.
    join_tokens: Path | None = None
    #: The IP address at which the API and join ports listen; "": the hosts of their addresses.
    bind_address: str = ""
    #: With less free space on the data folder's disk, writes that add data are refused.
    disk_reserve_bytes: int = 256 << 20
    history: HistorySettings = field(default_factory=HistorySettings)
    #: The network of a new cluster. Once the cluster has a ClusterNetwork, that counts.
    network: network_pb2.ClusterNetwork = field(default_factory=lambda: default_network())
    #: None: there is no audit log.
    audit: AuditSettings | None = None
    #: The configuration file.
    source: Path = Path("apiserver.yaml")

    def listening_at(self, address: str) -> str:
        """Return where the port of `address`, which clients use, is opened."""
        if not self.bind_address:
            return address
        return format_address(self.bind_address, address.rpartition(":")[2])

    @classmethod
    def load(cls, path: Path) -> Settings:
        """Read the file. Raises UsageError."""
        return parse(read_yaml(path, what="the configuration"), source=path)


def parse(document: object, *, source: Path) -> Settings:
    """Return the settings in a parsed document; `source` is its file. Raises UsageError with all problems."""
    if not isinstance(document, dict):
        found = "nothing" if document is None or document == "" else type(document).__name__
        raise UsageError(f"{source}: expected a mapping, found {found}")
    config = apiserver_pb2.ApiserverConfiguration()
    problems = [f"{problem.path}: {problem.message}" for problem in json_mapping.read(config, document)]
    _refuse(problems or list(_problems(config)), source)
    folder, history = source.parent, HistorySettings()
    recent_max_bytes = _value(config, "history_in_memory_bytes", history.recent_max_bytes)
    return Settings(
        cluster_id=config.cluster_id,
        replica_id=config.replica_id,
        data_dir=_path(folder, config.data_dir),
        api_address=config.api_address,
        peer_address=config.peer_address,
        metrics_address=config.metrics_address,
        join_address=config.join_address,
        replicas=tuple(
            ReplicaSettings(each.id, each.api_address, each.peer_address, each.join_address)
            for each in config.replicas
        ),
        pki=PkiSettings(
            ca=_path(folder, config.pki.ca),
            ca_key=_path(folder, config.pki.ca_key),
            certificate=_path(folder, config.pki.certificate),
            key=_path(folder, config.pki.key),
        ),
        secret_keys=_path(folder, config.secret_keys) if config.secret_keys else None,
        join_tokens=_path(folder, config.join_tokens) if config.join_tokens else None,
        bind_address=config.bind_address,
        timings=_timings(config.timings),
        disk_reserve_bytes=_value(config, "disk_reserve_bytes", Settings.disk_reserve_bytes),
        history=HistorySettings(
            max_bytes=_value(config, "history_max_bytes", history.max_bytes),
            max_age=float(_value(config, "history_max_age_seconds", int(history.max_age))),
            recent_max_bytes=recent_max_bytes,
            batch_min_bytes=min(history.batch_min_bytes, recent_max_bytes // 4),
        ),
        network=new_network(config.network, source=source),
        audit=_audit(config, folder),
        source=source,
    )


def default_network() -> network_pb2.ClusterNetwork:
    """Return the ClusterNetwork of a new cluster whose configuration has no `network`."""
    return new_network(network_pb2.ClusterNetworkSpec(), source=Path())


def new_network(spec: network_pb2.ClusterNetworkSpec, *, source: Path) -> network_pb2.ClusterNetwork:
    """Return the ClusterNetwork with this spec and the defaults. Raises UsageError if it is not valid."""
    network = network_pb2.ClusterNetwork(spec=spec)
    network.metadata.name = NAME
    network.spec.transport = spec.transport or DIRECT
    set_defaults(network)
    problems = validation.validate_create(network)
    _refuse(
        [f"network{problem.path.removeprefix('spec')}: {problem.message}" for problem in problems], source
    )
    return network


def _refuse(problems: Sequence[str], source: Path) -> None:
    if problems:
        raise UsageError(f"{source}: {'; '.join(problems)}")


def _problems(config: apiserver_pb2.ApiserverConfiguration) -> Iterator[str]:
    """Yield what is wrong with a configuration whose fields have the right types."""
    yield from _missing(config, "", "cluster_id", "replica_id", "data_dir", "api_address", "peer_address")
    yield from _missing(config.pki, "pki.", "ca", "ca_key", "certificate", "key")
    yield from _bad_addresses(config, "", "api_address", "peer_address", "metrics_address", "join_address")
    for index, replica in enumerate(config.replicas):
        path = f"replicas[{index}]."
        yield from _missing(replica, path, "id", "api_address", "peer_address")
        yield from _bad_addresses(replica, path, "api_address", "peer_address", "join_address")
        yield from _bad_values(replica, path)
    ids = [replica.id for replica in config.replicas]
    if len(set(ids)) != len(ids):
        yield f"replicas: an id is given twice in {', '.join(ids)}"
    if config.replica_id and config.replica_id not in ids:
        yield f"replicaId: {config.replica_id!r} is not among replicas: {', '.join(ids) or 'none'}"
    if config.bind_address and not is_ip(config.bind_address):
        yield f"bindAddress: {config.bind_address!r} is not an IP address"
    yield from _bad_values(config, "")
    yield from _bad_values(config.timings, "timings.")
    yield from _bad_values(config.audit, "audit.")
    election = config.timings.election_timeout_ms
    if election and (len(election) != 2 or not 0 < election[0] <= election[1]):
        yield f"timings.electionTimeoutMs: expected [shortest, longest], found {list(election)}"


def _missing(message: Message, path: str, *names: str) -> Iterator[str]:
    for name in names:
        if not getattr(message, name):
            yield f"{path}{_json_name(message, name)}: is missing"


def _bad_addresses(message: Message, path: str, *names: str) -> Iterator[str]:
    for name in names:
        address = getattr(message, name)
        host, _, port = address.rpartition(":")
        is_valid = host and port.isdecimal() and int(port) < 65536
        if address and not is_valid:
            yield f"{path}{_json_name(message, name)}: {address!r} is not of the form host:port"


def _bad_values(message: Message, path: str) -> Iterator[str]:
    """Yield a problem for each empty text, negative size, and other number that is not positive."""
    for field_, value in message.ListFields():
        if value == "":
            yield f"{path}{field_.json_name}: is empty"
        elif type(value) is int and value < (0 if field_.name.endswith("_bytes") else 1):
            expected = "0 or more" if field_.name.endswith("_bytes") else "a positive number"
            yield f"{path}{field_.json_name}: expected {expected}, found {value}"


def _json_name(message: Message, name: str) -> str:
    return message.DESCRIPTOR.fields_by_name[name].json_name


def _timings(config: apiserver_pb2.TimingsConfiguration) -> Timings:
    default = Timings()
    shortest, longest = config.election_timeout_ms or default.election_timeout_ms
    return Timings(
        election_timeout_ms=(shortest, longest),
        heartbeat_ms=_value(config, "heartbeat_ms", default.heartbeat_ms),
        node_grace_period_ms=_value(config, "node_grace_period_ms", default.node_grace_period_ms),
        node_heartbeat_ms=_value(config, "node_heartbeat_ms", default.node_heartbeat_ms),
        request_timeout_ms=_value(config, "request_timeout_ms", default.request_timeout_ms),
        bookmark_ms=_value(config, "bookmark_ms", default.bookmark_ms),
    )


def _audit(config: apiserver_pb2.ApiserverConfiguration, folder: Path) -> AuditSettings | None:
    audit = config.audit
    if audit.HasField("enabled") and not audit.enabled:
        return None
    return AuditSettings(
        path=_path(folder, audit.path)
        if audit.path
        else _path(folder, config.data_dir) / AUDIT / "audit.log",
        max_bytes=_value(audit, "max_bytes", AuditSettings.max_bytes),
        max_files=_value(audit, "max_files", AuditSettings.max_files),
    )


def _value(message: Message, name: str, default: int) -> int:
    return int(getattr(message, name)) if message.HasField(name) else default


def _path(folder: Path, text: str) -> Path:
    """Return the path in `text`. A relative one begins at `folder`, the folder of the configuration file."""
    return folder / Path(text).expanduser()
