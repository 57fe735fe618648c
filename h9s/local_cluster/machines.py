"""The machines of a local cluster, which share this host, and their processes. Pure.

The first machine runs the whole control plane, the proxy and the first howbelet. Two more run an apiserver
and a gateway each, and every further machine runs only a howbelet.
"""

from __future__ import annotations

import shlex
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

from h9s._pb import network_pb2
from h9s.local_cluster.layout import GATEWAYS, HOST, REPLICA_IDS, Layout, MachinePaths, node_names
from h9s.local_cluster.settings import Settings
from h9s.machine_parts.inventory import PROGRAMS, Component, MachineSpec, inventory_of, passed_on_metrics
from h9s.machine_parts.layout import (
    APISERVER,
    BACKUPS,
    CONTROLLER_MANAGER,
    GATEWAY,
    HOWBELET,
    INGRESS,
    NOTIFIER,
    PROXY,
    SCHEDULER,
)
from h9s.machine_parts.settings import MachineSettings

#: Lets users of a gateway kill the leader.
KILL_OPTION = "--kill-command"
#: The address ranges below are divided into this many blocks, one for each cluster on this host.
_CLUSTERS = 1024
#: The first pod address. A cluster's block has room for 64 nodes with 126 pods each.
_PODS = IPv4Address("10.128.0.0")
_PODS_PREFIX = 19
_NODE_PREFIX = 25
#: The first address for Services.
_SERVICES = IPv4Address("10.64.0.0")
_SERVICES_PREFIX = 20
#: Pods that are plain processes run on the machine itself, so their services need local addresses. The
#: services get the upper half of 127.0.0.0/8, and the pods' own addresses are in the lower half.
_LOCAL_SERVICES = IPv4Address("127.128.0.0")


def machines(layout: Layout, settings: Settings) -> list[MachineSpec]:
    """Return the machines: those with an apiserver first."""
    first, *workers = node_names(settings.workers)
    # Each machine is described by the names of its components, by kind.
    names = [
        {APISERVER: replica, **({GATEWAY: gateway} if settings.gateways else {})}
        for replica, gateway in zip(REPLICA_IDS, GATEWAYS, strict=True)
    ]
    names[0] |= {kind: kind for kind in (SCHEDULER, CONTROLLER_MANAGER, NOTIFIER, BACKUPS, PROXY)}
    names[0] |= {HOWBELET: first}
    names[0] |= {INGRESS: INGRESS} if settings.ingress else {}
    names += [{HOWBELET: worker} for worker in workers]
    specs = [_machine(layout, settings, each) for each in names]
    replicas = [machine.replica for machine in specs[: len(REPLICA_IDS)]]
    return [replace(machine, replicas=replicas) for machine in specs]


def _machine(layout: Layout, settings: Settings, names: dict[str, str]) -> MachineSpec:
    # All nodes see the same devices, so only one may give them out.
    is_first = SCHEDULER in names
    own = MachineSettings(
        node_name=names.get(HOWBELET, "localhost"),
        devices=settings.devices if is_first else (),
        gpus=is_first,
        # Remove only images that h9s has pulled. The engine's other images belong to the developer.
        image_gc={"image_gc_scope": "pulled"},
        runtime=settings.runtime,
        pod_network="auto",
        requests=settings.requests,
        acme=settings.acme,
        ports=layout.ports(names.get(APISERVER) or names[HOWBELET]),
        network=network_of(layout.base_port, settings.runtime),
    )
    return MachineSpec(
        own,
        MachinePaths(etc=layout.state_dir, state=layout.state_dir, names=names),
        HOST,
        kinds=tuple(names),
        cluster_id=settings.cluster_id,
        names=names,
        listens_everywhere=False,
        certificate_days=3650,
    )


def components(layout: Layout, settings: Settings, *, programs: Path) -> dict[str, Component]:
    """Return all processes by name, in start order. `programs` is the folder of the executables."""
    first, *others = machines(layout, settings)
    on_first = inventory_of(first).components
    # The first howbelet also passes on the metrics of the other machines' apiservers and gateways.
    on_first[HOWBELET] = on_first[HOWBELET].with_options(
        *(one for other in others for one in passed_on_metrics(other))
    )
    # One proxy serves all nodes.
    on_first[PROXY] = on_first[PROXY].with_options(
        *(f"--node-name={name}" for name in node_names(settings.workers)[1:])
    )
    if settings.gateways:
        # On an installed machine, the machine controller forwards this port. A local cluster has none.
        port = layout.local_api_port
        on_first[PROXY] = on_first[PROXY].with_options(f"--local-api-port={port}", ports={port: "REST API"})
    if settings.ingress:
        http, https = layout.ingress_ports
        options = (f"--bind={HOST}", f"--http-port={http}", f"--https-port={https}")
        on_first[INGRESS] = on_first[INGRESS].with_options(*options, ports={http: "HTTP", https: "HTTPS"})
    extra_options = {
        GATEWAY: (KILL_OPTION, shlex.join(restart_command(layout, programs))),
        # Cached images are allowed because a laptop may be offline. Pods wait only briefly for the proxy's
        # DNS server, because without root there is none.
        HOWBELET: ("--allow-cached-images", "--dns-patience=3"),
    }
    all_components = [
        *on_first.values(),
        *(one for other in others for one in inventory_of(other).components.values()),
    ]
    all_components.sort(key=lambda one: list(PROGRAMS).index(one.kind))
    return {one.name: one.with_options(*extra_options.get(one.kind, ())) for one in all_components}


def restart_command(layout: Layout, programs: Path) -> tuple[str, ...]:
    """Return the command that kills a replica and starts it again, without the replica's name."""
    return (str(programs / "h9s"), "restart-replica", "--state-dir", str(layout.state_dir))


def network_of(base_port: int, runtime: str) -> network_pb2.ClusterNetworkSpec:
    """Return the addresses of a new cluster's pods and services.

    Several clusters may run on one machine. Each has its own addresses, by its base port: clusters whose base
    ports differ by less than 10,000 share none.
    """
    # The number of the block rises with every ten ports, and so repeats only after 10,240 ports.
    number = base_port // 10 % _CLUSTERS
    services = _LOCAL_SERVICES if runtime == "process" else _SERVICES
    return network_pb2.ClusterNetworkSpec(
        pod_cidr=_block(_PODS, number, _PODS_PREFIX),
        node_prefix_length=_NODE_PREFIX,
        service_cidr=_block(services, number, _SERVICES_PREFIX),
    )


def _block(first: IPv4Address, number: int, prefix: int) -> str:
    return f"{first + (number << (32 - prefix))}/{prefix}"
