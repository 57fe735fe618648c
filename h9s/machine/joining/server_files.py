"""Writes the files of a new server: keys, certificates, configurations, and its replica's data directory.

Most are prepared in a staging folder, which is then renamed to `Layout.server`. So an interruption never
leaves a half-written server.
"""

from __future__ import annotations

import random
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, replace

import yaml

from h9s import pki
from h9s._pb import apiserver_pb2
from h9s.api.manifests import json_mapping
from h9s.apiserver.commands.restore import create_data
from h9s.apiserver.data import data_dir
from h9s.apiserver.settings import Settings
from h9s.clock import Clock
from h9s.errors import UsageError
from h9s.files.durable import sync_paths, write_private
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine_parts.certificates import issue_replica, write_client
from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.store.snapshot import StateSnapshot


@dataclass(frozen=True)
class Cluster:
    """The facts that a server has to know of its cluster. `ca` has every trusted certificate, beginning with
    the one that signs."""

    id: str
    ca: pki.Credential
    #: The contents of the files `secretKeys` and `joinTokens`. Each is empty if there is no such file.
    secret_keys: bytes
    join_tokens: bytes
    #: The other replicas.
    replicas: Sequence[apiserver_pb2.ReplicaConfiguration] = ()


def new_cluster_id(rng: random.Random) -> str:
    """Return an id that no other cluster has."""
    return f"h9s-{rng.getrandbits(64):016x}"


def save_identity(layout: Layout) -> MachineIdentity:
    """Write and return the identity that belongs to the written files."""
    found = Settings.load(layout.apiserver_config)
    identity = MachineIdentity(role=SERVER, node_name=found.replica_id, cluster_id=found.cluster_id)
    identity.save(layout.identity)
    return identity


@dataclass(frozen=True)
class ServerFiles:
    """The files of a new server: everything but the machine's identity."""

    cluster: Cluster
    machine: MachineSpec
    clock: Clock

    @classmethod
    def of(
        cls, cluster: Cluster, settings: MachineSettings, layout: Layout, address: str, *, clock: Clock
    ) -> ServerFiles:
        """Return the files that `h9s server` needs. `address` is this machine's."""
        machine = MachineSpec.alone(settings, layout, address, is_server=True)
        # If the cluster lists a replica of this name, it is this machine before it lost its disk. Replace it.
        others = [replica for replica in cluster.replicas if replica.id != settings.node_name]
        return cls(
            cluster, replace(machine, cluster_id=cluster.id, replicas=[*others, machine.replica]), clock
        )

    def write(self, *, incarnation: int = 0, state: StateSnapshot | None = None) -> None:
        """Write all files. `incarnation` is 0 for a founder, and a new number for a replica that joins.
        `state` is what a restored cluster begins with. Raises UsageError if there are files already."""
        layout = self.machine.layout
        if layout.server.exists() and any(layout.server.iterdir()):
            raise UsageError(f"{layout.server} already contains files: `h9s uninstall` removes them")
        staging = replace(layout, state=layout.state / ".new-server")
        shutil.rmtree(staging.state, ignore_errors=True)
        staging.server.mkdir(parents=True, mode=0o700)
        staging.pki.mkdir(mode=0o700)
        self._write_apiserver(staging)
        data, cluster_id, replica_id = staging.apiserver_data, self.cluster.id, self.machine.replica.id
        if state is None:
            data_dir.initialize(data, cluster_id=cluster_id, replica_id=replica_id, incarnation=incarnation)
        else:
            create_data(data, state, cluster_id=cluster_id, replica_id=replica_id)
        self.write_clients()
        # All of it must survive a power loss, or nothing.
        for folder in (staging.pki, staging.server):
            sync_paths(folder)
        staging.server.rename(layout.server)
        sync_paths(layout.state)
        shutil.rmtree(staging.state)

    def _write_apiserver(self, folder: Layout) -> None:
        """Write the apiserver's keys and its configuration."""
        cluster, configuration = self.cluster, inventory_of(self.machine).configuration
        for path, content in zip(folder.ca_files, (cluster.ca.certificate, cluster.ca.key), strict=True):
            write_private(path, content)
        issue_replica(self.machine, cluster.ca, clock=self.clock).save(*folder.replica_files)
        if cluster.secret_keys:
            write_private(folder.secret_keys, cluster.secret_keys)
        else:
            configuration.ClearField("secret_keys")
        if cluster.join_tokens:
            write_private(folder.join_tokens, cluster.join_tokens)
            configuration.join_tokens = folder.reference(folder.join_tokens)
        document = json_mapping.write(configuration)
        write_private(folder.apiserver_config, yaml.safe_dump(document, sort_keys=False).encode())

    def write_clients(self, *, keeps_node: bool = False) -> None:
        """Write the client configurations. With `keeps_node`, the howbelet's is not written: in a
        takeover, it keeps the one that it has."""
        for file in inventory_of(self.machine).clients:
            if not (keeps_node and file.role == pki.ROLE_NODE):
                write_client(file, self.machine, self.cluster.ca, clock=self.clock)
                sync_paths(file.path.parent)
