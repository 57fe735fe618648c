"""Reads `x-h9s-update`, the key at the top of a file that says how its stack is updated. Pure.

Docker Compose ignores the key, and it changes none of the stack's objects. These settings protect data, so a
key or a name that h9s does not know is an error, and not a warning.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from h9s._pb.stack_history_pb2 import UpdatePolicy
from h9s.api.volumes import host_folders, smb
from h9s.api.volumes.snapshot_groups import EXCLUDE, INCLUDE, REQUIRE
from h9s.compose.conversion import volumes
from h9s.compose.conversion.context import Service, Stack, label_value
from h9s.compose.conversion.host_folder_claims import Folders
from h9s.compose.conversion.keys import Keys
from h9s.compose.files import SOURCE
from h9s.compose.project import UPDATE_KEY, Model, Project
from h9s.syntax.suggestions import suggestion

_LISTS = {"include": INCLUDE, "exclude": EXCLUDE, "require": REQUIRE}
_WITH_DATA = "rollback-with-data"


def read_update_policy(
    project: Project, stack: Stack, services: Mapping[str, Service], folders: Folders
) -> UpdatePolicy:
    """Return what the project says about updates. Raises InvalidError."""
    keys = _mapping(stack.top, UPDATE_KEY, ("rehearse", "rehearsal", "checkpoint", "on_failure"))
    policy = UpdatePolicy(rehearse=keys.boolean("rehearse"))
    policy.rolls_back_data = keys.choice("on_failure", ("keep-data", _WITH_DATA)) == _WITH_DATA
    _read_rehearsal(_mapping(keys, "rehearsal", ("skip", "timeout")), project, policy)

    if isinstance(keys.peek("checkpoint"), dict | None):
        lists = _mapping(keys, "checkpoint", tuple(_LISTS))
        _read_volumes(lists, _Volumes(stack, services, folders), policy)
    elif not keys.boolean("checkpoint"):
        policy.no_checkpoint = True
    if policy.no_checkpoint and policy.rolls_back_data:
        raise keys.error("on_failure", f"{_WITH_DATA} needs a checkpoint: remove `checkpoint: false`")
    return policy


def _mapping(parent: Keys, key: str, known: Sequence[str]) -> Keys:
    """Return the mapping under the key. Raises InvalidError if it is none, or has an unknown key."""
    if not isinstance(parent.peek(key), dict | None):
        raise parent.error(key, f"expected a mapping with the keys {', '.join(known)}")
    keys = parent.section(key)
    for name in keys:
        if name not in known:
            raise keys.error(name, f"unknown key: use one of {', '.join(known)}{suggestion(name, known)}")
    return keys


def _names(keys: Keys, key: str) -> list[str]:
    names = keys.take(key, [])
    if not isinstance(names, list) or any(isinstance(each, dict | list | None) for each in names):
        raise keys.error(key, "expected a list of names, such as [db]")
    return [str(each) for each in names]


def _read_rehearsal(keys: Keys, project: Project, policy: UpdatePolicy) -> None:
    if not isinstance(keys.peek("timeout"), str | None):
        raise keys.error("timeout", "expected a duration, such as 10m")
    policy.rehearsal_seconds = keys.seconds("timeout")
    known = [*project.services, *project.inactive]
    for name in _names(keys, "skip"):
        if name not in known:
            raise keys.error("skip", f"there is no service {name}{suggestion(name, known)}")
        policy.unrehearsed.append(label_value(name))


def _read_volumes(lists: Keys, known: _Volumes, policy: UpdatePolicy) -> None:
    for key, choice in _LISTS.items():
        for name in _names(lists, key):
            if not known.has(name):
                raise lists.error(
                    key,
                    f"{name} is neither a volume nor the source of a mount{suggestion(name, known.names)}",
                )
            for data in known.data_of(name):
                if policy.volumes.get(data, choice) != choice:
                    raise lists.error(key, f"{name} is in another of these lists too: keep one")
                policy.volumes[data] = choice


class _Volumes:
    """Finds the data that a name in the lists stands for: a named volume, the source of a bind mount, or the
    claim for a service's unnamed volumes."""

    def __init__(self, stack: Stack, services: Mapping[str, Service], folders: Folders) -> None:
        self._stack, self._folders = stack, folders
        self._unnamed = {volumes.unnamed_claim(stack, name) for name in services} - {""}
        self._host_paths = {path for each in services.values() for path in each.written if path[:1] == "/"}
        self.names = [*stack.top.section("volumes"), *sorted(self._unnamed), *sorted(self._host_paths)]

    def has(self, name: str) -> bool:
        """Return whether the project knows the name. A volume may be one that no chosen profile mounts."""
        return name in self.names or bool(self.data_of(name))

    def data_of(self, name: str) -> list[str]:
        """Return the keys for `UpdatePolicy.volumes`."""
        if name in self._stack.top.section("volumes"):
            return [_key_of(source) for source in self._stack.volume_sources.get(name, ()) if _key_of(source)]
        if name in self._unnamed:
            return [name]
        path = os.path.normpath(Path(self._stack.directory) / SOURCE.get().expand_home(name))
        if path in map(host_folders.plain, self._host_paths):
            return [path]
        folder = self._folders.holding(Path(path))
        return [] if folder is None else [folder.claim]


def _key_of(source: Model) -> str:
    """Return the claim, the host path or the SMB share of a pod's volume, or "" if it keeps no data."""
    if "persistentVolumeClaim" in source:
        return str(source["persistentVolumeClaim"]["claimName"])
    if "hostPath" in source:
        return host_folders.plain(source["hostPath"]["path"])
    if "csi" in source:
        return str(source["csi"]["volumeAttributes"][smb.SOURCE])
    return ""
