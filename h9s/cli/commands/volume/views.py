"""What `howbectl volume ls` and `describe` show.

Volumes, their records and nodes are cluster-wide. A user who may only read a namespace sees what the claims
themselves say.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeComparison
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api import conditions
from h9s.api.kinds import M, kind_of
from h9s.api.volumes import pools, replication, storage
from h9s.api.volumes.last_copies import ready_names
from h9s.api.volumes.replication_records import failure_of
from h9s.cli.describe.description import Section, format_time
from h9s.cli.printers.tables import align
from h9s.client.objects.served_objects import list_if_visible
from h9s.errors import ForbiddenError
from h9s.presentation.columns.column import NONE, UNKNOWN, age, cell_text
from h9s.presentation.columns.registry import columns_of
from h9s.presentation.columns.volumes import source_of, status_of
from h9s.presentation.volume_copies import copies_of, home_of, state_of
from h9s.syntax.quantity import format_bytes

if TYPE_CHECKING:
    from h9s.client.client import Client

#: What the reason of a claim's condition says about its copies.
_COUNTS = {
    replication.REPLICATED: "two are current",
    replication.NO_FAILOVER: "two are current",
    replication.DEGRADED: "one is current",
}


@dataclass(frozen=True)
class Storage:
    """The objects about volumes that the user may read.

    `ready` has the names of the ready nodes, or is None if the user may not list nodes. `node_pools` has
    the pools of each node by its name. `forbidden` has the plurals of all kinds that the user may not list.
    """

    claims: Sequence[PersistentVolumeClaim]
    snapshots: Sequence[ClaimSnapshot]
    volumes: Mapping[str, PersistentVolume]
    records: Mapping[str, ReplicatedVolume]
    ready: set[str] | None
    node_pools: Mapping[str, pools.Pools]
    forbidden: Sequence[str]
    groups: Sequence[SnapshotGroup] = ()


class Snapshots(NamedTuple):
    """The snapshots and groups that the user may list."""

    snapshots: Sequence[ClaimSnapshot]
    groups: Sequence[SnapshotGroup]


class _Summary(NamedTuple):
    """The state of a claim, as the columns STATUS, COPIES and MESSAGE show it."""

    status: str
    copies: str
    message: str = ""


async def read_storage(client: Client, namespace: str) -> Storage:
    """Read the claims of one namespace, or of all if it is "", and the objects that belong to them."""
    forbidden = []

    async def read(cls: type[M], where: str = "") -> list[M]:
        try:
            return (await client.list(cls, where)).items
        except ForbiddenError:
            forbidden.append(kind_of(cls).plural)
            return []

    nodes = await read(Node)
    return Storage(
        claims=await read(PersistentVolumeClaim, namespace),
        snapshots=await read(ClaimSnapshot, namespace),
        volumes={each.metadata.name: each for each in await read(PersistentVolume)},
        records={each.metadata.name: each for each in await read(ReplicatedVolume)},
        ready=None if "nodes" in forbidden else ready_names(nodes),
        node_pools={node.metadata.name: pools.of_node(node) for node in nodes},
        forbidden=forbidden,
        groups=await list_if_visible(client, SnapshotGroup, namespace),
    )


async def read_snapshots(client: Client, namespace: str) -> Snapshots:
    """Read the snapshots and groups of a namespace."""
    return Snapshots(
        await list_if_visible(client, ClaimSnapshot, namespace),
        await list_if_visible(client, SnapshotGroup, namespace),
    )


def bound_volume(claim: PersistentVolumeClaim) -> str:
    """Return the name of the claim's volume, or "" if the claim is not bound. The spec of an unbound claim is
    not trusted, because it can name the volume of another claim."""
    return claim.spec.volume_name if claim.status.phase == "Bound" else ""


def table(seen: Storage, now: float, *, namespaces: bool, wide: bool) -> str:
    """Return the table of `volume ls`, with one line for each claim."""
    # Most clusters have no pools, and get no column for them.
    has_pools = any(_pool(seen, claim) for claim in seen.claims)
    pool_column = ["POOL"] if has_pools else []
    rows = [["NAMESPACE", "CLAIM", "CLASS", *pool_column, "SIZE", "STATUS", "AGE", "COPIES", "MESSAGE"]]
    for claim in seen.claims:
        metadata = claim.metadata
        (status, copies, message) = _summary(seen, claim)
        pool = [_pool(seen, claim) or NONE] if has_pools else []
        about = [metadata.namespace, metadata.name, storage.class_of(claim) or NONE, *pool, _size(claim)]
        rows.append([*about, status, age(metadata.creation_timestamp, now), copies, message or NONE])
    # NAMESPACE is the first column, and MESSAGE the last.
    start = 0 if namespaces else 1
    end = None if wide else -1
    return align(row[start:end] for row in rows)


def description(seen: Storage, claim: PersistentVolumeClaim, now: float) -> str:
    """Describe a claim with its copies and snapshots."""
    section = Section()
    summary = _summary(seen, claim)
    section.add("Claim", claim.metadata.name)
    section.add("Namespace", claim.metadata.namespace)
    section.add("Class", storage.class_of(claim) or NONE)
    section.add_if_set("Pool", _pool(seen, claim))
    section.add("Volume", bound_volume(claim) or NONE)
    record = seen.records.get(bound_volume(claim))
    section.add("Size", _size(claim) + (" (grows automatically)" if record and record.spec.auto_grow else ""))
    section.add("Status", summary.status)
    section.add_if_set("Message", summary.message)
    if record is None:
        section.add("Copies", summary.copies)
    else:
        _add_copies(section, record, seen.ready)
    if "claimsnapshots" not in seen.forbidden:
        columns = [each for each in columns_of(kind_of(ClaimSnapshot), "howbectl") if each.name != "Claim"]
        own = (each for each in seen.snapshots if each.spec.claim_name == claim.metadata.name)
        rows = [[cell_text(column.cell(each), now) for column in columns] for each in own]
        section.add_table("Snapshots", [each.name for each in columns], rows)
    if seen.forbidden:
        section.add("Not Shown", f"{', '.join(sorted(seen.forbidden))} (you may not list them)")
    return "\n".join(section.lines())


def outcome(comparison: VolumeComparison) -> str:
    """Return what a comparison has found."""
    differing = comparison.differing_bytes
    return f"the copies differ in {format_bytes(differing)}" if differing else "the copies are the same"


def _pool(seen: Storage, claim: PersistentVolumeClaim) -> str:
    """Return the pool of the claim's volume. It is "" for the default pool, and if the user cannot see it."""
    volume = seen.volumes.get(bound_volume(claim))
    return "" if volume is None else pools.of_volume(volume)


def _pool_problem(seen: Storage, volume: PersistentVolume) -> str:
    """Return why the node of a local volume cannot use the volume's pool; "" if it can, or is not known."""
    node = home_of(volume)
    if not storage.is_local_path(volume) or node not in seen.node_pools:
        return ""
    why = pools.problem(seen.node_pools[node], pools.of_volume(volume))
    return f"its volume is on {node}, and {why}" if why else ""


def _size(claim: PersistentVolumeClaim) -> str:
    return claim.status.capacity.get("storage") or claim.spec.resources.requests.get("storage") or NONE


def _summary(seen: Storage, claim: PersistentVolumeClaim) -> _Summary:
    """Summarize a claim from the best source that the user may read: the record, the volume, or the claim's
    condition."""
    name = bound_volume(claim)
    status = status_of(claim)
    record = seen.records.get(name)
    volume = seen.volumes.get(name)
    condition = conditions.get(claim.status.conditions, replication.CONDITION)
    if not name:
        hint = "it gets its volume with its first pod: if there is one, `howbectl describe pod` says why not"
        return _Summary(status, NONE, hint if status == "Pending" else "")
    if record is not None:
        phase = replication.shown_phase(record)
        summary = _Summary(phase, copies_of(record, seen.ready), record.status.message)
    elif volume is not None and not replication.is_replicated(volume):
        problem = _pool_problem(seen, volume)
        summary = _Summary(
            replication.UNAVAILABLE if problem else status, _single_copy(volume, seen.ready), problem
        )
    elif volume is not None and "replicatedvolumes" not in seen.forbidden:
        summary = _Summary(replication.UNAVAILABLE, UNKNOWN, "the cluster has no record of its copies")
    elif condition is not None:
        summary = _Summary(condition.reason, _COUNTS.get(condition.reason, UNKNOWN), condition.message)
    else:
        summary = _Summary(status, "not replicated")
    # The claim's own status, such as Terminating, goes before that of its copies.
    return summary if status == "Bound" else summary._replace(status=status)


def _single_copy(volume: PersistentVolume, ready: set[str] | None) -> str:
    if volume.spec.HasField("nfs"):
        return f"{source_of(volume)} (NFS)"
    node = home_of(volume)
    is_away = node and ready is not None and node not in ready
    return f"{node or source_of(volume)} (the only copy{', node not ready' if is_away else ''})"


def _add_copies(section: Section, record: ReplicatedVolume, ready: set[str] | None) -> None:
    status = record.status
    rows = []
    for each in (*status.copies, *status.retired):
        is_retired = each in status.retired
        report = each.report
        # The last report is shown only if it still describes the copy. `status.restored` says that the record
        # comes from a backup, and that the copies have not reported since.
        is_node_ready = ready is not None and each.node_name in ready
        if is_node_ready and not is_retired and not status.restored:
            connection = report.connection or NONE
            disk = report.disk or NONE
            problem = failure_of(each) or report.problem
        else:
            connection = disk = UNKNOWN
            problem = failure_of(each)
        state = "Retired" if is_retired else state_of(record, each, ready)
        stale_since = format_time(each.stale_since) if each.HasField("stale_since") else ""
        rows.append([each.node_name, state, stale_since, connection, disk, problem])
    section.add_table("Copies", ["Node", "State", "Stale Since", "Connection", "Disk", "Problem"], rows)
    section.add_if_set("Moving To", record.spec.node_name or status.successor)
    last = status.comparison
    # The record forgets a difference when a copy is replaced, so it cannot say that the copies were the same.
    result = outcome(last) if last.differing_bytes else "no difference is known"
    text = f"{format_time(last.time)}: {result}" if last.time.seconds else "never"
    section.add("Compared", text + ("; a comparison is requested" if last.requested else ""))
