"""Founds a new cluster on this machine from a backup on a target. Volumes follow when nodes have joined."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import click

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec, ClusterBackup
from h9s._pb.core_pb2 import Node
from h9s.api.backups import backups
from h9s.api.backups.generations import restored_id
from h9s.api.images import loaded_images
from h9s.apiserver.rpc.join_token_file import format_tokens, load_tokens
from h9s.backups import records
from h9s.backups.new_cluster import choose_backup, without_machines
from h9s.backups.state import CA, CA_KEY, JOIN_TOKENS, SECRET_KEYS, read_state
from h9s.client.machines.join_tokens import JoinTokens, require_valid_pair
from h9s.clock import Clock, wall_ms
from h9s.machine.backups.restored_settings import write_restored_server
from h9s.machine.identity import MachineIdentity
from h9s.machine.joining.server_files import Cluster, new_cluster_id, save_identity
from h9s.machine.joining.tokens import with_random_ones
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.pki import Credential
from h9s.restic.credentials import access_to
from h9s.restic.process import in_memory
from h9s.restic.repository import Repository
from h9s.syntax.control_characters import printable

_TIMEOUT_SECONDS = 120
#: How many of the things that a backup does not cover are printed.
_LISTED = 20


@dataclass(frozen=True)
class TargetBackup:
    """The backup on a target from which a new cluster is founded.

    `keys` has the same form as a target's Secret. An empty `name` means the newest backup. `nodes` is how
    many ready nodes the restore of volumes and images waits for; None means as many as are ready in the
    backup.
    """

    url: str
    keys: dict[str, bytes] = field(repr=False)
    name: str = ""
    nodes: int | None = None

    async def restore(
        self,
        *,
        settings: MachineSettings,
        layout: Layout,
        tokens: JoinTokens,
        clock: Clock,
        rng: random.Random,
    ) -> MachineIdentity:
        """Found a cluster from the backup, and return this machine's identity. Where `tokens` has an empty
        token, the cluster keeps the one from the backup. Raises H9sError; nothing was changed then."""
        spec = BackupTargetSpec(url=self.url, timeout_seconds=_TIMEOUT_SECONDS)
        backup = await choose_backup(
            lambda repository: Repository(access_to(spec, self.keys, repository)), self.name
        )
        state = await read_state(Repository(access_to(spec, self.keys)), backup)
        if JOIN_TOKENS in state.files:
            with in_memory(state.files[JOIN_TOKENS]) as path:
                old = load_tokens(Path(path))
            tokens = JoinTokens(server=tokens.server or old.server, worker=tokens.worker or old.worker)
        tokens = with_random_ones(tokens, rng=rng)
        require_valid_pair(tokens)
        nodes = self.nodes or max(len(loaded_images.ready_nodes(state.of(Node))), 1)
        click.echo(printable("\n".join(_outlook(backup, nodes))))
        initial_state = without_machines(
            state, backup, url=self.url, keys=self.keys, nodes=nodes, now=clock.wall(), rng=rng
        )
        # The cluster keeps its keys, but gets a new id, so that replicas of the old cluster cannot take part.
        cluster = Cluster(
            id=restored_id(
                new_cluster_id(rng), former_id=state.summary.header.cluster_id, now_ms=wall_ms(clock)
            ),
            ca=Credential(certificate=state.files[CA], key=state.files[CA_KEY]),
            secret_keys=state.files[SECRET_KEYS],
            join_tokens=format_tokens(tokens),
        )
        write = partial(
            write_restored_server, cluster, settings, layout, saved=state.snapshot, state=initial_state
        )
        await asyncio.to_thread(write, clock=clock, rng=rng)
        return save_identity(layout)


def _outlook(backup: ClusterBackup, nodes: int) -> Iterator[str]:
    """Yield the lines that tell the user what is restored now, and what follows later."""
    name, status = backup.metadata.name, backup.status
    size = loaded_images.size_text(sum(part.size_bytes for part in status.parts))
    yield (
        f"restoring backup {name} of {status.start_time.ToJsonString()}: {status.objects} objects and "
        f"the cluster's keys"
    )
    yield from (f"  not covered: {each}" for each in records.at_most(status.not_covered, _LISTED))
    if problem := backups.problem_of(backup):
        yield f"warning: {problem}"
    when = "a node is ready" if nodes == 1 else f"{nodes} nodes are ready, or after 10 minutes"
    yield f"Volumes and images ({size}) are restored when {when}. Each node needs restic."
    yield f"`howbectl backup restore {name} --lost` waits for that."
