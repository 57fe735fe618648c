"""Lets single files of the host travel with the stack, for `stack deploy --copy-files`.

A mount with an absolute path names a file of a node. For the paths in this option, it names a file of the
user instead, as `./file` does. So a read-only file goes into a Secret, and is stored with the revision. A
writable one gets a claim, which starts with its content.

The file is read from the project's source like any other. A gateway therefore finds only the stored copy, and
a sync finds nothing outside its repository.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from h9s._pb.docker_view_pb2 import StackOptions
from h9s.api.stacks.entry_points import split_list
from h9s.api.volumes.host_folders import plain
from h9s.compose import files
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Model, Project
from h9s.errors import InvalidError
from h9s.syntax.suggestions import suggestion

_ADVICE = "A stack remembers this option: give it again without this path, or give --copy-files '' for none"


def copied_paths(options: StackOptions) -> list[str]:
    """Return the paths that the option names. Absolute ones have their normal spelling."""
    paths = split_list(options.copied_files)
    return sorted({plain(path) if path.startswith("/") else path for path in paths})


def with_copied_files(project: Project, paths: Collection[str]) -> Project:
    """Return the project with these files as the user's own. Raises InvalidError if one cannot be copied."""
    if not paths:
        return project
    project = replace(project, model=copy.deepcopy(project.model), warnings=list(project.warnings))
    binds = _binds_by_path(project)
    for path in paths:
        if path not in binds and project.inactive:
            # A service of another profile may mount it.
            project.warnings.append(f"--copy-files {path} has no effect: no active service mounts it")
            continue
        try:
            _require_mount(path, binds)
            _require_file(Path(path), is_written=_is_written(project, binds[path]))
        except InvalidError as error:
            raise InvalidError(f"--copy-files {path}: {error.message}. {_ADVICE}") from error
        if _is_written(project, binds[path]):
            project.warnings.append(
                f"--copy-files {path}: it is mounted writable, so a volume takes its place, and the file is"
                " copied only once. Mount it with :ro if each deploy should copy it"
            )
        for _, entry in binds[path]:
            entry["source"] = path
            entry.setdefault("local", "host")
    return project


def _binds_by_path(project: Project) -> dict[str, list[tuple[str, Model]]]:
    """Return the bind mounts of each path, each with the name of its service."""
    binds: dict[str, list[tuple[str, Model]]] = {}
    for name, service in project.services.items():
        for entry in service.get("volumes", ()):
            if entry["type"] == "bind":
                binds.setdefault(plain(entry["source"]), []).append((name, entry))
    return binds


def _require_mount(path: str, binds: dict[str, list[tuple[str, Model]]]) -> None:
    if not path.startswith("/"):
        raise InvalidError("it is not an absolute path. Files with relative paths are copied anyway")
    if path not in binds:
        raise InvalidError(f"no service mounts this path{suggestion(path, binds)}")


def _is_written(project: Project, binds: Sequence[tuple[str, Model]]) -> bool:
    mounts = (Keys(entry, ("services", service, "volumes"), project.places) for service, entry in binds)
    return not all(mount.boolean("read_only") for mount in mounts)


def _require_file(path: Path, *, is_written: bool) -> None:
    if files.disk().is_folder(path):
        raise InvalidError("it is a folder, which `howbectl volume move` can turn into a volume")
    if files.is_special(path):
        raise InvalidError("it is a socket, a device or a pipe, which cannot be copied")
    if not is_written:
        # This refuses a file that is missing, unreadable or too large.
        files.read_bytes(path)
