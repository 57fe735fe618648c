"""Decides how a restore creates, replaces or keeps each object. Pure."""

from __future__ import annotations

import copy
from typing import cast

from h9s._pb.api_pb2 import Operation
from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret, ServiceAccount
from h9s._pb.core_pb2 import Namespace, Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.access import tokens
from h9s.api.backups import backups
from h9s.api.backups.restore_steps import CREATE, KEEP, LOAD, REPLACE
from h9s.api.images import loaded_images
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import object_name
from h9s.api.patch.undo import restored
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.api.workloads.pods import references
from h9s.apiserver.allocations import required_allocations
from h9s.backups import objects
from h9s.backups.restore_plan.draft import Draft
from h9s.client import operations
from h9s.errors import RefusedError
from h9s.stacks.members import stack_of

_REVISION = "deployment.kubernetes.io/revision"


class ObjectWrites:
    """Adds the writes of objects to a draft."""

    def __init__(self, draft: Draft) -> None:
        self._draft, self._spec, self._present = draft, draft.restore.spec, draft.present
        #: The namespace, if it has to be created.
        self.namespace: Namespace | None = None
        #: The images to load, by the digest of their archive.
        self.images: dict[str, list[LoadedImage]] = {}
        #: The pods that are created with a `nodeName`, each with its item of the draft's `writes`.
        self.named_pods: list[tuple[Pod, list[Operation]]] = []
        #: The objects in the form in which they are restored.
        self.renewed: list[ApiObject] = []
        #: The names of the stacks' Secrets that get other values under the same name.
        self._recreated_secrets: set[str] = set()

    def renew(self, saved: ApiObject, current: ApiObject | None) -> ApiObject:
        """Return a saved object in the form in which it is restored. Raises RefusedError."""
        if current is not None and current.metadata.HasField("deletion_timestamp") and self._spec.namespace:
            raise RefusedError(f"{object_name(current)} is being deleted: wait until it is gone")
        new = objects.renewed(saved, self._spec, self._draft.steps)
        self.renewed.append(new)
        self._draft.warnings += objects.ties_of(new, self._spec)
        return new

    def add(self, saved: ApiObject, new: ApiObject, current: ApiObject | None) -> None:
        """Plan an object other than a claim."""
        if isinstance(new, LoadedImage):
            self._add_image(new, cast("LoadedImage | None", current))
        elif current is None:
            self.create(new, saved)
        elif isinstance(current, PersistentVolume) and current.status.phase == "Released":
            # The volume's claim comes back with another uid. Clear the old one, so that they can bind again.
            freed = copy.deepcopy(current)
            freed.spec.claim_ref.uid = ""
            self._draft.writes.append([operations.update(freed)])
        elif new.metadata.namespace:
            # An object without a namespace is shared with others, and so is never replaced.
            self._replace(new, current)

    def create(self, new: ApiObject, saved: ApiObject, remark: str = "") -> None:
        """Plan the creation of an object. `remark` is added to its step."""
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
        self._draft.say(CREATE, f"create {object_name(new)}{remark}")
        if isinstance(new, Namespace):
            self.namespace = new
        else:
            self._draft.writes.append(writes)
        if isinstance(new, Pod) and new.spec.node_name:
            self.named_pods.append((new, writes))

    def _replace(self, new: ApiObject, current: ApiObject) -> None:
        """Give an object that exists its saved content, if that differs and may be replaced. It keeps its
        addresses and its revision."""
        # A pin is up to date if it names the same images, whatever its other fields say.
        if isinstance(new, ImagePin) and new.spec.images == cast("ImagePin", current).spec.images:
            return
        if isinstance(new, Pod | Job) or (isinstance(new, Secret) and new.type == tokens.SECRET_TYPE):
            self._draft.say(KEEP, f"keep {object_name(new)}: it cannot be changed")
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
        if wanted != current and self._draft.may_replace(object_name(new)):
            self._draft.say(REPLACE, f"replace {object_name(new)}")
            # Do not require its revision, because controllers write its status while volumes are downloaded.
            wanted.metadata.resource_version = ""
            self._draft.writes.append([operations.update(wanted, uid=current.metadata.uid)])

    def _recreate_secret(self, new: Secret, current: Secret) -> None:
        """Replace a Secret that is immutable."""
        if self._draft.may_replace(object_name(new)):
            self._draft.say(REPLACE, f"replace {object_name(new)}, and the pods that use it")
            self._draft.writes.append([operations.delete(current), operations.create(new)])
            self._recreated_secrets.add(new.metadata.name)

    def _restart_for_secrets(self, new: Deployment | StatefulSet | DaemonSet) -> None:
        """Mark the template if it uses a recreated Secret. It may be the same as the one that runs, and its
        pods would then keep the other values."""
        template = new.spec.template
        if self._recreated_secrets.intersection(references(Pod(spec=template.spec)).secrets):
            template.metadata.annotations[CONFIG_CHANGE] = self._draft.restore.metadata.uid

    def _add_image(self, new: LoadedImage, current: LoadedImage | None) -> None:
        """Load an image that no node has. Another image of the same name is never replaced."""
        name = f"image {new.spec.image}"
        if current is not None and current.spec.archive != new.spec.archive:
            # Another archive may hold the very same image, and then there is nothing to tell.
            if current.spec.platforms != new.spec.platforms:
                self._draft.say(
                    KEEP, f"keep {name}: it differs from the backup's, but all namespaces share it"
                )
        elif current is None or not self._present.nodes.keys() & loaded_images.holders(current):
            part = backups.find_part(self._draft.backup, "", new.spec.archive)
            if part is not None and part.snapshot:
                self.images.setdefault(part.name, []).append(new)
                self._draft.say(LOAD, f"load {name}")
            elif objects.is_only_for_rollback(new, self._draft.chosen):
                self._draft.warnings.append(
                    f"the backup lacks {name}, which only `howbectl stack rollback` needs"
                )
            else:
                self._draft.missing.append(f"the backup lacks {name}: load it again")


def _is_namesake(new: Secret, current: Secret) -> bool:
    """Return whether these are two immutable Secrets of a stack that share only their name.

    Such a name has the number of a revision, and a stack that was removed begins again with 1.
    """
    return bool(stack_of(current)) and current.immutable and new.data != current.data
