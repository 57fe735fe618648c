"""Shows the files and variables of a revision, for `stack config` and `stack diff`.

Whoever may write Secrets in the namespace can put anything into a revision. So its control characters are
escaped, except in a single file that is not printed to a terminal.
"""

from __future__ import annotations

import posixpath
import re
import sys
from collections.abc import Iterator

import click

from h9s._pb.stack_history_pb2 import RevisionContent, StoredFile
from h9s.api.manifests import text_encoding
from h9s.cli.errors import print_warning
from h9s.compose.reading.env_files import quoted
from h9s.diagnosis.verdict import count, listed
from h9s.errors import InvalidError, RefusedError
from h9s.syntax.control_characters import printable

_VARIABLE_NAME = re.compile(r"[\w.\[\]-]+")


def print_note(text: str) -> None:
    """Print a remark on stderr, where it does not get into a redirected file."""
    click.echo(shown_name(text), err=True)


def shown_name(name: str) -> str:
    """Return a path or another name as one line that is safe to print."""
    return printable(name).replace("\n", "\\n")


def shown_text(text: str) -> str:
    """Return a text that is safe to print. The line ends of Windows are kept."""
    return "\r\n".join(map(printable, text.split("\r\n")))


def text_of(content: bytes) -> str | None:
    """Return a file's text, or None if it is binary."""
    try:
        text = text_encoding.decode(content, "")
    except InvalidError:
        return None
    return None if "\0" in text else text


def is_confidential(path: str, content: RevisionContent) -> bool:
    """Return whether a file is likely to have passwords. It is then shown only on request."""
    if path not in content.files or path in content.compose_files:
        return False
    # A mounted file can have variables too.
    name = posixpath.basename(path)
    return content.files[path].confidential or name.endswith(".env") or name.startswith(".env.")


def ordered_paths(content: RevisionContent) -> list[str]:
    """Return the paths of the files: first the Compose files in their order, then the others by name."""
    paths = dict.fromkeys([*content.compose_files, *sorted(content.files)])
    return [path for path in paths if path in content.files]


def print_files(content: RevisionContent) -> None:
    """Print a single file as it is, and several with a header each."""
    paths = ordered_paths(content)
    if len(paths) == 1:
        _print_exactly(content.files[paths[0]])
    else:
        click.echo("\n".join(_section(path, content) for path in paths), nl=False)


def _section(path: str, content: RevisionContent) -> str:
    stored = content.files[path].content
    header, size = f"==> {shown_name(path)} <==\n", count(len(stored), "byte")
    text = text_of(stored)
    if text is None:
        return f"{header}(a binary file of {size})\n"
    if is_confidential(path, content):
        return f"{header}({size} that may have passwords: --file prints them)\n"
    return header + shown_text(text).removesuffix("\n") + "\n"


def print_file(content: RevisionContent, given: str) -> None:
    """Print the file with this path. Raises RefusedError if it is not stored."""
    path = posixpath.normpath(given)
    if path in content.files:
        _print_exactly(content.files[path])
    elif path in content.left_out:
        raise RefusedError(f"{path} is mounted, but a revision does not store its content")
    elif path == ".env":
        raise RefusedError(".env is not stored, only the variables that the files use: see --variables")
    else:
        raise RefusedError(f"the revision has no file {path}: it has {listed(ordered_paths(content), 20)}")


def _print_exactly(file: StoredFile) -> None:
    if not sys.stdout.isatty():
        click.echo(file.content, nl=False)
    elif (text := text_of(file.content)) is not None:
        click.echo(shown_text(text), nl=False)
    else:
        print_note(f"This is a binary file of {count(len(file.content), 'byte')}: redirect it into a file.")


def notes_on_the_rest(content: RevisionContent) -> Iterator[str]:
    """Yield sentences about all that belongs to the revision, and that its files do not show."""
    if content.variables:
        names = listed(sorted(content.variables), 10)
        yield f"The revision also has values for {names}: --variables prints them."
    if content.profiles:
        yield f"Its profiles: {', '.join(content.profiles)}."
    if content.left_out:
        yield f"Mounted, but not stored: {', '.join(sorted(content.left_out))}."


def env_file(content: RevisionContent) -> bytes:
    """Return the variables as a `.env` file. Warn of those that such a file cannot hold."""
    lines = []
    for name, variable in sorted(content.variables.items()):
        if not _VARIABLE_NAME.fullmatch(name):
            print_warning(f"the variable {name!r} is left out, because .env cannot have such a name")
            continue
        value = variable.value.decode(errors="replace")
        if value.encode() != variable.value:
            print_warning(f"the value of {name} is not UTF-8, so it is not exact: set it in the shell")
        lines.append(f"{name}={quoted(value)}\n")
    return "".join(lines).encode()
