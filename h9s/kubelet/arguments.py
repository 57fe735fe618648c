"""The howbelet's command line arguments, and the defaults that depend on others."""

# `_option` returns a field, not a default value.
# ruff: noqa: RUF009

from __future__ import annotations

import os
import socket
from dataclasses import dataclass, field, fields
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import click

from h9s.api.stacks import SERVER_LABEL
from h9s.client.configuration import default_data_dir
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.kubelet.devices.patterns import parse_devices
from h9s.kubelet.eviction.policy import (
    DEFAULT_TRANSITION_PERIOD,
    ENFORCEMENTS,
    EvictionPolicy,
    eviction_policy,
)
from h9s.kubelet.images import garbage_policy
from h9s.kubelet.images.garbage_policy import ImageGcPolicy, image_gc_policy
from h9s.kubelet.node.join import config_path
from h9s.kubelet.node.labels_and_taints import parse_node_labels, parse_node_taints
from h9s.kubelet.pods.backoff import BackoffPolicy
from h9s.kubelet.runtime_choice import RUNTIMES
from h9s.kubelet.settings import HowbeletSettings, WorkerSettings
from h9s.kubelet.stats.components import parse_components
from h9s.network.source_address import source_towards
from h9s.syntax.addresses import is_ip

#: The port of a cluster's first howbelet; its metrics are on the next one.
DEFAULT_PORT = 7460
_BACKOFF = (10.0, 300.0)


def default_node_name() -> str:
    """The machine's host name in lower case, as node names are."""
    return socket.gethostname().lower()


def default_log_dir() -> str:
    """Where collectors look for logs, if this process may write there; else in the data directory."""
    return "/var/log" if os.geteuid() == 0 and os.access("/var/log", os.W_OK) else "log"


def _option(flag: str = "", **declaration: Any) -> Any:
    """A field of `Arguments`, declared as for `click.Option`. Without `flag` it is named as the field is."""
    return field(metadata={"flag": flag, "declaration": declaration})


@dataclass(frozen=True)
class Arguments:
    """The command line: the field `data_dir` is the option `--data-dir`."""

    client_config: Path | None = _option(
        type=click.Path(path_type=Path, dir_okay=False),
        help="The configuration file of a node that did not join with --join.",
    )
    join: str = _option(default="", help="Join the cluster at this address (HOST:PORT).")
    token: str = _option(default="", help="The token for --join. All users of the machine can see it here.")
    token_file: str = _option(
        default="",
        metavar="FILE",
        help="The file with the token for --join (-: standard input). Default: $H9S_JOIN_TOKEN, else a"
        " prompt.",
    )
    node_name: str = _option(default=default_node_name, help="Default: the machine's name.")
    node_label: tuple[str, ...] = _option(
        multiple=True,
        metavar="KEY=VALUE",
        help="A label of the node, set at each start; may be repeated. Other labels of the node stay.",
    )
    node_taint: tuple[str, ...] = _option(
        multiple=True,
        metavar="KEY[=VALUE]:EFFECT",
        help="A taint that the node registers with for the first time; may be repeated.",
    )
    device: tuple[str, ...] = _option(
        multiple=True,
        metavar="NAME=PATH",
        help="Offer the devices that match PATH, such as serial=/dev/ttyUSB*, as the resource h9s.io/NAME;"
        " may be repeated.",
    )
    gpus: bool = _option(
        "--gpus/--no-gpus",
        default=True,
        show_default=True,
        help="Offer the GPUs that nvidia-smi lists as nvidia.com/gpu. Needs Docker.",
    )
    replicated_volumes: bool = _option(
        "--replicated-volumes",
        is_flag=True,
        help="Keep copies of replicated volumes, if the machine has DRBD. For only one howbelet on it.",
    )
    data_dir: Path = _option(
        type=click.Path(path_type=Path, file_okay=False),
        default=lambda: default_data_dir("howbelet"),
        help="The directory for data that must survive a restart.",
    )
    runtime: str = _option(
        type=click.Choice(RUNTIMES), default="auto", help="auto: docker if an engine answers, else process."
    )
    docker_host: str = _option(
        default="", help="The engine's address. Default: $DOCKER_HOST, else its socket."
    )
    cluster_label: str = _option(
        default="",
        help="Distinguishes this cluster from others on this machine. Default: made from the cluster's CA.",
    )
    address: str = _option(
        default="", help="This node's IP address. Default: the one that reaches the apiservers."
    )
    external_address: str = _option(
        default="", help="An address for clients outside the cluster, which this node may share with others."
    )
    port: int = _option(
        type=int, default=DEFAULT_PORT, show_default=True, help="The port for logs, exec and port-forward."
    )
    metrics_address: str = _option(default="", help="HOST:PORT. Default: 127.0.0.1 and the next port.")
    component_metrics: tuple[str, ...] = _option(
        multiple=True,
        metavar="JOB[/NAME]=HOST:PORT",
        help="The metrics address of another component of this machine, which the node proxy then serves"
        " too; may be repeated.",
    )
    log_dir: str = _option(
        envvar="H9S_LOG_DIR",
        default=default_log_dir,
        metavar="DIRECTORY|none",
        help="Where containers/ and pods/ have links to the logs of containers; a relative path is in the"
        " data directory. Default: $H9S_LOG_DIR, else /var/log for root and log for others.",
    )
    resync_seconds: float = _option(
        type=float, default=10.0, show_default=True, help="How often all pods are compared with the runtime."
    )
    restart_backoff: tuple[float, float] = _option(
        type=(float, float),
        default=_BACKOFF,
        show_default=True,
        help="How many seconds a crashing container waits: the first time, and at most.",
    )
    pull_backoff: tuple[float, float] = _option(
        type=(float, float),
        default=_BACKOFF,
        show_default=True,
        help="The same for an image that cannot be pulled.",
    )
    allow_cached_images: bool = _option(
        is_flag=True,
        help="With imagePullPolicy Always, use the local image if the registry cannot be reached (but not if"
        " it refuses).",
    )
    image_gc_high_threshold: int = _option(
        type=int,
        default=garbage_policy.DEFAULT_HIGH_PERCENT,
        show_default=True,
        help="Unused images are removed when their disk is this many percent full; 100: never.",
    )
    image_gc_low_threshold: int = _option(
        type=int,
        default=garbage_policy.DEFAULT_LOW_PERCENT,
        show_default=True,
        help="They are removed until it is this many percent full.",
    )
    minimum_image_ttl_duration: str = _option(
        default=garbage_policy.DEFAULT_MINIMUM_AGE,
        show_default=True,
        help="How long a new image stays in any case.",
    )
    image_gc_scope: str = _option(
        type=click.Choice(("auto", *garbage_policy.SCOPES)),
        default="auto",
        envvar="H9S_IMAGE_GC_SCOPE",
        show_envvar=True,
        help="Which images may be removed. pulled: only those that this node has pulled; auto: these if the"
        " node has a loopback address and no --docker-host, else all.",
    )
    system_reserved: str = _option(
        default="",
        metavar="NAME=AMOUNT,...",
        help="What is kept from pods, of cpu, memory, ephemeral-storage and pid. Default: by the machine's"
        " size.",
    )
    eviction_hard: str = _option(
        default="",
        metavar="SIGNAL<AMOUNT,...",
        help="When pods are evicted, such as memory.available<200Mi,nodefs.available<5%. Default: by the"
        " machine's size.",
    )
    eviction_pressure_transition_period: str = _option(
        default=DEFAULT_TRANSITION_PERIOD,
        show_default=True,
        help="How long the node reports pressure after its end.",
    )
    enforce_node_allocatable: str | None = _option(
        type=click.Choice(ENFORCEMENTS),
        help="pods: a cgroup around all containers keeps them out of the reserve. Default: none if the node"
        " has a loopback address and no --docker-host, else pods.",
    )
    warm_sandboxes: int = _option(
        type=click.IntRange(min=0),
        default=0,
        hidden=True,
        help="Has no effect. Earlier versions kept this many sandboxes ready.",
    )
    pod_network: str = _option(
        type=click.Choice(("auto", "cluster", "engine")),
        default="auto",
        help="cluster: pods of all machines reach each other; engine: Docker's own network, on this machine"
        " only; auto: cluster if the howbelet is root and has nftables, else engine.",
    )
    dns_patience: float = _option(
        type=float,
        default=10.0,
        show_default=True,
        help="How many seconds after the first start pods wait for the DNS server of this machine's"
        " howbe-proxy.",
    )
    shutdown_grace_period: float = _option(
        type=click.FloatRange(min=0),
        default=30.0,
        show_default=True,
        help="How many seconds the pods may take to end when the machine shuts down (SIGUSR1).",
    )
    shutdown_grace_period_critical_pods: float = _option(
        type=click.FloatRange(min=0),
        default=10.0,
        show_default=True,
        help="How many of these seconds are for critical pods, which end last.",
    )
    remove_pods: bool = _option(is_flag=True, help="Stop and remove all pods of this node, and exit.")
    cleanup: bool = _option(
        is_flag=True, help="Undo this howbelet's changes to the machine's network, and exit."
    )
    longest_grace: float = _option(
        type=float,
        default=10.0,
        show_default=True,
        help="With --remove-pods: how many seconds a container may take to stop.",
    )

    def effective_metrics_address(self) -> str:
        """The address of the metrics server; by default the next port after the server's, on the loopback
        address."""
        return self.metrics_address or f"127.0.0.1:{self.port + 1}"

    def effective_log_dir(self) -> Path | None:
        """The absolute path under which the logs of containers are linked; None: nowhere."""
        return None if self.log_dir == "none" else self.data_dir.absolute() / self.log_dir

    def effective_address(self, config: ClientConfig) -> str:
        """The address at which others reach this node; by default its address on the route to the
        apiservers."""
        return self.address or _own_address_towards(config.servers[0])

    def settings(self, address: str, *, has_docker: bool) -> HowbeletSettings:
        """The settings of the node with this address. Raises UsageError."""
        return HowbeletSettings(
            node_name=self.node_name,
            address=address,
            external_address=self.external_address,
            port=self.port,
            worker=WorkerSettings(
                host_ip=address,
                restart=BackoffPolicy(*self.restart_backoff),
                pull=BackoffPolicy(*self.pull_backoff),
            ),
            resync_seconds=self.resync_seconds,
            dns_timeout_seconds=self.dns_patience,
            local_path_directory=str(self.data_dir.absolute() / "local-path"),
            log_dir=self.effective_log_dir(),
            shutdown_grace_seconds=self.shutdown_grace_period,
            shutdown_grace_critical_seconds=self.shutdown_grace_period_critical_pods,
            node_labels=parse_node_labels(self.node_label),
            node_taints=parse_node_taints(self.node_taint),
            components=parse_components(self.component_metrics),
            devices=parse_devices(self.device),
            fence_config=(self.client_config or config_path(self.data_dir))
            if self.replicated_volumes
            else None,
            gpus=self.gpus and has_docker,
            image_gc=self.image_gc(address),
            eviction=self.eviction(address),
        )

    def image_gc(self, address: str) -> ImageGcPolicy:
        """When images are removed from the node with this address. Raises UsageError."""
        default = "pulled" if self._is_guest(address) else "all"
        return image_gc_policy(
            high=self.image_gc_high_threshold,
            low=self.image_gc_low_threshold,
            minimum_age=self.minimum_image_ttl_duration,
            scope=default if self.image_gc_scope == "auto" else self.image_gc_scope,
        )

    def eviction(self, address: str) -> EvictionPolicy:
        """What the node with this address keeps from pods, and when it evicts them. Raises UsageError."""
        return eviction_policy(
            system_reserved=self.system_reserved,
            eviction_hard=self.eviction_hard,
            eviction_pressure_transition_period=self.eviction_pressure_transition_period,
            enforce_node_allocatable=self.enforce_node_allocatable or "",
            is_server=f"{SERVER_LABEL}=true" in self.node_label,
            is_guest=self._is_guest(address),
        )

    def _is_guest(self, address: str) -> bool:
        """Whether the node belongs to a cluster on somebody's own machine. The images and the disk there are
        theirs."""
        return is_ip(address) and ip_address(address).is_loopback and not self.docker_host


def click_options() -> list[click.Parameter]:
    """The options whose values are the fields of `Arguments`."""
    return [
        click.Option(
            [each.metadata["flag"] or f"--{each.name.replace('_', '-')}"], **each.metadata["declaration"]
        )
        for each in fields(Arguments)
    ]


def _own_address_towards(server: str) -> str:
    host, _, port = server.rpartition(":")
    try:
        return source_towards(host.strip("[]"), int(port))
    except (OSError, ValueError) as error:
        raise UsageError(f"no route to {server}: {error}; give --address") from error
