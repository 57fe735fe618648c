"""Writes a revision into a folder from which it can be deployed, for `stack config --output-dir`.

The rules are:

1. The folder must be new or empty. So nothing is overwritten, and no link can lead out of it.
2. It stands for the innermost folder that held all paths of the project. So a path such as `../common.yaml`
   stays inside, whatever the revision claims, and the project moves into a subfolder instead.
3. The variables go into `.env`. If the revision has a file of that name, they go into another file.
"""

from __future__ import annotations

import os
import posixpath
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from h9s._pb.stack_history_pb2 import RevisionContent, StackRevision
from h9s.cli.stacks.stored_files import env_file
from h9s.compose.files import File
from h9s.compose.reading.variables import PROJECT_NAME
from h9s.compose.stored.source import absolute
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, RefusedError
from h9s.stacks.members import Stack

_ENV = ".env"


@dataclass(frozen=True)
class Export:
    """What to write. All paths are relative to the folder that the user has named, and have no `..`."""

    files: dict[str, File]
    folders: list[str]
    #: The deploy must run in this folder, with these arguments.
    working_directory: str
    arguments: list[str]

    def command(self, target: Path) -> str:
        """Return the shell's command that deploys what was written into `target`."""
        folder = shlex.quote(_as_argument(str(target / self.working_directory)))
        return f"cd {folder} && howbectl stack deploy {shlex.join(self.arguments)}"


def plan_export(stack: Stack, content: RevisionContent) -> Export:
    """Decide where each file goes. Raises RefusedError if the revision's paths cannot be those of files."""
    root = _root_of(stack, content)

    def place(path: str) -> str:
        return posixpath.relpath(absolute(content, path), root)

    files = {}
    for path, file in content.files.items():
        # howbectl cannot decrypt, so a deploy would take an encrypted password for the real one.
        data = file.decrypted if file.HasField("decrypted") else file.content
        files[place(path)] = File(data, file.mode & 0o777)
    working_directory = place(_shell_folder(content))
    folders = [place("."), working_directory, *map(place, content.empty_folders)]

    def argument(path: str) -> str:
        return _as_argument(posixpath.relpath(f"/{place(path)}", f"/{working_directory}"))

    arguments = [word for path in content.compose_files for word in ("-c", argument(path))]
    arguments += [word for profile in content.profiles for word in ("--profile", profile)]
    taken = {*files, *folders, *map(place, content.left_out)}
    env_name = _ENV
    while place(env_name) in taken:
        env_name = f"stack{env_name}" if env_name == _ENV else f"_{env_name}"
    if content.variables or env_name != _ENV:
        files[place(env_name)] = File(env_file(content), 0o600)
    if env_name != _ENV:
        arguments += ["--env-file", argument(env_name)]
    arguments += ["-n", stack.namespace] if _needs_folder_name(stack, content) else stack.arguments.split()

    _require_possible(files, folders)
    return Export(files, folders, working_directory, arguments)


def _root_of(stack: Stack, content: RevisionContent) -> str:
    """Return the innermost folder that held all paths of the project, on the machine that it came from."""
    folders = [".", _shell_folder(content)]
    if _needs_folder_name(stack, content):
        folders.append("..")
    mounted = [*content.empty_folders, *content.left_out]
    paths = [absolute(content, path) for path in (*folders, *mounted, *content.compose_files, *content.files)]
    return posixpath.commonpath(paths)


def _shell_folder(content: RevisionContent) -> str:
    """Return the folder that `${PWD}` has stood for."""
    if "PWD" in content.variables:
        return content.variables["PWD"].value.decode(errors="replace")
    return "."


def _needs_folder_name(stack: Stack, content: RevisionContent) -> bool:
    """Return whether the files use COMPOSE_PROJECT_NAME, and it had the folder's name instead of the stack's.

    A deploy gives it that value again only from a folder of that name, and without the argument STACK.
    """
    if content.project_name == stack.name or content.project_name != posixpath.basename(content.directory):
        return False
    return any(PROJECT_NAME.encode() in file.content for file in content.files.values())


def _as_argument(path: str) -> str:
    """Return the path in a form that cannot be taken for an option."""
    return f"./{path}" if path.startswith("-") else path


def _require_possible(files: dict[str, File], folders: list[str]) -> None:
    for path in (*files, *folders):
        # On Windows, a backslash or a drive would lead out of the folder.
        if "\0" in path or (os.name == "nt" and ("\\" in path or ":" in path)):
            raise RefusedError(f"the revision has the path {path!r}, which no file can have here")
    parents = {str(parent) for path in (*files, *folders) for parent in PurePosixPath(path).parents}
    if both := sorted(files.keys() & {".", *folders, *parents}):
        raise RefusedError(f"the revision is damaged: {both[0]} is both a file and a folder")


def write_export(export: Export, target: Path) -> None:
    """Write the files and folders. Raises RefusedError unless `target` is new or empty, and CommandError."""
    try:
        if os.path.lexists(target) and not (target.is_dir() and not os.listdir(target)):
            raise RefusedError(f"{target} exists, and is not an empty folder: name a new one")
        # The files can have passwords, and keep their modes because containers see those.
        target.mkdir(mode=0o700, parents=True, exist_ok=True)
        # An empty folder that was there before may be open to other users.
        target.chmod(0o700)
        for folder in export.folders:
            (target / folder).mkdir(parents=True, exist_ok=True)
        for path, file in export.files.items():
            (target / path).parent.mkdir(parents=True, exist_ok=True)
            _create(target / path, file)
    except OSError as error:
        raise CommandError(
            f"cannot write {error.filename or target}: {error.strerror}. Do not deploy from {target}"
        ) from error


def _create(path: Path, file: File) -> None:
    with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as output:
        output.write(file.content)
    path.chmod(file.mode)


def export_warnings(content: RevisionContent, revision: StackRevision, last: StackRevision) -> Iterator[str]:
    """Yield the reasons why a deploy of the written files may differ from the revision."""
    if copied := sorted(path for path, each in content.left_out.items() if each.fingerprint):
        yield (
            f"the content of {listed(copied, 10)} is not stored: put it back before you deploy, or the"
            " services"
            " lose it"
        )
    if built := sorted(name for name, service in revision.services.items() if service.built):
        yield f"the sources of {listed(built, 10)} are not stored: add them before you deploy"
    if outside := sorted(path for path in content.files if path.startswith("../")):
        yield (
            f"outside the project's folder: {listed(outside)}. If the Compose files name such a file with ~"
            " or"
            " an absolute path, a deploy reads this machine's own instead"
        )
    if decrypted := sorted(path for path, file in content.files.items() if file.HasField("decrypted")):
        yield f"written without their encryption, so do not commit them: {listed(decrypted, 10)}"
    if overridden := sorted(_overridden_by_shell(content)):
        yield f"your shell has other values for {listed(overridden, 10)}, and a deploy would use those"
    if revision.options != last.options:
        yield (
            f"revision {revision.number} had other options than the stack remembers now: `howbectl stack"
            " diff`"
            " shows them"
        )


def _overridden_by_shell(content: RevisionContent) -> Iterator[str]:
    for name, value in os.environ.items():
        if (
            name != "PWD"
            and name in content.variables
            and os.fsencode(value) != content.variables[name].value
        ):
            yield name
