"""Reads the configuration files that the services of a stack mount, as far as this machine has them.

A mounted folder may hold any amount of data, so only its first entries are looked at, level by level. A file
that cannot be read is left out: these texts only add to what the Compose file says. So is a network share,
whose server may be down.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from h9s.api.volumes import host_folders
from h9s.compose import Project, files
from h9s.compose.project import Model
from h9s.files.mount_table import file_system_types, is_on_network

_FILE_NAME = re.compile(
    r"caddyfile.*|.*\.(caddy(file)?|cfg|conf|env|ini|json|php|properties|template|toml|ya?ml)", re.IGNORECASE
)
_COMPOSE_FILE = re.compile(r".*compose.*\.ya?ml")
_MAX_ENTRIES = 300
_MAX_BYTES = 128 * 1024


@dataclass(frozen=True)
class ConfigurationFile:
    """A file that a service can read."""

    service: str
    #: The path as messages show it.
    name: str
    text: str


def own_file_systems() -> dict[str, str]:
    """Return the types of this machine's file systems, by mount point. Only Linux tells them."""
    return file_system_types() if sys.platform == "linux" else {}


def read_configuration(project: Project) -> list[ConfigurationFile]:
    """Return the `configs` of all services, and the configuration files among their bind mounts."""
    file_systems = own_file_systems()
    found = []
    for name, service in project.services.items():
        paths = _mounted_files(project, service, file_systems)
        found += [ConfigurationFile(name, files.shown(path), _text_of(path)) for path in paths]
        for entry in service.get("configs", ()):
            config = project.model["configs"].get(entry["source"]) or {}
            if config.get("content"):
                found.append(ConfigurationFile(name, entry.get("target", entry["source"]), config["content"]))
    return [file for file in found if file.text]


def _mounted_files(project: Project, service: Model, file_systems: Mapping[str, str]) -> Iterator[Path]:
    for entry in service.get("configs", ()):
        config = project.model["configs"].get(entry["source"]) or {}
        if config.get("file"):
            yield Path(config["file"])
    for mount in service.get("volumes", ()):
        if mount["type"] != "bind":
            continue
        source = Path(mount["source"])
        path = host_folders.plain(mount["source"])
        if not mount.get("local") and (
            host_folders.is_system_path(path) or is_on_network(path, file_systems)
        ):
            continue
        if files.disk().is_folder(source):
            yield from _files_below(source)
        elif _FILE_NAME.fullmatch(source.name) or _FILE_NAME.fullmatch(Path(mount["target"]).name):
            yield source


def _files_below(root: Path) -> Iterator[Path]:
    folders = [root]
    entries_left = _MAX_ENTRIES
    while folders and entries_left:
        folder = folders.pop(0)
        names = _names_in(folder)
        # Such a folder is a project. An editor or a manager of stacks mounts it, and does not follow it.
        if folder != root and any(_COMPOSE_FILE.fullmatch(name) for name in names):
            continue
        for name in names[:entries_left]:
            entries_left -= 1
            path = folder / name
            if files.disk().is_folder(path):
                if not files.disk().is_link(path):
                    folders.append(path)
            elif _FILE_NAME.fullmatch(name) and not _COMPOSE_FILE.fullmatch(name):
                yield path


def _names_in(folder: Path) -> list[str]:
    try:
        return [name for name in files.disk().names(folder) if not name.startswith(".")]
    except OSError:
        return []


def _text_of(path: Path) -> str:
    if not files.disk().is_file(path):
        return ""
    try:
        return files.disk().read(path, _MAX_BYTES).decode(errors="replace")
    except OSError:
        return ""
