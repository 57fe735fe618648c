"""Warns of project folders through which people or programs of the host exchange files with a service.

A deploy copies a folder with a relative path into the cluster. That is right for a service's own data. But a
file that is put into `./consume` later never arrives, and one that the service writes to `./downloads` never
appears there. A Compose file does not say which kind a folder is, so this module goes by names:

- A folder counts if its name, or that of its mount point, leaves little doubt.
- Names such as `media` and `uploads` often mean a service's own data. They count only for programs that are
  known to serve the user's files.
- A folder does not count if another program of the stack is at its other end.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from pathlib import Path

from h9s.compose import files
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.host_folder_claims import Folders
from h9s.compose.conversion.programs import program_of
from h9s.compose.project import Model, Project

_INBOX = re.compile(r"consume|consumption|inbox|incoming|imports?|watch(ed)?|.*ingest|bookdrop|blackhole")
_LIBRARY = re.compile(r"movies|films|tv|tv-?shows|series|anime|music|audiobooks|podcasts|comics|manga")
_OUTBOX = re.compile(r"downloads?")
#: Only the names of the folders count here. Some servers keep all their data at a mount point of such a name.
_OUTBOX_SOURCE = re.compile(r"exports?|outbox")
_DOUBTFUL = re.compile(r"media|uploads?|photos|pictures|originals|videos|e?books|shared?")
_SERVES_FILES = re.compile(
    r"jellyfin|plex|pms-docker|emby(server)?|navidrome|audiobookshelf|komga|kavita|photoprism|photoview"
    r"|.*sftp|.*ftpd|samba|filebrowser"
)
#: Keycloak's folder `import` has configuration, which it reads when it starts.
_CONFIGURATION = "/opt/keycloak/"

_ADVICE = "mount it by its absolute path, or from a network share"
_NEVER_ARRIVES = (
    f"the service gets a copy of this folder, and misses the files that are added later: {_ADVICE}"
)
_NEVER_APPEARS = f"the service writes to a copy in the cluster, so no new files appear here: {_ADVICE}"


def note_exchange_folders(project: Project, services: Mapping[str, Service], folders: Folders) -> None:
    """Report each such folder as a lost function."""
    for name, service in services.items():
        model = project.services[name]
        for mount, entry in zip(model.get("volumes", ()), service.keys.entries("volumes"), strict=True):
            if not mount.get("local"):
                continue
            path = Path(mount["source"])
            loss = _loss(project, name, mount)
            if loss and not folders.stays_on_node(path) and not files.disk().is_file(path):
                entry.lose("", loss, about=files.shown(path))


def _loss(project: Project, name: str, mount: Model) -> str:
    """Return what a service loses by getting a copy of the mount's folder, or ""."""
    program = program_of(project.services[name])
    if _is_filled_from_outside(program, mount):
        has_other_end = any(not each.get("read_only") for each in _other_mounts(project, name, mount))
        return "" if has_other_end else _NEVER_ARRIVES
    if _is_read_from_outside(program, mount):
        return "" if _other_mounts(project, name, mount) else _NEVER_APPEARS
    return ""


def _is_filled_from_outside(program: str, mount: Model) -> bool:
    if _is_named(_LIBRARY, mount) or (_SERVES_FILES.fullmatch(program) and _is_named(_DOUBTFUL, mount)):
        return True
    # A program removes files from its inbox. A read-only folder of such a name has files of the project.
    is_configuration = mount.get("read_only") or mount["target"].startswith(_CONFIGURATION)
    return _is_named(_INBOX, mount) and not is_configuration


def _is_read_from_outside(program: str, mount: Model) -> bool:
    if mount.get("read_only"):
        return False
    name = Path(mount["source"]).name.lower()
    holds_backups = "backup" in program and "backup" in name
    return holds_backups or _is_named(_OUTBOX, mount) or bool(_OUTBOX_SOURCE.fullmatch(name))


def _is_named(pattern: re.Pattern[str], mount: Model) -> bool:
    """Return whether the name of the folder, or that of its mount point, matches."""
    names = (Path(mount["source"]).name, posixpath.basename(mount["target"]))
    return any(pattern.fullmatch(name.lower()) for name in names)


def _other_mounts(project: Project, name: str, mount: Model) -> list[Model]:
    """Return the mounts of this folder, or of one that contains it, in services with another image."""
    path, image = Path(mount["source"]), project.services[name].get("image")
    found: list[Model] = []
    for other_name, other in project.services.items():
        if other_name == name or (image and other.get("image") == image):
            continue
        found += (
            it for it in other.get("volumes", ()) if it.get("local") and path.is_relative_to(it["source"])
        )
    return found
