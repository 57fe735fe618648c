"""Creates the certificates and configuration files of a local cluster.

Certificates are created once. Configurations are updated at every start, because ports may change, but users'
edits in the apiservers' files are kept.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from h9s import pki
from h9s._pb import network_pb2
from h9s.api.manifests import json_mapping
from h9s.apiserver.secret_encryption import add_key
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.local_cluster.layout import REPLICA_IDS, Layout, context_name
from h9s.local_cluster.machines import machines
from h9s.local_cluster.settings import Settings
from h9s.machine_parts.certificates import issue_replica, needs_writing, write_client, write_gateway_client
from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import APISERVER

_CLOCK = SystemClock()
#: Earlier versions did not write these fields, so their absence from a file does not count as a user's edit.
_ADDED = frozenset({"network", "secretKeys"})


def write_configuration(layout: Layout, settings: Settings, *, before: Settings | None = None) -> list[str]:
    """Create the missing files of the state directory, and update addresses.

    `before` are the settings of the last start. Returns notes about files with users' edits. Raises
    UsageError.
    """
    layout.state_dir.mkdir(parents=True, exist_ok=True)
    layout.state_dir.chmod(0o700)
    for folder in (layout.pki_dir, layout.log_dir, layout.run_dir, layout.clients_dir):
        folder.mkdir(exist_ok=True)
    all_machines = machines(layout, settings)
    ca_files = all_machines[0].layout.ca_files
    if not all(map(Path.exists, ca_files)):
        pki.create_ca("h9s").save(*ca_files)
    ca = pki.Credential.load(*ca_files)
    if not layout.secret_keys.exists():
        add_key(layout.secret_keys, clock=_CLOCK, rng=system_random())
    for machine in all_machines:
        if APISERVER in machine.kinds and not all(map(Path.exists, machine.layout.replica_files)):
            issue_replica(machine, ca, clock=_CLOCK).save(*machine.layout.replica_files)
        for file in inventory_of(machine).clients:
            if needs_writing(file):
                write_client(file, machine, ca, clock=_CLOCK)
            elif not set(machine.servers) <= set((kept := ClientConfig.load(file.path)).servers):
                replace(kept, servers=machine.servers, ca=ca.certificate).save(file.path)
    notes = [
        _write_apiserver(all_machines[index], index, before or settings) for index in range(len(REPLICA_IDS))
    ]
    if settings.gateways:
        write_gateways(layout, settings)
        admin = ClientConfig.load(layout.admin_config)
        name = context_name(layout.state_dir)
        UserContext(layout.state_dir).write_own(layout.kubeconfig, admin, layout.local_api_address, name=name)
    return [note for note in notes if note]


def write_gateways(
    layout: Layout, settings: Settings, network: network_pb2.ClusterNetwork | None = None
) -> None:
    """Give the gateways certificates that the pods of this network accept. Raises UsageError."""
    for machine in machines(layout, settings)[: len(REPLICA_IDS)]:
        write_gateway_client(machine, network, clock=_CLOCK)


def _write_apiserver(machine: MachineSpec, index: int, before: Settings) -> str:
    """Write an apiserver's configuration, and keep the user's edits. Return a note about those, or ""."""
    path = machine.layout.apiserver_config
    wanted = _document(machine)
    path.parent.mkdir(exist_ok=True)
    if not path.exists():
        path.write_text(yaml.safe_dump(wanted, sort_keys=False))
        return ""
    existing = _read(path)
    written = _as_written(machine.layout.state, before, index, existing)
    for added in _ADDED.difference(existing):
        written.pop(added)
    document = keep_edits(wanted, existing=existing, written=written)
    if document != existing:
        path.write_text(yaml.safe_dump(document, sort_keys=False))
    edited = [key for key in {**wanted, **document} if document.get(key) != wanted.get(key)]
    return f"{path} keeps its own {', '.join(edited)}" if edited else ""


def _document(machine: MachineSpec) -> dict[str, Any]:
    return json_mapping.write(inventory_of(machine).configuration)


def _as_written(state_dir: Path, before: Settings, index: int, existing: Mapping[str, Any]) -> dict[str, Any]:
    """Return the configuration of replica number `index` as the last start wrote it, before users' edits. The
    state directory may have been moved since. The paths in `existing` then still lead to its old place, and
    must not count as edits."""
    # An apiserver's `dataDir` is two levels below the state directory in which the file was written.
    here, elsewhere = (
        _document(machines(Layout(folder, before.base_port), before)[index])
        for folder in (state_dir, Path(str(existing.get("dataDir"))).parent.parent)
    )
    return elsewhere if all(existing.get(key) == elsewhere[key] for key in ("dataDir", "pki")) else here


def _read(path: Path) -> dict[str, Any]:
    try:
        document = yaml.safe_load(path.read_text(encoding="utf-8"))
    except (yaml.YAMLError, UnicodeDecodeError) as error:
        raise UsageError(f"{path} is not YAML: fix or remove it ({error})") from error
    if not isinstance(document, dict):
        raise UsageError(f"{path} contains no settings: fix or remove it")
    return document


def keep_edits(
    wanted: Mapping[str, Any], *, existing: Mapping[str, Any], written: Mapping[str, Any]
) -> dict[str, Any]:
    """Return `wanted` with the fields that a user changed, added or removed: where `existing` differs from
    what was `written`."""
    edited = {key for key in {**written, **existing} if existing.get(key) != written.get(key)}
    kept = {key: value for key, value in existing.items() if key in edited}
    return {key: value for key, value in wanted.items() if key not in edited} | kept
