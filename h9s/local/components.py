"""The processes of a local cluster, their command lines and ports. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from h9s.api.stacks import SERVER_LABEL
from h9s.local.layout import (
    CONTROLLER_MANAGER,
    GATEWAYS,
    HOST,
    INGRESS,
    PROXY,
    REPLICA_IDS,
    SCHEDULER,
    Layout,
    node_names,
)
from h9s.local.settings import Settings

#: Lets users of a gateway kill the leader.
KILL_OPTION = "--kill-command"


@dataclass(frozen=True)
class Component:
    """One process. `ports`: what each port is for."""

    name: str
    command: tuple[str, ...]
    ports: Mapping[int, str]


def components(layout: Layout, settings: Settings, *, programs: Path) -> dict[str, Component]:
    """Return all processes of the cluster, in start order. `programs`: the folder of the executables."""
    everything = [
        *(_apiserver(layout, replica_id, programs) for replica_id in REPLICA_IDS),
        *(_gateway(layout, name, programs) for name in GATEWAYS if settings.gateways),
        _control_loop(layout, SCHEDULER, layout.scheduler_metrics_port, programs),
        _control_loop(layout, CONTROLLER_MANAGER, layout.controller_manager_metrics_port, programs),
        # The proxy starts first, so that pods can resolve names from the beginning.
        _proxy(layout, settings, programs),
        *(_howbelet(layout, name, settings, programs) for name in node_names(settings.workers)),
        *([_ingress(layout, settings, programs)] if settings.ingress else []),
    ]
    found = {component.name: component for component in everything}
    # The first node passes on the metrics of all that is not a node.
    nodes = node_names(settings.workers)
    others = [_passed_on(component) for component in everything if component.name not in nodes]
    found[nodes[0]] = replace(found[nodes[0]], command=(*found[nodes[0]].command, *others))
    return found


def _passed_on(component: Component) -> str:
    name = component.name
    job = "apiserver/" if name in REPLICA_IDS else "gateway/" if name in GATEWAYS else ""
    port = next(port for port, purpose in component.ports.items() if purpose == "metrics")
    return f"--component-metrics={job}{name}={HOST}:{port}"


def restart_command(layout: Layout, programs: Path) -> tuple[str, ...]:
    """Return the command that kills a replica and starts it again, without the replica's name."""
    return (str(programs / "h9s"), "restart-replica", "--state-dir", str(layout.state_dir))


def _apiserver(layout: Layout, replica_id: str, programs: Path) -> Component:
    ports = layout.replica_ports(replica_id)
    return Component(
        name=replica_id,
        command=(
            str(programs / "howbe-apiserver"),
            "serve",
            "--config",
            str(layout.apiserver_config(replica_id)),
        ),
        ports={
            ports.api: "API",
            ports.peer: "peers",
            ports.metrics: "metrics",
            ports.join: "joining machines",
        },
    )


def _gateway(layout: Layout, name: str, programs: Path) -> Component:
    api, metrics = layout.gateway_ports(name)
    return Component(
        name=name,
        command=(
            str(programs / "howbe-gateway"),
            "--client-config",
            str(layout.client_config(name)),
            "--address",
            f"{HOST}:{api}",
            "--metrics-address",
            f"{HOST}:{metrics}",
            KILL_OPTION,
            shlex.join(restart_command(layout, programs)),
        ),
        ports={api: "REST API", metrics: "metrics"},
    )


def _control_loop(layout: Layout, name: str, metrics_port: int, programs: Path) -> Component:
    return Component(
        name=name,
        command=(
            str(programs / f"howbe-{name}"),
            "--client-config",
            str(layout.client_config(name)),
            "--identity",
            name,
            "--metrics-address",
            f"{HOST}:{metrics_port}",
        ),
        ports={metrics_port: "metrics"},
    )


def _howbelet(layout: Layout, name: str, settings: Settings, programs: Path) -> Component:
    ports = layout.node_ports(name)
    # All nodes see the same devices, so only one may give them out.
    is_first = name == node_names(settings.workers)[0]
    devices = [f"--device={device}" for device in settings.devices] if is_first else ["--no-gpus"]
    return Component(
        name=name,
        command=(
            str(programs / "howbelet"),
            "--client-config",
            str(layout.client_config(name)),
            "--node-name",
            name,
            "--data-dir",
            str(layout.data_dir(name)),
            "--runtime",
            settings.runtime,
            # Stacks expect a node that is a manager.
            *([f"--node-label={SERVER_LABEL}=true"] if is_first else []),
            # A laptop may be offline.
            "--allow-cached-images",
            # The engine's other images are the developer's.
            "--image-gc-scope=pulled",
            *devices,
            # Without root there is no DNS to wait for.
            "--dns-patience",
            "3",
            "--address",
            HOST,
            "--port",
            str(ports.grpc),
            "--metrics-address",
            f"{HOST}:{ports.metrics}",
        ),
        ports={ports.grpc: "logs and exec", ports.metrics: "metrics"},
    )


def _proxy(layout: Layout, settings: Settings, programs: Path) -> Component:
    """Return the proxy for all nodes, which are on one machine. It uses the certificate of the first node."""
    nodes = node_names(settings.workers)
    local_api = {layout.local_api_port: "REST API"} if settings.gateways else {}
    return Component(
        name=PROXY,
        command=(
            str(programs / "howbe-proxy"),
            "--client-config",
            str(layout.client_config(nodes[0])),
            *(f"--node-name={name}" for name in nodes),
            "--data-dir",
            str(layout.data_dir(PROXY)),
            "--metrics-address",
            f"{HOST}:{layout.proxy_metrics_port}",
            *(f"--local-api-port={port}" for port in local_api),
        ),
        ports={layout.proxy_metrics_port: "metrics", **local_api},
    )


def _ingress(layout: Layout, settings: Settings, programs: Path) -> Component:
    node = node_names(settings.workers)[0]
    http, https = layout.ingress_ports
    return Component(
        name=INGRESS,
        command=(
            str(programs / "howbe-ingress"),
            "--client-config",
            str(layout.client_config(node)),
            f"--node-name={node}",
            "--data-dir",
            str(layout.data_dir(INGRESS)),
            f"--bind={HOST}",
            f"--http-port={http}",
            f"--https-port={https}",
            *settings.requests.arguments(),
            *settings.acme.arguments(),
            "--metrics-address",
            f"{HOST}:{layout.ingress_metrics_port}",
        ),
        ports={layout.ingress_metrics_port: "metrics", http: "HTTP", https: "HTTPS"},
    )
