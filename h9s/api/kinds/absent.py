"""Kinds of Kubernetes of which h9s never has an object.

Schedulers and other programs do not start until they have listed these kinds, so gateways serve empty lists.
"""

from __future__ import annotations

from typing import NamedTuple


class AbsentKind(NamedTuple):
    """A kind in the version `v1` of its group, and why there are no objects of it."""

    group: str
    kind: str
    plural: str
    namespaced: bool
    reason: str


_STORAGE = "storage.k8s.io"
_RESOURCE = "resource.k8s.io"
_NO_CSI = "h9s runs no CSI drivers: its volumes are local, replicated or nfs"
_NO_ALLOCATION = "h9s has no dynamic resource allocation: pods ask for devices in their resources.limits"

ABSENT_KINDS = (
    AbsentKind(_STORAGE, "CSIDriver", "csidrivers", False, _NO_CSI),
    AbsentKind(_STORAGE, "CSINode", "csinodes", False, _NO_CSI),
    AbsentKind(_STORAGE, "CSIStorageCapacity", "csistoragecapacities", True, _NO_CSI),
    AbsentKind(_STORAGE, "VolumeAttachment", "volumeattachments", False, _NO_CSI),
    AbsentKind(_STORAGE, "VolumeAttributesClass", "volumeattributesclasses", False, _NO_CSI),
    AbsentKind(_RESOURCE, "DeviceClass", "deviceclasses", False, _NO_ALLOCATION),
    AbsentKind(_RESOURCE, "DeviceTaintRule", "devicetaintrules", False, _NO_ALLOCATION),
    AbsentKind(_RESOURCE, "ResourceClaim", "resourceclaims", True, _NO_ALLOCATION),
    AbsentKind(_RESOURCE, "ResourceClaimTemplate", "resourceclaimtemplates", True, _NO_ALLOCATION),
    AbsentKind(_RESOURCE, "ResourceSlice", "resourceslices", False, _NO_ALLOCATION),
)


def absence_of(name: str) -> str:
    """Return why there are no objects of the kind or plural, with an optional `.group`; "" for other
    names."""
    wanted, _, group = name.lower().partition(".")
    for each in ABSENT_KINDS:
        if wanted in (each.kind.lower(), each.plural) and group in ("", each.group):
            return each.reason
    return ""
