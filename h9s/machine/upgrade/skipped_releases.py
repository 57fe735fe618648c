"""Refuses an upgrade that would skip a release. See `h9s.api.cluster.releases` for the rule.

Only the new version knows which release came before it. So the checks run in the new version, when the
version that carries out the upgrade calls `h9s check-files`, or the installer calls `h9s check-releases`.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.core_pb2 import Node
from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_LEVEL, PREVIOUS_VERSION, is_too_old
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.errors import RefusedError
from h9s.machine.installation import Installation
from h9s.machine.server_calls import client_configs, find_leader, load_client_config, open_client
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine_parts.layout import Layout

#: With `--all`, the refusal travels through the cluster, so it names only this many nodes.
_MAX_NAMED = 20


def check_this_machine(layout: Layout, installation: Installation) -> None:
    """Raise RefusedError if this machine belongs to a cluster, and runs a version that is too old. While h9s
    is stopped, the version that would start counts."""
    if not layout.identity.exists():
        return
    supervisor = load_supervisor(layout.supervisor_state)
    version = supervisor.version if supervisor is not None else installation.current
    if version and is_too_old(version):
        raise _refusal(f"this machine runs h9s {version}")


async def check_own_cluster(layout: Layout) -> None:
    """Raise RefusedError if any machine of this machine's cluster is too old."""
    if not layout.identity.exists():
        return
    config = load_client_config(client_configs(layout))
    if config is not None:
        async with open_client(config, clock=SystemClock(), name="upgrade", upgrades=True) as client:
            await check_cluster(client)


async def check_cluster(client: Client) -> None:
    """Raise RefusedError if any machine of the cluster is too old. A cluster without a leader passes, because
    an upgrade may be what repairs it."""
    leader = await find_leader(client, client.config.servers)
    if leader is None:
        return
    nodes = (await client.list(Node)).items
    if problem := older_machines(leader, nodes):
        raise _refusal(problem)


def older_machines(leader: ClusterStatusResponse, nodes: Iterable[Node]) -> str:
    """Return which machines are older than the previous release, or "". Pure."""
    old_nodes = sorted(it.metadata.name for it in nodes if is_too_old(it.status.node_info.kubelet_version))
    if old_nodes:
        names = ", ".join(old_nodes[:_MAX_NAMED])
        if len(old_nodes) > _MAX_NAMED:
            names += f" and {len(old_nodes) - _MAX_NAMED} more"
        return (
            f"these nodes run an h9s older than {PREVIOUS_VERSION}: {names} (if one is gone for good, remove "
            "it with `howbectl delete node`)"
        )
    # A server need not have a node, so check the cluster's feature level too. It rises only once all servers
    # have connected with a version that has it.
    if leader.feature_level < PREVIOUS_LEVEL:
        return (
            f"not every server has been started with h9s {PREVIOUS_VERSION} yet (`howbectl cluster status` "
            "shows their versions; start or remove a server that is down)"
        )
    return ""


def _refusal(problem: str) -> RefusedError:
    return RefusedError(f"an upgrade cannot skip a release, and {problem}. {HOW_TO_GO_ON}")
