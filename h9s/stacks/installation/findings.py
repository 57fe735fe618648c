"""What the rules of survival work on, and what they find."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from h9s.api.kinds import ApiObject
from h9s.api.volumes import host_folders
from h9s.compose import Project
from h9s.compose.conversion.context import label_value
from h9s.compose.project import KeyPath, Model
from h9s.stacks.installation.configuration import own_file_systems
from h9s.stacks.installation.dependencies import Member
from h9s.stacks.members import Stack, Workload, services_in

#: The kinds of remedies, in the order in which to apply them.
STOP, COPY_FILES, MOVE_FOLDER, MOVE_VOLUME = "stop", "copy-files", "move-folder", "move-volume"


@dataclass(frozen=True)
class Circumstances:
    """What a caller knows of the cluster, and of the deploys. The default is what `stack check` assumes."""

    #: Whether the default storage class is replicated.
    has_replicated_storage: bool = True
    #: The stacks whose images are loaded into the cluster.
    with_loaded_images: Collection[str] = ()
    #: The paths for `--copy-files`, by the name of the stack.
    copied_files: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: The paths at and below which all machines have the same files.
    shared_paths: Collection[str] = ()
    #: The host folders whose files are in replicated volumes.
    adopted_folders: Collection[str] = ()
    #: The types of this machine's file systems, by mount point.
    file_systems: Mapping[str, str] = field(default_factory=own_file_systems)


@dataclass(frozen=True)
class Tie:
    """Something that keeps a stack from surviving its machine, and that no command of h9s removes."""

    #: The file, line and key, and what is the matter there.
    cause: str
    #: What the user could change.
    advice: str


@dataclass(frozen=True)
class Remedy:
    """A command that frees a stack from its machine, to be run after all stacks have been deployed."""

    #: One of STOP, COPY_FILES, MOVE_FOLDER and MOVE_VOLUME.
    kind: str
    stack: str
    namespace: str
    #: The files to copy, or the one folder or claim to move.
    paths: tuple[str, ...]
    command: str
    #: The stacks for `--hide-from`.
    hide_from: tuple[str, ...] = ()
    #: What the user gives up with this command, or "".
    consequence: str = ""


@dataclass
class Findings:
    """What the rules have found in one stack, without the stacks that it needs."""

    ties: list[Tie] = field(default_factory=list)
    remedies: list[Remedy] = field(default_factory=list)
    #: What changes when a service starts on another machine, although it runs there.
    caveats: list[str] = field(default_factory=list)


@dataclass(frozen=True, eq=False)
class Candidate:
    """A stack that can be deployed, and the objects that it becomes."""

    stack: Stack
    member: Member
    objects: Sequence[ApiObject]
    #: The words of its deploy command, without the stack's name at the end.
    deploy_words: Sequence[str]
    findings: Findings = field(default_factory=Findings)

    @property
    def project(self) -> Project:
        return self.member.project

    @property
    def workloads(self) -> list[Workload]:
        return [each for each in self.objects if isinstance(each, Workload)]

    def services_of(self, workload: Workload) -> Iterator[tuple[str, Model]]:
        """Yield the services of the Compose file that run in a workload's pod."""
        labels = services_in(workload)
        for name, service in self.project.services.items():
            if label_value(name) in labels:
                yield name, service

    def key_of_mount(self, workload: Workload, path: str) -> KeyPath:
        """Return where the Compose file mounts a host path into a workload."""
        services = dict(self.services_of(workload))
        for name, service in services.items():
            for index, mount in enumerate(service.get("volumes", ())):
                source = mount.get("source") or ""
                if mount["type"] == "volume":
                    volume = self.project.model["volumes"].get(source) or {}
                    source = str((volume.get("driver_opts") or {}).get("device", ""))
                if source and host_folders.plain(source) == path:
                    return ("services", name, "volumes", index)
        return ("services", next(iter(services)), "volumes")

    def tie(self, key: KeyPath, cause: str, advice: str) -> None:
        """Record a tie, with the place of this key."""
        self.findings.ties.append(Tie(self.project.places.describe(key, cause), advice))

    def caveat(self, key: KeyPath, text: str) -> None:
        """Record a caveat, with the place of this key."""
        self.findings.caveats.append(self.project.places.describe(key, text))
