"""Rules for PersistentVolumes, PersistentVolumeClaims and StorageClasses.

`check.recent` marks a rule that released versions did not have. Its error does not refuse an update if the
stored object has the same error.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from h9s._pb import volumes_pb2
from h9s.api import conditions, rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.pod_defaults import claim_spec_defaults
from h9s.api.rules.scheduling import node_selector_errors
from h9s.api.volumes import host_folders, pools, replication
from h9s.api.volumes.storage import LOCAL_PATH_PROVISIONERS, RESTORED_VOLUME, data_source_problem
from h9s.errors import FieldCode, FieldError, InvalidError
from h9s.syntax import quantity
from h9s.syntax.quantity import make_canonical

ACCESS_MODES = ("ReadWriteOnce", "ReadOnlyMany", "ReadWriteMany", "ReadWriteOncePod")
VOLUME_MODES = ("Filesystem", "Block")
VOLUME_PHASES = ("Pending", "Available", "Bound", "Released", "Failed")
CLAIM_PHASES = ("Pending", "Bound", "Lost")
HOST_PATH_TYPES = (
    "",
    "DirectoryOrCreate",
    "Directory",
    "FileOrCreate",
    "File",
    "Socket",
    "CharDevice",
    "BlockDevice",
)
#: A host name, an IPv4 address, or an IPv6 address with or without brackets.
_SERVER = re.compile(r"\w[\w.-]*|\[?[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*(%[\w.-]+)?\]?", re.ASCII | re.IGNORECASE)
#: These fields say where a volume is and how it is attached, so they are immutable.
_SOURCE_FIELDS = ("host_path", "local", "nfs", "volume_mode")
_MIN_REPLACE_AFTER_SECONDS = 10
_MIN_PROMOTE_AFTER_SECONDS, _MAX_PROMOTE_AFTER_SECONDS = 10, 30 * 24 * 3600
_MIN_RESYNC_BYTES_PER_SECOND = 1024 * 1024


@rules.defaults
def _persistent_volume_claim_defaults(claim: volumes_pb2.PersistentVolumeClaim) -> None:
    claim_spec_defaults(claim.spec)
    claim.status.phase = claim.status.phase or "Pending"


@rules.spec
def claim_errors(claim: volumes_pb2.PersistentVolumeClaim) -> FieldErrors:
    pool = claim.metadata.annotations.get(pools.POOL, "")
    errors = check.recent(check.if_set(check.dns_label, f"metadata.annotations[{pools.POOL}]", pool))
    return errors + claim_spec_errors(claim.spec, "spec")


def claim_spec_errors(spec: volumes_pb2.PersistentVolumeClaimSpec, path: str) -> FieldErrors:
    """Return the errors in the spec of a claim or claim template at `path`."""
    errors = _access_mode_errors(spec.access_modes, path)
    errors += check.amounts(f"{path}.resources.requests", spec.resources.requests)
    errors += check.amounts(f"{path}.resources.limits", spec.resources.limits)
    errors += _storage_errors(spec.resources.requests.get("storage") or "", f"{path}.resources.requests")
    errors += check.enum(f"{path}.volumeMode", spec.volume_mode, ("", *VOLUME_MODES))
    errors += check.subdomain(f"{path}.storageClassName", spec.storage_class_name)
    errors += check.subdomain(f"{path}.volumeName", spec.volume_name)
    attributes = spec.volume_attributes_class_name
    errors += check.recent(check.subdomain(f"{path}.volumeAttributesClassName", attributes))
    if not spec.volume_name:
        errors += check.recent(check.error(f"{path}.dataSource", data_source_problem(spec)))
        if attributes:
            message = "h9s has no such classes, so a new volume would lack its attributes"
            errors += check.recent(check.error(f"{path}.volumeAttributesClassName", message))
    return errors + check.label_selector(spec.selector, f"{path}.selector")


def _access_mode_errors(modes: Sequence[str], path: str) -> FieldErrors:
    errors = check.required(f"{path}.accessModes", modes)
    errors += check.enums(f"{path}.accessModes", modes, ACCESS_MODES)
    if "ReadWriteOncePod" in modes and len(modes) > 1:
        errors += check.error(f"{path}.accessModes", "may not use ReadWriteOncePod with other access modes")
    return errors


def _storage_errors(text: str, path: str) -> FieldErrors:
    place = f"{path}[storage]"
    if not text:
        return check.required(place, text)
    try:
        return [] if quantity.parse(text) else check.error(place, "must be more than 0")
    except InvalidError:
        # `check.amounts` reports the invalid quantity.
        return []


@rules.status
def claim_status_errors(claim: volumes_pb2.PersistentVolumeClaim) -> FieldErrors:
    errors = check.enum("status.phase", claim.status.phase, CLAIM_PHASES)
    return errors + check.amounts("status.capacity", claim.status.capacity)


@rules.update
def claim_update_errors(
    new: volumes_pb2.PersistentVolumeClaim, old: volumes_pb2.PersistentVolumeClaim
) -> FieldErrors:
    """Refuse changes of a claim's spec, except that its size may grow and empty fields may be set once.

    A restore on another node gives the claim another volume, and says so in an annotation.
    """
    expected = volumes_pb2.PersistentVolumeClaimSpec()
    expected.CopyFrom(old.spec)
    restored = new.metadata.annotations.get(RESTORED_VOLUME)
    is_restored = bool(restored) and restored == new.spec.volume_name
    # An unbound claim may get a volume. The exception is a claim that stands for a host folder: an older
    # controller would bind it to an ordinary, empty volume, and pods would mount that instead of the folder.
    may_bind = not old.spec.volume_name
    if may_bind and host_folders.is_tie(old) and host_folders.is_adopted(new):
        may_bind = False
    if may_bind or is_restored:
        expected.volume_name = new.spec.volume_name
    if not old.spec.HasField("storage_class_name") and new.spec.HasField("storage_class_name"):
        expected.storage_class_name = new.spec.storage_class_name
    # An older version of h9s stored no volumeMode.
    expected.volume_mode = expected.volume_mode or new.spec.volume_mode
    errors = check.unchanged(new.spec, expected, "spec", but=("resources", "volume_attributes_class_name"))
    wanted = new.spec.resources.requests.get("storage")
    before = old.spec.resources.requests.get("storage")
    try:
        # Only the claim of a replicated volume has this condition.
        if before and conditions.get(old.status.conditions, replication.CONDITION) is not None:
            # A request for more than a replicated volume could get may be taken back.
            before = min(before, old.status.capacity.get("storage") or before, key=quantity.parse)
        if wanted and before and quantity.parse(wanted) < quantity.parse(before):
            errors += check.error("spec.resources.requests[storage]", f"cannot be less than it was, {before}")
    except InvalidError:
        # The rules for the new spec report the invalid quantity.
        return errors
    return errors


@rules.defaults
def _persistent_volume_defaults(volume: volumes_pb2.PersistentVolume) -> None:
    spec = volume.spec
    spec.volume_mode = spec.volume_mode or "Filesystem"
    spec.persistent_volume_reclaim_policy = spec.persistent_volume_reclaim_policy or "Retain"
    make_canonical(spec.capacity)
    volume.status.phase = volume.status.phase or "Pending"


@rules.spec
def volume_object_errors(volume: volumes_pb2.PersistentVolume) -> FieldErrors:
    spec = volume.spec
    errors = _access_mode_errors(spec.access_modes, "spec")
    errors += _storage_errors(spec.capacity.get("storage") or "", "spec.capacity")
    errors += check.amounts("spec.capacity", spec.capacity)
    errors += check.exactly_one(spec, "spec", "host_path", "local", "nfs")
    if spec.HasField("nfs"):
        errors += nfs_errors(spec.nfs, "spec.nfs")
    for name, path in (("host_path", spec.host_path.path), ("local", spec.local.path)):
        if check.has(spec, name):
            place = f"spec.{spec.DESCRIPTOR.fields_by_name[name].json_name}.path"
            errors += check.required(place, path) + check.no_backsteps(place, path)
    errors += check.recent(host_path_type_errors(spec.host_path, "spec.hostPath"))
    if spec.HasField("local") and not spec.node_affinity.HasField("required"):
        errors += check.error(
            "spec.nodeAffinity.required",
            "required with local: it names the volume's node",
            FieldCode.REQUIRED,
        )
    if spec.node_affinity.HasField("required"):
        errors += node_selector_errors(spec.node_affinity.required, "spec.nodeAffinity.required")
    policy = spec.persistent_volume_reclaim_policy
    errors += check.enum("spec.persistentVolumeReclaimPolicy", policy, ("Retain", "Delete", "Recycle"))
    errors += check.enum("spec.volumeMode", spec.volume_mode, VOLUME_MODES)
    return errors + check.subdomain("spec.storageClassName", spec.storage_class_name)


def host_path_type_errors(source: volumes_pb2.HostPathVolumeSource, path: str) -> FieldErrors:
    """Check the type of a hostPath."""
    return check.enum(f"{path}.type", source.type, HOST_PATH_TYPES)


def nfs_errors(source: volumes_pb2.NFSVolumeSource, path: str) -> FieldErrors:
    """Return the errors in the NFS source of a pod's volume or a PersistentVolume."""
    errors = check.required(f"{path}.server", source.server) + check.required(f"{path}.path", source.path)
    if source.server and not _SERVER.fullmatch(source.server):
        message = f"{source.server!r} must be a host name or an IP address, without a port or path"
        errors += check.error(f"{path}.server", message)
    if source.path and not source.path.startswith("/"):
        errors += check.error(f"{path}.path", "must be an absolute path")
    return errors


@rules.status
def volume_object_status_errors(volume: volumes_pb2.PersistentVolume) -> FieldErrors:
    return check.enum("status.phase", volume.status.phase, VOLUME_PHASES)


@rules.update
def volume_object_update_errors(
    new: volumes_pb2.PersistentVolume, old: volumes_pb2.PersistentVolume
) -> FieldErrors:
    """Refuse changes of a volume's location.

    The node affinity of two sorts of volumes may change: that of a replicated volume follows its copies, and
    that of a host folder follows its claim.
    """
    can_move = replication.is_replicated(old) or host_folders.is_folder(old)
    fixed = list(_SOURCE_FIELDS)
    if old.spec.HasField("node_affinity") and not can_move:
        fixed.append("node_affinity")
    changed = [name for name in fixed if getattr(new.spec, name) != getattr(old.spec, name)]
    fields = new.spec.DESCRIPTOR.fields_by_name
    return [
        FieldError(
            f"spec.{fields[name].json_name}", "cannot be changed in an existing volume", FieldCode.IMMUTABLE
        )
        for name in changed
    ]


@rules.defaults
def _storage_class_defaults(storage_class: volumes_pb2.StorageClass) -> None:
    storage_class.reclaim_policy = storage_class.reclaim_policy or "Delete"
    storage_class.volume_binding_mode = storage_class.volume_binding_mode or "Immediate"


@rules.spec
def storage_class_errors(storage_class: volumes_pb2.StorageClass) -> FieldErrors:
    errors = check.required("provisioner", storage_class.provisioner)
    errors += check.recent(check.if_set(check.qualified, "provisioner", storage_class.provisioner.lower()))
    errors += check.enum("reclaimPolicy", storage_class.reclaim_policy, ("Delete", "Retain"))
    modes = ("Immediate", "WaitForFirstConsumer")
    errors += check.enum("volumeBindingMode", storage_class.volume_binding_mode, modes)
    for index, term in enumerate(storage_class.allowed_topologies):
        keys = [label.key for label in term.match_label_expressions]
        errors += check.recent(check.unique(f"allowedTopologies[{index}].matchLabelExpressions", "key", keys))
        for number, label in enumerate(term.match_label_expressions):
            place = f"allowedTopologies[{index}].matchLabelExpressions[{number}]"
            errors += check.required(f"{place}.key", label.key)
            errors += check.required(f"{place}.values", label.values)
            errors += check.recent(check.if_set(check.qualified, f"{place}.key", label.key))
            errors += check.recent(check.unique(f"{place}.values", "", label.values))
    return errors + _parameter_errors(storage_class) + _replication_errors(storage_class)


def _parameter_errors(storage_class: volumes_pb2.StorageClass) -> FieldErrors:
    """Return what is wrong with a class's parameters. Those of an external provisioner only need names."""
    parameters, is_local = storage_class.parameters, storage_class.provisioner in LOCAL_PATH_PROVISIONERS
    if not is_local and storage_class.provisioner != replication.PROVISIONER:
        return check.recent(check.error("parameters", "a name must not be empty" if "" in parameters else ""))
    errors: FieldErrors = []
    if pools.PARAMETER in parameters:
        errors += check.dns_label(f"parameters[{pools.PARAMETER}]", parameters[pools.PARAMETER])
    if set(parameters) - {pools.PARAMETER}:
        work = "an empty directory on a node" if is_local else "two copies with ext4, and annotations tune it"
        errors += check.error(
            "parameters", f"this provisioner has only `{pools.PARAMETER}`: it creates {work}"
        )
    return check.recent(errors) if is_local else errors


def _replication_errors(storage_class: volumes_pb2.StorageClass) -> FieldErrors:
    errors: FieldErrors = []
    for key, read, least, requirement in (
        (
            replication.REPLACE_AFTER,
            replication.replace_after,
            _MIN_REPLACE_AFTER_SECONDS,
            "a duration of at least 10s",
        ),
        (
            replication.RESYNC_RATE,
            replication.resync_rate,
            _MIN_RESYNC_BYTES_PER_SECOND,
            "bytes per second, at least 1Mi",
        ),
    ):
        try:
            is_valid = read(storage_class) >= least
        except (InvalidError, ValueError):
            is_valid = False
        if not is_valid:
            errors += check.error(f"metadata.annotations[{key}]", f"must be {requirement}")
    return errors + check.recent(promotion_errors(storage_class))


def promotion_errors(storage_class: volumes_pb2.StorageClass) -> FieldErrors:
    """Return what is wrong with the class's delay of an automatic promotion."""
    path = f"metadata.annotations[{replication.PROMOTE_AFTER}]"
    invalid = check.error(path, "must be a duration between 10s and 720h, or 0s to wait for a person")
    try:
        seconds = replication.promote_after(storage_class)
    except ValueError:
        return invalid
    if not seconds:
        return []
    if storage_class.provisioner != replication.PROVISIONER:
        return check.error(path, f"is only for a class of the provisioner {replication.PROVISIONER}")
    return [] if _MIN_PROMOTE_AFTER_SECONDS <= seconds <= _MAX_PROMOTE_AFTER_SECONDS else invalid


@rules.update
def storage_class_update_errors(new: volumes_pb2.StorageClass, old: volumes_pb2.StorageClass) -> FieldErrors:
    """Refuse changes of the fields that define how volumes are provisioned."""
    changeable = ("metadata", "allow_volume_expansion", "allowed_topologies", "mount_options")
    return check.unchanged(new, old, "", but=changeable)
