"""Reads Compose files and converts them to objects. Reading files is its only I/O.

`reading` makes one `Project` in the specification's long syntax, as `docker compose config` does.
`conversion` takes from it what has a counterpart, and names the rest. All errors are InvalidError.

h9s interpolates and merges Compose files itself. `docker compose config` is a large program that users may
lack, and podman-compose 1.6.0 is GPL-2.0-only. compose-spec 0.2.1 replaces no variables, merges no files and
refuses valid keys, and compose-pydantic 0.2.2 only models the schema.
"""

from h9s.compose.conversion.builds import Build, builds
from h9s.compose.conversion.host_folder_claims import Deployed, Folder
from h9s.compose.conversion.notes import LOST
from h9s.compose.conversion.stack import Conversion, convert
from h9s.compose.project import Project
from h9s.compose.reading.projects import default_files, read_project

__all__ = [
    "LOST",
    "Build",
    "Conversion",
    "Deployed",
    "Folder",
    "Project",
    "builds",
    "convert",
    "default_files",
    "read_project",
]
