"""Decides which objects a restore of a namespace, a stack or a claim wants, and in which form. Pure.

`select` chooses the objects, and `renewed` gives each its form.

A restore with `--as` makes a *copy*: it puts the objects into another namespace, `spec.copy_to`, while the
*original* may still run. A copy must take nothing away from the original, such as its ports or host names,
and must not write to its files. An object that would do so is adapted or left out, and the plan says so. A
copy is *isolated* unless the user lets its pods reach everything.
"""

from __future__ import annotations

import copy
from collections.abc import Container, Iterator, Sequence

from google.protobuf.message import Message

from h9s._pb import batch_pb2, config_pb2, core_pb2, networking_pb2, rbac_pb2, services_pb2, volumes_pb2
from h9s._pb.cluster_backups_pb2 import BackupRestoreSpec, RestoreStep
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage
from h9s.api import conditions
from h9s.api.backups import backups
from h9s.api.backups.restore_steps import ADAPT, LEAVE_OUT, step, warning
from h9s.api.images import loaded_images
from h9s.api.kinds import ADMISSION_GROUP, ApiObject, M, is_custom_group, kind_of
from h9s.api.objects import controller_of, object_name
from h9s.api.patch.undo import new_from_old
from h9s.api.rules.jobs import JOB_UID_LABELS
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, CLIENT_ADDRESS_OPTIONAL, ROUTING_LABEL
from h9s.api.stacks.stack_volumes import is_helper, may_hold_data
from h9s.api.volumes import external, host_folders, smb, storage
from h9s.api.workloads import pods
from h9s.backups import helm, isolation, stack_histories
from h9s.backups.inventory import is_provisioned
from h9s.backups.old_formats import with_network_list
from h9s.backups.stack_histories import stack_of_history
from h9s.client.operations import creation_order
from h9s.errors import RefusedError
from h9s.stacks.history.revisions import pods_for_rollback
from h9s.stacks.members import service_of, stack_of
from h9s.stacks.ports import published_ports

#: Objects of these kinds are never restored.
_TRANSIENT = frozenset(
    {"Event", "Lease", "ClaimSnapshot", "ClaimRestore", "SnapshotGroup", "GroupRestore"}
    | {"ImagePull", "StackUpdate"}
)
_HELM_NAMESPACE = "meta.helm.sh/release-namespace"
#: These annotations bind a claim to its old volume. A restored claim loses them.
BINDING = (
    *(storage.BIND_COMPLETED, storage.BOUND_BY_CONTROLLER, storage.SELECTED_NODE),
    *(storage.RESTORED_VOLUME, storage.MOVED_TO_CLASS),
    *external.PROVISIONER_ANNOTATIONS,
)


def select(
    saved: Sequence[ApiObject],
    spec: BackupRestoreSpec,
    remarks: list[RestoreStep],
    taken: Container[str] = (),
) -> list[ApiObject]:
    """Return the objects to restore, in an order in which they can be created.

    `saved` has the objects of the namespace and those without a namespace. `taken` has the names of the
    claims whose files the backup has. Steps about what is left out are added to `remarks`. Raises
    RefusedError if the backup has nothing of what is asked for.
    """
    # Begin with the objects that the user has asked for.
    asked = _asked_for(saved, spec, remarks)
    if spec.copy_to:
        folders = [claim for claim in _claims_among(asked) if claim.metadata.name in taken]
        asked = [_with_copied_folders(each, folders) for each in asked]

    # Leave out what controllers create again, and what a copy must not have.
    chosen = _without_unwanted(asked, spec, remarks)

    # Add the objects without a namespace that these need.
    names = {("Namespace", spec.namespace), *(name for each in asked for name in _references(each))}
    if not spec.copy_to:
        names |= _references_of_rollbacks(asked)
    kinds = {(kind_of(each).group, kind_of(each).kind) for each in chosen}
    shared = [with_network_list(each, saved) for each in saved if not each.metadata.namespace]
    chosen += [each for each in shared if _is_needed(each, spec, names, kinds)]
    return sorted(chosen, key=_creation_key)


def _asked_for(
    saved: Sequence[ApiObject], spec: BackupRestoreSpec, remarks: list[RestoreStep]
) -> list[ApiObject]:
    """Return the claim, the stack's objects or all objects of the namespace. Raises RefusedError for none."""
    asked = [each for each in saved if each.metadata.namespace]
    what = f"namespace {spec.namespace!r}"
    if spec.claim_name:
        asked = [claim for claim in _claims_among(asked) if claim.metadata.name == spec.claim_name]
        what = f"claim {spec.claim_name!r} in {what}"
    elif spec.stack:
        asked = [each for each in asked if spec.stack in (stack_of(each), stack_of_history(each))]
        what = f"stack {spec.stack!r} in {what}"
        for name in _external_claims(asked):
            text = f"the stack uses claim {name!r}, which is not its own and is left out"
            remarks.append(warning(f"{text}: restore that claim separately"))
    if not asked:
        raise RefusedError(f"the backup has no {what}")
    return asked


def _claims_among(saved: Sequence[ApiObject]) -> list[volumes_pb2.PersistentVolumeClaim]:
    return [each for each in saved if isinstance(each, volumes_pb2.PersistentVolumeClaim)]


def _without_unwanted(
    asked: Sequence[ApiObject], spec: BackupRestoreSpec, remarks: list[RestoreStep]
) -> list[ApiObject]:
    """Return the objects that have to be restored, and may be."""
    selecting = {
        each.metadata.name for each in asked if isinstance(each, services_pb2.Service) and each.spec.selector
    }
    chosen = []
    for each in asked:
        if _comes_by_itself(each, selecting):
            continue
        if spec.copy_to and (why := _why_not_copied(each, is_isolated=isolation.is_isolated(spec))):
            remarks.append(step(LEAVE_OUT, f"leave out {object_name(each)}: {why}"))
        else:
            chosen.append(each)
    return chosen


def _external_claims(members: Sequence[ApiObject]) -> list[str]:
    """Return the names of the claims that a stack's workloads use, but that are not among its objects."""
    own = {claim.metadata.name for claim in _claims_among(members)}
    specs = (spec for each in members if controller_of(each) is None for spec in _pod_specs(each))
    used = {volume.persistent_volume_claim.claim_name for spec in specs for volume in spec.volumes}
    return sorted(used - own - {""})


def _with_copied_folders(obj: ApiObject, claims: Sequence[volumes_pb2.PersistentVolumeClaim]) -> ApiObject:
    """Return a stack's workload with the copy's volumes in place of the original's host folders."""
    for claim in (each for each in claims if host_folders.is_for(each, obj.metadata.labels)):
        # A service that is "apart" uses the same path on another node, so the claim's files are not its own.
        if host_folders.is_adopted(claim) or service_of(obj) not in host_folders.services_apart(claim):
            obj = copy.deepcopy(obj)
            for spec in _pod_specs(obj):
                host_folders.mount_adopted(spec, claim)
    return obj


def _comes_by_itself(obj: ApiObject, selecting: set[str]) -> bool:
    """Return whether the cluster creates the object again, or it is of no use any more.

    `selecting` has the names of the Services with a selector, whose Endpoints a controller keeps.
    """
    kind, owner, name = kind_of(obj).built_in_name, controller_of(obj), obj.metadata.name
    if isinstance(obj, core_pb2.Pod):
        return owner is not None or not pods.is_active(obj) or is_helper(obj)
    if kind == "PersistentVolumeClaim":
        # Only an ephemeral volume's claim is left out. Any other has data, whoever owns it.
        return owner is not None and owner.kind == "Pod"
    if kind in _TRANSIENT or obj.metadata.HasField("deletion_timestamp"):
        return True
    # A built-in controller creates its objects again. Secrets and an operator's objects are restored anyway,
    # because they may hold passwords that would be generated differently.
    if owner is not None and kind != "Secret" and not is_custom_group(owner.api_version.rpartition("/")[0]):
        return True
    return (kind == "Endpoints" and name in selecting) or _is_built_in(obj)


def _is_built_in(obj: ApiObject) -> bool:
    """Return whether the object is the ConfigMap with the cluster's CA certificate, or belongs to the
    Service `kubernetes`."""
    kind, metadata = kind_of(obj).built_in_name, obj.metadata
    if (kind, metadata.name) == ("ConfigMap", "kube-root-ca.crt"):
        return True
    is_named_like_service = kind in ("Service", "Endpoints")
    service = metadata.name if is_named_like_service else metadata.labels.get("kubernetes.io/service-name")
    return (metadata.namespace, service) == ("default", "kubernetes")


def _why_not_copied(obj: ApiObject, *, is_isolated: bool) -> str:
    """Return why a copy must not have the object, or "" if it may."""
    if isolation.is_policy(obj):
        return "it says what the original may reach"
    if kind_of(obj).built_in_name == "Ingress":
        return "its hosts belong to the original"
    if helm.is_record(obj):
        return "with it, Helm could change the original's objects"
    for spec in _pod_specs(obj):
        if why := _harm_of_pods(spec, stack_of(obj), is_isolated=is_isolated):
            return why
    return ""


def _harm_of_pods(spec: core_pb2.PodSpec, stack: str, *, is_isolated: bool) -> str:
    """Return what copies of these pods could do to the original, or "" for nothing. Any one harm is
    enough."""
    if spec.host_network:
        return "it would take the original's ports on the machines"
    if stack and spec.service_account_name == docker_view.account_name(stack):
        return "only the original may read the cluster's docker.sock"
    if is_isolated and (path := isolation.socket_of(spec)):
        return f"it could reach the original through {path}"
    if is_isolated and (spec.host_pid or spec.host_ipc):
        return "it could reach the original's processes on its machine"
    written = _written_volumes(spec)
    for volume in spec.volumes:
        if volume.name in written and _is_shared_for_writing(volume):
            return f"it would write to the original's files in volume {volume.name!r}"
    return ""


def _written_volumes(spec: core_pb2.PodSpec) -> set[str]:
    """Return the names of the volumes that some container mounts for writing."""
    containers = (*spec.init_containers, *spec.containers)
    return {mount.name for each in containers for mount in each.volume_mounts if not mount.read_only}


def _is_shared_for_writing(volume: volumes_pb2.Volume) -> bool:
    """Return whether the volume has the same files in every namespace, and allows writes."""
    is_writable_nfs = volume.HasField("nfs") and not volume.nfs.read_only
    is_writable_smb = volume.HasField("csi") and not smb.share_of(volume).read_only
    return may_hold_data(volume.host_path.path) or is_writable_nfs or is_writable_smb


def _pod_specs(message: Message) -> Iterator[core_pb2.PodSpec]:
    """Yield the spec of a pod, or that of a workload's pods."""
    if isinstance(message, core_pb2.PodSpec):
        yield message
    for field, value in message.ListFields():
        if field.name in ("spec", "template", "job_template") and isinstance(value, Message):
            yield from _pod_specs(value)


def _references(obj: ApiObject) -> Iterator[tuple[str, str]]:
    """Yield the kind and the name of each object without a namespace that this one may need."""
    if isinstance(obj, volumes_pb2.PersistentVolumeClaim):
        yield "PersistentVolume", obj.spec.volume_name
    if isinstance(obj, rbac_pb2.RoleBinding):
        yield obj.role_ref.kind, obj.role_ref.name
    if isinstance(obj, config_pb2.ServiceAccount) and stack_of(obj):
        yield "ClusterRoleBinding", docker_view.binding_name(obj.metadata.namespace, stack_of(obj))
    if kind_of(obj).built_in_name == "ReplicaSet" and controller_of(obj):
        # Its Deployment names what is needed now. An old ReplicaSet names the images of an earlier rollout.
        return
    for spec in _pod_specs(obj):
        yield from (("PriorityClass", spec.priority_class_name), ("RuntimeClass", spec.runtime_class_name))
        for container in (*spec.init_containers, *spec.containers):
            yield LoadedImage.__name__, loaded_images.object_name(container.image)


def _references_of_rollbacks(saved: Sequence[ApiObject]) -> set[tuple[str, str]]:
    """Return the references that the stacks would have after `stack rollback`."""
    found: set[tuple[str, str]] = set()
    for record in stack_histories.records_among(saved):
        for pod in pods_for_rollback(stack_histories.read(record)):
            found.update(_references(pod))
    return found


def is_only_for_rollback(image: LoadedImage, chosen: Sequence[ApiObject]) -> bool:
    """Return whether none of the chosen workloads runs the image, but a rollback of a stack would."""
    reference = LoadedImage.__name__, image.metadata.name
    is_run = any(reference in _references(each) for each in chosen)
    return not is_run and reference in _references_of_rollbacks(chosen)


def _is_needed(
    obj: ApiObject, spec: BackupRestoreSpec, names: set[tuple[str, str]], kinds: set[tuple[str, str]]
) -> bool:
    """Return whether an object without a namespace is restored too.

    `names` has the references of the chosen objects, and `kinds` their groups and kinds.
    """
    if isinstance(obj, volumes_pb2.PersistentVolume):
        # A copy must not get the original's volumes.
        if spec.copy_to:
            return False
        # h9s creates its own volumes and those of host folders again.
        if is_provisioned(obj) or host_folders.is_folder(obj):
            return False
    if isinstance(obj, rbac_pb2.ClusterRoleBinding) and spec.copy_to:
        return False
    if isinstance(obj, CustomResourceDefinition) and (obj.spec.group, obj.spec.names.kind) in kinds:
        return True
    # The restore of a whole namespace also brings back its Helm releases' objects that have no namespace.
    is_whole = not (spec.copy_to or spec.stack or spec.claim_name)
    is_of_release = is_whole and obj.metadata.annotations.get(_HELM_NAMESPACE) == spec.namespace
    return is_of_release or (kind_of(obj).built_in_name, obj.metadata.name) in names


def _creation_key(obj: ApiObject) -> tuple[object, ...]:
    """Return the key that sorts objects into an order in which they can be created.

    Webhooks, APIServices and quotas come last, because they would block the other objects: their servers do
    not run yet, and a new quota has not counted its usage yet. Custom objects come after built-in ones, so
    that operators find what they had made.
    """
    kind = kind_of(obj)
    is_last = kind.group == ADMISSION_GROUP or kind.built_in_name in ("ResourceQuota", "APIService")
    # Within those groups, objects that run pods follow those that do not. Among objects that are equal in
    # everything else, ServiceAccounts come first.
    return is_last, kind.is_custom, any(_pod_specs(obj)), creation_order(obj), kind.kind != "ServiceAccount"


def renewed(saved: M, spec: BackupRestoreSpec, remarks: list[RestoreStep]) -> M:
    """Return the object as it is created: without what the old cluster had given it, and harmless if it is a
    copy."""
    new = new_from_old(saved, existing_owners=())
    if isinstance(new, volumes_pb2.PersistentVolumeClaim):
        for key in BINDING:
            new.metadata.annotations.pop(key, "")
    elif isinstance(new, volumes_pb2.PersistentVolume):
        new.spec.claim_ref.uid = new.spec.claim_ref.resource_version = ""
    elif isinstance(new, services_pb2.Service) and new.spec.cluster_ip != "None":
        new.spec.cluster_ip = ""
        del new.spec.cluster_ips[:]
    elif isinstance(new, ImagePin):
        new.spec.restored = True
    elif isinstance(new, batch_pb2.Job) and not new.spec.manual_selector:
        # A generated selector and its labels name the uid of the old Job.
        new.spec.ClearField("selector")
        for label in JOB_UID_LABELS:
            new.metadata.labels.pop(label, "")
            new.spec.template.metadata.labels.pop(label, "")
    if spec.copy_to:
        _make_copy(new, spec, remarks)
        if isinstance(new, batch_pb2.CronJob | batch_pb2.Job) and not has_finished(saved):
            new.spec.suspend = True
            remarks.append(step(ADAPT, f"suspend {object_name(new)}"))
    return new


def has_finished(obj: ApiObject) -> bool:
    """Return whether the object is a Job that has completed or failed."""
    ends = ("Complete", "Failed")
    return isinstance(obj, batch_pb2.Job) and any(
        conditions.is_true(obj.status.conditions, it) for it in ends
    )


def _make_copy(new: ApiObject, spec: BackupRestoreSpec, remarks: list[RestoreStep]) -> None:
    """Move the object into the copy's namespace, and take from it what belongs to the original, in place."""
    _move_to_copy(new, spec)
    for pod in _pod_specs(new):
        for port in (port for container in pod.containers for port in container.ports if port.host_port):
            remarks.append(step(ADAPT, f"do not publish port {port.host_port} of {object_name(new)}"))
            port.ClearField("host_port")
    if isinstance(new, networking_pb2.NetworkPolicy):
        if isolation.is_isolated(spec) and isolation.narrow(new):
            remarks.append(step(ADAPT, f"let {object_name(new)} allow connections only within the copy"))
    elif isinstance(new, services_pb2.Service) and published_ports(new):
        _unpublish(new)
        remarks.append(step(ADAPT, f"do not publish {object_name(new)}: its ports belong to the original"))


def _move_to_copy(new: ApiObject, spec: BackupRestoreSpec) -> None:
    """Put the copy's namespace in place of the original's."""
    if isinstance(new, core_pb2.Namespace):
        new.metadata.name = spec.copy_to
        new.metadata.labels.pop("kubernetes.io/metadata.name", "")
    elif new.metadata.namespace:
        new.metadata.namespace = spec.copy_to
        new.metadata.labels.pop(ROUTING_LABEL, "")
        if _HELM_NAMESPACE in new.metadata.annotations:
            new.metadata.annotations[_HELM_NAMESPACE] = spec.copy_to
        if isinstance(new, services_pb2.Service) and stack_of(new):
            new.metadata.annotations[backups.COPY_OF] = spec.namespace
    if isinstance(new, rbac_pb2.RoleBinding):
        for subject in new.subjects:
            if subject.namespace == spec.namespace:
                subject.namespace = spec.copy_to


def _unpublish(service: services_pb2.Service) -> None:
    """Make the Service reachable only inside the cluster."""
    give_up_addresses(service)
    spec = service.spec
    spec.ClearField("external_ips")
    spec.ClearField("external_traffic_policy")
    spec.ClearField("allocate_load_balancer_node_ports")
    spec.ClearField("load_balancer_class")
    spec.ClearField("load_balancer_source_ranges")
    spec.type = "ClusterIP"
    for annotation in (CLIENT_ADDRESS, CLIENT_ADDRESS_OPTIONAL):
        service.metadata.annotations.pop(annotation, None)


def ties_of(new: ApiObject, spec: BackupRestoreSpec) -> Iterator[str]:
    """Yield warnings about what connects a renewed object with the original, if it is a copy."""
    if spec.copy_to and new.metadata.namespace and not stack_of_history(new):
        yield from isolation.ties(new, _pod_specs(new), spec.namespace)


def give_up_addresses(service: services_pb2.Service) -> None:
    """Change a Service in place, so that the cluster chooses its node ports and the address of its load
    balancer."""
    service.spec.health_check_node_port, service.spec.load_balancer_ip = 0, ""
    for port in service.spec.ports:
        port.node_port = 0
