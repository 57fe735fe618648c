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

from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.client.daemons.configuration import default_data_dir
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.kubelet.kernel.pool_disks import directory_in
from h9s.kubelet.nodes.join import config_path
from h9s.kubelet.nodes.labels_and_taints import parse_node_labels, parse_node_taints
from h9s.kubelet.runtime_choice import RUNTIMES
from h9s.kubelet.settings import images as image_settings
from h9s.kubelet.settings.backoff import BackoffPolicy
from h9s.kubelet.settings.components import parse_components
from h9s.kubelet.settings.devices import parse_devices, parse_shares
from h9s.kubelet.settings.eviction import (
    DEFAULT_TRANSITION_PERIOD,
    ENFORCEMENTS,
    EvictionPolicy,
    eviction_policy,
)
from h9s.kubelet.settings.howbelet import HowbeletSettings, WorkerSettings
from h9s.kubelet.settings.images import ImageGcPolicy, image_gc_policy
from h9s.kubelet.settings.pools import parse_pools
from h9s.network.source_address import source_towards
from h9s.syntax.addresses import is_ip

#: The port of a cluster's first howbelet; its metrics are on the next one.
DEFAULT_PORT = 7460
_BACKOFF = (10.0, 300.0)


def default_node_name() -> str:
    """Return the machine's host name in lower case, as node names are."""
    return socket.gethostname().lower()


def default_log_dir() -> str:
    """Return the directory where collectors look for logs if this process may write there, or else one in the
    data directory."""
    return "/var/log" if os.geteuid() == 0 and os.access("/var/log", os.W_OK) else "log"


def _option(flag: str = "", **declaration: Any) -> Any:
    """Return a field of `Arguments`, declared as for `click.Option`. Without `flag`, the option is named
    after the field."""
    return field(metadata={"flag": flag, "declaration": declaration})


@dataclass(frozen=True)
class Arguments:
    """The values of the command line. For example, the field `data_dir` is the option `--data-dir`."""

    client_config: Path | None = _option(
        type=click.Path(path_type=Path, dir_okay=False),
        help="The configuration file of a node that did not join with --join.",
    )
    join: str = _option(default="", help="Join the cluster at this address (HOST:PORT).")
    token: str = _option(
        default="", help="The token for --join. All users of the machine can see it in the process list."
    )
    token_file: str = _option(
        default="",
        metavar="FILE",
        help="The file with the token for --join (- for standard input). Default: $H9S_JOIN_TOKEN, or a "
        "prompt.",
    )
    node_name: str = _option(
        default=default_node_name, help="The name of the node. Default: the machine's host name."
    )
    node_label: tuple[str, ...] = _option(
        multiple=True,
        metavar="KEY=VALUE",
        help="A node label to set at each start; may be repeated. The node's other labels are kept.",
    )
    node_taint: tuple[str, ...] = _option(
        multiple=True,
        metavar="KEY[=VALUE]:EFFECT",
        help="A taint to set when the node first registers; may be repeated.",
    )
    device: tuple[str, ...] = _option(
        multiple=True,
        metavar="NAME=PATH",
        help="Offer the devices that match PATH, such as serial=/dev/ttyUSB*, as the resource h9s.io/NAME;"
        " may be repeated.",
    )
    share_device: tuple[str, ...] = _option(
        multiple=True,
        metavar="NAME=PODS",
        help="How many pods may share each GPU (gpu=4), or each device of a --device; may be repeated.",
    )
    pool: tuple[str, ...] = _option(
        multiple=True,
        metavar="NAME=FOLDER",
        help="Keep the volumes that choose the pool NAME in this folder, such as data=/mnt/data; may be "
        "repeated.",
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
        help="Store copies of replicated volumes, if the machine has DRBD. Enable this for only one howbelet "
        "per machine.",
    )
    data_dir: Path = _option(
        type=click.Path(path_type=Path, file_okay=False),
        default=lambda: default_data_dir("howbelet"),
        help="The directory for data that must survive a restart.",
    )
    runtime: str = _option(
        type=click.Choice(RUNTIMES),
        default="auto",
        help="The container runtime. auto uses docker if a Docker Engine responds, and process otherwise.",
    )
    docker_host: str = _option(
        default="", help="The address of the Docker Engine. Default: $DOCKER_HOST, or the standard socket."
    )
    cluster_label: str = _option(
        default="",
        help="An ID that distinguishes this cluster from others on this machine. Default: derived from the "
        "cluster's CA.",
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
    metrics_address: str = _option(
        default="",
        help="The address to serve metrics on, as HOST:PORT. Default: 127.0.0.1 and the next port.",
    )
    component_metrics: tuple[str, ...] = _option(
        multiple=True,
        metavar="JOB[/NAME]=HOST:PORT",
        help="The metrics address of another component on this machine, to serve through the node proxy; may "
        "be repeated.",
    )
    log_dir: str = _option(
        envvar="H9S_LOG_DIR",
        default=default_log_dir,
        metavar="DIRECTORY|none",
        help="The directory whose containers/ and pods/ folders link to container logs. A relative path is "
        "inside the data directory. Default: $H9S_LOG_DIR if set, otherwise /var/log for root and log for "
        "other users.",
    )
    resync_seconds: float = _option(
        type=float, default=10.0, show_default=True, help="How often all pods are compared with the runtime."
    )
    restart_backoff: tuple[float, float] = _option(
        type=(float, float),
        default=_BACKOFF,
        show_default=True,
        help="The initial and the maximum delay, in seconds, before a crashing container is restarted.",
    )
    pull_backoff: tuple[float, float] = _option(
        type=(float, float),
        default=_BACKOFF,
        show_default=True,
        help="The initial and the maximum delay, in seconds, before a failed image pull is retried.",
    )
    allow_cached_images: bool = _option(
        is_flag=True,
        help="With imagePullPolicy Always, use the local image if the registry cannot be reached (but not if "
        "it denies the request).",
    )
    image_gc_high_threshold: int = _option(
        type=int,
        default=image_settings.DEFAULT_HIGH_PERCENT,
        show_default=True,
        help="The disk usage, in percent, at which unused images are removed. 100 means never.",
    )
    image_gc_low_threshold: int = _option(
        type=int,
        default=image_settings.DEFAULT_LOW_PERCENT,
        show_default=True,
        help="The disk usage, in percent, at which the removal of unused images stops.",
    )
    minimum_image_ttl_duration: str = _option(
        default=image_settings.DEFAULT_MINIMUM_AGE,
        show_default=True,
        help="The minimum age of an unused image before it can be removed.",
    )
    image_gc_scope: str = _option(
        type=click.Choice(("auto", *image_settings.SCOPES)),
        default="auto",
        envvar="H9S_IMAGE_GC_SCOPE",
        show_envvar=True,
        help="Which images can be removed. pulled means only those that this node pulled. auto means pulled "
        "if the node has a loopback address and no --docker-host, and all otherwise.",
    )
    system_reserved: str = _option(
        default="",
        metavar="NAME=AMOUNT,...",
        help="The cpu, memory, ephemeral-storage and pid resources to reserve for the system. Default: based "
        "on the machine's size.",
    )
    eviction_hard: str = _option(
        default="",
        metavar="SIGNAL<AMOUNT,...",
        help="The thresholds at which pods are evicted, such as memory.available<200Mi,nodefs.available<5%. "
        "Default: based on the machine's size.",
    )
    eviction_pressure_transition_period: str = _option(
        default=DEFAULT_TRANSITION_PERIOD,
        show_default=True,
        help="How long the node keeps reporting pressure after the pressure has ended.",
    )
    enforce_node_allocatable: str | None = _option(
        type=click.Choice(ENFORCEMENTS),
        help="With pods, a cgroup around all containers stops them from using reserved resources. Default: "
        "none if the node has a loopback address and no --docker-host, and pods otherwise.",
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
        help="The pod network. With cluster, pods on all machines can reach each other. engine uses Docker's "
        "own network, on this machine only. auto means cluster if the howbelet runs as root and has "
        "nftables, and engine otherwise.",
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
        help="How many seconds pods get to terminate when the machine shuts down (SIGUSR1).",
    )
    shutdown_grace_period_critical_pods: float = _option(
        type=click.FloatRange(min=0),
        default=10.0,
        show_default=True,
        help="How many of these seconds are reserved for critical pods, which terminate last.",
    )
    remove_pods: bool = _option(is_flag=True, help="Stop and remove all pods of this node, and exit.")
    cleanup: bool = _option(
        is_flag=True, help="Undo this howbelet's changes to the machine's network, and exit."
    )
    longest_grace: float = _option(
        type=float,
        default=10.0,
        show_default=True,
        help="With --remove-pods, how many seconds each container gets to stop.",
    )

    def effective_metrics_address(self) -> str:
        """Return the address of the metrics server. The default is the loopback address, and the port after
        the gRPC server's."""
        return self.metrics_address or f"127.0.0.1:{self.port + 1}"

    def effective_log_dir(self) -> Path | None:
        """Return the absolute path under which the logs of containers are linked, or None if they are not
        linked."""
        return None if self.log_dir == "none" else self.data_dir.absolute() / self.log_dir

    def effective_address(self, config: ClientConfig) -> str:
        """Return the address at which others reach this node; by default its address on the route to the
        apiservers."""
        return self.address or _own_address_towards(config.servers[0])

    def settings(self, address: str, *, has_docker: bool) -> HowbeletSettings:
        """Return the settings of the node with this address. Raises UsageError."""
        # DRBD's handler needs a client configuration. A node without one takes no replicated volumes.
        fence_config = None
        if self.replicated_volumes:
            fence_config = self.client_config or config_path(self.data_dir)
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
            pools={name: directory_in(path, self.node_name) for name, path in parse_pools(self.pool).items()},
            log_dir=self.effective_log_dir(),
            shutdown_grace_seconds=self.shutdown_grace_period,
            shutdown_grace_critical_seconds=self.shutdown_grace_period_critical_pods,
            node_labels=parse_node_labels(self.node_label),
            node_taints=parse_node_taints(self.node_taint),
            components=parse_components(self.component_metrics),
            devices=parse_devices(self.device),
            device_shares=parse_shares(self.share_device, parse_devices(self.device)),
            device_folder=Path("/dev"),
            fence_config=fence_config,
            gpus=self.gpus and has_docker,
            image_gc=self.image_gc(address),
            eviction=self.eviction(address),
        )

    def image_gc(self, address: str) -> ImageGcPolicy:
        """Return the policy that says when images are removed from the node with this address. Raises
        UsageError."""
        default = "pulled" if self._is_guest(address) else "all"
        return image_gc_policy(
            high=self.image_gc_high_threshold,
            low=self.image_gc_low_threshold,
            minimum_age=self.minimum_image_ttl_duration,
            scope=default if self.image_gc_scope == "auto" else self.image_gc_scope,
        )

    def eviction(self, address: str) -> EvictionPolicy:
        """Return the policy that says what the node with this address keeps from pods, and when it evicts
        them. Raises UsageError."""
        return eviction_policy(
            system_reserved=self.system_reserved,
            eviction_hard=self.eviction_hard,
            eviction_pressure_transition_period=self.eviction_pressure_transition_period,
            enforce_node_allocatable=self.enforce_node_allocatable or "",
            is_server=f"{SERVER_LABEL}=true" in self.node_label,
            is_guest=self._is_guest(address),
        )

    def _is_guest(self, address: str) -> bool:
        """Return whether the node belongs to a cluster on somebody's own machine. The images and the disk of
        such a machine also serve its owner's other work, so the defaults leave them alone."""
        return is_ip(address) and ip_address(address).is_loopback and not self.docker_host


def click_options() -> list[click.Parameter]:
    """Return the options whose values are the fields of `Arguments`."""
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
        raise UsageError(f"no route to {server}: {error}; use --address") from error
