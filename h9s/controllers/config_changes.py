"""Rolls a workload out when the data of one of its ConfigMaps or Secrets changes, if it asks for that.

An annotation of the workload records the versions of that data. One update changes the template and records
the new versions, so each change causes one rollout, whichever process sees it and however late. The
annotation is outside the template, so a rollback does not restore old versions and is not undone by a new
rollout. Deleting a ConfigMap or Secret causes no rollout, since the new pods might not start.

A Secret's version reveals nothing about its data: it is the uid, and the generation that apiservers count.
"""

from __future__ import annotations

import copy
import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, ClassVar, NamedTuple, TypeAlias

from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s.api.objects import key_of
from h9s.api.workloads.config_changes import CONFIG_CHANGE, CONFIG_VERSIONS, Workload, follows_changes
from h9s.api.workloads.pods import references_in
from h9s.client import operations
from h9s.client.informer import Index, Informer
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote, format_names

#: The class, namespace and name of a workload.
_Key: TypeAlias = tuple[type[Any], str, str]
#: One entry of the annotation: NAME=DATA@REVISION.
_ENTRY = re.compile(r"([^=]+)=([^@]+)@([0-9]{1,19})")
#: When to decide again while the watch of Secrets has not listed them yet.
_SYNC_SECONDS = 2.0


class Version(NamedTuple):
    """A version of a ConfigMap's or Secret's data.

    `data` is a short text that changes whenever the object's data does. `revision` is the resource version
    that the object had when that data was first seen.
    """

    data: str
    revision: int


#: The version of a ConfigMap or Secret that does not exist.
ABSENT = Version("absent", 0)


def version_of(obj: ConfigMap | Secret | None) -> Version:
    """Return the version of an object's data. Of a Secret, only the metadata is needed."""
    if obj is None:
        return ABSENT
    if isinstance(obj, Secret):
        data = f"{obj.metadata.uid[:8]}.{obj.metadata.generation}"
    else:
        digest = hashlib.sha256()
        for key, value in sorted({**obj.binary_data, **{k: v.encode() for k, v in obj.data.items()}}.items()):
            digest.update(b"%b %d %b" % (key.encode(), len(value), value))
        data = digest.hexdigest()[:16]
    return Version(data, int(obj.metadata.resource_version or 0))


def followed(workload: Workload) -> dict[str, bool]:
    """Return the objects whose changes roll the workload out, as `configmap/NAME` and `secret/NAME`. The
    value is True if the object is optional, so that the pods start without it."""
    if not follows_changes(workload):
        return {}
    spec = workload.spec.template.spec
    containers = (*spec.init_containers, *spec.containers)
    found = {}
    # The required references come last, so that they win over optional ones to the same object.
    for is_optional in (True, False):
        config_maps, secrets = references_in(containers, spec.volumes, optional=is_optional)
        found.update({f"configmap/{name}": is_optional for name in config_maps})
        found.update({f"secret/{name}": is_optional for name in secrets})
    return found


def decide(workload: Workload, versions: Mapping[str, Version]) -> Decision:
    """Record the versions that the workload follows, and roll it out if one has changed. `versions` are keyed
    by the names of `followed`, and leave out what is not known."""
    stored = workload.metadata.annotations.get(CONFIG_VERSIONS, "")
    entries = filter(None, map(_ENTRY.fullmatch, stored.split()))
    recorded = {each[1]: Version(each[2], int(each[3])) for each in entries}
    new_entries, causes = [], []
    for name, is_optional in sorted(followed(workload).items()):
        old = recorded.get(name)
        new = versions.get(name)
        # Other data counts as a change only at a later revision. The watch of Secrets can be behind what an
        # earlier leader has recorded, and a deleted object has the revision 0.
        if old and new and new.data != old.data and new.revision > old.revision:
            causes.append(name)
        elif old or (new == ABSENT and not is_optional):
            # Keep the entry as it is. A missing required object gets none, so its creation causes no rollout.
            new = old
        if new:
            new_entries.append(f"{name}={new.data}@{new.revision}")
    if " ".join(new_entries) == stored or workload.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    changed = copy.deepcopy(workload)
    changed.metadata.annotations[CONFIG_VERSIONS] = " ".join(new_entries)
    if not new_entries:
        del changed.metadata.annotations[CONFIG_VERSIONS]
    if not causes:
        return Decision((operations.update(changed),))
    names = format_names(causes)
    revision = max(versions[name].revision for name in causes)
    # Any change of the template makes the workload's controller replace the pods.
    changed.spec.template.metadata.annotations[CONFIG_CHANGE] = f"{names} at revision {revision}"
    note = EventNote(workload, "Normal", "ConfigChanged", f"{names} changed, so the pods will be replaced")
    return Decision((operations.update(changed),), (note,))


class ConfigChangeController(Controller[_Key]):
    """Rolls workloads out when their ConfigMaps or Secrets change. Its keys are the class, namespace and name
    of workloads."""

    name: ClassVar[str] = "configchange"

    def __init__(self, cluster: Cluster, secrets: Informer[Secret]) -> None:
        """Index the workloads by what they follow. The informer `secrets` needs only their metadata."""
        super().__init__(cluster)
        self._secrets = secrets
        self._workloads: Sequence[Any] = (cluster.deployments, cluster.stateful_sets, cluster.daemon_sets)
        self._followers = [
            Index(workloads, lambda each: [(each.metadata.namespace, name) for name in followed(each)])
            for workloads in self._workloads
        ]

    def watches(self) -> Sequence[Watch[_Key]]:
        return (
            *(Watch(workloads, _own_key) for workloads in self._workloads),
            Watch(self._cluster.config_maps, lambda _, new: self._keys_of("configmap", new)),
            Watch(self._secrets, lambda _, new: self._keys_of("secret", new)),
        )

    def event_object(self, key: _Key) -> Workload | None:
        return self._cluster.cache.of(key[0]).get(*key[1:])

    async def decide(self, key: _Key) -> Decision:
        if (workload := self.event_object(key)) is None:
            return NOTHING_TO_DO
        versions, wait = {}, None
        for source in followed(workload):
            kind, _, name = source.partition("/")
            if kind == "configmap":
                versions[source] = version_of(self._cluster.config_maps.get(key[1], name))
            elif self._secrets.has_synced:
                versions[source] = version_of(self._secrets.get(key[1], name))
            else:
                wait = _SYNC_SECONDS
        return replace(decide(workload, versions), requeue_after=wait)

    def _keys_of(self, kind: str, obj: ConfigMap | Secret | None) -> Iterable[_Key]:
        if obj is None:
            return ()
        source = (obj.metadata.namespace, f"{kind}/{obj.metadata.name}")
        return [(type(each), *key_of(each)) for index in self._followers for each in index.get(source)]


def _own_key(old: Workload | None, new: Workload | None) -> Iterable[_Key]:
    """Return the key of a workload that has changed, unless only its status has: each decision reads whole
    ConfigMaps."""
    if new is None or not (follows_changes(new) or CONFIG_VERSIONS in new.metadata.annotations):
        return ()
    is_same = (
        old is not None and old.spec == new.spec and old.metadata.annotations == new.metadata.annotations
    )
    return () if is_same else ((type(new), *key_of(new)),)
