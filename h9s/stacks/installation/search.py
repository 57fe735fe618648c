"""Finds and reads the stacks below a folder.

1. A folder with a file of a usual name, such as `compose.yaml`, is one stack. It is read as Compose would
   read it, and the Compose files that this leaves out are reported.
2. In any other folder, each YAML file that defines services is a stack. Unless the file has `name:`, the
   stack is named after the file, since all files of the folder would otherwise get the same name.
3. Hidden folders, `node_modules` and the folders that a stack mounts are not searched. A mounted folder that
   has Compose files is reported.
4. A file that another stack includes is a part of that stack, and no stack of its own. So is a file whose
   services another stack extends, unless it has a usual name.
5. Of stacks with the same name, all but one are read again under another (`namesakes.py`).
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from h9s.compose import Project, default_files, read_project
from h9s.compose.conversion.traefik.proxy import has_socket
from h9s.compose.files import read_text, shown
from h9s.errors import InvalidError
from h9s.stacks.installation.namesakes import Namesake, choose_names

_MAX_STACKS = 1000
_MAX_FOLDERS = 100_000
USUAL_NAME = re.compile(r"(docker-)?compose\.ya?ml")
#: The words in a file's name that say what the file is, and not which stack.
_GENERAL_WORDS = re.compile(r"(?:^|[-_.])(?:docker[-_])?(?:compose|stack|swarm)(?=$|[-_.])")
_SERVICES = re.compile(r"""^["']?services["']?\s*:""", re.MULTILINE)
_CONTAINER = re.compile(r"""\b(?:image|build|extends)["']?\s*:""")


@dataclass(frozen=True)
class Found:
    """A stack as it was read. If it has no project, `problem` says why."""

    name: str
    files: Sequence[str]
    #: The options of `stack deploy` that read it in the same way.
    arguments: Sequence[str]
    project: Project | None
    problem: str = ""
    #: The name that Docker gives it, if it needs another one because a second stack has that name too.
    former_name: str = ""


def find_stacks(
    root: Path, *, environment: Mapping[str, str], env_files: Sequence[str], profiles: Sequence[str]
) -> tuple[list[Found], list[str]]:
    """Return the stacks, and a line for each file or folder that may hold another but was not checked.

    Raises InvalidError if there is no stack, or too many stacks or folders.
    """
    reader = _Reader(environment, env_files, profiles)
    search = _Search(root, reader)
    search.walk()
    if not search.stacks:
        raise InvalidError("\n".join([f"there is no Compose file below {shown(root)}", *search.skipped]))
    unread = _unread_files(search.files_in_usual_folders, search.stacks)
    skipped = search.skipped + [f"{shown(file)}: Compose does not read it by default" for file in unread]
    return _with_own_names(_without_parts(search.stacks), reader), skipped


def as_namesakes(stacks: Sequence[Found]) -> list[Namesake]:
    """Return the stacks that could be read, with the names that Docker gives them."""
    return [
        Namesake(each.former_name or each.name, os.path.abspath(each.files[0]), each.project)
        for each in stacks
        if each.project is not None
    ]


@dataclass(frozen=True)
class _Reader:
    """Reads stacks with the variables and profiles that the user has chosen for all of them."""

    environment: Mapping[str, str]
    env_files: Sequence[str]
    profiles: Sequence[str]

    def read(self, file: Path, name: str = "") -> Found:
        """Return the stack of a file. One that cannot be read is returned with its problem."""
        files = [str(file)]
        if USUAL_NAME.fullmatch(file.name):
            try:
                files = default_files(file.parent, self.environment)
            except InvalidError as error:
                return Found(name or file.parent.name, files, self._arguments(files), None, error.message)
        return self.read_files(files, name, default_name=file.parent.name)

    def read_files(self, files: Sequence[str], name: str, default_name: str = "") -> Found:
        """Return the stack of these files. `default_name` is for one that has no `name` and a problem."""
        try:
            project = read_project(
                files,
                environment=self.environment,
                env_files=self.env_files,
                profiles=self.profiles,
                name=name,
            )
        except InvalidError as error:
            return Found(name or default_name, files, self._arguments(files), None, error.message)
        return Found(project.name, files, self._arguments(files), project)

    def _arguments(self, files: Sequence[str]) -> list[str]:
        arguments = []
        for file in files:
            arguments += ["-c", shown(file)]
        for env_file in self.env_files:
            arguments += ["--env-file", env_file]
        for profile in self.profiles:
            arguments += ["--profile", profile]
        return arguments


class _Search:
    """One walk through the folders below a root, which applies rules 1 to 3."""

    def __init__(self, root: Path, reader: _Reader) -> None:
        self._root = root
        self._reader = reader
        self._mounted_folders: set[str] = set()
        self.stacks: list[Found] = []
        #: A line for each file or folder that was not checked.
        self.skipped: list[str] = []
        #: All Compose files of the folders that have a file of a usual name.
        self.files_in_usual_folders: list[Path] = []

    def walk(self) -> None:
        """Visit the root and the folders below it. Raises InvalidError if there is too much to check."""
        folders = os.walk(os.path.abspath(self._root), onerror=self._report_unreadable)
        for visited, (folder, subfolders, file_names) in enumerate(folders):
            if visited == _MAX_FOLDERS:
                raise InvalidError(
                    f"{shown(self._root)} has more than {_MAX_FOLDERS:,} folders: name one that holds less"
                )
            self._add_stacks_among(_yaml_files(folder, file_names))
            # os.walk descends only into the folders that remain in this list.
            subfolders[:] = self._subfolders_to_search(folder, subfolders)

    def _report_unreadable(self, error: OSError) -> None:
        self.skipped.append(f"{shown(error.filename)}: {error.strerror}")

    def _add_stacks_among(self, files: Sequence[Path]) -> None:
        """Read the stacks of one folder, which has these YAML files."""
        usual = [file for file in files if USUAL_NAME.fullmatch(file.name)]
        others = [file for file in files if file not in usual and self._has_services(file)]
        if usual:
            self.files_in_usual_folders += usual + others
            self._add_stack(usual[0])
        elif len(others) == 1 and "compose" in others[0].stem:
            # A single file such as `compose.prod.yaml` is a variant of the folder's stack, and has its name.
            self._add_stack(others[0])
        else:
            for file in others:
                self._add_stack(file, default_name=name_in(file))

    def _has_services(self, file: Path) -> bool:
        try:
            text = read_text(file)
        except InvalidError as error:
            self.skipped.append(error.message)
            return False
        return defines_services(text)

    def _add_stack(self, file: Path, default_name: str = "") -> None:
        """Read a stack. If the file has no `name:`, it gets `default_name`, or else that of its folder."""
        stack = self._reader.read(file)
        self._mounted_folders.update(data_folders(stack.project))
        names_itself = stack.project is not None and ("name",) in stack.project.places
        if default_name and not names_itself:
            stack = self._reader.read(file, default_name)
        self.stacks.append(stack)
        if len(self.stacks) > _MAX_STACKS:
            raise InvalidError(
                f"{shown(self._root)} has more than {_MAX_STACKS:,} stacks: check its folders one by one"
            )

    def _subfolders_to_search(self, folder: str, names: Sequence[str]) -> list[str]:
        to_search = []
        for name in sorted(names):
            path = os.path.join(folder, name)
            if path in self._mounted_folders:
                self._report_mounted(path)
            elif not name.startswith(".") and name != "node_modules":
                to_search.append(name)
        return to_search

    def _report_mounted(self, folder: str) -> None:
        """Report a mounted folder if it has Compose files, directly or one level down."""
        if glob.glob("*compose.y*ml", root_dir=folder) or glob.glob("*/*compose.y*ml", root_dir=folder):
            self.skipped.append(
                f"{shown(folder)}: a stack mounts this folder; if its Compose files are stacks, check it"
                " separately"
            )


def _yaml_files(folder: str, names: Sequence[str]) -> list[Path]:
    """Return the regular YAML files among the names in a folder, except for hidden ones."""
    files = []
    for name in sorted(names):
        path = Path(folder, name)
        if name.endswith((".yml", ".yaml")) and not name.startswith(".") and os.path.isfile(path):
            files.append(path)
    return files


def _unread_files(files: Sequence[Path], stacks: Sequence[Found]) -> list[Path]:
    """Return those of the files that none of the stacks has read, included or extended."""
    read: set[str] = set()
    for stack in stacks:
        read.update(os.path.realpath(file) for file in stack.files)
        if stack.project is not None:
            read.update(stack.project.included, stack.project.extended)
    return [file for file in files if os.path.realpath(file) not in read]


def _without_parts(stacks: Sequence[Found]) -> list[Found]:
    """Return the stacks that are not just a part of another one (rule 4)."""
    parts: set[str] = set()
    for stack in stacks:
        if stack.project is None:
            continue
        parts.update(stack.project.included)
        for file in stack.project.extended:
            if not USUAL_NAME.fullmatch(os.path.basename(file)):
                parts.add(file)
    return [stack for stack in stacks if os.path.realpath(stack.files[0]) not in parts]


def _with_own_names(stacks: Sequence[Found], reader: _Reader) -> list[Found]:
    """Apply rule 5. A file is read again because it may use the name, as `${COMPOSE_PROJECT_NAME}`."""
    new_names = choose_names(as_namesakes(stacks))
    named = []
    for stack in stacks:
        file = os.path.abspath(stack.files[0])
        if file in new_names:
            named.append(replace(reader.read_files(stack.files, new_names[file]), former_name=stack.name))
        else:
            named.append(stack)
    return named


def name_in(file: Path) -> str:
    """Return the stack's name in the name of a file: `shop` for `docker-compose.shop.yml`, and "" for
    `stack.yml`."""
    return _GENERAL_WORDS.sub("", file.stem).strip("-_.")


def defines_services(text: str) -> bool:
    """Return whether YAML looks like a Compose file, and not like another file with the key `services`."""
    return bool(_SERVICES.search(text) and _CONTAINER.search(text))


def data_folders(project: Project | None) -> Iterator[str]:
    """Yield the folders inside a project that its services mount.

    A service with Docker's socket is left out. It may be a manager of stacks, which mounts their folders.
    """
    if project is None:
        return
    inside_project = os.path.join(project.directory, "")
    for service in project.services.values():
        if has_socket(service):
            continue
        for mount in service.get("volumes", ()):
            if mount.get("local") and mount["source"].startswith(inside_project):
                yield mount["source"]
