"""Maps image names to programs of this machine. The functions are pure."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from h9s.api.details import Fault
from h9s.api.stacks.stack_volumes import END_OF_NAMES, LIST, PACK
from h9s.kubelet.runtime.interface import ImagePullError
from h9s.syntax.image_names import SANDBOX_REPOSITORY

#: An interpreter as light as it gets: no site packages, no environment, no user paths.
PYTHON = (sys.executable, "-S", "-E", "-I")
_HERE = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Program:
    """The equivalent of an image's ENTRYPOINT and CMD. If both are empty, the container's own arguments
    are the command."""

    entrypoint: tuple[str, ...] = ()
    default_arguments: tuple[str, ...] = ()


PROGRAMS: Mapping[str, Program] = {
    # Commands of a container run with this machine's own tools.
    "busybox": Program(default_arguments=("sh",)),
    "h9s-hello": Program(entrypoint=(*PYTHON, str(_HERE / "hello.py"))),
}


def find(image: str) -> Program | None:
    """Return the program for an image, whatever its registry and tag."""
    if image.partition(":")[0] == SANDBOX_REPOSITORY:
        return Program(entrypoint=(*PYTHON, "-c", "import signal; signal.pause()"))
    return PROGRAMS.get(image.partition("@")[0].rpartition("/")[2].partition(":")[0])


def archive_command(verb: str, path: str = "") -> tuple[str, ...]:
    """Return the command that does the work of `stack_volumes.ARCHIVE`. That is the archiver, which the
    howbelet runs for a container to copy files out of a volume or into one.

    `verb` is PACK (write an archive of `path`), UNPACK (read one into `path`) or LIST (name the image's
    VOLUMEs). LIST prints nothing, because this runtime has no images. UNPACK first prints the names of the
    existing files.
    """
    if verb == LIST:
        return ("true",)
    if verb == PACK:
        return "tar", "--create", f"--directory={Path(path).parent}", "--", Path(path).name
    # The shell gets `path` as $0.
    names = f"""find "$0"/* -mindepth 1 -printf '%P\\0' 2>/dev/null && printf '{END_OF_NAMES}\\0'"""
    unpack = 'tar --extract --numeric-owner --directory="$0" && sync --file-system "$0"/*'
    return "sh", "-c", f"{names}; {unpack}", path


def command_line(image: str, command: Sequence[str], arguments: Sequence[str]) -> tuple[str, ...]:
    """Return the command to run, from the container's command and arguments. Raises ImagePullError if there
    is none."""
    if command:
        return (*command, *arguments)
    program = find(image)
    if program is None:
        raise ImagePullError("ErrImagePull", explanation(image), Fault.NO_PROGRAM)
    return (*program.entrypoint, *(arguments or program.default_arguments))


def explanation(image: str) -> str:
    """Return why an image cannot run here."""
    return (
        f"the process runtime has no images: it knows no program for {image!r} (it knows "
        f"{', '.join(sorted(PROGRAMS))}). Give the container a command of this machine, or use Docker"
    )
