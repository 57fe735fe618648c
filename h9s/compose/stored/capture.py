"""Collects what a revision stores of a project.

- A file is stored if reading or converting the project has returned its content.
- A variable is stored if the files ask for it. `.env` itself is not stored, because it often has the
  passwords of other stacks too.
- Any other mounted folder or file is *left out*: its content is in a volume, and only its type is stored.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path

from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.compose import files
from h9s.compose.conversion.stack import Conversion
from h9s.compose.project import Project


def capture(project: Project, conversion: Conversion, read_in_conversion: files.FilesRead) -> RevisionContent:
    """Return the content of a revision. The project's source must still be in use."""
    source = files.SOURCE.get()

    def relative(path: str | Path) -> str:
        return _valid_text(os.path.relpath(path, project.directory))

    content = RevisionContent(
        directory=_valid_text(project.directory),
        home=_valid_text(source.expand_home("~")),
        compose_files=map(relative, project.files),
        profiles=map(_valid_text, sorted(project.profiles)),
        project_name=_valid_text(project.name_variable),
        secret_names=conversion.secret_names,
    )
    for name, value in project.variables.items():
        # PWD is the project's folder unless it is stored. A sync has another folder in each run.
        if (name, value) != ("PWD", project.directory):
            written = value.encode(errors="surrogateescape")
            variable = content.variables[name]
            variable.value = source.reveal(written)
            variable.encrypted = variable.value != written
    for name, value in project.included_variables.items():
        content.included_variables[name] = source.reveal(value.encode(errors="surrogateescape"))

    read = project.files_read.files | read_in_conversion.files
    confidential = project.files_read.env_files | _paths_of_secrets(project)
    for name, file in read.items():
        stored = content.files[relative(name)]
        stored.content, stored.mode = file.content, file.mode
        # A secret can be a folder.
        stored.confidential = not confidential.isdisjoint([name, *map(str, Path(name).parents)])
        if file.decrypted is not None:
            stored.decrypted = file.decrypted

    folders = set(read_in_conversion.folders)
    fingerprints = {path: fingerprint for (path, _), fingerprint in project.fingerprints.items()}
    for path in _mounted_paths(project, conversion):
        if str(path) in read or str(path) in folders or not source.disk.exists(path):
            continue
        if files.is_empty(path):
            folders.add(str(path))
        else:
            left_out = content.left_out[relative(path)]
            left_out.type = stat.S_IFMT(source.disk.status(path).st_mode)
            left_out.fingerprint = fingerprints.get(path, "")
    implied = {str(parent) for path in (*read, *folders) for parent in Path(path).parents}
    content.empty_folders.extend(sorted(map(relative, folders - implied)))
    return content


def _paths_of_secrets(project: Project) -> set[str]:
    entries = project.model["secrets"].values()
    return {os.path.abspath(entry["file"]) for entry in entries if entry and entry.get("file")}


def _mounted_paths(project: Project, conversion: Conversion) -> Iterator[Path]:
    """Yield the user's own files and folders that services mount, and the folders around them with claims."""
    for service in project.services.values():
        for entry in service.get("volumes", ()):
            if entry.get("local"):
                yield Path(entry["source"])
    for folder in conversion.folders:
        yield folder.path


def _valid_text(text: str) -> str:
    """Replace what is not UTF-8, as the name of a folder can be."""
    return text.encode(errors="replace").decode()
