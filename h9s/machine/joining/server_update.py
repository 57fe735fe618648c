"""Adapts a server's files to what has changed since its last start: its address, expired certificates."""

from __future__ import annotations

import logging
import socket
from dataclasses import replace
from typing import Any

import yaml

from h9s.apiserver.settings import Settings
from h9s.client.cluster.control_plane import load_members, store_members
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.files.durable import replace_file
from h9s.files.yaml_files import read_yaml
from h9s.machine.gateway_files import GatewayFiles
from h9s.machine_parts.certificates import write_missing_clients
from h9s.machine_parts.inventory import MachineSpec
from h9s.machine_parts.layout import (
    BACKUPS,
    CONTROLLER_MANAGER,
    GATEWAY,
    HOWBELET,
    MACHINE_CONTROLLER,
    NOTIFIER,
    SCHEDULER,
    Layout,
)
from h9s.machine_parts.settings import MachineSettings
from h9s.monitoring.certificates import CertificateInfo
from h9s.pki import Credential, read_pem, renew
from h9s.raft.transport.connections import split_address
from h9s.syntax.addresses import format_address

logger = logging.getLogger(__name__)


def configured_address(layout: Layout) -> str:
    """Return the address that a server's files have for it. Raises UsageError."""
    return split_address(Settings.load(layout.apiserver_config).api_address)[0]


def update_server(settings: MachineSettings, layout: Layout, address: str, *, clock: Clock) -> None:
    """Adapt the server's files before its components start at `address`. Raises UsageError for an unreadable
    file."""
    apiserver = Settings.load(layout.apiserver_config)
    before = configured_address(layout)
    has_moved = address not in _addresses_of(before)
    ca = Credential(certificate=read_pem(apiserver.pki.ca), key=read_pem(apiserver.pki.ca_key))
    components = (GATEWAY, SCHEDULER, CONTROLLER_MANAGER, NOTIFIER, BACKUPS, MACHINE_CONTROLLER, HOWBELET)
    for path in (*map(layout.client_config, components), layout.admin_config):
        if path.exists():
            config = stored = ClientConfig.load(path)
            if has_moved:
                config = replace(config, servers=tuple(with_host([*config.servers], before, address)))
                # Beside its configuration, a client keeps a list of the apiservers that it has learned of.
                store_members(config, with_host([*load_members(stored)], before, address))
            if CertificateInfo.of(config.certificate).not_after < clock.wall():
                logger.warning("the certificate in %s has expired: it gets a new one", path)
                renewed = renew(ca, config.certificate, clock=clock)
                config = replace(config, ca=ca.certificate, certificate=renewed.certificate, key=renewed.key)
            if config != stored:
                config.save(path)
    if has_moved:
        # This file is changed after the clients' files, because `has_moved` is read from it. If the update is
        # interrupted before this point, the next start repeats it.
        document = read_yaml(layout.apiserver_config, what="the configuration")
        moved = yaml.safe_dump(with_host(document, before, address), sort_keys=False)
        replace_file(layout.apiserver_config, moved.encode())
    GatewayFiles(settings, layout).write_certificate(address, clock=clock)
    # After an upgrade, the notifier and the backups may lack suitable certificates of their own. Earlier
    # versions ran both with the machine controller's, and later the notifier with an administrator's.
    server = MachineSpec.alone(settings, layout, address, is_server=True)
    write_missing_clients(server, (NOTIFIER, BACKUPS), clock=clock)


def _addresses_of(host: str) -> set[str]:
    """Return the IP addresses of a host: configurations that users wrote may have names."""
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(host, None)}
    except OSError:
        return {host}


def with_host(document: Any, before: str, after: str) -> Any:
    """Return the document with another host in all texts "host:port"."""
    if isinstance(document, dict):
        return {name: with_host(value, before, after) for name, value in document.items()}
    if isinstance(document, list):
        return [with_host(value, before, after) for value in document]
    if isinstance(document, str):
        host, _, port = document.rpartition(":")
        if port.isdecimal() and host.strip("[]") == before:
            return format_address(after, int(port))
    return document
