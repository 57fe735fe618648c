"""Decides what a restore creates, replaces and keeps. `deliveries` chooses the nodes. Pure.

A restore is for one namespace, or for a stack or claim in it. With `spec.copy_to`, it makes a *copy* in
another namespace. Without `spec.namespace`, it restores all volumes and images that the cluster has lost.

`state` has the objects in the backup, and `present` those in the cluster now. Accordingly, `saved` is an
object from the backup, `current` is the one that has its name now, and `new` is what the restore would write.
A *delivery* is a part of the backup with the node that gets it. A part has data only if it has a `snapshot`.

Two invariants protect the user's data:

- A user's object, or a claim's data, is replaced only through `_may_replace`, which lists it in
  `replaced`, so that the restore can be refused unless the user has asked for that.
- No pod starts on an empty volume or folder in place of data that the backup should have had. Such data is
  listed in `missing`, unless the user accepts what a folder has (`--keep-existing`).
"""

from __future__ import annotations

import copy
import hashlib
from collections.abc import Iterable, Iterator, Sequence
from typing import cast

from h9s._pb.api_pb2 import Operation
from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.cluster_backups_pb2 import BackupPart, BackupRestore, ClusterBackup, RestoreStep
from h9s._pb.config_pb2 import ConfigMap, Secret, ServiceAccount
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.services_pb2 import Service
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.access import tokens
from h9s.api.backups import backups, restore_steps, restored_data
from h9s.api.backups.restore_steps import CREATE, DELETE, KEEP, LEAVE_OUT, LOAD, REPLACE
from h9s.api.images import loaded_images
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import new_controller_ref, object_name
from h9s.api.patch.undo import restored
from h9s.api.stacks.stack_history import COMPARED_KINDS, KEPT_REVISIONS, with_history
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.api.workloads.pods import references
from h9s.apiserver.allocations import required_allocations
from h9s.backups import helm, isolation, objects, stack_histories
from h9s.backups.deliveries import Delivery, Placement, require_class
from h9s.backups.inventory import groups_of, is_awaited, is_provisioned, node_problem, uses
from h9s.backups.present import Present
from h9s.backups.state import SavedState
from h9s.client import operations
from h9s.errors import RefusedError
from h9s.placement.volume_matching import requested_bytes
from h9s.stacks.members import stack_of
from h9s.syntax.caches import cached_property

_REVISION = "deployment.kubernetes.io/revision"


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
        self._restore, self._spec, self._backup = restore, restore.spec, backup
        self._state, self._chosen, self._present = state, chosen, present
        self.steps: list[RestoreStep] = []
        #: The names of the objects and data that would be replaced.
        self.replaced: list[str] = []
        #: A sentence for each thing that cannot be restored.
        self.missing: list[str] = []
        #: The parts that get no node.
        self.unplaced: list[BackupPart] = []
        #: The namespace, if it has to be created.
        self.namespace: Namespace | None = None
        #: The claims that ClaimRestores will create.
        self.new_claims: list[PersistentVolumeClaim] = []
        #: The operations of each object, in the order in which they are committed.
        self.writes: list[list[Operation]] = []
        #: The images to load, by the digest of their archive.
        self.images: dict[str, list[LoadedImage]] = {}
        #: Where the data of each part goes, by the part's namespace and name.
        self._deliveries: dict[tuple[str, str], Delivery] = {}
        #: The claims of host folders that are created, once it is known where their files go.
        self._ties: list[PersistentVolumeClaim] = []
        #: The node of each claim's present volume, by the saved claim's namespace and name.
        self._places = present.nodes_of_claims(self._spec)
        self._warnings: list[str] = []
        #: The pods that are created with a `nodeName`, each with its item of `writes`.
        self._named_pods: list[tuple[Pod, list[Operation]]] = []
        #: The claims that get no volume from the restore, and have none, by name.
        self._unbound: dict[str, PersistentVolumeClaim] = {}
        #: The deletions of those records of Helm's revisions that the cluster has and the backup does not.
        self._deletions: list[list[Operation]] = []
        #: The objects in the form in which they are restored.
        self._renewed: list[ApiObject] = []
        #: The names of the stacks' Secrets that get other values under the same name.
        self._recreated_secrets: set[str] = set()
        require_class(self._spec, present)

        # 1. Isolate a copy. Its policy is written before its workloads, so that no pod starts without it.
        if self._spec.copy_to and not self._spec.claim_name:
            self._isolate(chosen)

        # 2. Decide about each Helm release as a whole, then about each object, and then about each history.
        left_out = self._settle_helm_releases(chosen)
        restored_objects = [each for each in chosen if each.metadata.uid not in left_out]
        #: Helm's saved records, of the releases that are restored.
        self.helm_records = list(filter(helm.is_record, restored_objects))
        for saved in restored_objects:
            if not stack_histories.stack_of_history(saved):
                self._add(saved, present.objects.get(saved.metadata.uid))
        self._add_histories()
        # Deletions come last, so that a release has records even if the restore fails between two commits.
        self.writes += self._deletions

        # 3. Add the folders that belong to no claim, and choose the nodes for all data.
        pods = state.of(Pod)
        self._add_folders(pods)
        placement = Placement(self._spec, state, present, self._deliveries)
        parts = (part for part in backup.status.parts if part.type != backups.IMAGE)
        #: The deliveries, grouped by the pods that use them together.
        self.groups = placement.place_all(groups_of(parts, pods))
        self.steps += placement.steps
        self.missing += placement.missing
        self.unplaced += placement.unplaced

        # 4. Finish the objects that depend on those nodes.
        self._create_ties()
        self._check_named_nodes()
        self.steps += map(restore_steps.warning, [*self._warnings, *self._mixtures(pods)])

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

    def _say(self, type_: str, text: str) -> None:
        self.steps.append(restore_steps.step(type_, text))

    def _settle_helm_releases(self, chosen: Sequence[ApiObject]) -> set[str]:
        """Give each Helm release the records that describe its objects after the restore.

        Return the uids of the saved records that must not be restored."""
        left_out: set[str] = set()
        for release in helm.changed_releases(chosen, self._present.helm_records):
            if not self._may_replace(f"Helm release {release.name}"):
                left_out.update(each.metadata.uid for each in release.saved)
                continue
            for record in release.surplus:
                metadata = record.metadata
                text = (
                    f"delete {object_name(record)}: the backup does not have revision "
                    f"{helm.revision_of(record)} of Helm release {release.name}"
                )
                self.steps.append(
                    RestoreStep(
                        type=DELETE,
                        text=text,
                        kind=kind_of(record).kind,
                        namespace=metadata.namespace,
                        name=metadata.name,
                        uid=metadata.uid,
                    )
                )
                self._deletions.append([operations.delete(record)])
            if release.surplus:
                self._warnings.append(
                    f"objects that Helm release {release.name} has gained since the backup stay, and "
                    "`helm uninstall` will not remove them"
                )
        return left_out

    def _add_histories(self) -> None:
        """Plan the stacks' histories. They are written first: a restored quota then cannot block them, and
        a deploy during the download stops the restore before it has replaced anything."""
        other_writes, self.writes = self.writes, []
        for record in stack_histories.records_among(self._chosen):
            self._add_history(record)
        self.writes += other_writes

    def _add_history(self, record: ConfigMap) -> None:
        """Plan one stack's record, and the saved Secrets with the files of the revisions that it names."""
        stack = stack_histories.stack_of_history(record)
        current = cast("ConfigMap | None", self._present.objects.get(record.metadata.uid))
        saved, before = stack_histories.read(record), stack_histories.read(current)
        if not saved.revisions:
            self._say(LEAVE_OUT, f"leave out the history of stack {stack}: its record is damaged")
            return
        after = stack_histories.after_restore(saved, before, self._members_of(stack), self._restore)
        would_change = current is not None and after != before
        if would_change and not self._may_replace(f"the history of stack {stack}"):
            after = before

        needed = stack_histories.secret_names(after)
        for each in self._chosen:
            if stack_histories.stack_of_history(each) == stack and each.metadata.name in needed:
                self._add(each, self._present.objects.get(each.metadata.uid))

        if current is None:
            self._create(with_history(objects.renewed(record, self._spec, self.steps), after), record)
        elif after != before:
            number = after.revisions[-1].number
            self._say(REPLACE, f"add to the history of stack {stack}: it is then at revision {number}")
            # The update requires the version that was read, so it cannot drop a revision that came later.
            self.writes.append([operations.update(with_history(current, after))])
            self._warn_of_lost_revisions(stack, saved, before, after)

    def _members_of(self, stack: str) -> stack_histories.Members:
        def by_name(found: Iterable[ApiObject]) -> dict[str, ApiObject]:
            compared = (each for each in found if isinstance(each, COMPARED_KINDS))
            return {object_name(each): each for each in compared if stack_of(each) == stack}

        return stack_histories.Members(
            saved=by_name(self._saved_members),
            restored=by_name(self._renewed),
            current=by_name(self._present.stack_members),
        )

    @cached_property
    def _saved_members(self) -> list[ApiObject]:
        """The namespace's saved objects of the kinds that a history describes, also those left out."""
        found: list[ApiObject] = [each for kind in COMPARED_KINDS for each in self._state.of(kind)]
        return [each for each in found if each.metadata.namespace == self._spec.namespace]

    def _warn_of_lost_revisions(
        self, stack: str, saved: StackHistory, before: StackHistory, after: StackHistory
    ) -> None:
        for whose, history in (("its present", before), ("the backup's", saved)):
            if numbers := stack_histories.lost_revisions(history, after):
                self._warnings.append(
                    f"the history of stack {stack} keeps {KEPT_REVISIONS} revisions, and one for each number."
                    f" It will lack these of {whose} revisions: {', '.join(map(str, numbers))}"
                )

    def _isolate(self, chosen: Sequence[ApiObject]) -> None:
        """Write or delete the policy that isolates a copy, and warn about what it cannot prevent."""
        spec, present = self._spec, self._present
        policy = isolation.policy_of(spec, present.api)
        current = next((it for it in present.policies if it.metadata.name == policy.metadata.name), None)
        self.steps.append(isolation.summary(spec))
        # A copy that may reach everything gets no policy, and that of an earlier copy is deleted.
        if not isolation.is_isolated(spec):
            if current is not None:
                self.writes.append([operations.delete(current)])
            return
        if current is None:
            isolation.require_no_strangers(spec, chosen, present.pods)
        self.writes.append([operations.create(policy) if current is None else operations.update(policy)])
        copied = {it.metadata.name for it in chosen if isinstance(it, NetworkPolicy)}
        staying = (
            it for it in present.policies if spec.existing == backups.KEEP or it.metadata.name not in copied
        )
        self._warnings += isolation.gaps(present.nodes.values(), staying)

    def _mixtures(self, saved_pods: Sequence[Pod]) -> Iterator[str]:
        """Yield a warning for each namespace in which restored data would meet data that stays as it is."""
        for namespace in sorted({namespace for namespace, _ in self._deliveries}):
            if kept := self._data_that_stays(namespace, saved_pods):
                yield f"in namespace {self._spec.copy_to or namespace}, {restored_data.mixture(kept)}"

    def _data_that_stays(self, namespace: str, saved_pods: Sequence[Pod]) -> set[str]:
        """Return the places of the data that belongs with what is restored, but is not restored itself."""
        spec = self._spec
        delivered: set[str] = set()
        for (home, _), delivery in self._deliveries.items():
            if home == namespace:
                delivered.update(restored_data.places_of(delivery.part))
        bound = {restored_data.claim_place(name) for home, name in self._places if home == namespace}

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

    def _add(self, saved: ApiObject, current: ApiObject | None) -> None:
        """Plan one saved object. `current` is the object that has its name now."""
        if current is not None and current.metadata.HasField("deletion_timestamp") and self._spec.namespace:
            raise RefusedError(f"{object_name(current)} is being deleted: wait until it is gone")
        new = objects.renewed(saved, self._spec, self.steps)
        self._renewed.append(new)
        self._warnings += objects.ties_of(new, self._spec)
        if current is None and not self._spec.namespace:
            # A restore of all that is lost brings back data, and no object that was deleted.
            return
        if isinstance(saved, PersistentVolumeClaim):
            self._add_claim(
                saved, cast("PersistentVolumeClaim", new), cast("PersistentVolumeClaim | None", current)
            )
        elif isinstance(new, LoadedImage):
            self._add_image(new, cast("LoadedImage | None", current))
        elif current is None:
            self._create(new, saved)
        elif isinstance(current, PersistentVolume) and current.status.phase == "Released":
            # The volume's claim comes back with another uid. Clear the old one, so that they can bind again.
            freed = copy.deepcopy(current)
            freed.spec.claim_ref.uid = ""
            self.writes.append([operations.update(freed)])
        elif new.metadata.namespace:
            # An object without a namespace is shared with others, and so is never replaced.
            self._replace(new, current)

    def _create_ties(self) -> None:
        """Create the claims of host folders on the nodes that get their files. They are written first, so
        that no pod starts without them."""
        for claim in self._ties:
            for each in self._deliveries.values():
                if each.node and each.fills(claim):
                    claim.metadata.annotations[storage.SELECTED_NODE] = each.node
            self._say(CREATE, f"create {object_name(claim)}")
            self.writes.insert(0, [operations.create(claim)])

    def _create(self, new: ApiObject, saved: ApiObject, remark: str = "") -> None:
        if isinstance(new, Service) and any(
            each in self._present.allocations for each in required_allocations(new)
        ):
            objects.give_up_addresses(new)
            remark = ": with other node ports or another address, because its own are taken"
        # A new namespace gets the ServiceAccount `default` automatically, so that one is updated instead.
        is_built_in = isinstance(new, ServiceAccount) and new.metadata.name == "default"
        writes = [operations.update(new) if is_built_in and self.namespace else operations.create(new)]
        if isinstance(saved, Job) and objects.has_finished(saved):
            writes.append(operations.update_status(Job(metadata=new.metadata, status=saved.status)))
            remark = ": as finished, so it does not run again"
        self._say(CREATE, f"create {object_name(new)}{remark}")
        if isinstance(new, Namespace):
            self.namespace = new
        else:
            self.writes.append(writes)
        if isinstance(new, Pod) and new.spec.node_name:
            self._named_pods.append((new, writes))

    def _check_named_nodes(self) -> None:
        """Remove the `nodeName` of each new pod that could not start on that node."""
        for pod, writes in self._named_pods:
            named = pod.spec.node_name
            if cause := self._why_not_on(named, pod):
                pod.spec.node_name = ""
                writes[:] = [operations.create(pod)]
                self._warnings.append(f"{object_name(pod)} loses its nodeName {named}, because {cause}")

    def _why_not_on(self, node: str, pod: Pod) -> str:
        """Return why the pod could not start with this `nodeName`; "" if it could."""
        if problem := node_problem(self._present.nodes.get(node), node):
            return problem
        if elsewhere := self._nodes_with_data_of(pod) - {node}:
            return f"its data is on {min(elsewhere)}"
        for name in storage.claim_names(pod):
            if name in self._unbound and self._waits_for_scheduler(self._unbound[name]):
                return f"claim {name} gets a volume only when the scheduler places the pod"
        return ""

    def _waits_for_scheduler(self, claim: PersistentVolumeClaim) -> bool:
        classes, name = self._present.classes, storage.class_of(claim)
        found = storage.default_class(classes.values()) if name is None else classes.get(name)
        return found is not None and storage.waits_for_first_consumer(found)

    def _nodes_with_data_of(self, pod: Pod) -> set[str]:
        """Return where the pod's claims and host paths are after the restore."""
        namespace = self._spec.namespace
        saved = self._state.find(Pod, namespace, pod.metadata.name) or pod
        filled = (each for each in self._deliveries.values() if each.is_host_path and uses(saved, each.part))
        nodes = {each.node for each in filled}
        for name in storage.claim_names(pod):
            delivery = self._deliveries.get((namespace, name))
            if delivery is not None and delivery.claim_restore is not None:
                nodes.add(delivery.node)
            else:
                nodes.add(self._places.get((namespace, name)) or "")
        return nodes - {""}

    def _replace(self, new: ApiObject, current: ApiObject) -> None:
        """Give an object that exists its saved content, if that differs and may be replaced. It keeps its
        addresses and its revision."""
        # A pin is up to date if it names the same images, whatever its other fields say.
        if isinstance(new, ImagePin) and new.spec.images == cast("ImagePin", current).spec.images:
            return
        if isinstance(new, Pod | Job) or (isinstance(new, Secret) and new.type == tokens.SECRET_TYPE):
            self._say(KEEP, f"keep {object_name(new)}: it cannot be changed")
            return
        if isinstance(new, Secret) and isinstance(current, Secret) and _is_namesake(new, current):
            self._recreate_secret(new, current)
            return
        if isinstance(new, Deployment | StatefulSet | DaemonSet):
            self._restart_for_secrets(new)
        if isinstance(new, Service) and isinstance(current, Service):
            new.spec.cluster_ip, new.spec.cluster_ips[:] = current.spec.cluster_ip, current.spec.cluster_ips
            ports = {(each.port, each.protocol): each.node_port for each in current.spec.ports}
            for port in new.spec.ports:
                if port.node_port:
                    port.node_port = ports.get((port.port, port.protocol), 0)
        if _REVISION in current.metadata.annotations:
            new.metadata.annotations[_REVISION] = current.metadata.annotations[_REVISION]
        wanted = restored(current, new, kind_of(current))
        if wanted != current and self._may_replace(object_name(new)):
            self._say(REPLACE, f"replace {object_name(new)}")
            # Do not require its revision, because controllers write its status while volumes are downloaded.
            wanted.metadata.resource_version = ""
            self.writes.append([operations.update(wanted, uid=current.metadata.uid)])

    def _recreate_secret(self, new: Secret, current: Secret) -> None:
        """Replace a Secret that is immutable."""
        if self._may_replace(object_name(new)):
            self._say(REPLACE, f"replace {object_name(new)}, and the pods that use it")
            self.writes.append([operations.delete(current), operations.create(new)])
            self._recreated_secrets.add(new.metadata.name)

    def _restart_for_secrets(self, new: Deployment | StatefulSet | DaemonSet) -> None:
        """Mark the template if it uses a recreated Secret. It may be the same as the one that runs, and its
        pods would then keep the other values."""
        template = new.spec.template
        if self._recreated_secrets.intersection(references(Pod(spec=template.spec)).secrets):
            template.metadata.annotations[CONFIG_CHANGE] = self._restore.metadata.uid

    def _may_replace(self, name: str) -> bool:
        """Return whether the plan replaces this thing, and note either outcome.

        A restore that is resumed after a failover finds the things that its earlier attempt has made. It
        keeps them, unless the user has asked to replace what exists.
        """
        is_resumed = self._restore.status.phase == backups.RUNNING
        if self._spec.existing == backups.KEEP or (is_resumed and not self._spec.existing):
            self._say(KEEP, f"keep {name}")
            return False
        self.replaced.append(name)
        return True

    def _add_image(self, new: LoadedImage, current: LoadedImage | None) -> None:
        """Load an image that no node has. Another image of the same name is never replaced."""
        name = f"image {new.spec.image}"
        if current is not None and current.spec.archive != new.spec.archive:
            # Another archive may hold the very same image, and then there is nothing to tell.
            if current.spec.platforms != new.spec.platforms:
                self._say(KEEP, f"keep {name}: it differs from the backup's, but all namespaces share it")
        elif current is None or not self._present.nodes.keys() & loaded_images.holders(current):
            part = backups.find_part(self._backup, "", new.spec.archive)
            if part is not None and part.snapshot:
                self.images.setdefault(part.name, []).append(new)
                self._say(LOAD, f"load {name}")
            elif objects.is_only_for_rollback(new, self._chosen):
                self._warnings.append(f"the backup lacks {name}, which only `howbectl stack rollback` needs")
            else:
                self.missing.append(f"the backup lacks {name}: load it again")

    def _add_claim(
        self, saved: PersistentVolumeClaim, new: PersistentVolumeClaim, current: PersistentVolumeClaim | None
    ) -> None:
        """Plan a claim and its data.

        The data goes into a new volume if h9s had made the saved one, if the restore is a copy, which must
        not touch the original's folder, or if the claim has moved into a volume of h9s since the backup.
        Otherwise it goes back into its folder.
        """
        part = backups.find_part(self._backup, saved.metadata.namespace, saved.metadata.name)
        saved_volume = self._state.find(PersistentVolume, "", saved.spec.volume_name)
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
            self._deliveries[saved.metadata.namespace, saved.metadata.name] = Delivery(part)
            return
        if not self._spec.namespace:
            # `_add_folders` reports what a whole cluster lacks.
            return
        lack = f"the files of {object_name(saved)} ({part.problem if part else 'not covered'})"
        if self._spec.claim_name:
            self.missing.append(f"the backup lacks {lack}")
        elif part is not None and current is None:
            self._refuse_to_start_without(part)
        self._say(LEAVE_OUT, f"leave out {lack}")

    def _create_claim_of_folder(self, saved: PersistentVolumeClaim, new: PersistentVolumeClaim) -> None:
        """Create the claim as it was or, if it ties a stack to a host folder, once its node is known."""
        if host_folders.is_tie(saved):
            new.spec.volume_name = ""
            new.metadata.annotations[storage.SELECTED_NODE] = host_folders.node_of(saved)
            self._ties.append(new)
        else:
            self._create(new, saved)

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
        name = "backup-" + hashlib.sha256(f"{self._restore.metadata.uid} {key}".encode()).hexdigest()[:16]
        earlier = self._present.claim_restores.get(name)
        if earlier is not None:
            claim_uid = earlier.status.claim_uid or claim_uid
            self._deliveries[key] = Delivery(part, earlier.spec.node_name, earlier, claim_uid)
            return

        # It has data, which only the restore of a namespace may replace.
        if volume is not None:
            if not self._spec.namespace or not self._may_replace(object_name(new)):
                return
            if not is_provisioned(volume):
                raise RefusedError(
                    f"{object_name(new)} now has a volume that h9s has not made: delete the claim first"
                )

        claim_restore = self._new_claim_restore(name, saved, new, part)
        claim_restore.spec.create_only = volume is None
        class_name = self._spec.storage_class_name or storage.class_of(current or saved)
        claim_restore.spec.storage_class_name = class_name or ""
        self._deliveries[key] = Delivery(part, claim_restore=claim_restore, claim_uid=claim_uid)
        if current is None:
            self.new_claims.append(new)

    def _new_claim_restore(
        self, name: str, saved: PersistentVolumeClaim, new: PersistentVolumeClaim, part: BackupPart
    ) -> ClaimRestore:
        """Return a ClaimRestore with all that the backup says about the claim and its volume."""
        made = ClaimRestore()
        made.metadata.namespace, made.metadata.name = new.metadata.namespace, name
        made.metadata.owner_references.append(new_controller_ref(self._restore))
        made.spec.claim_name, made.spec.backup_restore_uid = saved.metadata.name, self._restore.metadata.uid
        backup = made.status.backup
        backup.claim.CopyFrom(new)
        # A replicated volume needs the size that it had. Any other needs room for its files, and at least
        # what the claim requests.
        record = self._state.find(ReplicatedVolume, "", saved.spec.volume_name)
        if record is not None:
            backup.needed_bytes = record.spec.size_bytes
        else:
            backup.needed_bytes = max(storage.room_for(part.size_bytes, part.files), requested_bytes(saved))
        saved_volume = self._state.find(PersistentVolume, "", saved.spec.volume_name)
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
            self.missing.append(
                f"the backup lacks claim {namespace}/{new.metadata.name} ({why}): "
                "restore it from another backup with --claim, or create it anew"
            )
        elif current is None:
            if new.spec.storage_class_name not in self._present.classes:
                new.spec.ClearField("storage_class_name")
            self._create(new, new, ": empty, because the backup does not cover it")
            self._unbound[new.metadata.name] = new
        elif self._spec.namespace:
            if not current.spec.volume_name:
                self._unbound[new.metadata.name] = current
            self._say(KEEP, f"keep {object_name(new)}: the backup does not have its data")

    def _add_folders(self, pods: Sequence[Pod]) -> None:
        """Plan the folders that pods mount without a claim, and report those that a whole cluster lacks."""
        spec = self._spec
        members = [
            pod
            for pod in pods
            if spec.namespace in ("", pod.metadata.namespace) and spec.stack in ("", stack_of(pod))
        ]
        for part in self._backup.status.parts:
            # The name of such a part is that of its pod and its volume.
            is_of_pod = "/" in part.name
            if not spec.namespace and is_awaited(part) and not part.snapshot:
                cure = "use another backup, or delete its pods to let them start without"
                self.missing.append(f"the backup lacks {backups.part_name(part)} ({part.problem}): {cure}")
                self.unplaced.append(part)
            elif is_of_pod and not spec.claim_name and any(uses(pod, part) for pod in members):
                self._add_folder_of_pod(part)

    def _add_folder_of_pod(self, part: BackupPart) -> None:
        """Fill a pod's host path or NFS export. An emptyDir is left out, because it ends with its pod. A copy
        leaves out all such folders, because they are the original's."""
        is_copy = bool(self._spec.copy_to)
        has_place = part.source.ByteSize() > 0
        if part.snapshot and has_place and not is_copy:
            self._deliveries[part.namespace, part.name] = Delivery(part)
            return
        why = part.problem or "`howbectl backup get` has its files"
        self._say(LEAVE_OUT, f"leave out {backups.part_name(part)}: {why}")
        if not is_copy and not any(uses(pod, part) for pod in self._present.pods):
            self._refuse_to_start_without(part)

    def _refuse_to_start_without(self, part: BackupPart) -> None:
        """Report a folder as missing, because its pods would take an empty one for their data."""
        if is_awaited(part) and self._spec.existing != backups.KEEP:
            self.missing.append(
                f"the backup lacks {backups.part_name(part)} (at that time, {part.problem}): use another "
                "backup, or add --keep-existing to start its pods on what the folder has"
            )


def _is_namesake(new: Secret, current: Secret) -> bool:
    """Return whether these are two immutable Secrets of a stack that share only their name.

    Such a name has the number of a revision, and a stack that was removed begins again with 1.
    """
    return bool(stack_of(current)) and current.immutable and new.data != current.data
