"""The options that `h9s server` and `h9s agent` share. They have the names of the fields in machine.proto."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from h9s._pb import machine_pb2
from h9s.ingress.acme.settings import acme_options
from h9s.ingress.settings import class_option, request_options
from h9s.kubelet.settings.eviction import ENFORCEMENTS
from h9s.kubelet.settings.images import SCOPES
from h9s.kubelet.settings.pools import parse_pools
from h9s.machine_parts.settings import POD_NETWORKS, RUNTIMES
from h9s.programs.command_line import combined

_FILES = ("token_file", "agent_token_file", "acme_ca_file")
_PERCENT = click.IntRange(0, 100)

shared_options = combined(
    click.option(
        "--join",
        multiple=True,
        metavar="HOST[:PORT]",
        help="The address of a server in the cluster to join. Repeat it to give several. The server does not "
        "have to be running yet.",
    ),
    click.option(
        "--token-file",
        metavar="FILE",
        help="The file with the join token (- for standard input). Default: $H9S_TOKEN, or a prompt.",
    ),
    click.option(
        "--cluster-defaults/--no-cluster-defaults",
        default=None,
        help="Whether a new machine inherits the cluster's virtual address, Ingress and ACME options.  "
        "[default: yes]",
    ),
    click.option("--node-name", help="The name of the node. Default: the machine's host name."),
    click.option(
        "--as-new-machine",
        is_flag=True,
        help="Use this on a clone of another machine. It moves the cloned data aside, and joins the cluster "
        "as --node-name.",
    ),
    click.option(
        "--address",
        help="The IP address at which other machines reach this one. Default: detected automatically.",
    ),
    click.option("--external-address", help="The public IPv4 address of this machine, if it is behind NAT."),
    click.option("--node-label", "node_labels", multiple=True, metavar="KEY=VALUE", help="Repeatable."),
    click.option(
        "--node-taint", "node_taints", multiple=True, metavar="KEY=VALUE:EFFECT", help="Repeatable."
    ),
    click.option(
        "--device",
        "devices",
        multiple=True,
        metavar="NAME=PATH",
        help="Offer devices to pods as h9s.io/NAME, such as serial=/dev/ttyUSB*. Repeatable.",
    ),
    click.option(
        "--share-device",
        "shared_devices",
        multiple=True,
        metavar="NAME=PODS",
        help="How many pods may share each GPU (gpu=4), or each device of a --device. Repeatable.  [default: "
        "one, but stacks share GPUs without a limit]",
    ),
    click.option(
        "--pool",
        "pools",
        multiple=True,
        metavar="NAME=FOLDER",
        help="Offer a folder on another disk for volumes, such as data=/mnt/data. Repeatable.",
    ),
    click.option("--gpus/--no-gpus", default=None, help="Whether pods can use NVIDIA GPUs.  [default: yes]"),
    click.option(
        "--image-gc-high-threshold",
        type=_PERCENT,
        help="The disk usage, in percent, at which unused images are removed. 100 means never.  [default: "
        "85]",
    ),
    click.option(
        "--image-gc-low-threshold",
        type=_PERCENT,
        help="The disk usage, in percent, at which the removal of unused images stops.  [default: 80]",
    ),
    click.option(
        "--minimum-image-ttl-duration",
        help="The minimum age of an unused image before it can be removed.  [default: 2m]",
    ),
    click.option(
        "--image-gc-scope",
        type=click.Choice(SCOPES),
        help="Which images can be removed. pulled means only those that this node pulled.  [default: all]",
    ),
    click.option(
        "--system-reserved",
        metavar="NAME=AMOUNT,...",
        help="The resources to reserve for the system, such as cpu=500m,memory=1Gi.  [default: based on the "
        "machine's size]",
    ),
    click.option(
        "--eviction-hard",
        metavar="SIGNAL<AMOUNT,...",
        help="The thresholds at which pods are evicted, such as 'nodefs.available<5%'.  [default: based on "
        "the machine's size]",
    ),
    click.option(
        "--eviction-pressure-transition-period",
        help="How long a node keeps reporting pressure after the pressure has ended.  [default: 1m]",
    ),
    click.option(
        "--enforce-node-allocatable",
        type=click.Choice(ENFORCEMENTS),
        help="With pods, the kernel stops pods from using reserved resources.  [default: pods]",
    ),
    click.option("--runtime", type=click.Choice(RUNTIMES), help="The container runtime.  [default: docker]"),
    click.option(
        "--pod-network",
        type=click.Choice(POD_NETWORKS),
        help="The pod network. With engine, pods can reach only pods on this machine.  [default: cluster]",
    ),
    click.option(
        "--ingress/--no-ingress",
        default=None,
        help="Whether howbe-ingress runs here.  [default: no, but a new server follows its cluster]",
    ),
    class_option,
    request_options,
    acme_options,
    click.option(
        "--access-log/--no-access-log",
        default=None,
        help="Whether howbe-ingress logs requests.  [default: yes]",
    ),
    click.option(
        "--manage-firewall/--no-manage-firewall",
        default=None,
        help="Whether h9s opens the ports that the cluster needs in ufw or firewalld.  [default: yes]",
    ),
    click.option(
        "--interface", help="The network interface for virtual addresses.  [default: detected automatically]"
    ),
    click.option(
        "--log-dir",
        metavar="DIRECTORY|none",
        help="The directory for links to container logs.  [default: /var/log]",
    ),
    click.option("--base-port", type=int, help="The first port of the range that h9s uses.  [default: 7400]"),
    click.option(
        "--install",
        is_flag=True,
        help="Install and run as a systemd service, which also starts at boot.",
    ),
)


def _is_path(name: str, value: object) -> bool:
    """Return whether an option's value is a path, and not a special word such as "-" for standard input."""
    if name == "log_dir":
        return value not in ("", "none")
    return name in _FILES and value not in ("", "-")


def configuration_of(options: dict[str, Any]) -> machine_pb2.MachineConfiguration:
    """Return the options that were given, by the names of their fields. Raises click.UsageError."""
    configuration = machine_pb2.MachineConfiguration()
    for name, value in options.items():
        if value is None or value == ():
            continue
        if name == "node_labels":
            for label in value:
                key, equals, text = label.partition("=")
                if not key or not equals:
                    raise click.UsageError(f"--node-label: {label!r} is not of the form KEY=VALUE")
                configuration.node_labels[key] = text
        elif name == "pools":
            configuration.pools.update({pool: str(folder) for pool, folder in parse_pools(value).items()})
        elif _is_path(name, value):
            # Once saved, a relative path would be resolved against the folder of the configuration file.
            setattr(configuration, name, str(Path(value).expanduser().absolute()))
        elif name == "transport":
            configuration.network.transport = value
        elif name == "trusted_networks":
            configuration.network.trusted_networks.extend(value)
        elif isinstance(value, tuple):
            getattr(configuration, name).extend(value)
        else:
            setattr(configuration, name, value)
    return configuration
