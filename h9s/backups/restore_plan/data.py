"""Decides which claims and folders a restore fills, and which data it lacks. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

from h9s._pb.cluster_backups_pb2 import BackupPart
from h9s._pb.core_pb2 import Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.backups import backups, restored_data
from h9s.api.backups.restore_steps import CREATE, KEEP, LEAVE_OUT
from h9s.api.objects import new_controller_ref, object_name
from h9s.api.volumes import host_folders, pools, storage
from h9s.backups.deliveries import Delivery
from h9s.backups.inventory import is_awaited, is_provisioned, uses
from h9s.backups.restore_plan.draft import Draft
from h9s.backups.restore_plan.object_writes import ObjectWrites
from h9s.client import operations
from h9s.errors import RefusedError
from h9s.placement.volume_matching import requested_bytes
from h9s.stacks.members import stack_of


class DataPlan:
    """Adds claims and folders to a draft, and collects their deliveries."""

    def __init__(self, draft: Draft, object_writes: ObjectWrites) -> None:
        self._draft, self._spec, self._present = draft, draft.restore.spec, draft.present
        self._object_writes = object_writes
        #: Where the data of each part goes, by the part's namespace and name.
        self.deliveries: dict[tuple[str, str], Delivery] = {}
        #: The parts that a restore of all that is lost waits for, and that have no data.
        self.unplaced: list[BackupPart] = []
        #: The claims that ClaimRestores will create.
        self.new_claims: list[PersistentVolumeClaim] = []
        #: The node of each claim's present volume, by the saved claim's namespace and name.
        self.places = self._present.nodes_of_claims(self._spec)
        #: The claims that get no volume from the restore, and have none, by name.
        self.unbound: dict[str, PersistentVolumeClaim] = {}
        #: The claims of host folders that are created, once it is known where their files go.
        self._ties: list[PersistentVolumeClaim] = []

    def add_claim(
        self, saved: PersistentVolumeClaim, new: PersistentVolumeClaim, current: PersistentVolumeClaim | None
    ) -> None:
        """Plan a claim and its data.

        The data goes into a new volume if h9s had made the saved one, if the restore is a copy, which must
        not touch the original's folder, or if the claim has moved into a volume of h9s since the backup.
        Otherwise it goes back into its folder.
        """
        part = backups.find_part(self._draft.backup, saved.metadata.namespace, saved.metadata.name)
        saved_volume = self._draft.state.find(PersistentVolume, "", saved.spec.volume_name)
        was_folder = saved_volume is not None and not is_provisioned(saved_volume)
        has_moved = current is not None and host_folders.is_adopted(current)
        if was_folder and not self._spec.copy_to and not has_moved:
            self._add_files_of_claim(saved, current, part)
            if current is None:
                self._create_claim_of_folder(saved, new)
        else:
            self._add_claim_with_new_volume(saved, new, current, part)

    def _add_files_of_claim(
        self, saved: PersistentVolumeClaim, current: PersistentVolumeClaim | None, part: BackupPart | None
    ) -> None:
        """Fill the folder of a claim, or say that the backup lacks its files."""
        if part is not None and part.snapshot:
            self.deliveries[saved.metadata.namespace, saved.metadata.name] = Delivery(part)
            return
        if not self._spec.namespace:
            # `add_folders` reports what a whole cluster lacks.
            return
        lack = f"the files of {object_name(saved)} ({part.problem if part else 'not covered'})"
        if self._spec.claim_name:
            self._draft.missing.append(f"the backup lacks {lack}")
        elif part is not None and current is None:
            self._refuse_to_start_without(part)
        self._draft.say(LEAVE_OUT, f"leave out {lack}")

    def _create_claim_of_folder(self, saved: PersistentVolumeClaim, new: PersistentVolumeClaim) -> None:
        """Create the claim as it was or, if it ties a stack to a host folder, once its node is known."""
        if host_folders.is_tie(saved):
            new.spec.volume_name = ""
            new.metadata.annotations[storage.SELECTED_NODE] = host_folders.node_of(saved)
            self._ties.append(new)
        else:
            self._object_writes.create(new, saved)

    def _add_claim_with_new_volume(
        self,
        saved: PersistentVolumeClaim,
        new: PersistentVolumeClaim,
        current: PersistentVolumeClaim | None,
        part: BackupPart | None,
    ) -> None:
        """Plan a ClaimRestore for the claim, unless there is no data for it, or it keeps its own.

        An earlier attempt's ClaimRestore counts before the claim's volume, which may be its result.
        """
        key = saved.metadata.namespace, saved.metadata.name
        new.spec.volume_name = ""
        new.spec.ClearField("selector")
        volume = None if current is None else self._present.volumes.get(current.spec.volume_name)
        claim_uid = "" if current is None else current.metadata.uid

        # The backup has no data for it.
        if part is None or not part.snapshot:
            self._add_empty_claim(new, current, part, has_volume=volume is not None)
            return

        # An earlier attempt has begun with it. All attempts derive the same name.
        uid = self._draft.restore.metadata.uid
        name = "backup-" + hashlib.sha256(f"{uid} {key}".encode()).hexdigest()[:16]
        earlier = self._present.claim_restores.get(name)
        if earlier is not None:
            claim_uid = earlier.status.claim_uid or claim_uid
            self.deliveries[key] = Delivery(part, earlier.spec.node_name, earlier, claim_uid)
            return

        # It has data, which only the restore of a namespace may replace.
        if volume is not None:
            if not self._spec.namespace or not self._draft.may_replace(object_name(new)):
                return
            if not is_provisioned(volume):
                raise RefusedError(
                    f"{object_name(new)} now has a volume that h9s has not made: delete the claim first"
                )

        claim_restore = self._new_claim_restore(name, saved, new, part)
        claim_restore.spec.create_only = volume is None
        class_name = self._spec.storage_class_name or storage.class_of(current or saved)
        claim_restore.spec.storage_class_name = class_name or ""
        claim_restore.spec.pool = self._pool_for(current, volume, saved, class_name or "")
        self.deliveries[key] = Delivery(part, claim_restore=claim_restore, claim_uid=claim_uid)
        if current is None:
            self.new_claims.append(new)

    def _pool_for(
        self,
        current: PersistentVolumeClaim | None,
        volume: PersistentVolume | None,
        saved: PersistentVolumeClaim,
        class_name: str,
    ) -> str:
        """Return the pool for the new volume of a claim: that of its present `volume`, or else the one that
        the `current` claim has chosen, or else that of the saved claim's volume. A new class may decide
        otherwise."""
        old, new = (
            self._present.classes.get(name or "", StorageClass())
            for name in (storage.class_of(current or saved), class_name)
        )
        if current is not None and volume is None and pools.is_chosen(current, new):
            return pools.for_claim(current, new)
        volume = volume or self._draft.state.find(PersistentVolume, "", saved.spec.volume_name)
        return pools.after_change_of_class("" if volume is None else pools.of_volume(volume), old, new)

    def _new_claim_restore(
        self, name: str, saved: PersistentVolumeClaim, new: PersistentVolumeClaim, part: BackupPart
    ) -> ClaimRestore:
        """Return a ClaimRestore with all that the backup says about the claim and its volume."""
        made = ClaimRestore()
        made.metadata.namespace, made.metadata.name = new.metadata.namespace, name
        made.metadata.owner_references.append(new_controller_ref(self._draft.restore))
        made.spec.claim_name = saved.metadata.name
        made.spec.backup_restore_uid = self._draft.restore.metadata.uid
        backup = made.status.backup
        backup.claim.CopyFrom(new)
        # A replicated volume needs the size that it had. Any other needs room for its files, and at least
        # what the claim requests.
        record = self._draft.state.find(ReplicatedVolume, "", saved.spec.volume_name)
        if record is not None:
            backup.needed_bytes = record.spec.size_bytes
        else:
            backup.needed_bytes = max(storage.room_for(part.size_bytes, part.files), requested_bytes(saved))
        saved_volume = self._draft.state.find(PersistentVolume, "", saved.spec.volume_name)
        if saved_volume is not None and not self._spec.copy_to:
            backup.reclaim_policy = saved_volume.spec.persistent_volume_reclaim_policy
        return made

    def _add_empty_claim(
        self,
        new: PersistentVolumeClaim,
        current: PersistentVolumeClaim | None,
        part: BackupPart | None,
        *,
        has_volume: bool,
    ) -> None:
        """Plan a claim whose data the backup does not have.

        It is created empty only if the backup never covered it. A database must not start on an empty volume
        because its part has not arrived.
        """
        # The claim is lost if it is gone, or is bound to a volume that is gone.
        is_lost = current is None or (bool(current.spec.volume_name) and not has_volume)
        if self._spec.claim_name or (part is not None and is_lost):
            namespace = part.namespace if part else self._spec.namespace
            why = f"at that time, {part.problem}" if part else "not covered"
            self._draft.missing.append(
                f"the backup lacks claim {namespace}/{new.metadata.name} ({why}): "
                "restore it from another backup with --claim, or create it anew"
            )
        elif current is None:
            if new.spec.storage_class_name not in self._present.classes:
                new.spec.ClearField("storage_class_name")
            self._object_writes.create(new, new, ": empty, because the backup does not cover it")
            self.unbound[new.metadata.name] = new
        elif self._spec.namespace:
            if not current.spec.volume_name:
                self.unbound[new.metadata.name] = current
            self._draft.say(KEEP, f"keep {object_name(new)}: the backup does not have its data")

    def add_folders(self, pods: Sequence[Pod]) -> None:
        """Plan the folders that pods mount without a claim, and report those that a whole cluster lacks."""
        spec = self._spec
        members = [
            pod
            for pod in pods
            if spec.namespace in ("", pod.metadata.namespace) and spec.stack in ("", stack_of(pod))
        ]
        for part in self._draft.backup.status.parts:
            # The name of such a part is that of its pod and its volume.
            is_of_pod = "/" in part.name
            if not spec.namespace and is_awaited(part) and not part.snapshot:
                cure = "use another backup, or delete its pods to let them start without"
                self._draft.missing.append(
                    f"the backup lacks {backups.part_name(part)} ({part.problem}): {cure}"
                )
                self.unplaced.append(part)
            elif is_of_pod and not spec.claim_name and any(uses(pod, part) for pod in members):
                self._add_folder_of_pod(part)

    def _add_folder_of_pod(self, part: BackupPart) -> None:
        """Fill a pod's host path or NFS export. An emptyDir is left out, because it ends with its pod. A copy
        leaves out all such folders, because they are the original's."""
        is_copy = bool(self._spec.copy_to)
        has_place = part.source.ByteSize() > 0
        if part.snapshot and has_place and not is_copy:
            self.deliveries[part.namespace, part.name] = Delivery(part)
            return
        why = part.problem or "`howbectl backup get` has its files"
        self._draft.say(LEAVE_OUT, f"leave out {backups.part_name(part)}: {why}")
        if not is_copy and not any(uses(pod, part) for pod in self._present.pods):
            self._refuse_to_start_without(part)

    def _refuse_to_start_without(self, part: BackupPart) -> None:
        """Report a folder as missing, because its pods would take an empty one for their data."""
        if is_awaited(part) and self._spec.existing != backups.KEEP:
            self._draft.missing.append(
                f"the backup lacks {backups.part_name(part)} (at that time, {part.problem}): use another "
                "backup, or add --keep-existing to start its pods on what the folder has"
            )

    def create_ties(self) -> None:
        """Create the claims of host folders on the nodes that get their files. They are written first, so
        that no pod starts without them."""
        for claim in self._ties:
            for each in self.deliveries.values():
                if each.node and each.fills(claim):
                    claim.metadata.annotations[storage.SELECTED_NODE] = each.node
            self._draft.say(CREATE, f"create {object_name(claim)}")
            self._draft.writes.insert(0, [operations.create(claim)])

    def mixtures(self, saved_pods: Sequence[Pod]) -> Iterator[str]:
        """Yield a warning for each namespace in which restored data would meet data that stays as it is."""
        for namespace in sorted({namespace for namespace, _ in self.deliveries}):
            if kept := self._data_that_stays(namespace, saved_pods):
                yield f"in namespace {self._spec.copy_to or namespace}, {restored_data.mixture(kept)}"

    def _data_that_stays(self, namespace: str, saved_pods: Sequence[Pod]) -> set[str]:
        """Return the places of the data that belongs with what is restored, but is not restored itself."""
        spec = self._spec
        delivered: set[str] = set()
        for (home, _), delivery in self.deliveries.items():
            if home == namespace:
                delivered.update(restored_data.places_of(delivery.part))
        bound = {restored_data.claim_place(name) for home, name in self.places if home == namespace}

        # Data belongs together if a pod uses it together, now or at the time of the backup.
        pods = [pod for pod in self._present.pods if pod.metadata.namespace == (spec.copy_to or namespace)]
        if not spec.copy_to:
            pods += [pod for pod in saved_pods if pod.metadata.namespace == namespace]
        kept = set()
        for place in restored_data.beside(pods, delivered):
            # A claim without a volume has no data.
            is_claim = place.startswith(restored_data.claim_place(""))
            if not is_claim or place in bound:
                kept.add(place)

        # If the user has asked for the whole namespace, all of its claims belong together.
        if spec.namespace and not spec.stack and not spec.claim_name:
            kept |= bound - delivered
        return kept
