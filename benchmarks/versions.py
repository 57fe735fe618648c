"""Runs a benchmark on another version of h9s, with the libraries that are installed for this one."""

from __future__ import annotations

import compileall
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.report import Result
from cluster.releases import unpack
from h9s.errors import UnavailableError


def _prepare(commit: str, folder: Path) -> None:
    unpack(commit, folder, also=("benchmarks", "cluster"))
    compileall.compile_dir(folder / "h9s", quiet=2)


def measure_version(commit: str, arguments: Sequence[str]) -> list[Result]:
    """Run that commit's `bench` with these arguments. Raises UsageError and UnavailableError."""
    with tempfile.TemporaryDirectory() as folder:
        _prepare(commit, Path(folder))
        done = subprocess.run(
            [sys.executable, "-P", "-m", "benchmarks", "--json", *arguments],
            env=os.environ | {"PYTHONPATH": folder},
            stdout=subprocess.PIPE,
            check=False,
        )
    if done.returncode != 0:
        raise UnavailableError(f"the benchmark of {commit} ended with exit code {done.returncode}")
    return [Result(**each) for each in json.loads(done.stdout)["results"]]
