"""The processes of h9s on each host, and their command lines. Pure."""

from __future__ import annotations

from pathlib import Path

from cluster.lab.layout import (
    API_PORT,
    APISERVER_METRICS_PORT,
    CONTROLLER_MANAGER_METRICS_PORT,
    GATEWAY_METRICS_PORT,
    GATEWAY_PORT,
    HOWBELET_METRICS_PORT,
    HOWBELET_PORT,
    JOIN_PORT,
    LOCAL_API_PORT,
    PEER_PORT,
    PROXY_METRICS_PORT,
    SCHEDULER_METRICS_PORT,
    LabLayout,
    api_address,
)
from cluster.lab.topology import Host, Topology
from h9s.api.stacks import SERVER_LABEL

ENGINE = "dockerd"
APISERVER = "apiserver"
GATEWAY = "gateway"
SCHEDULER = "scheduler"
CONTROLLER_MANAGER = "controller-manager"
HOWBELET = "howbelet"
PROXY = "proxy"

_METRICS_PORTS = {
    APISERVER: APISERVER_METRICS_PORT,
    GATEWAY: GATEWAY_METRICS_PORT,
    SCHEDULER: SCHEDULER_METRICS_PORT,
    CONTROLLER_MANAGER: CONTROLLER_MANAGER_METRICS_PORT,
    PROXY: PROXY_METRICS_PORT,
}


def process_name(host: Host, component: str) -> str:
    """Return the name of a component in records and logs."""
    return f"{host.name}.{component}"


def commands(host: Host, layout: LabLayout, *, programs: Path) -> dict[str, list[str]]:
    """Return the command of each component of a host, in start order."""
    found = {}
    if host.replica_id:
        found[APISERVER] = [
            str(programs / "howbe-apiserver"),
            "serve",
            f"--config={layout.apiserver_config(host.name)}",
        ]
        found[GATEWAY] = [
            str(programs / "howbe-gateway"),
            f"--client-config={layout.client_config(process_name(host, GATEWAY))}",
            f"--address={host.address}:{GATEWAY_PORT}",
            f"--metrics-address={host.address}:{GATEWAY_METRICS_PORT}",
        ]
        for component, port in (
            (SCHEDULER, SCHEDULER_METRICS_PORT),
            (CONTROLLER_MANAGER, CONTROLLER_MANAGER_METRICS_PORT),
        ):
            found[component] = [
                str(programs / f"howbe-{component}"),
                f"--client-config={layout.client_config(process_name(host, component))}",
                f"--identity={process_name(host, component)}",
                f"--metrics-address={host.address}:{port}",
            ]
        found[CONTROLLER_MANAGER].append("--state-metrics=all")
    others = {name: port for name, port in _METRICS_PORTS.items() if name in (*found, PROXY)}
    found[HOWBELET] = [
        str(programs / "howbelet"),
        f"--client-config={layout.client_config(host.name)}",
        f"--node-name={host.name}",
        f"--data-dir={layout.howbelet_dir(host.name)}",
        *([f"--node-label={SERVER_LABEL}=true"] if host.replica_id else []),
        "--runtime=docker",
        # Hosts share this machine's control groups; the engine keeps its containers in the host's.
        "--enforce-node-allocatable=none",
        "--log-dir=/var/log",
        # Hosts have no registry, but their engines have all images.
        "--allow-cached-images",
        # Pods that started before the DNS of their host would never use it.
        "--dns-patience=60",
        f"--device=serial={layout.devices_dir(host.name)}/*",
        f"--address={host.address}",
        f"--port={HOWBELET_PORT}",
        f"--metrics-address={host.address}:{HOWBELET_METRICS_PORT}",
        *(f"--component-metrics={name}={host.address}:{port}" for name, port in others.items()),
    ]
    found[PROXY] = [
        str(programs / "howbe-proxy"),
        f"--client-config={layout.client_config(process_name(host, PROXY))}",
        f"--node-name={host.name}",
        f"--data-dir={layout.proxy_dir(host.name)}",
        f"--metrics-address={host.address}:{PROXY_METRICS_PORT}",
        f"--local-api-port={LOCAL_API_PORT}",
    ]
    return found


def apiserver_document(
    host: Host, topology: Topology, layout: LabLayout, *, cluster_id: str
) -> dict[str, object]:
    """Return the configuration of a host's apiserver."""
    return {
        "clusterId": cluster_id,
        "replicaId": host.replica_id,
        "dataDir": str(layout.apiserver_dir(host.name)),
        "apiAddress": api_address(host),
        "peerAddress": f"{host.address}:{PEER_PORT}",
        "metricsAddress": f"{host.address}:{APISERVER_METRICS_PORT}",
        "joinAddress": f"{host.address}:{JOIN_PORT}",
        "replicas": [
            {
                "id": peer.replica_id,
                "apiAddress": f"{peer.address}:{API_PORT}",
                "peerAddress": f"{peer.address}:{PEER_PORT}",
                "joinAddress": f"{peer.address}:{JOIN_PORT}",
            }
            for peer in topology.control_plane
        ],
        "pki": {
            "ca": str(layout.pki_dir / "ca.crt"),
            "caKey": str(layout.pki_dir / "ca.key"),
            "certificate": str(layout.pki_dir / f"{host.replica_id}.crt"),
            "key": str(layout.pki_dir / f"{host.replica_id}.key"),
        },
        "secretKeys": str(layout.secret_keys),
    }
