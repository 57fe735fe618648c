"""Programs of conda-forge that only a few tests need, fetched once into the cache of tools."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.slowness import scaled
from tests.kubernetes.tools import cached


def conda_forge_program(name: str, version: str, *, package: str = "", directory: str = "bin") -> Path:
    """A program, by default of the package with its name. It must need no other file. `directory` is where
    the package has it."""

    def install(scratch: Path, folder: Path) -> None:
        if shutil.which("micromamba") is None:
            pytest.skip(f"needs micromamba, to get {name} from conda-forge")
        options = ["--yes", "--quiet", "--no-deps", "--override-channels", "--channel=conda-forge"]
        command = [
            "micromamba",
            "create",
            *options,
            f"--prefix={scratch / 'prefix'}",
            f"{package or name}={version}",
        ]
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL, timeout=scaled(600))
        shutil.copy(scratch / "prefix" / directory / name, folder)

    return cached(f"{name}-{version}", install) / name
