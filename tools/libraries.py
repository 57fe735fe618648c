"""Writes the requirements files of h9s/machine/libraries, with the hashes that the package index has for the
versions in h9s/constraints.txt."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from h9s.machine.installation import NEWEST_PYTHON, OLDEST_PYTHON
from h9s.machine.libraries import FOLDER, versions_in
from h9s.programs.runner import run_to_end

_ROOT = Path(__file__).parents[1]
_MINORS = range(OLDEST_PYTHON[1], NEWEST_PYTHON[1] + 1)
#: These libraries publish no wheel.
_SOURCE_ONLY = ("pysyncobj",)
_HEADER = "# Written by scripts/libraries. Do not edit.\n"


def _resolve(source: str, minor: int, *, text: str = "") -> list[str]:
    """Return the requirements for Linux and one version of Python, each with its lines of hashes."""
    options = ["--python-platform=linux", f"--python-version=3.{minor}", "--constraints=h9s/constraints.txt"]
    options += ["--generate-hashes", "--no-header", "--no-annotate", "--system-certs"]
    command = [sys.executable, "-m", "uv", "pip", "compile", *options, source]
    output = run_to_end(command, cwd=_ROOT, stdin=None, input=text)
    return re.split(r"(?m)^(?=\w)", output)[1:]


def _with_marker(requirement: str, minors: list[int]) -> str:
    """Limit a requirement to these versions of Python, which follow each other."""
    bounds = []
    if minors[0] > _MINORS[0]:
        bounds.append(f'python_version >= "3.{minors[0]}"')
    if minors[-1] < _MINORS[-1]:
        bounds.append(f'python_version < "3.{minors[-1] + 1}"')
    return requirement.replace(" \\", f" ; {' and '.join(bounds)} \\", 1) if bounds else requirement


def main() -> None:
    """Write the three files."""
    minors_of: dict[str, list[int]] = {}
    for minor in _MINORS:
        for requirement in _resolve("pyproject.toml", minor):
            minors_of.setdefault(requirement, []).append(minor)
    files = {"wheels": [], "sources": [], "build": _resolve("-", _MINORS[0], text="setuptools")}
    for requirement, minors in sorted(minors_of.items()):
        ((name, _),) = versions_in(requirement)
        files["sources" if name in _SOURCE_ONLY else "wheels"].append(_with_marker(requirement, minors))
    for name, requirements in files.items():
        (_ROOT / FOLDER / f"{name}.txt").write_text(_HEADER + "".join(requirements))


if __name__ == "__main__":
    main()
