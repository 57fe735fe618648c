"""Elects the server that makes backups and restores, and starts that work there.

The coordinator runs on every server. While the cluster has any targets, backups or restores, the servers
compete for a Lease. Its holder runs a `Keeper` for each target, and a `Restoration` for each restore that is
due.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.backups.backups import LEASE
from h9s.api.nodes.heartbeats import lost_for_good_time
from h9s.api.revisions import REVISION_GAP
from h9s.api.volumes import storage
from h9s.api.volumes.last_copies import ready_names
from h9s.api.workloads import pods
from h9s.backups import records
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.daemons.server_election import lead_among_servers
from h9s.client.election import LeaseTimings
from h9s.client.events import EventRecorder
from h9s.client.informer import Informer
from h9s.concurrency.imports import load_modules
from h9s.concurrency.named_tasks import Tasks
from h9s.concurrency.time_limit import is_set_within
from h9s.syntax.durations import DAY

if TYPE_CHECKING:
    from h9s.backups.keeper import Keeper

#: Longer than the scheduler's, because a backup starts again if the Lease is lost. The interval is a multiple
#: of the scheduler's, so that their renewals share a write.
TIMINGS = LeaseTimings(duration=20.0, renew_deadline=16.0, renew_interval=4.0, longest_duration=40.0)
#: How long `_advise` waits before it looks for lost volumes.
_ADVICE_SECONDS = 15.0


class Coordinator:
    """Runs the backups and restores of all targets while this server holds the Lease.

    `client` must be an administrator's. `apiserver_config` is the settings file of this server's apiserver,
    through which a backup finds the cluster's keys.
    """

    def __init__(
        self, client: Client, recorder: EventRecorder, *, server: str, apiserver_config: Path
    ) -> None:
        self._client, self._recorder = client, recorder
        self._server, self._apiserver_config = server, apiserver_config
        self._targets = Informer(client, BackupTarget)
        self._backups = Informer(client, ClusterBackup)
        self._restores = Informer(client, BackupRestore)
        self._informers: tuple[Informer[Any], ...] = (self._targets, self._backups, self._restores)
        #: The keeper of each target, by the target's uid.
        self._keepers: dict[str, Keeper] = {}
        #: A change of any of these objects sets both events. The first wakes `run`, and the second `_lead`.
        self._changed = asyncio.Event()
        self._has_work = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        election = partial(
            lead_among_servers, self._client, self._lead, lease=LEASE, server=self._server, timings=TIMINGS
        )
        for informer in self._informers:
            informer.add_handler(self._wake)
        async with Tasks(self._changed) as tasks:
            while True:
                self._changed.clear()
                for informer in self._informers:
                    tasks.start(informer.cls.__name__, informer.run)
                if any(informer.items() for informer in self._informers):
                    tasks.start(LEASE, election)
                else:
                    await tasks.stop(LEASE)
                await self._changed.wait()

    def _wake(self, _old: object, _new: object) -> None:
        for event in (self._changed, self._has_work, *(keeper.woken for keeper in self._keepers.values())):
            event.set()

    async def _lead(self) -> None:
        await load_modules("h9s.backups.keeper", "h9s.backups.restore")
        for informer in self._informers:
            await informer.synced.wait()
        owner = await self._owner()
        self._keepers = {}
        async with Tasks(self._has_work) as tasks:
            while True:
                self._has_work.clear()
                await tasks.keep(self._work(owner))
                await is_set_within(self._has_work, DAY)

    def _work(self, owner: str) -> dict[str, Callable[[], Awaitable[object]]]:
        """Return what has to run now, by the uid of its object, and update `_keepers` for that."""
        from h9s.backups.keeper import Keeper
        from h9s.backups.restore import Restoration
        from h9s.backups.target import Target

        self._keepers = {
            each.metadata.uid: self._keepers.get(each.metadata.uid)
            or Keeper(
                Target(self._client, each),
                owner=owner,
                server=self._server,
                apiserver_config=self._apiserver_config,
                is_rebuilding=self._is_rebuilding,
            )
            for each in self._targets.items()
        }
        targets = {each.target.record.metadata.name: each.target for each in self._keepers.values()}
        work: dict[str, Callable[[], Awaitable[object]]] = {uid: it.run for uid, it in self._keepers.items()}
        for backup in self._backups.items():
            # A backup without an owner never began. If its target is gone, `_settle_orphan` marks it as
            # failed, and after that there is nothing more to do for it.
            is_settled = backup.status.phase == backups.FAILED and not backup.status.owner
            if backup.spec.target_name not in targets and not is_settled:
                work[backup.metadata.uid] = partial(self._settle_orphan, backup)
        for restore in self._restores.items():
            age = self._client.clock.wall() - restore.metadata.creation_timestamp.seconds
            if restore.status.phase in (backups.PENDING, backups.RUNNING) or (
                restore.status.phase == backups.PLANNED and restore.spec.confirmed
            ):
                work[restore.metadata.uid] = Restoration(self._client, restore, targets).run
            # A restore that has ended, or was never confirmed, is deleted a week after its creation.
            elif age > 7 * DAY:
                work[restore.metadata.uid] = partial(self._client.commit, [operations.delete(restore)])
        # `_advise` makes one check and ends. That wakes `_lead`, which starts it again.
        return work | {"advice": self._advise}

    def _is_rebuilding(self) -> bool:
        """Return whether a confirmed restore of the whole cluster has not ended yet."""
        whole = (each for each in self._restores.items() if each.spec.confirmed and not each.spec.namespace)
        return any(each.status.phase not in (backups.SUCCEEDED, backups.FAILED) for each in whole)

    async def _owner(self) -> str:
        """Return the name under which this cluster owns its backups.

        Clusters may share an id, and a restored one has the objects of its original. But no two share the id,
        the uid of the namespace and the range of revisions.
        """
        status = await self._client.cluster_status()
        namespace, revision = await self._client.look_up(Namespace, backups.NAMESPACE)
        # A restored cluster continues its revisions REVISION_GAP higher, so it gets another quotient.
        mark = f"{status.cluster_id} {namespace and namespace.metadata.uid} {revision // REVISION_GAP}"
        return f"h9s-{hashlib.sha256(mark.encode()).hexdigest()[:12]}"

    async def _settle_orphan(self, backup: ClusterBackup) -> None:
        """Delete or fail a backup whose target has been deleted. Only the ClusterBackup is deleted, and its
        data stays on the target."""
        name = backup.spec.target_name
        # The target may be so new that the informer has not seen it yet, so ask the apiserver.
        if (await self._client.look_up(BackupTarget, name))[0] is not None:
            return
        if backup.status.owner:
            await self._client.commit([operations.delete(backup)])
        else:
            await records.note(
                self._client, backup, phase=backups.FAILED, message=f"there is no target {name!r}"
            )

    async def _advise(self) -> None:
        """Tell the pods that wait for a lost volume how to get it back. A restore gives up all writes since
        the backup, so a volume counts as lost only after its node has had time to return."""
        await asyncio.sleep(_ADVICE_SECONDS)
        if self._is_rebuilding() or not self._backups.items():
            return
        client = self._client
        nodes = (await client.list(Node)).items
        # These nodes are ready, or have not been away for long enough to give up their data.
        expected = ready_names(nodes) | {
            node.metadata.name for node in nodes if client.clock.wall() < lost_for_good_time(node, nodes)
        }
        volumes = {each.metadata.name: each for each in (await client.list(PersistentVolume)).items}
        for claim in (await client.list(PersistentVolumeClaim)).items:
            namespace, name = claim.metadata.namespace, claim.metadata.name
            volume = volumes.get(claim.spec.volume_name)
            node = volume.metadata.labels.get(storage.HOSTNAME_LABEL) if volume else None
            if volume:
                is_lost = storage.is_local_path(volume) and node not in expected
            else:
                is_lost = claim.status.phase == "Lost"
            if not is_lost:
                continue
            owners = {each.status.owner for each in self._targets.items()}
            with_claim = (each for each in self._backups.items() if backups.has_part(each, namespace, name))
            # Prefer this cluster's own backups, and among those the newest.
            if best := max(
                with_claim, key=lambda it: (it.status.owner in owners, it.status.revision), default=None
            ):
                cause = (
                    f"is on node {node!r}, which is away. Start it again. If it will not return"
                    if node
                    else "is lost. For a new one"
                )
                advice = (
                    f"the volume of claim {name!r} {cause}, go back to "
                    f"{best.status.start_time.ToJsonString()} with "
                    f"`howbectl backup restore {best.metadata.name} -n {namespace} --claim {name} --replace`"
                )
                for pod in (await client.list(Pod, namespace)).items:
                    if name in storage.claim_names(pod) and not pods.is_terminal(pod):
                        self._recorder.record(pod, "Warning", "VolumeInBackup", advice)
