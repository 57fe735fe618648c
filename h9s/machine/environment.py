"""The Docker and proxy variables that h9s' systemd service takes over from the shell that installs it.

They are in a file for systemd's `EnvironmentFile=`, which only root can read: a proxy's URL may have a
password. Commands read it too, so that they find the same engine and proxy as the service.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path

from h9s.errors import UsageError, usage_error_from_os
from h9s.files.durable import replace_file

_NAMES = re.compile(r"DOCKER_[A-Z_]+|(HTTPS?|ALL|NO)_PROXY|(https?|all|no)_proxy")
_ASSIGNMENT = re.compile(r"\s*(\w+)\s*=\s*(.*?)\s*")


def parse(text: str) -> dict[str, str]:
    """Return the variables in the lines of an environment file, as systemd reads them."""
    variables = {}
    for match in filter(None, map(_ASSIGNMENT.fullmatch, text.split("\n"))):
        name, value = match.groups()
        if quoted := re.fullmatch(r'"(.*)"', value):
            variables[name] = re.sub(r'\\([\\"$`])', r"\1", quoted[1])
        elif quoted := re.fullmatch(r"'(.*)'", value):
            variables[name] = quoted[1]
        else:
            variables[name] = re.sub(r"\\(.)", r"\1", value)
    return variables


def with_variables(text: str, given: Mapping[str, str]) -> str:
    """Return the text of an environment file with the `given` variables set. An empty value removes its
    variable. Other lines stay as they are."""
    # Some programs prefer https_proxy, others HTTPS_PROXY: a new value replaces both.
    replaced = {name.upper() for name in given}
    kept = [
        line
        for line in text.splitlines()
        if not ((match := _ASSIGNMENT.fullmatch(line)) and match[1].upper() in replaced)
    ]
    escaped = {name: re.sub(r'([\\"$`])', r"\\\1", value) for name, value in sorted(given.items()) if value}
    return "".join(f"{line}\n" for line in (*kept, *(f'{name}="{value}"' for name, value in escaped.items())))


def inherited() -> dict[str, str]:
    """Return those of this process's variables that the service gets. Raises UsageError for one that it
    cannot."""
    variables = {name: value for name, value in os.environ.items() if _NAMES.fullmatch(name)}
    for name, value in variables.items():
        if not value.isprintable():
            raise UsageError(f"${name} has a line break or another character that cannot be printed")
    return variables


def save(path: Path, given: Mapping[str, str]) -> bool:
    """Write these variables into the file. Return whether that changes one. Raises UsageError."""
    before = _read(path)
    after = with_variables(before, given)
    if parse(after) == parse(before):
        return False
    with usage_error_from_os(f"cannot write {path}"):
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.exists():
            path.chmod(0o600)
        replace_file(path, after.encode())
    return True


def load(path: Path, *, changes: Mapping[str, str] | None = None) -> None:
    """Give this process the service's variables, as they are after these changes. Raises UsageError."""
    os.environ.update(parse(with_variables(_read(path), changes or {})))


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise UsageError(f"cannot read {path}: {error}") from error
