"""Restores all the data that a cluster has lost. Its objects exist already.

A pod that uses a host path or an NFS export is held back by a scheduling gate, `GATE`. CronJobs and
DaemonSets with such pods are held back by an annotation of the same name. Both are called *gates* here.

The invariant: no pod starts on a folder that still lacks its files, and no application that cannot be
restored keeps the others down. So a part that fails is only noted, and the restore goes on in this order:

1. Load the images, so that pods find them as soon as their volumes are there.
2. Restore the claims, on all nodes at once. Those that pods use together are bound together.
3. Fill the host paths and NFS exports.
4. Open the gates of the pods and workloads whose folders were filled. A claim needs no gate: its pods wait
   until it is bound.
5. Let syncs deploy again, if all data is back.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from functools import partial

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Pod
from h9s._pb.sync_pb2 import Sync
from h9s.api.backups.backups import GATE
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import object_name
from h9s.api.volumes import storage
from h9s.backups import records
from h9s.backups.deliveries import Delivery, queues_of
from h9s.backups.inventory import uses, would_use
from h9s.backups.restore_parts import PartWriter
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.backups.restore_status import RestoreStatus
from h9s.backups.state import SavedState
from h9s.client.client import Client
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import AdmissionError, DamagedError, NotFoundError, RefusedError


class ClusterRestore:
    """The execution of a plan for all that is lost. It restores as much as it can."""

    def __init__(
        self, client: Client, status: RestoreStatus, parts: PartWriter, plan: RestorePlan, state: SavedState
    ) -> None:
        self._client, self._status, self._parts = client, status, parts
        self._plan, self._state = plan, state
        self._deliveries = [each for group in plan.groups for each in group]
        #: Why something was not restored.
        self._problems = list(plan.missing)
        #: The parts whose data has not arrived.
        self._unfilled = list(plan.unplaced)

    async def run(self) -> None:
        """Take the steps that the module lists. Raises RefusedError at the end if anything has failed."""
        client, plan = self._client, self._plan
        for digest, images in plan.images.items():
            await self._attempt(self._parts.load_images(digest, images))

        nodes = {group[0].node for group in plan.groups}
        await gather_bounded(map(self._restore_claims_on, nodes))

        folders = [each for each in self._deliveries if not each.claim_restore]
        await gather_bounded(map(self._fill_folders, queues_of(folders)))

        await self._release_pods()
        await self._release_workloads()

        if not plan.missing and not self._unfilled:
            await read_merge_write(client, self._read_syncs, self._resume_syncs)
        if self._problems:
            raise RefusedError("; ".join(records.at_most(self._problems, 5)))

    async def _attempt(self, work: Awaitable[None]) -> bool:
        """Do the work, and return whether it has succeeded. If it has not, note the problem."""
        try:
            await work
        except (RefusedError, DamagedError) as error:
            self._problems.append(error.message)
            return False
        await self._status.note(has_changed=True)
        return True

    async def _restore_claims_on(self, node: str) -> None:
        """Restore the claims of one node, group by group. The claims of a group are bound together."""
        for group in self._plan.groups:
            into_volumes = [each for each in group if each.claim_restore]
            if group[0].node != node or not into_volumes:
                continue
            if not await self._attempt(self._restore_claims(into_volumes)):
                # The whole group counts as unfilled, so that its gated pods stay gated.
                self._unfilled += [each.part for each in group]

    async def _restore_claims(self, deliveries: Sequence[Delivery]) -> None:
        claim_restores = [each.claim_restore for each in deliveries if each.claim_restore]
        await self._parts.deliver_all(deliveries)
        await self._parts.stop_pods(claim_restores)
        await self._parts.bind(claim_restores)

    async def _fill_folders(self, queue: Sequence[Delivery]) -> None:
        """Fill the folders of one node or NFS server, the outer ones first."""
        failed: list[Delivery] = []
        for delivery in queue:
            # Skip a folder inside one that has failed. Only empty folders are filled, so the next attempt
            # must find the outer one empty.
            is_inside_failed = any(delivery.path.is_relative_to(outer.path) for outer in failed)
            if is_inside_failed or not await self._attempt(self._parts.deliver(delivery)):
                failed.append(delivery)
        self._unfilled += [each.part for each in failed]

    async def _release_pods(self) -> None:
        """Let each gated pod start, unless it lacks data."""
        for pod in (await self._client.list(Pod)).items:
            if not any(gate.name == GATE for gate in pod.spec.scheduling_gates):
                continue
            name, namespace = pod.metadata.name, pod.metadata.namespace
            # Only the saved pod knows on which node it had its host paths.
            saved = self._state.find(Pod, namespace, name) or pod
            if any(uses(saved, part) for part in self._unfilled):
                continue
            read = partial(self._client.get, Pod, name, namespace)
            with suppress(NotFoundError):
                await read_merge_write(self._client, read, partial(self._open_gate, saved))

    async def _open_gate(self, saved: Pod, current: Pod) -> None:
        """Remove the pod's gate, and send it to the node on which its host paths were filled."""
        other_gates = [gate for gate in current.spec.scheduling_gates if gate.name != GATE]
        del current.spec.scheduling_gates[:]
        current.spec.scheduling_gates.extend(other_gates)
        for each in self._deliveries:
            if each.part.source.HasField("host_path") and uses(saved, each.part):
                current.spec.node_selector.setdefault(storage.HOSTNAME_LABEL, each.node)
        await self._client.update(current)

    async def _release_workloads(self) -> None:
        """Let each gated CronJob and DaemonSet create pods, unless those would lack data."""
        for cls in (CronJob, DaemonSet):
            for each in (await self._client.list(kind_of(cls))).items:
                if not isinstance(each, CronJob | DaemonSet) or GATE not in each.metadata.annotations:
                    continue
                try:
                    await self._release_workload(each)
                except (AdmissionError, RefusedError) as error:
                    self._problems.append(f"{object_name(each)} keeps its annotation {GATE}: {error.message}")

    async def _release_workload(self, workload: CronJob | DaemonSet) -> None:
        if any(would_use(workload, part) for part in self._unfilled):
            raise RefusedError("remove the annotation to go without the missing files")
        metadata = workload.metadata
        read = partial(self._client.get, kind_of(workload), metadata.name, metadata.namespace)
        with suppress(NotFoundError):
            await read_merge_write(self._client, read, self._remove_annotation)
        if isinstance(workload, CronJob):
            # Nothing sends its pods to the node that has their files.
            for each in self._deliveries:
                path = each.part.source.host_path.path
                if path and would_use(workload, each.part):
                    self._status.warn(f"{object_name(workload)} finds {path} only if it runs on {each.node}")

    async def _remove_annotation(self, workload: ApiObject) -> None:
        workload.metadata.annotations.pop(GATE, "")
        await self._client.update(workload)

    async def _read_syncs(self) -> list[Sync]:
        return (await self._client.list(Sync)).items

    async def _resume_syncs(self, syncs: Sequence[Sync]) -> None:
        for sync in syncs:
            if sync.spec.awaits_volumes:
                sync.spec.awaits_volumes = False
                await self._client.update(sync)
