"""Makes this machine the first server of a cluster with everything that a local cluster has.

The local cluster is stopped. Its state directory stays as it is, so `h9s up` can start it again.
"""

from __future__ import annotations

import asyncio
import os
import pwd
import random
import shutil
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from h9s._pb import machine_pb2
from h9s.apiserver.data import data_dir
from h9s.apiserver.rpc.join_token_file import format_tokens
from h9s.apiserver.secret_encryption import format_keys, load_keys
from h9s.client.machines.join_tokens import JoinTokens, require_valid_pair
from h9s.clock import Clock
from h9s.errors import DamagedError, UsageError
from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.layout import Layout as LocalLayout
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.settings import Settings, load_settings
from h9s.machine.checks.preflight import free_bytes
from h9s.machine.identity import MachineIdentity, require_valid_name
from h9s.machine.joining.addresses import find_address
from h9s.machine.joining.server_files import Cluster, ServerFiles, new_cluster_id, save_identity
from h9s.machine.joining.tokens import with_random_ones
from h9s.machine.takeover.local_state import MovedState, has_local_services, local_directories
from h9s.machine_parts.layout import DEFAULT_BASE_PORT, HOWBELET, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.pki import Credential, read_pem
from h9s.programs.runner import run_to_end
from h9s.raft.snapshots.inspection import inspect
from h9s.raft.snapshots.log_comparison import LogComparison, ReplicaLog
from h9s.store.clocks import Clocks
from h9s.store.snapshot import StateSnapshot
from h9s.store.state_snapshot import with_revision_gap

_MIB = 1 << 20


def stop_local_cluster(state_dir: Path) -> None:
    """Stop the cluster as the user who started it, so that its files stay theirs. Raises UsageError."""
    command = [sys.executable, "-m", "h9s.machine", "down", "--state-dir", str(state_dir)]
    uid = state_dir.stat().st_uid
    if uid != os.geteuid():
        command = ["runuser", "--user", pwd.getpwuid(uid).pw_name, "--", *command]
    run_to_end(command, error=UsageError, what="the local cluster did not stop")


@dataclass(frozen=True)
class LocalClusterTakeover:
    """The takeover of the local cluster in one state directory."""

    local: LocalLayout
    #: The settings of the local cluster.
    found: Settings
    stop: Callable[[Path], None] = stop_local_cluster

    @classmethod
    def of(cls, state_dir: Path) -> LocalClusterTakeover:
        """Return the takeover of the cluster in this state directory. Raises UsageError if there is no local
        cluster."""
        state_dir = state_dir.resolve()
        found = load_settings(state_dir)
        if found is None:
            raise UsageError(f"{state_dir} has no cluster created by `h9s up` or `scripts/up`")
        return cls(LocalLayout(state_dir, found.base_port), found)

    @property
    def replaced(self) -> frozenset[int]:
        """The pids of the local cluster's processes, which the takeover stops."""
        cluster = LocalCluster(self.local, self.found)
        records = (cluster.record(name) for name in cluster.components)
        return frozenset(record.pid for record in records if record is not None)

    def options(self) -> machine_pb2.MachineConfiguration:
        """Return the local cluster's settings as the configuration of an installed machine."""
        options = machine_pb2.MachineConfiguration(devices=self.found.devices)
        if self.found.base_port != DEFAULT_BASE_PORT:
            options.base_port = self.found.base_port
        if self.found.ingress:
            options.ingress = True
            options.ingress_classes.extend(self.found.ingress_classes)
            options.trusted_proxies.extend(self.found.trusted_proxies)
            for name in ("max_header_size", "acme_email", "acme_server", "acme_ca_file"):
                if value := getattr(self.found, name):
                    setattr(options, name, value)
        return options

    def describe(self, settings: MachineSettings) -> Iterator[str]:
        """Yield what will change, and what is lost."""
        nodes = ", ".join(LocalCluster(self.local, self.found).node_names)
        yield f"the local cluster stops; its state stays in {self.local.state_dir}, where `h9s up` finds it"
        yield (
            f"the nodes {nodes} are removed, with their labels and taints; {settings.node_name} takes their "
            "place"
        )
        yield "all pods restart: logs and emptyDir volumes of the old ones are not carried over"
        yield "volumes of the class local-path are copied, but not their snapshots"
        yield "the history of objects (`howbectl history`) starts over"
        if self.found.runtime != settings.runtime:
            yield (
                f"pods ran with the runtime {self.found.runtime}, and will run with {settings.runtime}: "
                "their images have to exist, and Services get new addresses"
            )

    def read_tokens(self, given: JoinTokens) -> JoinTokens:
        """Return the given tokens. `set_up` makes random ones for those that are empty."""
        return given

    async def set_up(
        self,
        settings: MachineSettings,
        layout: Layout,
        tokens: JoinTokens,
        *,
        clock: Clock,
        rng: random.Random,
    ) -> MachineIdentity:
        """Stop the local cluster, and found a new one with its state. Raises UsageError, and DamagedError if
        the newest state cannot be read."""
        return await asyncio.to_thread(self._set_up, settings, layout, tokens, clock, rng)

    def _set_up(
        self, settings: MachineSettings, layout: Layout, tokens: JoinTokens, clock: Clock, rng: random.Random
    ) -> MachineIdentity:
        require_valid_name(settings.node_name)
        address = find_address(settings)
        tokens = with_random_ones(tokens, rng=rng)
        require_valid_pair(tokens)
        # If the file exists, an earlier attempt has written everything but the identity.
        if not layout.apiserver_config.exists():
            self.stop(self.local.state_dir)
            state = self._read_state()
            root = layout.data(HOWBELET) / "local-path"
            directories = {path: root / path.name for path in local_directories(state) if path.exists()}
            _copy(directories)
            # Containers cannot reach Services that have loopback addresses.
            needs_new_network = has_local_services(state) and settings.runtime == "docker"
            moved = MovedState(state, node=settings.node_name, directories=directories)
            pki = self.local.pki_dir
            cluster = Cluster(
                # The old replicas must not take part if they run again.
                id=new_cluster_id(rng),
                ca=Credential(certificate=read_pem(pki / "ca.crt"), key=read_pem(pki / "ca.key")),
                secret_keys=self._secret_keys(),
                join_tokens=format_tokens(tokens),
            )
            files = ServerFiles.of(cluster, settings, layout, address, clock=clock)
            files.write(state=moved.finish(new_network=needs_new_network))
        return save_identity(layout)

    def _secret_keys(self) -> bytes:
        path = self.local.secret_keys
        return format_keys(load_keys(path)) if path.exists() else b""

    def _read_state(self) -> StateSnapshot:
        """Return the state after everything that was committed, without history. Its revision is higher than
        any that a client has seen."""
        logs = []
        for replica_id in REPLICA_IDS:
            folder = self.local.data_dir(replica_id)
            identity = data_dir.read(folder)
            with data_dir.locked(folder):
                report = inspect(folder, cluster_id=identity.cluster_id, replica_id=replica_id)
            logs.append(ReplicaLog(replica_id, report, identity.incarnation))
        newest = LogComparison(logs).most_up_to_date
        damaged = [log for log in logs if not log.is_undamaged]
        # Each committed write is on two of the three replicas, so one damaged replica loses nothing.
        if newest is None or len(damaged) > 1:
            names = ", ".join(log.replica_id for log in damaged)
            findings = "; ".join(finding for log in damaged for finding in log.report.problems)
            raise DamagedError(
                f"the data of {names} is damaged, so the newest writes may be missing: start the local "
                f"cluster with `h9s up`, and see `howbectl cluster status` ({findings})"
            )
        machine = newest.report.machine
        state = with_revision_gap(machine.capture(), seed=machine.history_hash)
        # A new cluster begins at feature level 1, where the store has only the clock `ids_ms`. Its leader
        # raises the level later.
        return state._replace(feature_level=1, clocks=Clocks(state.clocks.ids_ms))


def _copy(directories: dict[Path, Path]) -> None:
    """Copy each volume's directory from its old path (the key) to its new one, keeping owners, times and
    the holes of sparse files. Raises UsageError if there is no room."""
    if not directories:
        return
    root = next(iter(directories.values())).parent
    used = run_to_end(["du", "--summarize", "--total", "--block-size=1", *map(str, directories)])
    needed = int(used.splitlines()[-1].split()[0])
    free = free_bytes(root)
    if needed > free:
        raise UsageError(
            f"the volumes need {needed // _MIB} MiB, and {free // _MIB} MiB are free for {root}: free up "
            "space, and run the command again; `h9s up` starts the local cluster in the meantime"
        )
    root.mkdir(parents=True, exist_ok=True, mode=0o711)
    for old, new in directories.items():
        # An interrupted attempt may have left an incomplete copy.
        if new.exists():
            shutil.rmtree(new)
        copy = ["cp", "--archive", "--reflink=auto", "--", str(old), str(new)]
        run_to_end(copy, error=UsageError, what=f"cannot copy {old}")
