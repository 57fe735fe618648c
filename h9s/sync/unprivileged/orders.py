"""Begins the run for a fetched commit. The order of the steps protects the sync's keys:

1. git writes the commit's files, and does all else that needs the Git server.
2. The Git keys are deleted, so that credentials are only in memory from then on.
3. The kernel closes all files outside of the scratch folder, other than software.
4. Only then is a file of the repository read.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from h9s._pb.sync_pb2 import Sync, SyncStatus
from h9s.api.stacks import syncs
from h9s.clock import system_random
from h9s.config import ClientConfig
from h9s.errors import RefusedError
from h9s.sync.messages import Order
from h9s.sync.unprivileged import landlock
from h9s.sync.unprivileged.cluster_access import ClusterAccess
from h9s.sync.unprivileged.deploying.run import Run
from h9s.sync.unprivileged.deploying.run_state import RunState
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.git import Repository


def carry_out(
    order: Order, repository: Repository, keys: Mapping[str, str], send_status: Callable[[str], object]
) -> None:
    """Deploy the fetched commit. `send_status` returns when the status is stored. Raises H9sError."""
    sync, *other_syncs = (Sync.FromString(bytes.fromhex(each)) for each in order["syncs"])
    tree = repository.check_out()
    _move_to_commit(sync, repository)

    repository.close()
    landlock.read_only_from(repository.scratch, private=Path(order["private"]))

    checkout = Checkout(repository.root, tree, keys.get(syncs.AGE_KEY, ""), system_random())
    # Messages name files relative to the current folder.
    os.chdir(checkout.root)

    def report(status: SyncStatus) -> None:
        send_status(status.SerializeToString().hex())

    Run(RunState(sync, other_syncs), checkout, _cluster_access(order), report).finish()


def _cluster_access(order: Order) -> ClusterAccess:
    ca, certificate, key = (each.encode() for each in order["credential"])
    config = ClientConfig(tuple(order["servers"]), ca, certificate, key, id_token=lambda: order["token"])
    return ClusterAccess(config)


def _move_to_commit(sync: Sync, repository: Repository) -> None:
    """Put the fetched commit into the status, and stop pruning unless it follows from the one before."""
    spec, status = sync.spec, sync.status
    source = f"{spec.url} {spec.branch} {spec.path}".strip()
    # A confirmation is about the commit that the user has seen. So it comes first, and a later force push
    # stops pruning again.
    if syncs.open_request(sync).confirmed_commit == status.commit:
        status.pruning_stopped = ""
    if spec.prune and status.commit and not status.pruning_stopped:
        status.pruning_stopped = _why_pruning_stops(repository, status, source)
    if status.commit != repository.commit:
        del status.pruned[:]
    status.commit = repository.commit
    status.source = source


def _why_pruning_stops(repository: Repository, status: SyncStatus, source: str) -> str:
    """Return why pruning has to wait for a confirmation, or ""."""
    if source != status.source:
        return "the sync's URL, branch or path was changed"
    try:
        if not repository.continues(status.commit):
            return f"the branch was rewritten, and no longer has commit {syncs.short(status.commit)}"
    except RefusedError as error:
        return f"the branch's history could not be read ({error.message})"
    return ""
