"""The hosts of a laboratory as machines of h9s, and their processes. Pure."""

from __future__ import annotations

from dataclasses import replace

from cluster.lab.layout import PORTS, LabLayout
from cluster.lab.topology import Host, Topology
from h9s.machine_parts.inventory import Component, MachineSpec, inventory_of
from h9s.machine_parts.layout import APISERVER, CONTROLLER_MANAGER, GATEWAY, HOWBELET, PROXY, SCHEDULER
from h9s.machine_parts.settings import MachineSettings


def machines(layout: LabLayout, topology: Topology, *, cluster_id: str) -> dict[str, MachineSpec]:
    """Return the machines by the names of their hosts."""
    found = {name: _machine(host, layout) for name, host in topology.hosts.items()}
    replicas = [found[host.name].replica for host in topology.control_plane]
    return {name: replace(one, cluster_id=cluster_id, replicas=replicas) for name, one in found.items()}


def _machine(host: Host, layout: LabLayout) -> MachineSpec:
    settings = MachineSettings(
        node_name=host.name,
        devices=(f"serial={layout.devices_dir(host.name)}/*",),
        # Hosts share this machine's control groups; the engine keeps its containers in the host's.
        eviction={"enforce_node_allocatable": "none"},
        pod_network="auto",
        metrics_host=host.address,
        state_metrics="all",
        log_dir="/var/log",
    )
    kinds = (
        *((APISERVER, GATEWAY, SCHEDULER, CONTROLLER_MANAGER) if host.replica_id else ()),
        PROXY,
        HOWBELET,
    )
    return MachineSpec(settings, layout.machine(host.name), host.address, kinds, listens_everywhere=False)


def components(machine: MachineSpec) -> dict[str, Component]:
    """Return the processes of a host by name, in start order."""
    further = {
        # There is no machine controller that leads to the gateways.
        PROXY: (f"--local-api-port={PORTS.local_api}",),
        # Hosts have no registry, but their engines have all images.
        HOWBELET: ("--allow-cached-images",),
    }
    return {
        kind: one.with_options(*further.get(kind, ()))
        for kind, one in inventory_of(machine).components.items()
    }
