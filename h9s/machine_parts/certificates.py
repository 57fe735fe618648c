"""Issues the certificates that the inventory of a machine names."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from ipaddress import ip_address

from cryptography import x509

from h9s import pki
from h9s._pb import apiserver_pb2, network_pb2
from h9s.api.backups import generations
from h9s.api.network.cluster_network import ranges_of
from h9s.apiserver.settings import Settings
from h9s.client.access.kubeconfig import GATEWAY_NAME
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import usage_error_from_os
from h9s.machine_parts.inventory import ClientFile, MachineSpec, inventory_of
from h9s.machine_parts.layout import GATEWAY
from h9s.machine_parts.old_formats import has_needless_admin_role
from h9s.monitoring.certificates import problem_of
from h9s.server_names import apiserver_name
from h9s.syntax.addresses import is_ip


def issue_replica(machine: MachineSpec, ca: pki.Credential, *, clock: Clock) -> pki.Credential:
    """Return a new certificate and key for the machine's apiserver."""
    # The generation tells a restored cluster from the ones before it, which have the same CA. It is in the
    # certificates of all machines, as DNS names.
    names = (
        pki.APISERVER_NAME,
        apiserver_name(generations.of_cluster(machine.cluster_id)),
        machine.host_name,
    )
    return pki.issue(
        ca,
        common_name=machine.replica.id,
        organization=pki.ROLE_REPLICA,
        dns_names=[*dict.fromkeys(names), *generations.certificate_names(machine.cluster_id)],
        ip_addresses=[machine.address],
        server=True,
        days=machine.certificate_days,
        clock=clock,
    )


def write_client(file: ClientFile, machine: MachineSpec, ca: pki.Credential, *, clock: Clock) -> None:
    """Write a client configuration with a new certificate."""
    # A howbelet also uses its certificate as a server, for logs and exec.
    is_node = file.role == pki.ROLE_NODE
    credential = pki.issue(
        ca,
        common_name=file.name,
        organization=file.role,
        dns_names=([pki.HOWBELET_NAME] if is_node else [])
        + generations.certificate_names(machine.cluster_id),
        server=is_node,
        days=file.days,
        clock=clock,
    )
    ClientConfig(machine.servers, ca.certificate, credential.certificate, credential.key).save(file.path)


def needs_writing(file: ClientFile) -> bool:
    """Return whether a client configuration is missing, or has too many rights. Raises UsageError."""
    return not file.path.exists() or has_needless_admin_role(file)


def write_missing_clients(server: MachineSpec, components: Iterable[str], *, clock: Clock) -> None:
    """Give these components of a server a client configuration if they need one. Raises UsageError."""
    apiserver = Settings.load(server.layout.apiserver_config)
    ca = pki.Credential.load(apiserver.pki.ca, apiserver.pki.ca_key)
    replicas = [
        apiserver_pb2.ReplicaConfiguration(api_address=each.api_address) for each in apiserver.replicas
    ]
    # The caller's `server` may lack the cluster's id and replicas, which the new files need.
    server = replace(server, cluster_id=apiserver.cluster_id, replicas=replicas)
    paths = {server.layout.client_config(component) for component in components}
    for file in inventory_of(server).clients:
        if file.path in paths and needs_writing(file):
            with usage_error_from_os(f"cannot write {file.path}"):
                write_client(file, server, ca, clock=clock)


def _gateway_hosts(machine: MachineSpec, network: network_pb2.ClusterNetwork) -> set[str]:
    """Return the names and IP addresses at which clients reach this machine's gateway. `pki.issue_gateway`
    adds the names that all gateways have."""
    own = (machine.host_name, machine.address, machine.settings.vip, machine.settings.external_address)
    hosts = {
        f"{GATEWAY_NAME}.default.svc.{network.spec.cluster_domain}",
        ranges_of(network).kubernetes_address,
        *(str(ip_address(host)) if is_ip(host) else host.lower() for host in own if host),
    }
    # A machine may happen to have one of these names. With it, its gateway could pose as an apiserver or a
    # howbelet, so `pki.issue_gateway` would refuse it.
    return hosts - {pki.APISERVER_NAME, pki.HOWBELET_NAME}


def hosts_of(certificate: bytes) -> set[str]:
    """Return the names and IP addresses for which a certificate (PEM) is valid."""
    return {
        str(name.value)
        for extension in x509.load_pem_x509_certificate(certificate).extensions
        if isinstance(extension.value, x509.SubjectAlternativeName)
        for name in extension.value
    }


def _certified_hosts(config: ClientConfig | None, ca: pki.Credential, *, now: float) -> set[str]:
    """Return the hosts in a configuration's certificate. A missing or invalid certificate has none."""
    if config is None or problem_of(pki.Credential(config.certificate, config.key), ca.certificate, now=now):
        return set()
    return hosts_of(config.certificate)


def write_gateway_client(
    machine: MachineSpec, network: network_pb2.ClusterNetwork | None = None, *, clock: Clock
) -> None:
    """Create the gateway's client configuration or bring it up to date. A running gateway uses a new
    certificate within seconds. If `network` is None, the network in the apiserver's configuration is used.

    A certificate is kept if it has all names at which clients reach the gateway. A new one also keeps the
    names of the old one, which a user may have added. Raises UsageError.
    """
    apiserver = Settings.load(machine.layout.apiserver_config)
    path = machine.layout.client_config(GATEWAY)
    ca = pki.Credential.load(apiserver.pki.ca, apiserver.pki.ca_key)
    servers = dict.fromkeys([apiserver.api_address, *(one.api_address for one in apiserver.replicas)])
    stored = ClientConfig.load(path) if path.exists() else None

    config = stored or ClientConfig(tuple(servers), ca=b"", certificate=b"", key=b"")
    if not set(servers) <= set(config.servers):
        config = replace(config, servers=tuple(servers))

    certified_hosts = _certified_hosts(stored, ca, now=clock.wall())
    needed_hosts = _gateway_hosts(machine, network or apiserver.network)
    needed_hosts.update(generations.certificate_names(apiserver.cluster_id))
    needs_new_certificate = not needed_hosts <= certified_hosts
    if needs_new_certificate:
        hosts = sorted(certified_hosts | needed_hosts)
        credential = pki.issue_gateway(ca, machine.certificate_name(GATEWAY), hosts=hosts, clock=clock)
        config = replace(config, ca=ca.certificate, certificate=credential.certificate, key=credential.key)

    if config != stored:
        with usage_error_from_os(f"cannot write {path}"):
            config.save(path)
