"""The settings of one howbelet, and those of its pod workers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from h9s._pb import placement_pb2
from h9s.kubelet.settings.backoff import BackoffPolicy
from h9s.kubelet.settings.components import Component
from h9s.kubelet.settings.devices import DevicePattern
from h9s.kubelet.settings.eviction import EvictionPolicy
from h9s.kubelet.settings.images import ImageGcPolicy


@dataclass(frozen=True)
class WorkerSettings:
    """The settings of a node's pod workers.

    `restart` and `pull` are the back-offs for crashes and for image pulls, and `runtime_retry` that for
    unexpected errors of the runtime. `retry_seconds` is how soon to look again if the runtime is unavailable.
    """

    host_ip: str
    restart: BackoffPolicy = field(default_factory=BackoffPolicy)
    pull: BackoffPolicy = field(default_factory=BackoffPolicy)
    runtime_retry: BackoffPolicy = field(default_factory=lambda: BackoffPolicy(initial=1.0, maximum=60.0))
    retry_seconds: float = 1.0


@dataclass(frozen=True)
class HowbeletSettings:
    """The settings of one howbelet.

    `address` and `port` are where its own server listens, as published in its Node object. `external_address`
    is an address for clients outside the cluster, or "".

    `resync_seconds` is how often all containers are read from the runtime, in case an event was missed.
    `away_seconds` is how long to wait for the apiservers at the start before using the state of the last run.
    `unhealthy_seconds` is how long the runtime may be unavailable before pods that have failed are replaced
    elsewhere. `node_refresh_seconds` is how often the node registers again.
    `local_path_directory` is the absolute path for volumes of the built-in provisioner, or "".
    """

    node_name: str
    address: str
    port: int
    worker: WorkerSettings
    external_address: str = ""
    #: The port on which it answers Prometheus, or 0 for none.
    scrape_port: int = 0
    resync_seconds: float = 10.0
    #: For how long after the first start pods wait for the cluster's DNS to answer here.
    dns_timeout_seconds: float = 3.0
    away_seconds: float = 5.0
    unhealthy_seconds: float = 20.0
    node_refresh_seconds: float = 60.0
    local_path_directory: str = ""
    #: The node's directories in its pools, by the names of the pools.
    pools: Mapping[str, Path] = field(default_factory=dict)
    #: The client configuration for DRBD's handler. If it is None, the node takes no copies of replicated
    #: volumes.
    fence_config: Path | None = None
    #: The absolute path under which the logs of containers are linked, or None for no links.
    log_dir: Path | None = None
    #: How long all pods together may take to end when the machine shuts down, and how much of that is for
    #: critical pods alone.
    shutdown_grace_seconds: float = 30.0
    shutdown_grace_critical_seconds: float = 10.0
    #: These labels are set at each start. Other labels of the node stay.
    node_labels: Mapping[str, str] = field(default_factory=dict)
    #: These taints are set only when a node registers for the first time.
    node_taints: tuple[placement_pb2.Taint, ...] = ()
    #: The machine's other components, whose metrics the node serves too.
    components: tuple[Component, ...] = ()
    devices: tuple[DevicePattern, ...] = ()
    #: How many pods may share each device, for the resources that the machine gives a number for.
    device_shares: Mapping[str, int] = field(default_factory=dict)
    #: The folder whose device files the Node lists. Without one, the node is taken to have every device.
    device_folder: Path | None = None
    #: Whether the node offers the machine's GPUs.
    gpus: bool = False
    #: Whether it mounts file systems if it has the right to.
    mounts: bool = True
    image_gc: ImageGcPolicy = field(default_factory=ImageGcPolicy)
    eviction: EvictionPolicy = field(default_factory=EvictionPolicy)
