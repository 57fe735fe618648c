"""The fields of Kubernetes' API that h9s does not support: ignored, dropped or refused.

`IGNORED` fields are stored and have no effect. `DROPPED` fields are not in h9s' messages and are left out,
where nothing is lost by that; `REFUSED` ones are an error. A field in none of the tables has its effect.
All names are `Message.field`, as manifests write the field.

Whoever makes a field work removes it here. A test finds fields that no code uses and no table lists, and
`scripts/reference` makes `docs/reference/fields.md` from the tables.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from h9s._pb.core_pb2 import ContainerStatus, NodeStatus, NodeSystemInfo, PodStatus
from h9s._pb.volumes_pb2 import (
    CSIVolumeSource,
    PersistentVolume,
    PersistentVolumeClaimStatus,
    PersistentVolumeSpec,
    StorageClass,
    Volume,
)
from h9s.api.facts.table import json_fields, type_of
from h9s.api.kinds import ApiObject
from h9s.api.manifests.json_writer import map_value
from h9s.api.volumes import external, pools, replication
from h9s.api.workloads import config_changes

_SET_BY_CLUSTER = "the status is set by the cluster"
_NO_SOURCE = "no volume is filled from it, and a claim that needs a new one is refused"
_VOLUME_TYPES = "volumes are hostPath, local, nfs, or made by a built-in provisioner"


def _lacking(message: type[Message], reason: str) -> dict[str, str]:
    """Return the reason for each field that Kubernetes' type has and h9s' message has not."""
    name = message.DESCRIPTOR.name
    own = {field.json_name for field in message.DESCRIPTOR.fields}
    return {f"{name}.{field}": reason for field in sorted(json_fields(type_of(name)).keys() - own)}


#: These fields are left out. There is a warning unless the field belongs to a status.
DROPPED: dict[str, str] = {
    "ObjectMeta.selfLink": "objects have no URLs",
    **_lacking(ContainerStatus, _SET_BY_CLUSTER),
    **_lacking(NodeStatus, _SET_BY_CLUSTER),
    **_lacking(NodeSystemInfo, _SET_BY_CLUSTER),
    # Kubernetes' clients have this field, but the table in `h9s.api.facts` does not have it yet.
    "NodeSystemInfo.runningInUserNamespace": _SET_BY_CLUSTER,
    **_lacking(PersistentVolumeClaimStatus, _SET_BY_CLUSTER),
    **_lacking(PodStatus, _SET_BY_CLUSTER),
}

#: These fields are errors, since the object would not be what was asked for.
REFUSED: dict[str, str] = {
    "EndpointHints.forNodes": "hints are for zones",
    "EnvVarSource.fileKeyRef": "variables come from fields, resources, ConfigMaps and Secrets",
    "JobSpec.scheduling": "pods are scheduled one by one",
    "LeaseSpec.preferredHolder": "the first client that asks gets the lease",
    "LeaseSpec.strategy": "the first client that asks gets the lease",
    "NodeSpec.configSource": "howbelets are configured by their command line",
    "NodeSpec.externalID": "there is no cloud provider",
    "NodeSpec.podPreemptionPolicy": "no pod is preempted for a resize",
    "PodSecurityContext.windowsOptions": "nodes run Linux",
    "PodSpec.evictionResponders": "only PodDisruptionBudgets decide about evictions",
    "PodSpec.hostnameOverride": "use hostname",
    "PodSpec.overhead": "pods have no overhead",
    "PodSpec.resourceClaims": "there is no dynamic resource allocation",
    "PodSpec.schedulingGroup": "pods are scheduled one by one",
    "ResourceRequirements.claims": "there is no dynamic resource allocation",
    "SecurityContext.windowsOptions": "nodes run Linux",
    "VolumeProjection.clusterTrustBundle": "there are no trust bundles",
    "VolumeProjection.podCertificate": "pods get no certificates",
    **_lacking(
        CSIVolumeSource, "the only driver is smb.csi.k8s.io, whose volumeAttributes hold all settings"
    ),
    **_lacking(PersistentVolumeSpec, _VOLUME_TYPES),
    "PersistentVolumeSpec.csi": "h9s runs no CSI drivers; specify an SMB share in the pod's own volumes",
    **_lacking(Volume, _VOLUME_TYPES),
}


def is_status(name: str) -> bool:
    """Return whether a dropped field belongs to a status, which the cluster sets and users do not."""
    return DROPPED.get(name) is _SET_BY_CLUSTER


#: This stands in `IgnoredField.path` if the whole object has no effect, and not just one of its fields.
WHOLE_KIND = "kind"

#: Why each of these has no effect. A key is `Message.field`, or `Kind` if the whole kind has no effect.
IGNORED: dict[str, str] = {
    "Container.volumeDevices": "there are no block devices",
    "Endpoint.deprecatedTopology": "nodeName and zone say where an endpoint is",
    "Endpoint.hints": "traffic goes to all endpoints, in all zones",
    "EphemeralContainer.resizePolicy": "an ephemeral container has no resources",
    "EphemeralContainer.volumeDevices": "there are no block devices",
    "GRPCAction.mode": "the connection is not encrypted",
    "HTTPGetAction.protocol": "HTTP/1.1 is used",
    "IngressBackend.resource": "only Services can be backends",
    "IngressClassSpec.parameters": "howbe-ingress has options of its own",
    "LocalVolumeSource.fsType": "a local volume is a directory",
    "MetricSpec.external": "only cpu and memory are measured",
    "MetricSpec.object": "only cpu and memory are measured",
    "MetricSpec.pods": "only cpu and memory are measured",
    "NodeSpec.providerID": "there is no cloud provider",
    "PersistentVolumeClaimSpec.dataSource": _NO_SOURCE,
    "PersistentVolumeClaimSpec.dataSourceRef": _NO_SOURCE,
    "PodOS.name": "all nodes run Linux",
    "PodSecurityContext.seLinuxChangePolicy": "volumes are not relabelled",
    "PodSecurityContext.supplementalGroupsPolicy": "the groups of the user in the image are added",
    "PodSpec.hostUsers": "pods share the users of their host",
    "PodSpec.runtimeClassName": "a node has one runtime",
    "RuntimeClass": "is stored, but selects no runtime: a node has only one",
    "ServiceAccount.secrets": "a Secret with a token names its account itself",
    "ServiceSpec.ipFamilies": "services have IPv4 addresses",
    "ServiceSpec.ipFamilyPolicy": "services have one address",
    "ServiceSpec.trafficDistribution": "traffic goes to all endpoints, in all zones",
    "StorageClass.allowVolumeExpansion": "local volumes have no enforced size",
    "StorageClass.mountOptions": "only h9s.io/replicated and external provisioners use them",
    "StorageClass.parameters": "the built-in provisioners have only `pool`, and refuse others in a new class",
    "VolumeMount.bindMountOptions": "mounts have the options of their volume",
    "VolumeMount.recursiveReadOnly": "mounts below the volume keep their own mode",
    "VolumeResourceRequirements.limits": "sizes are compared, not enforced",
}

#: These values of ignored fields ask only for what happens anyway. Most are Kubernetes' defaults.
HARMLESS: dict[str, tuple[str | bool | int, ...]] = {
    "GRPCAction.mode": ("Plaintext",),
    "PodOS.name": ("linux",),
    "PodSecurityContext.supplementalGroupsPolicy": ("Merge",),
    "PodSpec.hostUsers": (True,),
    "ServiceSpec.ipFamilies": ("IPv4",),
    "ServiceSpec.ipFamilyPolicy": ("SingleStack", "PreferDualStack"),
    "StorageClass.allowVolumeExpansion": (False,),
}


class IgnoredField(NamedTuple):
    """A field of an object that has no effect, such as `spec.template.spec.hostUsers`, and the reason."""

    path: str
    reason: str


def ignored_fields(message: ApiObject) -> list[IgnoredField]:
    """Return the object's fields that have no effect, in the order of the message, except those of its
    status.

    The object must have its defaults set. Default values are never listed.
    """
    ignored = [IgnoredField(*each) for each in config_changes.without_effect(message)]
    if (reason := IGNORED.get(message.DESCRIPTOR.name)) is not None:
        return [IgnoredField(WHOLE_KIND, reason)]
    # These provisioners use the fields of a StorageClass that the others ignore, or refuse them.
    if isinstance(message, StorageClass) and (
        message.provisioner == replication.PROVISIONER or external.is_external(message.provisioner)
    ):
        return []
    if isinstance(message, PersistentVolume) and message.spec.mount_options:
        uses_options = message.spec.HasField("nfs") or replication.is_replicated(message)
        if not uses_options:
            ignored.append(IgnoredField("spec.mountOptions", "directories are mounted as they are"))
    _collect(message, "", ignored)
    if isinstance(message, StorageClass) and set(message.parameters) == {pools.PARAMETER}:
        return [each for each in ignored if each.path != "parameters"]
    return ignored


class _Part(NamedTuple):
    """A field that is ignored, or that leads to ignored fields.

    An ignored field has a `reason`, and is reported unless its value is in `harmless`. A field without a
    `reason` holds a message in which ignored fields may be nested.
    """

    reason: str | None
    harmless: tuple[str | bool | int, ...]


def _collect(message: Message, path: str, ignored: list[IgnoredField]) -> None:
    parts = _parts(message.DESCRIPTOR)
    if not parts:
        return
    for field, value in message.ListFields():
        part = parts.get(field.name)
        if part is None:
            continue
        place = f"{path}.{field.json_name}" if path else field.json_name
        if part.reason is not None:
            if not _says_nothing(field, value, part.harmless):
                ignored.append(IgnoredField(place, part.reason))
        elif map_value(field):
            for key in sorted(value):
                _collect(value[key], f"{place}[{key}]", ignored)
        elif field.is_repeated:
            for index, item in enumerate(value):
                _collect(item, f"{place}[{index}]", ignored)
        else:
            _collect(value, place, ignored)


def _says_nothing(field: FieldDescriptor, value: Any, harmless: tuple[str | bool | int, ...]) -> bool:
    """Return whether the value of an ignored field is empty or harmless, and so needs no warning."""
    if field.is_repeated:
        return not map_value(field) and all(item in harmless for item in value)
    if field.message_type is not None:
        return not value.ByteSize()
    return value in harmless


@lru_cache(maxsize=512)
def _parts(descriptor: Descriptor) -> dict[str, _Part]:
    """Return where to look in a message of this type, by the fields' own names."""
    parts: dict[str, _Part] = {}
    for field in descriptor.fields:
        name = f"{descriptor.name}.{field.json_name}"
        reason = IGNORED.get(name)
        below = _below(field) if reason is None else None
        has_parts_below = below is not None and bool(_parts(below))
        is_status = field.name == "status" and "metadata" in descriptor.fields_by_name
        if (reason is not None or has_parts_below) and not is_status:
            parts[field.name] = _Part(reason, HARMLESS.get(name, ()))
    return parts


def _below(field: FieldDescriptor) -> Descriptor | None:
    """Return the message type of a field's values, where it is one of ours."""
    below = (map_value(field) or field).message_type
    return below if below is not None and below.file.package == "h9s.v1" else None
