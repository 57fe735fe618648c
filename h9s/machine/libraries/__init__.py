"""The exact files of the libraries that h9s is installed with, by their SHA-256 hashes.

`scripts/libraries` writes the three requirements files of this folder. They are read from the wheel that is
installed, which may be of another version than the code that installs it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from zipfile import ZipFile

#: The place of the files in a wheel.
FOLDER = "h9s/machine/libraries"
_REQUIREMENT = re.compile(r"^([\w.-]+)==([\w.!+-]+)", re.MULTILINE)
#: The only markers that the files have.
_PYTHON_MARKER = re.compile(r'python_version (<|>=) "3\.(\d+)"')


@dataclass(frozen=True)
class Libraries:
    """The texts of the three files."""

    #: The libraries that publish wheels.
    wheels: str
    #: The libraries that publish only their source. None of them has code to compile.
    sources: str
    #: What builds the wheels of `sources`. It is not installed.
    build: str

    @classmethod
    def of(cls, wheel: ZipFile) -> Libraries | None:
        """Read them from a wheel of h9s. Return None for a version that has no such files."""
        if f"{FOLDER}/wheels.txt" not in wheel.namelist():
            return None
        return cls(*(wheel.read(f"{FOLDER}/{name}.txt").decode() for name in ("wheels", "sources", "build")))


def versions_in(requirements: str) -> list[tuple[str, str]]:
    """Return the name and the version of each library in a requirements file."""
    return _REQUIREMENT.findall(requirements)


def for_python(requirements: str, minor: int) -> str:
    """Return the requirements of Python 3.`minor`, without markers. pip evaluates markers for the Python that
    it runs in, even when it downloads for another one."""
    chosen = []
    for line in requirements.replace("\\\n", "").splitlines():
        bounds = _PYTHON_MARKER.findall(line)
        if all((minor < int(bound)) == (operator == "<") for operator, bound in bounds):
            chosen.append(re.sub(r";.*?(?= --hash)", "", line))
    return "\n".join(chosen) + "\n"
