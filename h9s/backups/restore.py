"""Carries out a BackupRestore. After a failover it is planned again, and finds its ClaimRestores by name.

No claim or object changes before all data has arrived and the apiservers have agreed to all objects. Then
the pods of the claims that are replaced stop, the objects are written, and those claims get their volumes:
so no program meets the data of another version.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

from h9s._pb.api_pb2 import Operation
from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.cluster_backups_pb2 import (
    BackupJobRequest,
    BackupJobResponse,
    BackupPart,
    BackupRestore,
    ClusterBackup,
    RestoreStep,
)
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.meta_pb2 import OwnerReference
from h9s._pb.network_pb2 import Allocation
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.services_pb2 import Endpoints, Service
from h9s._pb.snapshots_pb2 import BackedUpClaim, ClaimRestore
from h9s._pb.sync_pb2 import Sync
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.backups import backups, restore_steps
from h9s.api.backups.backups import GATE
from h9s.api.cluster.gateways import API_NAMESPACE, API_SERVICE
from h9s.api.images.loaded_images import size_text
from h9s.api.kinds import ApiObject, M, is_unknown_kind, kind_of
from h9s.api.objects import kind_of_any, object_name
from h9s.api.volumes import host_folders, snapshots, storage
from h9s.backups import helm, objects, records
from h9s.backups.deliveries import Delivery, queues_of
from h9s.backups.inventory import node_problem, uses, would_use
from h9s.backups.present import Present
from h9s.backups.restore_plan import RestorePlan
from h9s.backups.target import Target
from h9s.backups.trial import download, download_anywhere
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.images import name_images
from h9s.client.objects.served_objects import list_if_known
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    AdmissionError,
    DamagedError,
    H9sError,
    InvalidError,
    NotFoundError,
    RefusedError,
    TimeoutExpiredError,
)

logger = logging.getLogger(__name__)

_NODES_SECONDS, _REPORT_SECONDS = 600.0, 20.0
_FIRST_POLL_SECONDS, _POLL_SECONDS = 0.02, 1.0
#: A transaction has room for twice as much.
_COMMIT_OBJECTS, _COMMIT_BYTES = 200, 700_000
#: Others are checked against objects of these kinds.
_PREREQUISITES = ("CustomResourceDefinition", "ServiceAccount", "PriorityClass", "RuntimeClass")


class Restoration:
    """`targets`: by name."""

    def __init__(self, client: Client, restore: BackupRestore, targets: Mapping[str, Target]) -> None:
        self._client, self._restore, self._targets = client, restore, targets
        self._bytes_done: dict[tuple[str, str], int] = {}
        self._steps: list[RestoreStep] = []

    async def run(self) -> None:
        """Plan it, and carry it out if it is confirmed. Raises H9sError if the apiservers fail."""
        restore = self._restore = await self._client.get(BackupRestore, self._restore.metadata.name)
        phase = restore.status.phase
        if phase in (backups.SUCCEEDED, backups.FAILED) or (phase and not restore.spec.confirmed):
            return
        try:
            self._backup = await self._client.get(ClusterBackup, restore.spec.backup_name)
            if (target := self._targets.get(self._backup.spec.target_name)) is None:
                raise RefusedError(f"there is no target {self._backup.spec.target_name!r}")
            self._target = target
            async with target.reading():
                await self._plan_and_act()
            phase, message = backups.SUCCEEDED if restore.spec.confirmed else backups.PLANNED, ""
        except TimeoutExpiredError:
            # The apiservers are away. It goes on when they are back.
            raise
        except (H9sError, OSError) as error:
            outcome = (
                "Only a part was restored: run the restore again"
                if self._restore.status.has_changed
                else "Nothing was restored"
            )
            phase, message = backups.FAILED, f"{error}. {outcome}"
            await self._take_back()
        logger.info("restore %s: %s %s", restore.metadata.name, phase, message)
        await self._note_with_steps(phase=phase, message=message)

    async def _note_with_steps(self, **fields: object) -> None:
        listed = restore_steps.listed(self._steps)
        await self._note(plan=listed, steps=[each.text for each in listed], **fields)

    async def _note(self, **fields: object) -> None:
        status = (await records.note(self._client, self._restore, **fields)).status
        self._restore = BackupRestore(metadata=self._restore.metadata, spec=self._restore.spec, status=status)

    async def _plan_and_act(self) -> None:
        spec = self._restore.spec
        state = await self._target.state_of(self._backup)
        if spec.nodes and self._restore.status.phase != backups.RUNNING:
            await self._await_nodes()
        chosen: Sequence[ApiObject] = [*state.of(PersistentVolumeClaim), *state.of(LoadedImage)]
        if spec.namespace:
            saved = await asyncio.to_thread(list, state.objects("", spec.namespace))
            taken = {it.name for it in self._backup.status.parts if it.namespace == spec.namespace}
            chosen = objects.select(saved, spec, self._steps, taken)
        present = await self._present(chosen)
        plan = await asyncio.to_thread(RestorePlan, self._restore, self._backup, state, chosen, present)
        self._steps[:0] = plan.steps
        restore_steps.require_room(self._steps)
        if spec.namespace:
            await self._check(plan)
        if not spec.confirmed:
            return
        # A restore that was created as confirmed has no earlier plan on its first attempt.
        if self._restore.status.phase != backups.PENDING:
            restore_steps.require_shown(self._steps, self._restore.status)
        made = self._restore.status.made_namespace or plan.namespace is not None
        await self._note_with_steps(phase=backups.RUNNING, message="", made_namespace=made)
        total = sum(each.part.size_bytes for group in plan.groups for each in group)

        def progress() -> str:
            return f"{size_text(sum(self._bytes_done.values()))} of {size_text(total)}"

        async with records.showing(self._client, self._restore, progress):
            if spec.namespace:
                await self._restore_together(plan)
                await self._restore_owners(chosen)
            else:
                await self._restore_each(plan)

    async def _await_nodes(self) -> None:
        """Otherwise the first machine of a new cluster would get all volumes."""
        clock, wanted = self._client.clock, self._restore.spec.nodes
        deadline = clock.monotonic() + _NODES_SECONDS
        while (count := len(await self._able_nodes())) < (wanted if clock.monotonic() < deadline else 1):
            await self._note(
                message=f"{count} of {wanted} nodes are ready; it waits up to 10 minutes for the others. To "
                f"go on now, delete backuprestore/{self._restore.metadata.name} and restore with --lost"
            )
            await asyncio.sleep(_POLL_SECONDS)

    async def _able_nodes(self) -> list[str]:
        """Return a node that has just become ready still has the taint that says otherwise."""
        return [
            name
            for name, node in (await self._by_name(Node)).items()
            if not node_problem(node, name)
            if not any(
                taint.key.endswith(("/not-ready", "/unreachable", "/network-unavailable"))
                for taint in node.spec.taints
            )
        ]

    async def _present(self, chosen: Sequence[ApiObject]) -> Present:
        current = zip(chosen, await gather_bounded(map(self._current, chosen)), strict=True)
        copy_to = self._restore.spec.copy_to
        return Present(
            {saved.metadata.uid: each for saved, each in current if each is not None},
            await self._by_name(Node),
            await self._by_name(StorageClass),
            await self._by_name(PersistentVolume),
            await self._by_name(Allocation),
            await self._orders(),
            (await self._client.list(Pod)).items,
            policies=(await self._client.list(NetworkPolicy, copy_to)).items if copy_to else (),
            api=(await self._client.look_up(Endpoints, API_SERVICE, API_NAMESPACE))[0] or Endpoints(),
            helm_records=await self._helm_records() if any(map(helm.is_record, chosen)) else (),
        )

    async def _helm_records(self) -> list[ApiObject]:
        namespace = self._restore.spec.namespace
        secrets = await self._client.list(Secret, namespace, label_selector=helm.SELECTOR)
        config_maps = await self._client.list(ConfigMap, namespace, label_selector=helm.SELECTOR)
        return [*secrets.items, *config_maps.items]

    async def _current(self, saved: ApiObject) -> ApiObject | None:
        metadata = objects.renewed(saved, self._restore.spec, []).metadata
        try:
            return (await self._client.look_up(kind_of(saved), metadata.name, metadata.namespace))[0]
        except InvalidError as error:
            if is_unknown_kind(error):
                return None
            raise

    async def _by_name(self, cls: type[M]) -> dict[str, M]:
        return {each.metadata.name: each for each in (await self._client.list(cls)).items}

    async def _orders(self) -> dict[str, ClaimRestore]:
        """Only those with the status that this restore gave them: others may create such objects too."""
        return {
            each.metadata.name: each
            for each in (await self._client.list(ClaimRestore)).items
            if each.spec.backup_restore_uid == self._restore.metadata.uid and each.status.HasField("backup")
        }

    async def _check(self, plan: RestorePlan) -> None:
        if plan.missing:
            raise RefusedError("; ".join(records.at_most(plan.missing, 3)))
        if plan.replaced and self._restore.spec.existing != backups.REPLACE:
            raise RefusedError(
                f"it would replace {', '.join(records.at_most(plan.replaced, 3))}. Choose whether to "
                "replace what exists (--replace), keep it (--keep-existing), or restore a copy "
                "(--as NAMESPACE)"
            )
        await self._try_writes(plan, [] if plan.namespace is None else [operations.create(plan.namespace)])

    async def _try_writes(self, plan: RestorePlan, first: list[Operation]) -> None:
        claims = [[operations.create(claim)] for claim in plan.new_claims]
        for commit in _commits([*claims, *plan.writes]):
            await self._client.commit([*first, *commit], dry_run=True)
            written = (each for each in commit if each.HasField("object"))
            first += [each for each in written if kind_of_any(each.object).built_in_name in _PREREQUISITES]

    # -- a namespace

    async def _restore_together(self, plan: RestorePlan) -> None:
        if plan.namespace is not None:
            await self._client.create(plan.namespace)
        deliveries = [each for group in plan.groups for each in group]
        orders = [each.order for each in deliveries if each.order]
        is_begun = self._restore.status.has_changed
        if not any(each.status.backup.may_stop for each in orders):
            await self._deliver([each for each in deliveries if each.order])
            for digest, images in plan.images.items():
                await self._load(digest, images)
            await self._deliver([each for each in deliveries if not each.order])
        await self._stop_pods(orders)
        # A sound volume must not give way to one on a lost node, unless others have done so already.
        for cause in () if is_begun else await self._on_lost_nodes(deliveries):
            raise RefusedError(cause)
        # Others may have written objects during the download.
        if plan.helm_records:
            plan.require_no_new_revision(await self._helm_records())
        await self._try_writes(plan, [])
        await self._note(has_changed=True)
        # Before the objects: a StatefulSet would make itself an empty claim.
        await self._bind([each for each in orders if each.spec.create_only])
        for commit in _commits(plan.writes):
            await self._client.commit(commit)
        await self._bind([each for each in orders if not each.spec.create_only])
        self._steps += map(restore_steps.warning, await self._on_lost_nodes(deliveries))

    async def _on_lost_nodes(self, deliveries: Sequence[Delivery]) -> list[str]:
        nodes = await self._by_name(Node)
        return [
            f"the new volume of {backups.part_name(each.part)} cannot be used: {problem}"
            for each in deliveries
            if each.order and (problem := node_problem(nodes.get(each.node), each.node))
        ]

    async def _restore_owners(self, chosen: Sequence[ApiObject]) -> None:
        """Owners have new uids."""
        by_uid = {each.metadata.uid: each for each in chosen}
        for saved in chosen:
            references = [
                copy.deepcopy(each) for each in saved.metadata.owner_references if each.uid in by_uid
            ]
            for reference in references:
                owner = await self._current(by_uid[reference.uid])
                reference.uid = "" if owner is None else owner.metadata.uid

            async def write(current: ApiObject | None, owners: Sequence[OwnerReference] = references) -> None:
                if current is not None and not current.metadata.owner_references:
                    current.metadata.owner_references.extend(each for each in owners if each.uid)
                    await self._client.commit([operations.update_owners(current)])

            if references:
                await read_merge_write(self._client, partial(self._current, saved), write)

    async def _take_back(self) -> None:
        """Nodes remove the volumes of deleted orders, and closed volumes open again."""
        for order in (await self._orders()).values():
            await self._client.commit([operations.delete(order)])
        name = self._restore.spec.copy_to or self._restore.spec.namespace
        if self._restore.status.made_namespace and not self._restore.status.has_changed:
            # Somebody may have begun to use it during the download.
            for kind in (Pod, PersistentVolumeClaim, Secret, Service):
                if (await self._client.list(kind, name)).items:
                    return
            if len((await self._client.list(ConfigMap, name)).items) <= 1:
                with suppress(NotFoundError):
                    await self._client.delete(Namespace, name)

    # -- all that is lost

    async def _restore_each(self, plan: RestorePlan) -> None:
        """One application that cannot be restored does not keep the others down."""
        problems, unfilled = list(plan.missing), list(plan.unplaced)

        async def attempt(work: Awaitable[None]) -> bool:
            try:
                await work
            except (RefusedError, DamagedError) as error:
                problems.append(error.message)
                return False
            await self._note(has_changed=True)
            return True

        async def restore_claims(group: Sequence[Delivery]) -> None:
            await self._deliver([each for each in group if each.order])
            orders = [each.order for each in group if each.order]
            await self._stop_pods(orders)
            await self._bind(orders)

        async def restore_on(node: str) -> None:
            for group in plan.groups:
                has_claims = group[0].node == node and any(each.order for each in group)
                if has_claims and not await attempt(restore_claims(group)):
                    unfilled.extend(each.part for each in group)

        async def fill(queue: Sequence[Delivery]) -> None:
            failed: list[Delivery] = []
            for each in queue:
                # The next attempt must find the outer folder empty.
                is_inside = any(each.path.is_relative_to(outer.path) for outer in failed)
                if is_inside or not await attempt(self._download(each)):
                    failed.append(each)
            unfilled.extend(each.part for each in failed)

        for digest, images in plan.images.items():
            await attempt(self._load(digest, images))
        await gather_bounded(map(restore_on, {group[0].node for group in plan.groups}))
        await gather_bounded(
            map(fill, queues_of(it for group in plan.groups for it in group if not it.order))
        )
        for pod in (await self._client.list(Pod)).items:
            if any(gate.name == GATE for gate in pod.spec.scheduling_gates):
                await self._release(pod, plan, unfilled)
        for cls in (CronJob, DaemonSet):
            for each in (await self._client.list(kind_of(cls))).items:
                if isinstance(each, CronJob | DaemonSet) and GATE in each.metadata.annotations:
                    try:
                        await self._release_workload(each, plan, unfilled)
                    except (AdmissionError, RefusedError) as error:
                        problems.append(f"{object_name(each)} keeps its annotation {GATE}: {error.message}")
        if not (plan.missing or unfilled):
            await read_merge_write(self._client, partial(list_if_known, self._client, Sync), self._resume)
        if problems:
            raise RefusedError("; ".join(records.at_most(problems, 5)))

    async def _resume(self, syncs: Sequence[Sync]) -> None:
        for sync in (each for each in syncs if each.spec.awaits_volumes):
            sync.spec.awaits_volumes = False
            await self._client.update(sync)

    async def _release_workload(
        self, workload: CronJob | DaemonSet, plan: RestorePlan, unfilled: Sequence[BackupPart]
    ) -> None:
        if any(would_use(workload, part) for part in unfilled):
            raise RefusedError("remove the annotation to go without the missing files")

        async def write(current: ApiObject) -> None:
            current.metadata.annotations.pop(GATE, "")
            await self._client.update(current)

        key = kind_of(workload), workload.metadata.name, workload.metadata.namespace
        with suppress(NotFoundError):
            await read_merge_write(self._client, partial(self._client.get, *key), write)
        if isinstance(workload, CronJob):
            self._steps += [
                restore_steps.warning(f"{object_name(workload)} finds {path} only if it runs on {each.node}")
                for group in plan.groups
                for each in group
                if (path := each.part.source.host_path.path) and would_use(workload, each.part)
            ]

    async def _release(self, pod: Pod, plan: RestorePlan, unfilled: Sequence[BackupPart]) -> None:
        """Let a gated pod start where its host paths were filled."""
        name, namespace = pod.metadata.name, pod.metadata.namespace
        saved = (await self._target.state_of(self._backup)).find(Pod, namespace, name) or pod
        if any(uses(saved, part) for part in unfilled):
            return

        async def write(current: Pod) -> None:
            gates = [gate for gate in current.spec.scheduling_gates if gate.name != GATE]
            del current.spec.scheduling_gates[:]
            current.spec.scheduling_gates.extend(gates)
            for each in (each for group in plan.groups for each in group):
                if each.part.source.HasField("host_path") and uses(saved, each.part):
                    current.spec.node_selector.setdefault(storage.HOSTNAME_LABEL, each.node)
            await self._client.update(current)

        with suppress(NotFoundError):
            await read_merge_write(self._client, partial(self._client.get, Pod, name, namespace), write)

    # -- parts

    async def _deliver(self, deliveries: Sequence[Delivery]) -> None:
        async def work_off(queue: Sequence[Delivery]) -> None:
            for each in queue:
                await self._download(each)

        await gather_bounded(map(work_off, queues_of(deliveries)))

    async def _download(self, delivery: Delivery) -> None:
        part, order = delivery.part, delivery.order
        job, key = BackupJobRequest.Download(part=part), (part.namespace, part.name)

        def on_news(news: BackupJobResponse) -> None:
            if news.warning and self._restore.spec.claim_name:
                place = part.source.host_path.path or part.name
                raise RefusedError(f"{place} has files, which a restore never replaces: empty it first")
            if news.warning:
                self._steps.append(restore_steps.warning(news.warning))
            elif news.bytes_done:
                self._bytes_done[key] = min(news.bytes_done, part.size_bytes)

        send = partial(download, self._target, self._backup, delivery.node, job, on_news)
        if order is not None:
            if not order.metadata.uid:
                await self._client.commit([operations.create(order), operations.update_status(order)])
            order = await self._until(
                order, lambda it: it.status.phase not in (snapshots.PENDING, snapshots.PREPARING)
            )
            # An order replaces the claim that it finds, and it may begin hours after the plan was checked.
            if not order.spec.create_only and order.status.claim_uid not in ("", delivery.claim_uid):
                claim = f"claim {order.metadata.namespace}/{order.spec.claim_name}"
                raise RefusedError(f"{claim} was deleted and created again since the plan was shown")
            job.restore_uid = order.metadata.uid
            await self._unpack(order, send)
        else:
            await send()
            await self._note(has_changed=True)
            await read_merge_write(self._client, partial(self._ties_to_move, delivery), self._move_ties)
        self._bytes_done[key] = part.size_bytes

    async def _unpack(self, order: ClaimRestore, send: Callable[[], Awaitable[None]]) -> None:
        """A howbelet that dies before it has reported a download waits for another one when it is back."""
        while order.status.phase == snapshots.UNPACKING:
            try:
                await send()
            except RefusedError:
                # The node takes no download if it was only late with the report of an earlier one.
                if (await self._until(order, lambda _: True)).status.phase == snapshots.UNPACKING:
                    raise
            with suppress(TimeoutError):
                async with time_limit(_REPORT_SECONDS):
                    order = await self._until(order, lambda it: it.status.phase != snapshots.UNPACKING)

    async def _ties_to_move(self, delivery: Delivery) -> list[PersistentVolumeClaim]:
        """Return the claims of host folders, changed to name the node that has their files now."""
        claims = (await self._client.list(PersistentVolumeClaim, delivery.part.namespace)).items
        found = [it for it in claims if delivery.fills(it) and host_folders.node_of(it) != delivery.node]
        for claim in found:
            claim.metadata.annotations[storage.SELECTED_NODE] = delivery.node
        return found

    async def _move_ties(self, claims: list[PersistentVolumeClaim]) -> None:
        if claims:
            await self._client.commit([operations.update(claim) for claim in claims])

    async def _load(self, digest: str, images: Sequence[LoadedImage]) -> None:
        """One node gets the archive, and the others fetch it from there."""
        part = backups.find_part(self._backup, "", digest)
        assert part is not None
        await download_anywhere(self._target, self._backup, BackupJobRequest.Download(part=part))
        await name_images(self._client, [image.spec for image in images])

    async def _stop_pods(self, orders: Sequence[ClaimRestore]) -> None:
        await self._allow(orders, BackedUpClaim(may_stop=True), lambda order: order.status.backup.stopped)

    async def _bind(self, orders: Sequence[ClaimRestore]) -> None:
        await self._allow(orders, BackedUpClaim(may_bind=True), snapshots.is_over)

    async def _allow(
        self, orders: Sequence[ClaimRestore], step: BackedUpClaim, is_done: Callable[[ClaimRestore], bool]
    ) -> None:
        """Let all of them take the step at one revision, and wait until they have."""

        async def read() -> list[ClaimRestore]:
            return [await self._until(order, lambda _: True) for order in orders]

        async def write(current: list[ClaimRestore]) -> None:
            for order in current:
                order.status.backup.MergeFrom(step)
            await self._client.commit([operations.update_status(order) for order in current])

        if orders:
            await read_merge_write(self._client, read, write)
        for order in orders:
            await self._until(order, is_done)

    async def _until(self, order: ClaimRestore, condition: Callable[[ClaimRestore], bool]) -> ClaimRestore:
        """It needs no time limit: the order's controller fails it when its node is lost."""
        pause, metadata = _FIRST_POLL_SECONDS, order.metadata
        while True:
            current, _ = await self._client.look_up(ClaimRestore, metadata.name, metadata.namespace)
            if (
                current is None
                or current.metadata.HasField("deletion_timestamp")
                or current.status.phase == snapshots.FAILED
                or not current.status.HasField("backup")
            ):
                cause = (current and current.status.message) or "its ClaimRestore was deleted"
                raise RefusedError(f"claim {metadata.namespace}/{order.spec.claim_name}: {cause}")
            if condition(current):
                return current
            await asyncio.sleep(pause)
            pause = min(pause * 1.2, _POLL_SECONDS)


def _commits(writes: Sequence[Sequence[Operation]]) -> Iterator[list[Operation]]:
    """As few transactions as can hold them; usually one."""
    commit: list[Operation] = []
    size = 0
    for write in writes:
        more = sum(each.ByteSize() for each in write)
        if commit and (len(commit) >= _COMMIT_OBJECTS or size + more > _COMMIT_BYTES):
            yield commit
            commit, size = [], 0
        commit, size = [*commit, *write], size + more
    if commit:
        yield commit
