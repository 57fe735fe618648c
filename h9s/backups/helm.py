"""Helm's records of its releases, which must describe the objects that a restore leaves behind. Pure.

Helm keeps one Secret for each revision of a release, or one ConfigMap with HELM_DRIVER=configmap. It takes
the highest revision for the one that runs. So a release has either the backup's records or the cluster's,
and never some of each.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s.api.kinds import ApiObject

#: Selects the records among Secrets and ConfigMaps.
SELECTOR = "owner=helm"
_NAME_PREFIX = "sh.helm.release.v1."

Record = Secret | ConfigMap


@dataclass(frozen=True)
class ChangedRelease:
    """A release whose records in the cluster say something else than those in the backup."""

    name: str
    #: The records in the backup.
    saved: Sequence[Record]
    #: The records in the cluster that the backup does not have, lowest revision first.
    surplus: Sequence[Record]


def is_record(obj: ApiObject) -> bool:
    """Return whether the object is Helm's record of one revision of a release."""
    if isinstance(obj, Secret):
        return obj.type == "helm.sh/release.v1"
    metadata = obj.metadata
    is_helms = metadata.labels.get("owner") == "helm" and metadata.name.startswith(_NAME_PREFIX)
    return isinstance(obj, ConfigMap) and is_helms


def revision_of(record: Record) -> str:
    """Return the revision's number, as `helm history` shows it."""
    return record.metadata.labels.get("version", "")


def changed_releases(saved: Iterable[ApiObject], current: Iterable[ApiObject]) -> list[ChangedRelease]:
    """Return the releases of the backup for which the cluster has a record that the backup lacks, or has with
    other data. Objects that are not Helm's records are ignored."""
    in_cluster = _by_release(current)
    changed = []
    for name, records in _by_release(saved).items():
        saved_data = {_key(each): dict(each.data) for each in records}
        present = in_cluster.get(name, [])
        if any(saved_data.get(_key(each)) != dict(each.data) for each in present):
            surplus = [each for each in present if _key(each) not in saved_data]
            # Revisions are strings. Comparing their lengths first sorts them as numbers.
            surplus.sort(key=lambda each: (len(revision_of(each)), revision_of(each)))
            changed.append(ChangedRelease(name, records, surplus))
    return changed


def _key(record: Record) -> tuple[type, str]:
    return type(record), record.metadata.name


def _by_release(objects: Iterable[ApiObject]) -> dict[str, list[Record]]:
    found: dict[str, list[Record]] = {}
    for each in objects:
        if isinstance(each, Record) and is_record(each) and "name" in each.metadata.labels:
            found.setdefault(each.metadata.labels["name"], []).append(each)
    return found
