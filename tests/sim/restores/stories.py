"""One restore under faults: its routes, when a fault strikes, and what must hold afterwards."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from cluster.sim.whole.calls import Call
from cluster.sim.whole.cluster import CONTROLLERS, simulate
from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.api_pb2 import CommitRequest, CommitStreamRequest
from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec, ClusterBackup, ClusterBackupSpec
from h9s._pb.core_pb2 import Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.volumes import snapshots, storage
from h9s.api.volumes.snapshots import FROM_BACKUP, FROM_CLAIM, FROM_SNAPSHOT, MOVE
from h9s.api.workloads import pods
from h9s.apiserver.secret_encryption import save_keys
from h9s.backups.state import OBJECTS, SECRET_KEYS, SavedState
from h9s.client.objects.updates import read_merge_write
from h9s.files.state_snapshot import MAGIC, encode_frame
from h9s.store.model import RevisionRecord
from tests.sim.restores.machines import COORDINATOR, FILE, Machines
from tests.sim.restores.writers import Writers
from tests.sim.workloads import made, workload

LOCAL, REPLICATED = "local-path", "replicated"
#: The fewest routes that pass all phases.
COVERING = {
    snapshots.FROM_SNAPSHOT: ("snapshot-in-place", "snapshot-replicated"),
    snapshots.FROM_CLAIM: ("claim-in-place", "claim-replicated"),
    snapshots.FROM_BACKUP: ("backup-replicated",),
    snapshots.MOVE: ("move-to-replicated", "move-primary"),
}


@dataclass(frozen=True)
class Route:
    """An order for the claim `data`, which is on n1 and has this class. A backup also restores `logs`."""

    mode: str
    storage_class: str = LOCAL
    spec: dict[str, Any] = field(default_factory=dict)
    #: Whether the claims and their workload are deleted before the order is given.
    is_deleted: bool = False
    #: The size that `data` requests once it has its volume of 1 GiB.
    request: str = ""


ROUTES = {
    "snapshot-in-place": Route(FROM_SNAPSHOT),
    "snapshot-elsewhere": Route(FROM_SNAPSHOT, spec={"nodeName": "n2"}),
    "snapshot-replicated": Route(FROM_SNAPSHOT, REPLICATED),
    "claim-in-place": Route(FROM_CLAIM),
    "claim-new": Route(FROM_CLAIM, spec={"nodeName": "n2", "createOnly": True}, is_deleted=True),
    "claim-replicated": Route(FROM_CLAIM, REPLICATED),
    "backup-local": Route(FROM_BACKUP),
    "backup-elsewhere": Route(FROM_BACKUP, spec={"node_name": "n2"}),
    "backup-deleted": Route(FROM_BACKUP, is_deleted=True),
    "backup-replicated": Route(FROM_BACKUP, REPLICATED),
    "move-elsewhere": Route(MOVE, spec={"nodeName": "n2"}),
    "move-to-replicated": Route(MOVE, spec={"storageClassName": REPLICATED}),
    "move-to-local": Route(MOVE, REPLICATED, {"storageClassName": LOCAL}),
    "move-primary": Route(MOVE, REPLICATED, {"nodeName": "n2"}),
}
_SOURCES: dict[str, dict[str, Any]] = {
    FROM_SNAPSHOT: {"snapshotName": "saved"},
    FROM_CLAIM: {"sourceClaimName": "source"},
    MOVE: {"move": True},
}
#: Who may change each field of a status. The controller writes all others.
_WRITERS = {
    "phase": {CONTROLLERS, "node"},
    "message": {CONTROLLERS, "node"},
    "replicated_bytes": {CONTROLLERS, "node"},
    "inode": {"node"},
} | {name: {COORDINATOR} for name in ("claim", "needed_bytes", "reclaim_policy", "may_stop", "may_bind")}


class Moment(NamedTuple):
    """A point in an order's life. At the `start`, a status has just been stored. At the `end`, the
    work is done, and the next status is about to be sent. `visit` tells apart the statuses of one phase."""

    claim: str
    phase: str
    visit: int
    edge: str


class Story:
    """`fault` is called once at each moment."""

    def __init__(self, cluster: Machines, route: Route, fault: Callable[[Story, Moment], object]) -> None:
        self.cluster, self.route, self._fault = cluster, route, fault
        self.claims = ["data", "logs"] if route.mode == FROM_BACKUP else ["data"]
        self.moments: list[Moment] = []
        #: By claim: every status that its orders have had.
        self.history: dict[str, list[ClaimRestore]] = {name: [] for name in self.claims}
        #: The faults that are not over yet.
        self.faults = asyncio.TaskGroup()
        self.writers = Writers(cluster)
        #: The phase and message in which the user's order has ended; empty if it was deleted.
        self.outcome = self.message = ""
        self.has_deleted = self._is_repeated = False

    async def run(self, before_order: Callable[[Story], Any]) -> None:
        cluster = self.cluster
        async with asyncio.TaskGroup() as group:
            writing = group.create_task(self.writers.run())
            await self._set_up()
            await before_order(self)
            self._observe()
            async with self.faults:
                await self._order()
            if len(set(map(self._has_succeeded, self.claims))) > 1:
                await self._order_again()
            for order in self._orders():
                self.outcome, self.message = order.status.phase, order.status.message
            if self.route.is_deleted and self.route.mode != FROM_BACKUP and self._has_succeeded("data"):
                await cluster.create([_workload("app", self.claims)])
            await self._settle()
            writing.cancel()

    async def until(self, condition: Callable[[], object], what: str) -> None:
        for _ in range(1500):
            if condition():
                return
            await asyncio.sleep(0.1)
        raise AssertionError(f"waited in vain for {what}")

    async def _set_up(self) -> None:
        cluster, route = self.cluster, self.route
        sources = ["source"] * (route.mode == FROM_CLAIM)
        own = [*(_claim(name, route.storage_class) for name in self.claims), _workload("app", self.claims)]
        await cluster.create([*own, *(_claim(name, LOCAL) for name in sources)])
        await cluster.create(_workload(name, [name]) for name in sources)
        await self.until(lambda: all(self.writers.content[it] for it in self.claims + sources), "the pods")
        if route.request:
            await read_merge_write(
                cluster.admin,
                partial(cluster.admin.get, PersistentVolumeClaim, "data", "default"),
                self._request_more,
            )
        cluster.saved = dict(self.writers.content)
        if route.mode == FROM_SNAPSHOT:
            taken = await cluster.admin.create(
                made("h9s.io/v1", "ClaimSnapshot", "saved", spec={"claimName": "data"})
            )
            await self.until(lambda: snapshots.is_over(cluster.objects(ClaimSnapshot)[0]), "the snapshot")
            cluster.saved["data"] = cluster.stores["n1"].archive(taken.metadata.uid).read_text()
        elif route.mode == FROM_BACKUP:
            await self._back_up()
        await self.until(lambda: self.writers.content["data"] != cluster.saved["data"], "later writes")
        if route.is_deleted:
            for each in own:
                await cluster.admin.delete(type(each), each.metadata.name, "default")
            await self.until(lambda: len(cluster.objects(PersistentVolume)) == len(sources), "the deletion")

    async def _request_more(self, claim: PersistentVolumeClaim) -> None:
        claim.spec.resources.requests["storage"] = self.route.request
        await self.cluster.admin.update(claim)

    async def _back_up(self) -> None:
        admin = self.cluster.admin
        frames = [encode_frame(record) async for record in admin.backup()]
        save_keys(keys := self.cluster.replicated.with_name(SECRET_KEYS), self.cluster.secret_keys)
        files = {OBJECTS: b"".join([MAGIC, *frames]), SECRET_KEYS: keys.read_bytes()}
        self.cluster.saved_state = SavedState(files)
        backup = await admin.create(
            ClusterBackup(metadata=ObjectMeta(name="saved"), spec=ClusterBackupSpec(target_name="target"))
        )
        for name in self.claims:
            backup.status.parts.add(
                type="Claim", namespace="default", name=name, node_name="n1", snapshot="s"
            )
        await admin.update_status(backup)

    async def _order(self) -> None:
        if self.route.mode == FROM_BACKUP:
            spec = BackupRestoreSpec(backup_name="saved", namespace="default", **self.route.spec)
            spec.existing, spec.confirmed = "Replace", True
            await self.cluster.create([BackupRestore(metadata=ObjectMeta(name="order"), spec=spec)])
        else:
            fields = {"claimName": "data", **_SOURCES[self.route.mode], **self.route.spec}
            await self.cluster.create([made("h9s.io/v1", "ClaimRestore", "order", spec=fields)])
        await self.until(lambda: not any(map(_is_open, self._orders())), "the order's end")
        await self.until(lambda: not any(map(_is_open, self.cluster.objects(ClaimRestore))), "its claims")

    async def _order_again(self) -> None:
        """Claims are bound one by one. Only a user who deletes an order just then gets a part of them."""
        assert self.has_deleted
        assert all(each[-1].status.backup.may_bind for each in self.history.values())
        for order in self._orders():
            assert "Only a part was restored: run the restore again" in order.status.message
            await self.cluster.admin.delete(BackupRestore, order.metadata.name)
        self._is_repeated = True
        await self._order()

    def _orders(self) -> list[Any]:
        cls: Any = BackupRestore if self.route.mode == FROM_BACKUP else ClaimRestore
        return self.cluster.objects(cls)

    # -- moments

    def _observe(self) -> None:
        write = Call.write

        async def sending(call: Call, request: Any) -> None:
            for order in _orders_in(request):
                if self.history[order.spec.claim_name]:
                    self._reach(order.spec.claim_name, "end")
                    # What the fault has sent arrives first.
                    await asyncio.sleep(0.1)
            await write(call, request)

        self.cluster.patch.setattr(Call, "write", sending)
        self.cluster.replicas.on_revision = self._applied

    def _applied(self, record: RevisionRecord) -> None:
        self.cluster.invariants.applied(record)
        for order in self.cluster.objects(ClaimRestore):
            history = self.history[order.spec.claim_name]
            is_new = not history or history[-1].metadata.uid != order.metadata.uid
            if is_new or history[-1].status != order.status:
                self.cluster.trace(f"{order.spec.claim_name}: {order.status.phase} {order.status.message}")
                for error in _wrong_writes(ClaimRestore() if is_new else history[-1], order, record.author):
                    self.cluster.fail(error)
                history.append(order)
                self._reach(order.spec.claim_name, "start")

    def _reach(self, claim: str, edge: str) -> None:
        phases = [each.status.phase for each in self.history[claim]]
        # A howbelet that crashes in Replacing stores that phase again, each time.
        visit = 1 if phases[-1] == snapshots.REPLACING else phases.count(phases[-1])
        if (moment := Moment(claim, phases[-1], visit, edge)) not in self.moments:
            self.moments.append(moment)
            self._fault(self, moment)

    # -- the end

    async def _settle(self) -> None:
        """Everything must become right, and still be right when the cluster has come to rest."""
        for _ in range(120):
            if not any(self._problems()):
                break
            await asyncio.sleep(1)
        await self.cluster.rest(2)
        problems = list(self._problems())
        assert not problems, problems

    def _has_succeeded(self, claim: str) -> bool:
        return any(each.status.phase == snapshots.SUCCEEDED for each in self.history[claim])

    def _problems(self) -> Iterator[str]:
        yield from self.cluster.invariants.at_rest()
        if not all(map(pods.is_ready, self.cluster.objects(Pod))):
            yield "a workload has not come back"
        yield from self._wrong_data()
        yield from self._leftovers()

    def _wrong_data(self) -> Iterator[str]:
        cluster, writers = self.cluster, self.writers
        volumes = {each.metadata.name: each for each in cluster.objects(PersistentVolume)}
        claims = {it.metadata.name: it.spec.volume_name for it in cluster.objects(PersistentVolumeClaim)}
        for name in self.claims:
            if name not in claims and (self._has_succeeded(name) or not self.route.is_deleted):
                yield f"claim {name} is gone"
        for name, volume in claims.items():
            is_local = storage.is_local_path(volumes[volume])
            folder = volumes[volume].spec.local.path if is_local else cluster.replicated / volume / "data"
            content = Path(folder, FILE).read_text()
            found = writers.replacements[name]
            if content != writers.content[name]:
                if any(name in storage.claim_names(pod) for pod in cluster.objects(Pod)):
                    yield f"{name} lacks what its pod has written"
                found = [*found, content]
            if len(found) not in self._expected_replacements(name):
                yield f"the content of {name} was replaced {len(found)} times"
            if not all(self._is_ordered(name, each) for each in found):
                yield f"{name} got content that nobody has ordered"
        if writers.saw_mixture and not self._is_repeated:
            yield "a pod has run on data of two times"

    def _expected_replacements(self, claim: str) -> tuple[int, ...]:
        if self.route.mode == MOVE or claim not in self.claims:
            return (0,)
        if self._has_succeeded(claim) or self.outcome == snapshots.SUCCEEDED:
            return (1, 2) if self._is_repeated else (1,)
        # An order that is ended in this phase leaves all of the old content or all of the new.
        return (0, 1) if any(it.status.phase == snapshots.REPLACING for it in self.history[claim]) else (0,)

    def _is_ordered(self, claim: str, content: str) -> bool:
        if self.route.mode != FROM_CLAIM:
            return content == self.cluster.saved[claim]
        return content.startswith(self.cluster.saved["source"]) and self.writers.content["source"].startswith(
            content
        )

    def _leftovers(self) -> Iterator[str]:
        cluster = self.cluster
        used = {each.spec.volume_name for each in cluster.objects(PersistentVolumeClaim)}
        marks = {snapshots.CLOSED_BY, snapshots.SWITCHED_BY, snapshots.UNBOUND_SINCE}
        volumes: list[Any] = [*cluster.objects(PersistentVolume), *cluster.objects(ReplicatedVolume)]
        for each in volumes:
            if each.metadata.name not in used or marks.intersection(each.metadata.annotations):
                yield f"{type(each).__name__} {each.metadata.name} is left over, or still marked"
        for snapshot in cluster.objects(ClaimSnapshot):
            used.add(f"{snapshot.metadata.uid}.tar")
            if snapshot.metadata.name != "saved":
                yield "a snapshot is left over"
        if any(map(_is_open, cluster.objects(ClaimRestore))):
            yield "an order stays unfinished"
        if any(
            runtime.paused.intersection(it.id for it in runtime.running())
            for runtime in cluster.runtimes.values()
        ):
            yield "a container stays frozen"
        for root in (cluster.replicated, *(store.root for store in cluster.stores.values())):
            paths = (*root.glob("pvc-*"), *root.glob(".snapshots/*/*"))
            yield from (f"{it} is left over" for it in paths if it.name not in used or it.match("unbound/*"))


def _is_open(order: Any) -> bool:
    return not (snapshots.is_over(order) or order.metadata.HasField("deletion_timestamp"))


def _orders_in(request: Any) -> Iterator[ClaimRestore]:
    commits = [it.commit for it in request.items] if isinstance(request, CommitStreamRequest) else [request]
    for operation in (it for each in commits if isinstance(each, CommitRequest) for it in each.operations):
        if operation.verb == operation.UPDATE_STATUS and operation.object.Unpack(order := ClaimRestore()):
            yield order


def _wrong_writes(old: ClaimRestore, new: ClaimRestore, author: str) -> Iterator[str]:
    writer = next((each for each in (CONTROLLERS, COORDINATOR) if author.endswith(each)), "node")
    for before, after in ((old.status, new.status), (old.status.backup, new.status.backup)):
        for name in set(before.DESCRIPTOR.fields_by_name) - {"backup"}:
            if getattr(before, name) != getattr(after, name) and writer not in _WRITERS.get(
                name, {CONTROLLERS}
            ):
                yield f"{author} writes {name}"
    if new.status.phase not in (old.status.phase, snapshots.FAILED):
        is_listed = new.status.phase in snapshots.transitions_of(new)[old.status.phase]
        if not (is_listed and author.endswith(snapshots.acting_node(old) or CONTROLLERS)):
            yield f"{author} goes from {old.status.phase!r} to {new.status.phase!r}"


def _claim(name: str, storage_class: str) -> Any:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = made("v1", "PersistentVolumeClaim", name, spec={**spec, "storageClassName": storage_class})
    claim.metadata.annotations[storage.SELECTED_NODE] = "n1"
    return claim


def _workload(name: str, claims: list[str]) -> Any:
    volumes = [{"name": each, "persistentVolumeClaim": {"claimName": each}} for each in claims]
    deployment = workload(name, 1, volumes=volumes, automountServiceAccountToken=False)
    for each in claims:
        deployment.spec.template.spec.containers[0].volume_mounts.add(name=each, mount_path=f"/claims/{each}")
    return deployment


def tell(
    route: Route,
    fault: Callable[[Story, Moment], object] = lambda *_: None,
    *,
    seed: int = 0,
    before_order: Callable[[Story], Any] = lambda _: asyncio.sleep(0),
) -> Story:
    """Run the story on a new cluster. If anything does not hold, print its trace and raise an error."""

    async def run(cluster: Any) -> Story:
        story = Story(cluster, route, fault)
        try:
            await story.run(before_order)
        except Exception:
            print(*cluster.trace.lines, sep="\n")
            raise
        return story

    with pytest.MonkeyPatch.context() as patch:
        return simulate(
            run, [NodeSpec("n1"), NodeSpec("n2")], seed=seed, new_cluster=partial(Machines, patch)
        )
