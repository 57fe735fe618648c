"""Creates the certificates and configuration files of a laboratory, once."""

from __future__ import annotations

import shutil

from cluster.lab.components import machines
from cluster.lab.layout import PORTS, LabLayout
from cluster.lab.settings import LabSettings
from cluster.lab.topology import Topology
from h9s import pki
from h9s.apiserver.secret_encryption import format_keys, new_key
from h9s.client.access.kubeconfig import CONTEXT, kubeconfig_text
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.files.durable import write_private
from h9s.machine.joining.server_files import Cluster, ServerFiles
from h9s.machine_parts.certificates import write_gateway_client


def write_lab_configuration(layout: LabLayout, settings: LabSettings) -> None:
    """Create the files, unless that was done to its end before."""
    if layout.kubeconfig.exists():
        return
    topology, clock = settings.topology(layout.number), SystemClock()
    for folder in (layout.run_dir, layout.log_dir):
        folder.mkdir(parents=True, exist_ok=True)
    write_hosts_files(layout, topology)
    secret_keys = format_keys([new_key(clock=clock, rng=system_random())])
    cluster = Cluster(settings.cluster_id, pki.create_ca("h9s"), secret_keys, join_tokens=b"")
    # All servers write the one configuration of the administrator. That of the first one stays.
    for machine in reversed(machines(layout, topology, cluster_id=cluster.id).values()):
        files = ServerFiles(cluster, machine, clock)
        if machine.is_server:
            shutil.rmtree(machine.layout.server, ignore_errors=True)
            files.write()
            write_gateway_client(machine, clock=clock)
        else:
            files.write_clients()
    admin = ClientConfig.load(layout.admin_config)
    write_private(
        layout.hosts_kubeconfig, kubeconfig_text(admin, {CONTEXT: PORTS.local_api_address}).encode()
    )
    each = {f"{CONTEXT}-{host.name}": f"{host.address}:{PORTS.gateway}" for host in topology.control_plane}
    write_private(layout.kubeconfig, kubeconfig_text(admin, each).encode())


def write_hosts_files(layout: LabLayout, topology: Topology) -> None:
    """Write the /etc files of all hosts: the names of the hosts, and no other DNS server."""
    layout.etc_dir.mkdir(exist_ok=True)
    lines = ["127.0.0.1 localhost", *(f"{host.address} {host.name}" for host in topology.hosts.values())]
    (layout.etc_dir / "hosts").write_text("\n".join(lines) + "\n")
    (layout.etc_dir / "resolv.conf").write_text("# The hosts have no DNS server outside the laboratory.\n")
