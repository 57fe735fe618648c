"""Decides which claims stand for the folders and files that a project mounts from the user's machine.

Each writable folder or file gets a claim, unless it lies in a folder that has one. A claim that already
exists is kept, whatever has become of the local folder. So the result depends on the cluster as well as on
the Compose file.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_names import digest, object_name
from h9s.compose import files
from h9s.compose.conversion.secret_names import SecretNames
from h9s.compose.project import Model, Project

#: The endings of files that programs fill themselves.
DATA_ENDINGS = (".json", ".db", ".sqlite", ".sqlite3", ".log", ".txt")
#: The endings that leave no doubt that a path is a file.
FILE_ENDINGS = (
    *DATA_ENDINGS,
    *(".conf", ".cfg", ".cnf", ".ini", ".env", ".yml", ".yaml", ".toml", ".xml", ".properties"),
    *(".pem", ".crt", ".key", ".php", ".py", ".sql", ".html", ".css"),
)


def shared_ending(source: str, target: str) -> str:
    """Return the ending that both paths have, such as `.conf`, or "". It is a sign that they name a file."""
    ending = Path(source).suffix
    return ending if ending == Path(target).suffix and ending != ".d" else ""


@dataclass(frozen=True)
class Deployed:
    """What a stack has in the cluster: the annotations of its namespace's claims by name, and the paths of
    machines that its services mount."""

    claims: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    host_paths: Collection[str] = ()
    #: The claims that exist, but that the deployed stack does not mount.
    unused_claims: Collection[str] = ()
    has_workloads: bool = False
    #: Whether the user allows this deploy to take volumes away from services (`--unmount-volumes`).
    unmounts: bool = False
    #: The stacks' own reverse proxies, such as Traefik, and this stack's options. Options that this deploy
    #: gives replace those that the last deploy has stored.
    surroundings: FindProxiesResponse = field(default_factory=FindProxiesResponse)
    #: All mounts by container and path, each with the name of its Secret, or "".
    mounts: Mapping[tuple[str, str], str] = field(default_factory=dict)
    #: The external secrets, configs and volumes that are known to exist, by their section and key.
    externals: Collection[tuple[str, str]] = ()
    #: The short names of the images that `howbectl image load` has put on the nodes, if that is known.
    loaded_images: Collection[str] = ()
    #: How the stack's Secrets are named. The default needs no cluster.
    secret_names: SecretNames = field(default_factory=SecretNames)
    #: The services that keep the values of variables in their pods' spec, instead of getting them from
    #: Secrets.
    plain_services: Collection[str] = ()
    #: The services whose pods stay without the annotation `LIKE_DOCKER`, as an earlier release deployed them.
    spared_services: Collection[str] = ()


@dataclass(frozen=True)
class Folder:
    """A local folder or file, and the claim that starts with its content."""

    path: Path
    claim: str
    #: As the project names it. Not absolute: the next deploy may come from another folder, or another user.
    name: str
    is_file: bool = False
    #: Whether this is a copy of a read-only folder. When the content changes, so does the claim's name.
    is_copy: bool = False
    #: The paths inside the folder that are mounted from other claims.
    holes: tuple[Path, ...] = ()
    #: Whether a service runs as the user who owns the folder, and so may need to own the volume too.
    is_owned: bool = False


class Folders:
    """The claims of a project's folders."""

    def __init__(self, project: Project, deployed: Deployed) -> None:
        self._project = project
        self._deployed = deployed
        #: The folders and files that have or get a claim.
        self._by_path: dict[Path, Folder] = {}
        #: Two indexes of `_by_path`: the paths by their claim, and by each of their parent folders.
        self._paths_of_claim: dict[str, set[Path]] = defaultdict(set)
        self._paths_below: dict[Path, set[Path]] = defaultdict(set)
        #: A cache of the results of `tree`.
        self._trees: dict[Path, files.Tree | None] = {}
        #: The claims of the project's named volumes. No folder may get one of these names.
        self._named_volumes = {
            object_name((v or {}).get("name") or n) for n, v in project.model["volumes"].items()
        }
        #: The folders that a service mounts, by claim.
        self.used: dict[str, Folder] = {}
        disk = files.disk()
        binds = [
            (Path(entry["source"]), entry, service)
            for service in project.services.values()
            for entry in service.get("volumes", ())
            # `local` marks a bind of the user's own files, as opposed to a path on a node.
            if entry.get("local")
        ]
        # First keep the claims that exist, also those of parent folders.
        for path, entry, _ in binds:
            candidates = [self._folder(each, entry) for each in (path, *path.parents)]
            for folder in (*candidates, self._folder(path, entry, is_file=True)):
                if self._exists(folder):
                    self._add(folder)
        #: The paths that do not exist, and whose names leave no doubt that they are files.
        self.missing_files = {
            path
            for path, entry, _ in binds
            if not disk.exists(path, follow_link=False)
            and shared_ending(str(path), entry["target"]) in FILE_ENDINGS
        } - {parent for path, _, _ in binds for parent in path.parents}
        # Then add new claims, outer folders first, so that a path inside one needs no claim of its own.
        for path, entry, service in sorted(binds, key=lambda bind: len(bind[0].parts)):
            if self.holding(path) is None and self._needs_claim(path, entry, service):
                user = str(service.get("user", "")).partition(":")[0]
                is_owned = disk.exists(path) and user == str(disk.status(path).st_uid) and user != "0"
                is_file = disk.is_file(path) or path in self.missing_files
                self._add(self._folder(path, entry, is_file=is_file, is_owned=is_owned))

    def holding(self, path: Path) -> Folder | None:
        """Return the innermost folder with a claim that is or has this path."""
        return next((self._by_path[each] for each in (path, *path.parents) if each in self._by_path), None)

    def below(self, path: Path) -> list[Folder]:
        """Return the folders with claims of their own that a mount of `path` shows, the outer ones first."""
        return [self._by_path[each] for each in sorted(self._paths_below[path])]

    def is_new(self, path: Path) -> bool:
        """Return whether the cluster has no content for this path yet, so that it must come from local
        files.
        """
        outer = self.holding(path)
        claim = self._deployed.claims.get(outer.claim) if outer else None
        is_filled = claim is not None and claim.get(stack_volumes.CONTENT) != stack_volumes.PENDING
        # A path inside another folder's claim has no content of its own to push.
        is_kept = outer is not None and (outer.path != path or is_filled)
        return not (is_kept or self.stays_on_node(path))

    def has_claim(self, folder: Folder) -> bool:
        """Return whether the folder's claim exists, filled or not."""
        return folder.claim in self._deployed.claims

    def has_content(self, container: str, target: str) -> bool:
        """Return whether the deployed container mounts anything at this path, other than the empty file that
        replaces a missing one.
        """
        secret = self._deployed.mounts.get((container, target))
        return secret is not None and not secret.startswith(f"{container}-empty-")

    def is_earlier(self, folder: Folder) -> bool:
        """Return whether the folder's claim was made by a version of h9s that gave nested folders separate
        claims.
        """
        annotations = self._deployed.claims.get(folder.claim)
        return annotations is not None and not {stack_volumes.FOLDER, stack_volumes.CONTENT} & set(
            annotations
        )

    def stays_on_node(self, path: Path) -> bool:
        """Return whether the deployed stack mounts this path as a host path.

        Earlier versions of h9s did that with large folders.
        """
        return str(path) in self._deployed.host_paths

    def tree(self, path: Path) -> files.Tree | None:
        """Return the result of `files.read_tree` for a path.

        It is read once, however many services mount it.
        """
        if path not in self._trees:
            self._trees[path] = files.read_tree(path, [each.path for each in self.below(path)])
        return self._trees[path]

    def copy(self, path: Path, entry: Model) -> Folder:
        """Return the claim for the present content of a read-only folder. Raises InvalidError."""
        holes = tuple(each.path for each in self.below(path))
        known = self._project.fingerprints
        if (path, holes) not in known:
            known[path, holes] = files.fingerprint(path, holes)
        name = self._name(path, entry)
        claim = f"{object_name(f'copy-{name}')}-{digest([name, known[path, holes]])}"
        return Folder(path, claim, name, is_file=files.disk().is_file(path), is_copy=True, holes=holes)

    def _add(self, folder: Folder) -> None:
        if replaced := self._by_path.get(folder.path):
            self._paths_of_claim[replaced.claim].remove(folder.path)
        self._by_path[folder.path] = folder
        self._paths_of_claim[folder.claim].add(folder.path)
        for outer in folder.path.parents:
            self._paths_below[outer].add(folder.path)

    def _needs_claim(self, path: Path, entry: Model, service: Model) -> bool:
        is_read_only = str(entry.get("read_only")).lower() in ("true", "yes", "y", "on")
        if is_read_only or self.stays_on_node(path) or files.is_special(path):
            return False
        if service.get("deploy", {}).get("mode") == "global":
            # A claim is on one machine, and a global service runs on all. So it gets a copy instead, unless
            # the folder is empty.
            return files.is_empty(path) and path not in self.missing_files
        return True

    def _exists(self, folder: Folder) -> bool:
        """Return whether the cluster has the claim of this very folder.

        A claim of that name may instead be a named volume's or another folder's. One that does not say which
        folder it is for counts as this one's.
        """
        annotations = self._deployed.claims.get(folder.claim)
        if annotations is None or folder.claim in self._named_volumes:
            return False
        return annotations.get(stack_volumes.FOLDER, folder.name) == folder.name

    def _name(self, path: Path, entry: Model) -> str:
        """Return the path as `Folder.name` has it: relative to the home folder or to the project, unless it
        was written as an absolute one."""
        if entry["local"] == "host":
            return str(path)
        if entry["local"] == "home":
            return f"~/{os.path.relpath(path, files.SOURCE.get().expand_home('~'))}"
        return os.path.relpath(path, self._project.directory)

    def _folder(self, path: Path, entry: Model, *, is_file: bool = False, is_owned: bool = False) -> Folder:
        """Return the folder with the name that its claim has or would get."""
        name = self._name(path, entry)
        plain = name.replace("..", "up")
        if entry["local"] == "home":
            stem = f"home-{plain[2:]}"
        elif is_file:
            stem = plain
        else:
            stem = f"folder-{plain}"
        claim = object_name(f"file-{stem}" if is_file else stem)
        deployed_name = self._deployed.claims.get(claim, {}).get(stack_volumes.FOLDER, name)
        has_other_path = bool(self._paths_of_claim[claim] - {path})
        claim_with_hash = f"{claim}-{digest(name)}"
        # Different paths can give the same name, as `./a/b` and `./a-b` do.
        # A path that has got the name with the hash keeps it, even if the plain name is free by now.
        is_taken = (
            deployed_name != name
            or has_other_path
            or claim in self._named_volumes
            or claim_with_hash in self._deployed.claims
        )
        return Folder(path, claim_with_hash if is_taken else claim, name, is_file=is_file, is_owned=is_owned)
