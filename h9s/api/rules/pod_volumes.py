"""Rules for a pod's volumes and its containers' volume mounts.

`check.recent` marks the errors of a rule that released versions of h9s did not have. Such an error does not
refuse an update if the stored object has it too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.rules.persistent_volumes import claim_spec_errors, host_path_type_errors, nfs_errors
from h9s.api.volumes import smb
from h9s.api.workloads import pods
from h9s.syntax import quantity

_SOURCES = tuple(
    field.name for field in volumes_pb2.Volume.DESCRIPTOR.fields if field.message_type is not None
)
_PROJECTIONS = tuple(field.name for field in volumes_pb2.VolumeProjection.DESCRIPTOR.fields)
_MAX_MODE = 0o777
_MAX_DIRECTORY_MODE = 0o7777
_MAX_ID = 2**31 - 1
_TOKEN_SECONDS_RANGE = (600, 2**32)
_CPU_UNITS = ("1m", "1")
_BYTE_UNITS = ("1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")
#: Valid values of `resourceFieldRef.resource`.
RESOURCE_FIELDS = tuple(
    f"{which}.{name}" for which in ("limits", "requests") for name in ("cpu", "memory", "ephemeral-storage")
)


def volume_errors(volumes: Sequence[volumes_pb2.Volume], path: str) -> FieldErrors:
    """Return the errors in a pod's volumes."""
    errors = check.unique(path, "name", [volume.name for volume in volumes])
    for index, volume in enumerate(volumes):
        place = f"{path}[{index}]"
        errors += check.dns_label(f"{place}.name", volume.name)
        errors += check.exactly_one(volume, place, *_SOURCES) or _source_errors(volume, place)
    return errors


def _source_errors(volume: volumes_pb2.Volume, path: str) -> FieldErrors:
    if volume.HasField("host_path"):
        return host_path_errors(volume.host_path, f"{path}.hostPath")
    if volume.HasField("nfs"):
        return nfs_errors(volume.nfs, f"{path}.nfs")
    if volume.HasField("csi"):
        return _share_errors(volume, f"{path}.csi")
    if volume.HasField("empty_dir"):
        return _empty_dir_errors(volume.empty_dir, f"{path}.emptyDir")
    if volume.HasField("config_map"):
        source = volume.config_map
        place = f"{path}.configMap"
        return (
            check.required(f"{place}.name", source.name)
            + check.each(f"{place}.items", source.items, _key_file_errors)
            + _default_mode_and_user_errors(source, place)
        )
    if volume.HasField("secret"):
        place = f"{path}.secret"
        return (
            check.required(f"{place}.secretName", volume.secret.secret_name)
            + check.each(f"{place}.items", volume.secret.items, _key_file_errors)
            + _default_mode_and_user_errors(volume.secret, place)
        )
    if volume.HasField("downward_api"):
        place = f"{path}.downwardAPI"
        errors = _default_mode_and_user_errors(volume.downward_api, place)
        return errors + _downward_file_errors(volume.downward_api.items, f"{place}.items")
    if volume.HasField("projected"):
        return _projected_errors(volume.projected, f"{path}.projected")
    if volume.HasField("persistent_volume_claim"):
        place = f"{path}.persistentVolumeClaim.claimName"
        name = volume.persistent_volume_claim.claim_name
        return check.reference(place, name)
    spec = volume.ephemeral.volume_claim_template.spec
    return claim_spec_errors(spec, f"{path}.ephemeral.volumeClaimTemplate.spec")


def host_path_errors(source: volumes_pb2.HostPathVolumeSource, path: str) -> FieldErrors:
    """Return the errors of a hostPath volume."""
    errors = check.required(f"{path}.path", source.path) + check.no_backsteps(f"{path}.path", source.path)
    return errors + host_path_type_errors(source, path)


def _share_errors(volume: volumes_pb2.Volume, path: str) -> FieldErrors:
    if volume.csi.driver != smb.DRIVER:
        return check.error(f"{path}.driver", f"must be {smb.DRIVER}: h9s runs no other CSI driver")
    share = smb.share_of(volume)
    place = f"{path}.volumeAttributes"
    # Every attribute counts as unknown at first. For the source and the options, their own checks replace
    # that problem. The name of the Secret is checked separately, so the loop skips it.
    problems = dict.fromkeys(sorted(volume.csi.volume_attributes), f"is none of {', '.join(smb.ATTRIBUTES)}")
    problems[smb.SOURCE] = smb.source_problem(share.source)
    problems[smb.OPTIONS] = smb.options_problem(dict(enumerate(share.options, 1)))
    errors = check.subdomain(f"{place}[{smb.SECRET}]", share.secret)
    for key, problem in problems.items():
        if problem and key != smb.SECRET:
            errors += check.error(f"{place}[{key}]", problem)
    return errors


def _empty_dir_errors(source: volumes_pb2.EmptyDirVolumeSource, path: str) -> FieldErrors:
    errors: FieldErrors = []
    if source.medium not in ("", "Memory", "HugePages") and not source.medium.startswith("HugePages-"):
        errors += check.enum(f"{path}.medium", source.medium, ("Memory", "HugePages"))
    errors += check.between(f"{path}.mode", source.mode, 0, _MAX_DIRECTORY_MODE)
    return errors + (check.amount(f"{path}.sizeLimit", source.size_limit) if source.size_limit else [])


def _projected_errors(projected: volumes_pb2.ProjectedVolumeSource, path: str) -> FieldErrors:
    errors = _default_mode_and_user_errors(projected, path)
    for index, source in enumerate(projected.sources):
        place = f"{path}.sources[{index}]"
        # An empty source is allowed.
        if source.ByteSize():
            errors += check.exactly_one(source, place, *_PROJECTIONS)
        if source.HasField("config_map"):
            errors += check.required(f"{place}.configMap.name", source.config_map.name)
            errors += check.each(f"{place}.configMap.items", source.config_map.items, _key_file_errors)
        if source.HasField("secret"):
            errors += check.required(f"{place}.secret.name", source.secret.name)
            errors += check.each(f"{place}.secret.items", source.secret.items, _key_file_errors)
        if source.HasField("downward_api"):
            errors += _downward_file_errors(source.downward_api.items, f"{place}.downwardAPI.items")
        if source.HasField("service_account_token"):
            token = source.service_account_token
            below = f"{place}.serviceAccountToken"
            errors += check.relative_path(f"{below}.path", token.path)
            errors += check.between(
                f"{below}.expirationSeconds", token.expiration_seconds, *_TOKEN_SECONDS_RANGE
            )
            errors += check.between(f"{below}.user", token.user, 0, _MAX_ID)
    counted = Counter(file for source in projected.sources for file in item_paths(source))
    for file, count in counted.items():
        if count > 1:
            errors += check.recent(check.error(path, f"several files have the path {file!r}"))
    return errors


def item_paths(source: volumes_pb2.Volume | volumes_pb2.VolumeProjection) -> list[str]:
    """Return the files that are named by the `items` of a source's ConfigMap, Secret or downward API."""
    lists = source.config_map.items, source.secret.items, source.downward_api.items
    return [item.path for items in lists for item in items]


def divisor_errors(reference: meta_pb2.ResourceFieldSelector, path: str) -> FieldErrors:
    """Check that the divisor is a unit of its resource. Kubernetes writes 0 if there is no divisor."""
    units = _CPU_UNITS if reference.resource.endswith(".cpu") else _BYTE_UNITS
    place = f"{path}.divisor"
    divisor = reference.divisor or "0"
    errors = check.amount(place, divisor)
    if not errors and quantity.parse(divisor) not in (0, *map(quantity.parse, units)):
        errors = check.enum(place, divisor, units)
    return check.recent(errors)


def _key_file_errors(item: volumes_pb2.KeyToPath, path: str) -> FieldErrors:
    return check.required(f"{path}.key", item.key) + _file_errors(item, path)


def _file_errors(file: volumes_pb2.KeyToPath | volumes_pb2.DownwardAPIVolumeFile, path: str) -> FieldErrors:
    errors = check.relative_path(f"{path}.path", file.path) + _mode_errors(f"{path}.mode", file.mode)
    return errors + check.between(f"{path}.user", file.user, 0, _MAX_ID)


def _default_mode_and_user_errors(
    source: volumes_pb2.ConfigMapVolumeSource
    | volumes_pb2.SecretVolumeSource
    | volumes_pb2.DownwardAPIVolumeSource
    | volumes_pb2.ProjectedVolumeSource,
    path: str,
) -> FieldErrors:
    errors = _mode_errors(f"{path}.defaultMode", source.default_mode)
    return errors + check.between(f"{path}.defaultUser", source.default_user, 0, _MAX_ID)


def _mode_errors(path: str, mode: int) -> FieldErrors:
    if 0 <= mode <= _MAX_MODE:
        return []
    return check.error(path, f"{mode} must be a file mode between 0 and 0777 octal, {_MAX_MODE} decimal")


def _downward_file_errors(files: Sequence[volumes_pb2.DownwardAPIVolumeFile], path: str) -> FieldErrors:
    errors = check.unique(path, "path", [file.path for file in files])
    for index, file in enumerate(files):
        place = f"{path}[{index}]"
        errors += _file_errors(file, place)
        errors += check.exactly_one(file, place, "field_ref", "resource_field_ref")
        if file.HasField("field_ref") and not pods.is_file_field_path(file.field_ref.field_path):
            field_path = file.field_ref.field_path
            errors += check.none_of(f"{place}.fieldRef.fieldPath", field_path, pods.FILE_FIELD_PATHS)
        if file.HasField("resource_field_ref"):
            reference = file.resource_field_ref
            below = f"{place}.resourceFieldRef"
            errors += check.required(f"{below}.containerName", reference.container_name)
            errors += check.enum(f"{below}.resource", reference.resource, RESOURCE_FIELDS)
            errors += divisor_errors(reference, below)
        if version := file.field_ref.api_version:
            errors += check.recent(check.enum(f"{place}.fieldRef.apiVersion", version, ("v1",)))
    return errors


def mount_errors(container: core_pb2.Container, path: str, volumes: Collection[str]) -> FieldErrors:
    """Return the errors in a container's volume mounts. `volumes` has the names of the pod's volumes."""
    mounts = container.volume_mounts
    errors = check.unique(f"{path}.volumeMounts", "mountPath", [mount.mount_path for mount in mounts])
    for index, mount in enumerate(mounts):
        place = f"{path}.volumeMounts[{index}]"
        errors += _volume_name_errors(f"{place}.name", mount.name, volumes)
        errors += check.required(f"{place}.mountPath", mount.mount_path)
        if mount.sub_path and mount.sub_path_expr:
            errors += check.error(f"{place}.subPathExpr", "may not be set together with subPath")
        errors += check.relative_path(f"{place}.subPath", mount.sub_path, needed=False)
        errors += check.relative_path(f"{place}.subPathExpr", mount.sub_path_expr, needed=False)
        propagation = ("", "None", "HostToContainer", "Bidirectional")
        errors += check.enum(f"{place}.mountPropagation", mount.mount_propagation, propagation)
        if mount.mount_propagation == "Bidirectional" and not container.security_context.privileged:
            message = "Bidirectional is for privileged containers only"
            errors += check.error(f"{place}.mountPropagation", message)
        recursive = ("", "Disabled", "IfPossible", "Enabled")
        errors += check.enum(f"{place}.recursiveReadOnly", mount.recursive_read_only, recursive)
        if mount.recursive_read_only in ("IfPossible", "Enabled") and not mount.read_only:
            errors += check.error(f"{place}.recursiveReadOnly", "can be used only with readOnly: true")
    for index, device in enumerate(container.volume_devices):
        place = f"{path}.volumeDevices[{index}]"
        errors += _volume_name_errors(f"{place}.name", device.name, volumes)
        errors += check.required(f"{place}.devicePath", device.device_path)
    return errors


def _volume_name_errors(path: str, name: str, volumes: Collection[str]) -> FieldErrors:
    if not name or name in volumes:
        return check.required(path, name)
    return check.error(path, f"the pod has no volume {name!r}")
