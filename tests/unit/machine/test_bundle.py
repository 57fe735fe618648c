"""The wheel and the archive that `h9s setup` sends to machines."""

from __future__ import annotations

import gzip
import os
import subprocess
import sys
import tomllib
from zipfile import ZipFile

import pytest

from h9s.errors import UsageError
from h9s.machine import bundle
from h9s.machine.installation import Wheel
from h9s.machine.libraries import for_python, versions_in
from h9s.machine.own_wheel import own_wheel
from tests.conftest import ROOT


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return Wheel.read(own_wheel(tmp_path_factory.mktemp("wheel")))


def test_the_own_wheel_is_complete_and_always_the_same(wheel, tmp_path):
    assert wheel.programs == tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    assert wheel.can_repair
    assert {"h9s/manual/mkdocs.yml", "h9s/manual/docs/index.md"} < set(ZipFile(wheel.path).namelist())
    assert not any(name.endswith(".pyc") for name in ZipFile(wheel.path).namelist())
    assert Wheel.read(own_wheel(tmp_path)).digest == wheel.digest


def test_each_python_gets_one_version_of_a_library(wheel):
    for minor in (11, 12, 13, 14):
        requirements = for_python(wheel.libraries.wheels, minor)
        names = [name for name, _ in versions_in(requirements)]
        assert len(names) == len(set(names)) == requirements.count("\n") - 1
        assert ("immutables" in names) == (minor < 14)
        assert "rpds-py" in names
        assert ";" not in requirements


def test_the_script_of_a_bundle_uses_no_index(wheel, tmp_path):
    library, python = tmp_path / "library.whl", tmp_path / "python"
    library.touch()
    python.write_text('#!/bin/sh\necho "$PIP_NO_INDEX $PYTHONPATH $*"; ls\n')
    python.chmod(0o755)
    subprocess.run(["tar", "-xf", "-"], input=bundle.pack(wheel.path, [library]), cwd=tmp_path, check=True)
    said = subprocess.check_output(
        ["h9s-bundle/install"], cwd=tmp_path, env=os.environ | {"PYTHON": str(python)}, text=True
    )
    packed = tmp_path / "h9s-bundle" / wheel.path.name
    assert said.startswith(f"1 {packed} -P -m h9s.machine.installation --find-links .\n")
    assert "library.whl" in said
    # The wheel can install itself without any library.
    command = [sys.executable, "-SP", "-m", "h9s.machine.installation", "--help"]
    subprocess.run(command, env={"PYTHONPATH": str(packed)}, check=True, capture_output=True)


def test_only_a_bundle_of_this_h9s_is_accepted(wheel, tmp_path):
    path, content = tmp_path / "bundle.tar", bundle.pack(wheel.path)
    path.write_bytes(content)
    assert bundle.read(path, wheel) == content
    with pytest.raises(UsageError, match="does not contain the h9s that this computer has"):
        bundle.read(path, Wheel(wheel.path, wheel.version, "another digest", {}, b"", True))
    for damaged in (b"", content[: len(content) // 2], gzip.compress(content, 1)):
        path.write_bytes(damaged)
        with pytest.raises(UsageError, match="is damaged, or is not an uncompressed bundle"):
            bundle.read(path, wheel)
