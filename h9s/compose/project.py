"""What Compose files say, after variables, merging and profiles."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeAlias

from h9s.compose.files import FilesRead
from h9s.errors import InvalidError

#: The way to a value: keys, and positions in lists.
KeyPath: TypeAlias = tuple[str | int, ...]
Model: TypeAlias = dict[str, Any]

#: The top-level keys whose entries have names that the user chooses.
SECTIONS = ("services", "networks", "volumes", "configs", "secrets")
#: The key at the top of a file that says how its stack is updated.
UPDATE_KEY = "x-h9s-update"
#: How many problems an error shows. The others are only counted.
MAX_PROBLEMS = 10


class Places(dict[KeyPath, str]):
    """The places where values were written, such as `compose.yaml:12`."""

    def describe(self, path: KeyPath, message: str) -> str:
        """Return a message with the nearest place that is known: `compose.yaml:12: services.web.ports[0]:
        message`."""
        place = next((self[path[:end]] for end in range(len(path), -1, -1) if path[:end] in self), "")
        keys = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in path)
        return ": ".join(filter(None, (place, keys.removeprefix("."), message)))

    def error(self, path: KeyPath, message: str) -> InvalidError:
        """Return the error about the value at `path`."""
        return InvalidError(self.describe(path, message))


class Reference(str):
    """A word `$(NAME)` in a command, which the howbelet replaces with that variable of the container."""


class FromVariable(str):
    """A text that contains the value of a variable from the shell or from `.env`, and so may be a password.

    `written` is the text in the file, before its variables were replaced.
    """

    written = ""


def refuse(problems: Sequence[str]) -> None:
    """Raise one InvalidError with the first problems, if there are any."""
    more = [f"and {len(problems) - MAX_PROBLEMS} more"] if len(problems) > MAX_PROBLEMS else []
    if problems:
        raise InvalidError("\n".join([*problems[:MAX_PROBLEMS], *more]))


@dataclass(frozen=True)
class Project:
    """The content of a project's Compose files, after variables, merging and profiles.

    `model` has the specification's long syntax, absolute paths, and all of `SECTIONS`. It also has three keys
    that the specification lacks:

    - `file_variables` of a service replaces `env_file`, and holds the variables from those files.
    - `local` marks a bind mount of the user's own files, rather than a node's. It is "home" if the path began
      with `~`, "host" if it is absolute and named in `--copy-files`, and otherwise True.
    - `environment_value` of a config or secret is the value of the variable that its `environment` names.
    """

    name: str
    #: The folder of the first file.
    directory: str
    model: Model
    #: The services, each after those that it depends on.
    order: list[str]
    #: The services of other profiles.
    inactive: list[str]
    places: Places = field(default_factory=Places)
    warnings: list[str] = field(default_factory=list)
    #: The real paths of the files that the project includes, and of other files whose services it extends.
    included: frozenset[str] = frozenset()
    extended: frozenset[str] = frozenset()
    #: The variables that it uses, and that have no value.
    unset: frozenset[str] = frozenset()
    #: Whether the user or a file has chosen the name. If not, it is that of the folder.
    is_named: bool = True
    #: The names that it has under Compose without `-p`: from its files or folder, and from its variables.
    compose_names: frozenset[str] = frozenset()
    #: The Compose files in the order in which they were merged, and the profiles that were chosen.
    files: Sequence[str] = ()
    profiles: frozenset[str] = frozenset()
    #: The content of the Compose files, and of the other files that were read with them.
    files_read: FilesRead = field(default_factory=FilesRead)
    #: The variables from the shell and from `.env` that the files use.
    variables: dict[str, str] = field(default_factory=dict)
    #: The same for the `.env` files of included projects.
    included_variables: dict[str, str] = field(default_factory=dict)
    #: The value of COMPOSE_PROJECT_NAME, which is not among `variables`.
    name_variable: str = ""
    #: The variables that have no value and no default. Besides `unset`, these are names without a value under
    #: `environment`, variables that an `env_file` uses, and those of inactive services.
    lacking: frozenset[str] = frozenset()
    #: All variables that the files use and that are not set, including those with a default.
    missed: frozenset[str] = frozenset()
    #: The `network_mode` of each service as it is written. `model` has it in the terms of the project.
    network_modes: dict[str, str] = field(default_factory=dict)
    #: The fingerprints of large read-only folders, so that each is read once however often the project is
    #: converted.
    fingerprints: dict[tuple[Path, tuple[Path, ...]], str] = field(default_factory=dict, compare=False)

    @property
    def services(self) -> dict[str, Model]:
        """The services of the active profiles."""
        services: dict[str, Model] = self.model["services"]
        return services
