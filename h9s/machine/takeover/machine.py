"""Takes over a server or a worker that a user arranged by hand.

Its files stay where they are: the machine's own configuration names them, or links lead to them. So the old
processes can run until the supervisor starts its own.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import yaml

from h9s._pb import apiserver_pb2, machine_pb2
from h9s.api.manifests import json_mapping
from h9s.apiserver.data import data_dir
from h9s.apiserver.rpc.join_token_file import format_tokens, load_tokens
from h9s.apiserver.settings import Settings
from h9s.client.client import Client
from h9s.client.daemons.configuration import load_checked
from h9s.client.machines.join_tokens import JoinTokens, require_valid_pair
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import RefusedError, UsageError
from h9s.files.durable import write_private
from h9s.files.yaml_files import read_yaml
from h9s.machine.identity import SERVER, WORKER, MachineIdentity, require_valid_name
from h9s.machine.joining.addresses import find_address, source_address
from h9s.machine.joining.server_files import Cluster, ServerFiles
from h9s.machine.joining.timeout import retry_on
from h9s.machine.takeover.join_tokens import derive_tokens
from h9s.machine.takeover.old_formats import separate_replica_data
from h9s.machine.takeover.options import differences, options_of
from h9s.machine.takeover.processes import (
    APISERVER_PROGRAM,
    HOWBELET_PROGRAM,
    INGRESS_PROGRAM,
    PROXY_PROGRAM,
    OldProcess,
    authorities,
    find_old_processes,
    howbelet_config,
    stop,
)
from h9s.machine.takeover.record import save_taken_over_paths
from h9s.machine.upgrade import skipped_releases
from h9s.machine.upgrade.majority import check_majority
from h9s.machine_parts.inventory import MachineSpec, inventory_of
from h9s.machine_parts.layout import APISERVER, HOWBELET, INGRESS, PROXY, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.pki import Credential, read_pem
from h9s.syntax.addresses import format_address

#: How long the other servers may take to have the whole log.
_CATCH_UP_SECONDS = 30.0
#: The programs that have a data directory, and the kind of component that each becomes.
_DATA = {HOWBELET_PROGRAM: HOWBELET, PROXY_PROGRAM: PROXY, INGRESS_PROGRAM: INGRESS}


def stop_old_processes(layout: Layout) -> None:
    """End the old processes of a machine that was taken over, if any run. Call this just before the new ones
    start. Raises UsageError."""
    if not layout.takeover_record.exists():
        return
    if layout.apiserver_config.exists():
        apiserver = Settings.load(layout.apiserver_config)
        stop(find_old_processes(read_pem(apiserver.pki.ca), replica_data=apiserver.data_dir))
        separate_replica_data(layout)
    else:
        stop(find_old_processes(ClientConfig.load(layout.client_config(HOWBELET)).ca))


@dataclass(frozen=True)
class MachineTakeover:
    """The takeover of a server or worker that was arranged by hand. `apiserver` is None on a worker. `client`
    is the client configuration of the howbelet, or None on a server without one."""

    processes: tuple[OldProcess, ...]
    apiserver: Settings | None = None
    client: Path | None = None

    @classmethod
    def of_server(cls, path: Path) -> MachineTakeover:
        """Return the takeover of the server whose apiserver has the configuration `path`. Raises
        UsageError."""
        apiserver = Settings.load(path.absolute())
        data_dir.require(apiserver.data_dir, cluster_id=apiserver.cluster_id, replica_id=apiserver.replica_id)
        processes = find_old_processes(read_pem(apiserver.pki.ca), replica_data=apiserver.data_dir)
        howbelet = _howbelet(processes)
        return cls(tuple(processes), apiserver, howbelet.options["client_config"] if howbelet else None)

    @classmethod
    def of_worker(cls, path: Path) -> MachineTakeover:
        """Return the takeover of the worker whose howbelet has the data directory or client configuration
        `path`. Raises UsageError."""
        client = howbelet_config(path) if path.is_dir() else path.absolute()
        processes = find_old_processes(load_checked(client).ca)
        if _howbelet(processes) is None:
            raise UsageError(
                f"no howbelet of the cluster in {client} is running here: start it first, then adopt it"
            )
        return cls(tuple(processes), client=client)

    @property
    def replaced(self) -> frozenset[int]:
        """The ids of the old processes, which the supervisor's own will replace."""
        return frozenset(process.pid for process in self.processes)

    def options(self) -> machine_pb2.MachineConfiguration:
        """Return the settings that the machine had. Raises UsageError for one that cannot be taken over."""
        for process in self.processes:
            if process.options.get("docker_host"):
                raise UsageError(f"{process} uses --docker-host; h9s uses the machine's own engine")
        options = options_of(self.processes, self.apiserver)
        if not options.address:
            options.address = next(filter(None, map(source_address, self._others())), "")
        if not options.address:
            options.ClearField("address")
        return options

    def describe(self, settings: MachineSettings) -> Iterator[str]:
        """Yield what will change."""
        for process in self.processes:
            yield f"{process} is stopped when h9s starts its own"
        # The default layout will do, because `differences` does not compare paths.
        machine = MachineSpec.alone(
            settings, Layout(), settings.address, is_server=self.apiserver is not None
        )
        yield from differences(self.processes, inventory_of(machine).components.values())

    def read_tokens(self, given: JoinTokens) -> JoinTokens:
        """Return the cluster's join tokens: those that it has, else the given ones, else derived ones."""
        if self.apiserver is None:
            return given
        if self.apiserver.join_tokens is not None:
            return load_tokens(self.apiserver.join_tokens)
        derived = derive_tokens(read_pem(self.apiserver.pki.ca_key), cluster_id=self.apiserver.cluster_id)
        return JoinTokens(server=given.server or derived.server, worker=given.worker or derived.worker)

    async def set_up(
        self,
        settings: MachineSettings,
        layout: Layout,
        tokens: JoinTokens,
        *,
        clock: Clock,
        rng: random.Random,
    ) -> MachineIdentity:
        """Write the machine's files. The old processes go on. Raises UsageError; RefusedError if the cluster
        cannot do without this server now."""
        identity = self._identity(settings)
        require_valid_name(identity.node_name)
        # A worker's files do not have the cluster's id, so ask the cluster for it.
        if self.client is not None and not identity.cluster_id:
            async with Client(load_checked(self.client), clock=clock, rng=rng, name="h9s") as client:
                await skipped_releases.check_cluster(client)
                identity = replace(identity, cluster_id=(await client.cluster_status()).cluster_id)
        self._take_over_data(layout)
        if self.apiserver is not None:
            await self._set_up_server(settings, layout, tokens, clock=clock, rng=rng)
        save_taken_over_paths(layout, self._paths())
        identity.save(layout.identity)
        return identity

    def _identity(self, settings: MachineSettings) -> MachineIdentity:
        if self.apiserver is None:
            return MachineIdentity(WORKER, settings.node_name, "")
        replica_id = self.apiserver.replica_id
        # The identity records the replica's id only if it differs from the node's name.
        differing_id = replica_id if replica_id != settings.node_name else ""
        return MachineIdentity(SERVER, settings.node_name, self.apiserver.cluster_id, differing_id)

    def _others(self) -> list[str]:
        """Return the API addresses of other servers."""
        if self.apiserver is not None:
            replicas, own = self.apiserver.replicas, self.apiserver.replica_id
            return [replica.api_address for replica in replicas if replica.id != own]
        return list(ClientConfig.load(self.client).servers) if self.client is not None else []

    def _take_over_data(self, layout: Layout) -> None:
        """Let the new processes use the data directories of the old ones."""
        for process in self.processes:
            if process.program in _DATA:
                _link(layout.data(_DATA[process.program]), process.options["data_dir"])
                _keep_label(process)
        own = layout.client_config(HOWBELET)
        if self.client is not None and not (own.exists() and own.samefile(self.client)):
            ClientConfig.load(self.client).save(own)

    async def _set_up_server(
        self,
        settings: MachineSettings,
        layout: Layout,
        tokens: JoinTokens,
        *,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        old = self.apiserver
        assert old is not None
        require_valid_pair(tokens)
        # This serves only to write the client configurations. The apiserver keeps its own files, so the keys
        # and tokens are left empty.
        cluster = Cluster(
            id=old.cluster_id,
            ca=Credential(certificate=read_pem(old.pki.ca), key=read_pem(old.pki.ca_key)),
            secret_keys=b"",
            join_tokens=b"",
            replicas=[
                apiserver_pb2.ReplicaConfiguration(id=each.id, api_address=each.api_address)
                for each in old.replicas
                if each.id != old.replica_id
            ],
        )
        address = find_address(settings)
        files = ServerFiles.of(cluster, settings, layout, address, clock=clock)
        files.write_clients(keeps_node=self.client is not None)
        if any(process.program == APISERVER_PROGRAM for process in self.processes):
            config = ClientConfig.load(layout.admin_config)
            async with Client(config, clock=clock, rng=rng, name="h9s") as client:
                await skipped_releases.check_cluster(client)
                # The server that was taken over just before this one may still be catching up.
                check = partial(_require_dispensable, client, old.replica_id)
                await retry_on(RefusedError, check, clock=clock, seconds=_CATCH_UP_SECONDS)
        layout.server.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_private(layout.join_tokens, format_tokens(tokens))
        document = json_mapping.write(adapted_configuration(old, settings, layout))
        write_private(layout.apiserver_config, yaml.safe_dump(document, sort_keys=False).encode())

    def _paths(self) -> Iterator[Path]:
        """Yield the files and folders that stay where they are."""
        if self.apiserver is not None:
            pki = self.apiserver.pki
            yield from (
                self.apiserver.source,
                self.apiserver.data_dir,
                pki.ca,
                pki.ca_key,
                pki.certificate,
                pki.key,
            )
            if self.apiserver.secret_keys is not None:
                yield self.apiserver.secret_keys
        if self.client is not None:
            yield self.client
        yield from (process.options["data_dir"] for process in self.processes if process.program in _DATA)


def adapted_configuration(
    old: Settings, settings: MachineSettings, layout: Layout
) -> apiserver_pb2.ApiserverConfiguration:
    """Return the old configuration with absolute paths, and with what h9s needs besides."""
    adapted = apiserver_pb2.ApiserverConfiguration()
    json_mapping.read(adapted, read_yaml(old.source, what="the configuration"))
    adapted.data_dir = str(old.data_dir)
    for name in ("ca", "ca_key", "certificate", "key"):
        setattr(adapted.pki, name, str(getattr(old.pki, name)))
    if old.secret_keys is not None:
        adapted.secret_keys = str(old.secret_keys)
    adapted.join_tokens = str(layout.join_tokens)
    host = old.api_address.rpartition(":")[0]
    if not adapted.join_address:
        adapted.join_address = f"{host}:{settings.ports.join}"
    own = next(replica for replica in adapted.replicas if replica.id == adapted.replica_id)
    own.join_address = adapted.join_address
    # Use the standard metrics address, because commands such as `h9s upgrade` look for the apiserver there.
    adapted.metrics_address = format_address(settings.metrics_host, settings.ports.metrics(APISERVER))
    if not adapted.bind_address:
        # Listen on all addresses, because virtual addresses come and go while the apiserver runs.
        adapted.bind_address = "::" if ":" in host else "0.0.0.0"
    return adapted


async def _require_dispensable(client: Client, replica_id: str) -> None:
    """Raise RefusedError if the cluster has a quorum now, but would lose it without this replica."""
    _, finding = await check_majority(client, replica_id)
    if finding:
        raise RefusedError(f"{finding}: adopt this server when `howbectl cluster status` shows all of them")


def _howbelet(processes: list[OldProcess]) -> OldProcess | None:
    return next((process for process in processes if process.program == HOWBELET_PROGRAM), None)


def _link(new: Path, old: Path) -> None:
    """Let `new` lead to the data directory `old`. Raises UsageError if it has files of its own."""
    if new.resolve() == old.resolve():
        return
    if new.is_symlink():
        new.unlink()
    elif new.is_dir() and not any(new.iterdir()):
        new.rmdir()
    if new.exists():
        raise UsageError(f"{new} is not empty, but the data is in {old}: move {new} away")
    new.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    new.symlink_to(old.resolve())


def _keep_label(process: OldProcess) -> None:
    """Save the value of --cluster-label in the data directory. The existing containers carry that label, and
    the new process does not get the option."""
    label = process.options.get("cluster_label")
    if label:
        ca = ClientConfig.load(process.options["client_config"]).ca
        text = " ".join([label, *sorted(authorities(ca))])
        (process.options["data_dir"] / "cluster-label").write_text(text, encoding="ascii")
