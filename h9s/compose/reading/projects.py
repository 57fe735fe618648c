"""Finds a project's files and variables, and makes a Project of what `loader` reads from them."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from h9s.compose.files import FileRead, admitted, disk, recording
from h9s.compose.project import Model, Project, refuse
from h9s.compose.reading import references
from h9s.compose.reading.env_files import read_env_file
from h9s.compose.reading.loader import STDIN, Loader
from h9s.compose.reading.variables import PROJECT_NAME, Variables
from h9s.errors import InvalidError
from h9s.syntax.names import label_value_problem
from h9s.syntax.suggestions import suggestion

_DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES = [f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml")]


class _NamedFile(str):
    """The first file that COMPOSE_FILE names.

    `named_in` is the folder in which that variable was looked up. Its `.env` applies too, even if the file
    is in another folder.
    """

    named_in: Path


def default_files(directory: Path, environment: Mapping[str, str]) -> list[str]:
    """Return the files that Compose reads in a folder if none is named.

    Raises InvalidError if there is none.
    """
    variables = _variables(environment, (), directory, [])
    if named := variables.get("COMPOSE_FILE"):
        first, *others = (
            str(directory / name) for name in named.split(variables.get("COMPOSE_PATH_SEPARATOR") or ":")
        )
        file = _NamedFile(first)
        file.named_in = directory.absolute()
        return [file, *others]
    main, override = (
        [directory / n for n in names if disk().exists(directory / n)]
        for names in (_DEFAULT_FILES, _OVERRIDES)
    )
    if not main:
        raise InvalidError(f"there is no compose.yaml or docker-compose.yml in {directory.absolute()}")
    if override:
        return [str(main[0]), str(override[0])]
    return [str(main[0])]


def read_project(
    files: Sequence[str | Path],
    *,
    environment: Mapping[str, str],
    env_files: Sequence[str | Path] = (),
    profiles: Sequence[str] = (),
    name: str = "",
    stdin: bytes = b"",
    kept: Mapping[str, str] | None = None,
) -> Project:
    """Merge the files in their order; "-" stands for `stdin`.

    Variables come from `environment`, then from `env_files` or else the `.env` beside the first file, and
    then from `kept`. Raises InvalidError.
    """
    directory = Path(os.path.abspath(files[0])).parent
    warnings: list[str] = []
    env_files = env_files or [*filter(None, environment.get("COMPOSE_ENV_FILES", "").split(","))]
    if isinstance(files[0], _NamedFile) and not env_files:
        environment = _variables(environment, (), files[0].named_in, warnings)
    variables = {**(kept or {}), **_variables(environment, env_files, directory, warnings)}
    name_in_variable = variables.get(PROJECT_NAME, "")
    name = name or name_in_variable
    variables[PROJECT_NAME] = name or directory.name
    active = set(profiles) or {part.strip() for part in variables.get("COMPOSE_PROFILES", "").split(",")}
    loader = Loader(active, stdin, warnings)
    project = _recorded_project(
        loader, [str(file) for file in files], directory, variables, name, directory.name
    )
    return replace(project, compose_names=project.compose_names | {name_in_variable})


def read_with_variables(
    files: Sequence[str],
    directory: Path,
    variables: Mapping[str, str],
    profiles: Sequence[str],
    name: str,
    default: str,
) -> Project:
    """Merge the files with exactly these variables and profiles, without a look at `.env`.

    `name` and `default` are as in `_project`. Raises InvalidError.
    """
    return _recorded_project(Loader(set(profiles), b"", []), files, directory, variables, name, default)


def _recorded_project(
    loader: Loader, files: Sequence[str], directory: Path, values: Mapping[str, str], name: str, default: str
) -> Project:
    """Read the files into a Project that also says which files and variables it was made from."""
    variables = Variables(values)
    with recording() as files_read:
        project = _project(loader, files, directory, variables, name, default)
    paths = [os.path.abspath(file) for file in files]
    if STDIN in files:
        # A stack stores standard input as a file.
        stand_in = str(directory / "compose.yaml")
        if disk().exists(stand_in):
            stand_in = str(directory / "standard-input.yaml")
        paths[files.index(STDIN)] = stand_in
        files_read.files[stand_in] = FileRead(loader.stdin, 0o644)
    # A file that was also read whole, as an `env_file` is, is stored whole.
    included_env_files = loader.included_env_files.to_store(variables)
    files_read.files = included_env_files | files_read.files
    files_read.env_files.update(included_env_files)
    included_variables: dict[str, str] = {}
    for used in variables.used_of_files.values():
        included_variables |= used
    return replace(
        project,
        files=paths,
        profiles=frozenset(loader.profiles - {""}),
        files_read=files_read,
        variables={key: value for key, value in variables.used.items() if key != PROJECT_NAME},
        name_variable=values.get(PROJECT_NAME, ""),
        included_variables=included_variables,
        missed=frozenset(variables.missed),
    )


def _project(
    loader: Loader, files: Sequence[str], directory: Path, variables: Variables, name: str, default: str
) -> Project:
    """Read the files into a Project.

    `name` is the name that the user has chosen, or "". `default` is used if neither the user nor a file names
    the project.
    """
    active, warnings = loader.profiles, loader.warnings
    try:
        model = loader.project(files, directory, variables, ())
        loader.read_files_of(model["services"])
    except InvalidError as error:
        # `refuse` raises an InvalidError with all the given messages.
        if loader.stray_characters:
            refuse([loader.stray_characters[0], error.message])
        # A variable that is not set is the likely cause of the error, so it is named first.
        if unset := loader.unset_variables({}):
            both = InvalidError(f"{unset[0]}\n{error.message}")
            raise both.with_details(warning=unset[0], problem=error.message) from error
        raise InvalidError(error.message) from error
    services = model["services"]
    known = {profile for service in services.values() for profile in service.get("profiles", ())}
    warnings += (
        f"no service has the profile {profile!r}{suggestion(profile, known)}"
        # "" comes from an empty COMPOSE_PROFILES, and "*" stands for all profiles.
        for profile in sorted(active - known - {"", "*"})
    )
    lacking = _lacking_variables(loader, services)
    inactive = {key: services.pop(key) for key in list(services) if not loader.is_active(services[key])}
    warnings[:0] = [*loader.stray_characters, *loader.unset_variables(inactive)]
    if not services:
        hint = f" without --profile: there are {', '.join(sorted(known))}" if inactive else ""
        raise loader.places.error((), f"there is no service{hint}")
    network_modes = {key: each["network_mode"] for key, each in services.items() if "network_mode" in each}
    order = references.resolve(model, inactive, loader.places)
    name_in_file = model.pop("name", "")
    written = name_in_file or default
    compose_name = re.sub(r"[^a-z0-9_-]", "", written.lower()).lstrip("_-")
    if loader.uses_name and not name and variables.get(PROJECT_NAME, compose_name) != compose_name:
        # A file uses COMPOSE_PROJECT_NAME, which h9s has set to the folder's name. Compose would set it to
        # `compose_name`. Volumes and folders of deployed stacks may be named after the variable, so h9s
        # keeps its value and only warns.
        warnings.append(
            f"{PROJECT_NAME} is {default!r} here, and {compose_name!r} under Compose: "
            f"to get that, name the stack, as in `howbectl stack deploy {compose_name}`"
        )
    return Project(
        name or _stack_name(written),
        str(directory),
        model,
        order,
        list(inactive),
        loader.places,
        [*dict.fromkeys(warnings)],
        frozenset(loader.included),
        frozenset(loader.extended.difference(map(disk().real_path, files))),
        frozenset(name for name, _, _ in loader.unset(inactive)),
        is_named=bool(name or name_in_file),
        compose_names=frozenset({compose_name}),
        lacking=lacking,
        network_modes=network_modes,
    )


def _lacking_variables(loader: Loader, services: Mapping[str, Model]) -> frozenset[str]:
    """Return the variables that the files need and that have no value, also in services of other profiles."""
    lacking = {name for name, _, _ in loader.unset({})} | loader.unset_in_env_files
    for service in services.values():
        lacking.update(name for name, value in service.get("environment", {}).items() if value is None)
    return frozenset(lacking)


def _stack_name(name: str) -> str:
    """Return the name if a stack can have it, and otherwise simplify it as Compose does."""
    if not label_value_problem(name):
        return name
    return re.sub(r"[^a-z0-9_-]", "", name.lower()).strip("_-") or name


def _variables(
    environment: Mapping[str, str], env_files: Sequence[str | Path], directory: Path, warnings: list[str]
) -> dict[str, str]:
    """Return the variables of the env files, or else of the folder's `.env`, with `environment` on top."""
    default_file = directory / ".env"
    if not env_files and disk().is_file(admitted(default_file)):
        env_files = [default_file]
    found: dict[str, str] = {}
    for path in env_files:
        found |= read_env_file(path, environment, warnings.append, earlier=found)
    return found | dict(environment)
