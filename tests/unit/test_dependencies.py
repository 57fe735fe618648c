"""The files with exact versions agree with the ranges in pyproject.toml."""

from __future__ import annotations

import tomllib

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from h9s.machine import libraries
from h9s.machine.image.packages import installed_packages
from tests.conftest import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
NEEDED = [Requirement(text) for text in PROJECT["dependencies"]]


def exact_versions(file: str) -> dict[str, str]:
    lines = [line for line in (ROOT / file).read_text().splitlines() if line and not line.startswith("#")]
    found = {}
    for requirement in map(Requirement, lines):
        (version,) = requirement.specifier
        assert version.operator == "=="
        found[requirement.name.lower().replace("_", "-")] = version.version
    return found


def test_what_is_installed_has_an_exact_version_in_its_range():
    exact = exact_versions("h9s/constraints.txt")
    tools = [Requirement(text) for text in PROJECT["optional-dependencies"]["dev"]]
    # Only Linux gets the exact versions.
    needed = [one for one in NEEDED if "darwin" not in str(one.marker)]
    assert [one for one in (*needed, *tools) if not one.specifier.contains(exact.get(one.name, ""))] == []


def test_the_lowest_versions_are_the_lower_bounds():
    exact = exact_versions("requirements-lowest.txt")
    for one in NEEDED:
        (bound,) = (part for part in one.specifier if part.operator in (">=", "=="))
        assert Version(exact[one.name]) == Version(bound.version)


def test_the_hashes_are_those_of_the_exact_versions():
    """If this fails, run scripts/libraries."""
    files = [ROOT / libraries.FOLDER / name for name in ("wheels.txt", "sources.txt")]
    hashed = {each for file in files for each in libraries.versions_in(file.read_text())}
    exact = libraries.versions_in((ROOT / "h9s/constraints.txt").read_text())
    assert hashed <= {(canonicalize_name(name), version) for name, version in exact}

    # Libraries are installed without their dependencies, so the files have to name all of these too.
    names = {name for name, _ in hashed}
    assert {one.name for one in NEEDED} <= names
    assert {canonicalize_name(each.name) for each in installed_packages()} - {"h9s"} <= names
