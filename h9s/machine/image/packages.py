"""Copies h9s and the Python packages that it needs into an image, however h9s was installed here."""

from __future__ import annotations

import compileall
import re
import sys
from collections.abc import Iterator
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path

import h9s
from h9s import git_commit
from h9s.errors import UsageError
from h9s.machine.image.root import ImageRoot

_FOLDER = "usr/lib/h9s"
#: The Python of h9s in the image.
PYTHON = f"/{_FOLDER}/bin/python3"
_PACKAGES = f"{_FOLDER}/lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
_PROGRAM = """\
#!{python}
import sys
from {module} import {function}
sys.exit({function}())
"""
#: These files of a package record how it was installed on this machine, so they are not copied.
_RECORDS = ("RECORD", "direct_url.json")


def add_packages(root: ImageRoot, *, interpreter: str) -> None:
    """Add a virtual environment with h9s, and its programs in /usr/local/bin.

    `interpreter` is the path of Python in the image, of the same minor version as this process's. Raises
    UsageError if packages cannot be told apart from others on this machine.
    """
    folder = Path(interpreter).parent
    root.add_file(f"{_FOLDER}/pyvenv.cfg", f"home = {folder}\ninclude-system-site-packages = false\n")
    root.add_link(f"{_FOLDER}/bin/python3", interpreter)
    source = Path(h9s.__file__).parent
    # Without compiled modules, every new container would compile them. A failure is ignored: if this user may
    # not write here, the installation has already compiled them.
    compileall.compile_dir(source, quiet=2)
    root.copy_tree(source, f"{_PACKAGES}/h9s")
    if not (source / git_commit.RECORD).exists():
        root.add_file(f"{_PACKAGES}/h9s/{git_commit.RECORD}", str(git_commit.commit_of(source)))
    for package in installed_packages():
        if package.files is None:
            raise UsageError(
                f"the files of {package.name} are unknown, because it was not installed by pip: install h9s "
                "with scripts/install, pipx or in a virtual environment"
            )
        for file in package.files:
            # Skip the programs of packages, which lie outside site-packages (".."), and the files of h9s,
            # which were copied above. The files of an editable installation would point to this machine's
            # checkout.
            if (
                file.parts[0] not in ("..", "h9s")
                and file.name not in _RECORDS
                and "editable" not in file.name
            ):
                root.copy(Path(str(file.locate())), f"{_PACKAGES}/{file}")
    for program in distribution("h9s").entry_points.select(group="console_scripts"):
        text = _PROGRAM.format(python=PYTHON, module=program.module, function=program.attr)
        root.add_file(f"usr/local/bin/{program.name}", text, mode=0o755)


def installed_packages() -> Iterator[Distribution]:
    """Yield h9s and all that it needs. Raises UsageError if h9s is not installed."""
    waiting = ["h9s"]
    seen: set[str] = set()
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        try:
            package = distribution(name)
        except PackageNotFoundError:
            if name == "h9s":
                raise UsageError("h9s runs from a source tree here: install it first") from None
            # Skip a requirement that is not installed. It applies only to other Pythons or other systems.
            continue
        yield package
        # Requirements with "extra ==" are optional, and are left out.
        waiting += [_name(needed) for needed in package.requires or () if "extra ==" not in needed]


def _name(requirement: str) -> str:
    """Return the name at the beginning of a requirement, in the one form that all its spellings have."""
    found = re.match(r"[\w.-]+", requirement)
    assert found is not None, requirement
    return re.sub(r"[-_.]+", "-", found[0]).lower()
