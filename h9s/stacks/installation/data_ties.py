"""Finds the data that ties stacks to a machine, and the commands that free them.

A deploy ties a service with one pod to the machine that has its host paths (`stacks/host_folders`). What can
be done about such a path depends on what it is, and on who else mounts it:

1. A single file can travel with the stack, unless it passes data between stacks. A socket stays.
2. A folder can be moved into a replicated volume if only services of its stack mount it, each with one pod.
3. It can also be moved if the other stacks only look on, as a backup or an editor does, and mount a folder
   above it. They no longer see its files then.
4. Stacks that work on the same files stay with them, because two stacks cannot share a volume. So does a
   stack that looks on.
5. A folder also stays if its stack only reads it to follow what others write there, such as their logs, or to
   back it up or measure it. A volume would hold a copy that never changes.

Volumes are replicated if the cluster's default storage is, and a network share is on no machine of the
cluster. The only I/O here is to look what a path is, if this machine has it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from h9s._pb.apps_pb2 import DaemonSet
from h9s.api.stacks.stack_volumes import PER_MACHINE
from h9s.api.volumes import folder_adoption, host_folders
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.compose import files
from h9s.compose.conversion.host_folder_claims import FILE_ENDINGS
from h9s.compose.project import KeyPath
from h9s.files.mount_table import is_on_network
from h9s.stacks.host_folders.services import local_claim_names
from h9s.stacks.installation.findings import (
    COPY_FILES,
    MOVE_FOLDER,
    MOVE_VOLUME,
    STOP,
    Candidate,
    Circumstances,
    Remedy,
)
from h9s.stacks.members import Workload
from h9s.syntax.caches import cached_property

_BACKUPS = re.compile(r"backup|restic|borg|duplica(ti|cy)|kopia|backrest|rclone|rsnapshot|zerobyte")
_OTHER_ONLOOKERS = re.compile(
    r"code-?server|vscode|editor|file-?browser|filestash|cloudcmd|dockge|portainer|komodo|arcane|dockhand"
    r"|monitor|glances|netdata|exporter|cadvisor|telegraf|beszel|dashdot|homepage|diskover|clamav"
)
_DISK_MONITORS = re.compile(r"glances|dashdot|beszel|diskover|netdata|node-exporter")
#: What the path of a folder with a program's own settings mostly contains.
_OWN_SETTINGS = re.compile(r"conf|/etc/|secret|ssh|script")
_FILE_NAMES = re.compile(
    r"Caddyfile|Corefile|\.env|\.?htpasswd|id_(rsa|ed25519)|.*\.(sh|js|pub|cer|ico|png|svg)"
)
#: The folders below which a machine mounts its disks and shares.
_MOUNT_ROOTS = ("/mnt", "/media", "/run/media")
#: The paths of the system that contain Docker's volumes.
_ABOVE_DOCKERS_VOLUMES = ("/", "/var", "/var/lib", "/var/lib/docker", "/var/lib/docker/volumes")
_USE_A_SHARE = "put it on an NFS or SMB share that all machines mount"
_BACKUPS_TAKE_OVER = "remove it once h9s' backups have taken its place: see `howbectl backup --help`"
_MAX_NAMED = 5


@dataclass(frozen=True)
class _Mount:
    """A host path that a workload mounts."""

    candidate: Candidate
    workload: Workload
    path: str
    is_written: bool

    @property
    def stack(self) -> str:
        return self.candidate.stack.name

    @property
    def key(self) -> KeyPath:
        return self.candidate.key_of_mount(self.workload, self.path)

    @property
    def is_of_system(self) -> bool:
        return host_folders.is_system_path(self.path)

    @cached_property
    def is_backup(self) -> bool:
        return bool(_BACKUPS.search(self._names))

    @cached_property
    def looks_on(self) -> bool:
        """Whether it is a program that mounts the files of others without being a part of their work."""
        return self.is_backup or bool(_OTHER_ONLOOKERS.search(self._names))

    @property
    def is_for_observing(self) -> bool:
        """Whether the path is mounted only to be backed up or measured."""
        is_observer = self.is_backup or bool(_DISK_MONITORS.search(self._names))
        return is_observer and not _OWN_SETTINGS.search(self.path)

    @property
    def works_on_files(self) -> bool:
        """Whether it may write to its files as a part of its work."""
        return self.is_written and not self.looks_on and not self.is_of_system

    @cached_property
    def _names(self) -> str:
        services = self.candidate.services_of(self.workload)
        return " ".join([self.stack, *(f"{name} {each.get('image')}" for name, each in services)]).lower()


class _Mounts:
    """Tells who mounts a path, without comparing each mount with every other."""

    def __init__(self, mounts: Iterable[_Mount], candidates: Iterable[Candidate]) -> None:
        self._at: dict[str, list[_Mount]] = {}
        self._below: dict[str, list[_Mount]] = {}
        for mount in mounts:
            self._at.setdefault(mount.path, []).append(mount)
            for parent in _parents(mount.path):
                self._below.setdefault(parent, []).append(mount)
        self._projects: dict[str, set[str]] = {}
        for candidate in candidates:
            directory = candidate.project.directory
            for folder in (directory, *_parents(directory)):
                self._projects.setdefault(folder, set()).add(candidate.stack.name)

    def inside(self, path: str) -> list[_Mount]:
        """Return the mounts of the path and of its parts."""
        return self._at.get(path, []) + self._below.get(path, [])

    def above(self, path: str) -> list[_Mount]:
        """Return the mounts of the folders that contain the path."""
        return [mount for parent in _parents(path) for mount in self._at.get(parent, ())]

    def projects_in(self, path: str) -> set[str]:
        """Return the stacks whose Compose files are in a folder."""
        return self._projects.get(path, set())

    def has_parts(self, path: str) -> bool:
        """Return whether anything below the path is mounted."""
        return path in self._below


def find_data_ties(candidates: Sequence[Candidate], circumstances: Circumstances) -> None:
    """Add the ties, remedies and caveats of the stacks' data to their findings."""
    mounts_by_stack = {candidate: _mounts_of(candidate, circumstances) for candidate in candidates}
    all_mounts = _Mounts((mount for mounts in mounts_by_stack.values() for mount in mounts), candidates)
    for candidate, mounts in mounts_by_stack.items():
        with_one_pod = []
        for mount in mounts:
            if mount.is_of_system:
                _judge_system_path(mount)
            elif is_on_network(mount.path, circumstances.file_systems):
                candidate.caveat(
                    mount.key, f"{mount.path} is on a network share, which all machines must mount"
                )
            elif has_one_pod(mount.workload):
                with_one_pod.append(mount)
            else:
                _judge_many_pods(mount)
        to_copy = []
        for mount in _outermost(with_one_pod):
            if mount.path in circumstances.adopted_folders:
                continue
            if _is_socket(mount.path):
                cause = f"it talks to a program of its machine through {mount.path}"
                candidate.tie(mount.key, cause, "connect over the network instead")
            elif not _is_file(mount.path) or all_mounts.has_parts(mount.path):
                _judge_folder(mount, all_mounts, circumstances.file_systems)
            elif _can_travel(mount, all_mounts):
                to_copy.append(mount.path)
        if to_copy:
            written = {each.path for each in with_one_pod if each.is_written}
            _offer_copy(candidate, to_copy, written, circumstances.copied_files.get(candidate.stack.name, ()))
        if not circumstances.has_replicated_storage:
            _offer_volume_moves(candidate)


def _mounts_of(candidate: Candidate, circumstances: Circumstances) -> list[_Mount]:
    mounts = []
    for workload in candidate.workloads:
        for path, is_written in host_folders.mounted_paths(workload.spec.template.spec).items():
            is_shared = any(host_folders.is_inside(path, each) for each in circumstances.shared_paths)
            if not is_shared and not host_folders.is_shared(path, workload.metadata.annotations):
                mounts.append(_Mount(candidate, workload, path, is_written))
    return mounts


def _judge_system_path(mount: _Mount) -> None:
    """Judge a path that every machine has. `service_ties.py` has the rules that are not about data."""
    if host_folders.is_inside(mount.path, PER_MACHINE):
        _judge_many_pods(mount)
    elif mount.path in _ABOVE_DOCKERS_VOLUMES and mount.is_backup:
        cause = f"it backs up {mount.path} of one machine, and the data of the stacks is no longer there"
        mount.candidate.tie(mount.key, cause, _BACKUPS_TAKE_OVER)


def _outermost(mounts: Sequence[_Mount]) -> list[_Mount]:
    """Return one mount for each folder. As in a deploy, paths that lie inside each other are one folder."""
    by_path = {mount.path: mount for mount in reversed(mounts)}
    return [by_path[path] for path in sorted(by_path) if by_path.keys().isdisjoint(_parents(path))]


def _judge_many_pods(mount: _Mount) -> None:
    is_global = isinstance(mount.workload, DaemonSet)
    if is_global and mount.is_written:
        cause = f"each machine has its own data in {mount.path}, which is lost with it"
        mount.candidate.tie(mount.key, cause, f"run one replica instead, or {_USE_A_SHARE}")
    elif is_global:
        mount.candidate.caveat(mount.key, f"each machine needs its own {mount.path}")
    else:
        cause = f"its replicas find the files of {mount.path} only on the machine that has them"
        mount.candidate.tie(mount.key, cause, f"use a named volume, or {_USE_A_SHARE}")


def _can_travel(mount: _Mount, all_mounts: _Mounts) -> bool:
    """Return whether a single file can be copied. If not, record why."""
    writers = [each for each in all_mounts.inside(mount.path) if each.is_written]
    is_written = any(each.candidate is mount.candidate for each in writers)
    if is_written and (others := {each.stack for each in all_mounts.inside(mount.path)} - {mount.stack}):
        cause = f"it shares the file {mount.path} with {_stacks(others)}, and a volume belongs to one stack"
        mount.candidate.tie(
            mount.key, cause, f"make them one stack, or {_USE_A_SHARE}. If they only read it, add :ro"
        )
        return False
    if is_written:
        return True
    if files.disk().exists(mount.path) and files.disk().status(mount.path).st_size > files.MAX_BYTES:
        cause = f"the file {mount.path} is too large to travel with the stack"
        mount.candidate.tie(mount.key, cause, "mount its folder, or a file in the project")
        return False
    writers += [each for each in all_mounts.above(mount.path) if each.works_on_files]
    if writers:
        cause = f"it reads {mount.path}, which {_stacks(each.stack for each in writers)} may change"
        mount.candidate.tie(mount.key, cause, f"make them one stack, or {_USE_A_SHARE}")
    return not writers


def _judge_folder(mount: _Mount, all_mounts: _Mounts, file_systems: Mapping[str, str]) -> None:
    candidate, folder = mount.candidate, mount.path
    sharing = {each.stack for each in all_mounts.inside(folder)} - {mount.stack}
    is_written = any(each.is_written for each in all_mounts.inside(folder))
    writers_above = {each.stack for each in all_mounts.above(folder) if each.works_on_files} - {mount.stack}
    if mount.looks_on and (seen := (sharing | all_mounts.projects_in(folder)) - {mount.stack}):
        advice = _BACKUPS_TAKE_OVER if mount.is_backup else "use it only for files that stay on this machine"
        candidate.tie(mount.key, f"it mounts {folder}, which has the files of {_stacks(seen)}", advice)
    elif sharing:
        cause = f"it shares {folder} with {_stacks(sharing)}, and a volume belongs to one stack"
        candidate.tie(mount.key, cause, f"make them one stack, or {_USE_A_SHARE}")
    elif not is_written and writers_above:
        cause = f"it reads {folder}, which {_stacks(writers_above)} may change"
        candidate.tie(mount.key, cause, f"make them one stack, or {_USE_A_SHARE}")
    elif not is_written and mount.is_for_observing:
        cause = f"it backs up or measures {folder}, which is on one machine"
        candidate.tie(mount.key, cause, f"use it only for this machine, or {_USE_A_SHARE}")
    elif _has_other_file_systems(mount, file_systems):
        cause = f"other file systems are mounted in {folder}, so it cannot be moved"
        candidate.tie(mount.key, cause, "mount only the folders that it needs")
    else:
        _judge_adoption(mount, all_mounts, is_written=is_written)


def _has_other_file_systems(mount: _Mount, file_systems: Mapping[str, str]) -> bool:
    return mount.path in _MOUNT_ROOTS or any(point.startswith(f"{mount.path}/") for point in file_systems)


def _judge_adoption(mount: _Mount, all_mounts: _Mounts, *, is_written: bool) -> None:
    """Judge a folder of which no other stack mounts a part, by asking what `volume move` asks."""
    candidate, folder = mount.candidate, mount.path
    above = [each for each in all_mounts.above(folder) if each.candidate is not candidate]
    workloads = [*candidate.workloads, *(each.workload for each in above)]
    adoption = folder_adoption.examine(
        folder, stack=mount.stack, namespace=candidate.stack.namespace, workloads=workloads
    )
    if adoption.blockers:
        cause = f"{folder} cannot be moved while {adoption.blockers[0].who} mounts it with several pods"
        candidate.tie(mount.key, cause, f"use a named volume, or {_USE_A_SHARE}")
        return
    backups = {each.stack for each in above if each.is_backup}
    move = _move(mount, adoption.stacks_to_name, backups, is_written=is_written)
    if working := [each for each in above if not each.looks_on and not each.is_of_system]:
        others = _stacks(each.stack for each in working)
        candidate.tie(
            mount.key,
            f"{folder} is a part of {working[0].path}, which {others} may need",
            f"{_USE_A_SHARE}. If no other stack needs these files, run `{move.command}`",
        )
    else:
        candidate.findings.remedies.append(move)


def _move(mount: _Mount, hide_from: Sequence[str], backups: set[str], *, is_written: bool) -> Remedy:
    """Return the move of a folder. `backups` are the stacks whose backup jobs see it."""
    stack = mount.candidate.stack
    words = ["howbectl", "volume", "move", "-n", stack.namespace, mount.path, "--class", "replicated"]
    consequences = []
    if not is_written:
        # Something else must fill a folder that is only read, as certbot does.
        consequences.append(
            f"the stack will not see what programs of the machine write to {mount.path} later"
        )
    if hide_from:
        words += ["--hide-from", ",".join(hide_from)]
        consequences.append(f"{_stacks(hide_from)} will see only the old files, and no later change")
    if backups:
        consequences.append(
            f"the backup job of {_stacks(backups)} goes stale, so h9s' backups must take over"
        )
    if hide_from:
        consequences.append("set up a backup target first, or add --without-backups")
    command, consequence = shlex.join(words), "; ".join(consequences)
    return Remedy(
        MOVE_FOLDER, stack.name, stack.namespace, (mount.path,), command, tuple(hide_from), consequence
    )


def _offer_copy(
    candidate: Candidate, paths: Sequence[str], written: Collection[str], chosen: Sequence[str]
) -> None:
    stack = candidate.stack
    words = [*candidate.deploy_words, "--copy-files", ",".join([*chosen, *paths]), stack.name]
    consequences, remedies = [], []
    if read_only := [path for path in paths if path not in written]:
        consequences.append(f"a change to {', '.join(read_only)} reaches the stack only with its next deploy")
    if writable := [path for path in paths if path in written]:
        consequences.append(
            f"a volume takes the place of {', '.join(writable)}, and the original no longer changes"
        )
        stop = shlex.join(["howbectl", "stack", "stop", stack.name])
        remedies.append(Remedy(STOP, stack.name, stack.namespace, tuple(writable), stop))
    if not all(map(files.disk().exists, paths)):
        consequences.append("deploy on a machine that has the files")
    command, consequence = shlex.join(words), "; ".join(consequences)
    remedies.append(Remedy(COPY_FILES, stack.name, stack.namespace, tuple(paths), command, (), consequence))
    candidate.findings.remedies[:0] = remedies


def _offer_volume_moves(candidate: Candidate) -> None:
    stack = candidate.stack
    claims = set(local_claim_names(candidate.objects, ()))
    created = {each.metadata.name for each in candidate.objects}
    for workload in candidate.workloads:
        for volume in workload.spec.template.spec.volumes:
            # The claim of an external volume is not among the objects.
            if (name := volume.persistent_volume_claim.claim_name) and name not in created:
                claims.add(name)
    for claim in sorted(claims):
        command = f"howbectl volume move -n {stack.namespace} {claim} --class replicated"
        candidate.findings.remedies.append(
            Remedy(MOVE_VOLUME, stack.name, stack.namespace, (claim,), command)
        )


def _is_file(path: str) -> bool:
    """Return whether a host path is a single file. If this machine lacks it, its name decides."""
    if files.disk().exists(path):
        return files.disk().is_file(path)
    name = PurePosixPath(path)
    return name.suffix in FILE_ENDINGS or bool(_FILE_NAMES.fullmatch(name.name))


def _is_socket(path: str) -> bool:
    if files.disk().exists(path):
        return files.is_special(Path(path))
    return path.endswith((".sock", ".socket"))


def _parents(path: str) -> list[str]:
    parts = path.rstrip("/").split("/")
    return ["/".join(parts[:end]) or "/" for end in range(1, len(parts))]


def _stacks(stacks: Iterable[str]) -> str:
    """Return the words for these stacks, such as `the stacks a, b`."""
    names = sorted(set(stacks))
    if len(names) == 1:
        return f"stack {names[0]}"
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return f"the stacks {', '.join(names[:_MAX_NAMED])}{more}"
