"""Makes a restore's decisions in their order. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.core_pb2 import Pod
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups, restore_steps
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.api.volumes import storage
from h9s.backups import helm, isolation, stack_histories
from h9s.backups.deliveries import Placement, require_class
from h9s.backups.inventory import groups_of, node_problem, uses
from h9s.backups.present import Present
from h9s.backups.restore_plan.data import DataPlan
from h9s.backups.restore_plan.draft import Draft
from h9s.backups.restore_plan.object_writes import ObjectWrites
from h9s.backups.restore_plan.revision_records import RevisionRecords
from h9s.backups.state import SavedState
from h9s.client import operations
from h9s.errors import RefusedError


class RestorePlan:
    """Everything that one attempt of a restore will do. The constructor raises RefusedError if there can be
    no plan.

    `chosen` has the saved objects to restore. For a restore of all that is lost, those are the claims and the
    LoadedImages.
    """

    def __init__(
        self,
        restore: BackupRestore,
        backup: ClusterBackup,
        state: SavedState,
        chosen: Sequence[ApiObject],
        present: Present,
    ) -> None:
        self._spec, self._present = restore.spec, present
        draft = self._draft = Draft(restore, backup, state, chosen, present)
        object_writes = self._object_writes = ObjectWrites(draft)
        data = self._data = DataPlan(draft, object_writes)
        records = RevisionRecords(draft, object_writes)
        require_class(self._spec, present)

        # 1. Isolate a copy. Its policy is written before its workloads, so that no pod starts without it.
        if self._spec.copy_to and not self._spec.claim_name:
            self._isolate(chosen)

        # 2. Decide about each Helm release as a whole, then about each object, and then about each history.
        left_out = records.settle_helm_releases()
        restored_objects = [each for each in chosen if each.metadata.uid not in left_out]
        for saved in restored_objects:
            if not stack_histories.stack_of_history(saved):
                self._add(saved, present.objects.get(saved.metadata.uid))
        records.add_histories()
        # Deletions come last, so that a release has records even if the restore fails between two commits.
        draft.writes += records.deletions

        # 3. Add the folders that belong to no claim, and choose the nodes for all data.
        pods = state.of(Pod)
        data.add_folders(pods)
        placement = Placement(self._spec, state, present, data.deliveries)
        parts = (part for part in backup.status.parts if part.type != backups.IMAGE)
        groups = placement.place_all(groups_of(parts, pods))
        draft.steps += placement.steps

        # 4. Finish the objects that depend on those nodes.
        data.create_ties()
        self._check_named_nodes()
        draft.steps += map(restore_steps.warning, [*draft.warnings, *data.mixtures(pods)])

        self.steps = draft.steps
        #: The names of the objects and data that would be replaced.
        self.replaced = draft.replaced
        #: A sentence for each thing that cannot be restored.
        self.missing = [*draft.missing, *placement.missing]
        #: The parts that get no node.
        self.unplaced = [*data.unplaced, *placement.unplaced]
        #: The deliveries, grouped by the pods that use them together.
        self.groups = groups
        #: The namespace, if it has to be created.
        self.namespace = object_writes.namespace
        #: The claims that ClaimRestores will create.
        self.new_claims = data.new_claims
        #: The operations of each object, in the order in which they are committed.
        self.writes = draft.writes
        #: The images to load, by the digest of their archive.
        self.images = object_writes.images
        #: Helm's saved records, of the releases that are restored.
        self.helm_records = list(filter(helm.is_record, restored_objects))

    def require_no_new_revision(self, records: Sequence[ApiObject]) -> None:
        """Raise RefusedError if a Helm release that is restored has got a new revision since the plan was
        made. The plan would not delete that revision's record. `records` are Helm's records as they are
        now."""
        known = {each.metadata.uid for each in self._present.helm_records}
        for release in helm.changed_releases(self.helm_records, records):
            for record in release.surplus:
                if record.metadata.uid not in known:
                    raise RefusedError(
                        f"Helm release {release.name} has got revision {helm.revision_of(record)} since the "
                        "plan was shown"
                    )

    def _add(self, saved: ApiObject, current: ApiObject | None) -> None:
        """Plan one saved object. `current` is the object that has its name now."""
        new = self._object_writes.renew(saved, current)
        if current is None and not self._spec.namespace:
            # A restore of all that is lost brings back data, and no object that was deleted.
            return
        if isinstance(saved, PersistentVolumeClaim):
            self._data.add_claim(
                saved, cast("PersistentVolumeClaim", new), cast("PersistentVolumeClaim | None", current)
            )
        else:
            self._object_writes.add(saved, new, current)

    def _isolate(self, chosen: Sequence[ApiObject]) -> None:
        """Write or delete the policy that isolates a copy, and warn about what it cannot prevent."""
        spec, present = self._spec, self._present
        policy = isolation.policy_of(spec, present.api)
        current = next((it for it in present.policies if it.metadata.name == policy.metadata.name), None)
        self._draft.steps.append(isolation.summary(spec))
        # A copy that may reach everything gets no policy, and that of an earlier copy is deleted.
        if not isolation.is_isolated(spec):
            if current is not None:
                self._draft.writes.append([operations.delete(current)])
            return
        if current is None:
            isolation.require_no_strangers(spec, chosen, present.pods)
        self._draft.writes.append(
            [operations.create(policy) if current is None else operations.update(policy)]
        )
        copied = {it.metadata.name for it in chosen if isinstance(it, NetworkPolicy)}
        staying = (
            it for it in present.policies if spec.existing == backups.KEEP or it.metadata.name not in copied
        )
        self._draft.warnings += isolation.gaps(present.nodes.values(), staying)

    def _check_named_nodes(self) -> None:
        """Remove the `nodeName` of each new pod that could not start on that node."""
        for pod, writes in self._object_writes.named_pods:
            named = pod.spec.node_name
            if cause := self._why_not_on(named, pod):
                pod.spec.node_name = ""
                writes[:] = [operations.create(pod)]
                self._draft.warnings.append(f"{object_name(pod)} loses its nodeName {named}, because {cause}")

    def _why_not_on(self, node: str, pod: Pod) -> str:
        """Return why the pod could not start with this `nodeName`; "" if it could."""
        if problem := node_problem(self._present.nodes.get(node), node):
            return problem
        if elsewhere := self._nodes_with_data_of(pod) - {node}:
            return f"its data is on {min(elsewhere)}"
        for name in storage.claim_names(pod):
            if name in self._data.unbound and self._waits_for_scheduler(self._data.unbound[name]):
                return f"claim {name} gets a volume only when the scheduler places the pod"
        return ""

    def _waits_for_scheduler(self, claim: PersistentVolumeClaim) -> bool:
        classes, name = self._present.classes, storage.class_of(claim)
        found = storage.default_class(classes.values()) if name is None else classes.get(name)
        return found is not None and storage.waits_for_first_consumer(found)

    def _nodes_with_data_of(self, pod: Pod) -> set[str]:
        """Return where the pod's claims and host paths are after the restore."""
        namespace = self._spec.namespace
        saved = self._draft.state.find(Pod, namespace, pod.metadata.name) or pod
        nodes = set()
        for each in self._data.deliveries.values():
            if each.is_host_path and uses(saved, each.part):
                nodes.add(each.node)
        for name in storage.claim_names(pod):
            delivery = self._data.deliveries.get((namespace, name))
            if delivery is not None and delivery.claim_restore is not None:
                nodes.add(delivery.node)
            else:
                nodes.add(self._data.places.get((namespace, name)) or "")
        return nodes - {""}
