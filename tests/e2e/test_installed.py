"""h9s as users have it: a wheel, with the oldest versions of the packages that it needs, and no checkout."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from h9s.clock import system_random
from h9s.git_commit import RECORD, GitCommit, commit_of
from h9s.local_cluster.ports import find_base_port
from h9s.machine.installation import Pip
from tests.conftest import ROOT

#: Prints the folder of the environment with the lowest versions.
LOWEST = '. scripts/_environment.sh; ensure_environment lowest; echo "$lowest"'


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return Pip(tmp_path_factory.mktemp("wheel"), [], sys.executable).build(str(ROOT))


def test_the_wheel_has_every_file_of_the_package(wheel: Path):
    files = {
        str(path.relative_to(ROOT))
        for path in (ROOT / "h9s").rglob("*")
        if path.is_file() and path.suffix != ".pyc"
    }
    with ZipFile(wheel) as archive:
        assert files - set(archive.namelist()) == set()


def test_the_wheel_has_the_manual_without_its_pictures(wheel: Path):
    pages = {f"h9s/manual/{path.relative_to(ROOT)}" for path in (ROOT / "docs").rglob("*.md")}
    with ZipFile(wheel) as archive:
        packed = {name for name in archive.namelist() if name.startswith("h9s/manual/")}
    assert packed == {*pages, "h9s/manual/mkdocs.yml"}


def test_the_wheel_knows_its_commit(wheel: Path):
    with ZipFile(wheel) as archive:
        assert GitCommit(*archive.read(f"h9s/{RECORD}").decode().split()) == commit_of(ROOT / "h9s")


@pytest.fixture(scope="module")
def programs(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The programs of a virtual environment with the wheel and the lowest versions."""
    done = subprocess.run(["bash", "-c", LOWEST], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    lowest = Path(done.stdout.strip())
    folder = tmp_path_factory.mktemp("environment")
    subprocess.run([lowest / "bin/python", "-m", "venv", "--without-pip", folder], check=True)
    (packages,) = lowest.glob("lib/python*/site-packages")
    (folder / packages.relative_to(lowest) / "lowest.pth").write_text(str(packages))
    pip = [sys.executable, "-m", "pip", f"--python={folder}/bin/python"]
    # A checkout in PYTHONPATH counts as installed.
    subprocess.run([*pip, "install", "--quiet", "--no-deps", "--ignore-installed", wheel], check=True)
    return folder / "bin"


def test_a_local_cluster_runs_from_an_empty_folder(programs: Path, tmp_path: Path):
    folder = tmp_path / "empty"
    folder.mkdir()

    def run(*command: str) -> str:
        environment = {"HOME": str(tmp_path), "PATH": f"{programs}:/usr/bin:/bin"}
        done = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    base_port = find_base_port(workers=1, rng=system_random())
    try:
        assert "3 pods of hello answer" in run(
            "h9s", "up", "--runtime=process", "--workers=1", f"--base-port={base_port}"
        )
        assert run("howbectl", "get", "pods").count("Running") == 3
        assert "current-context: h9s\n" in (tmp_path / ".kube/config").read_text()
    finally:
        run("h9s", "down", "--wipe")
    assert [path.name for path in tmp_path.iterdir()] == ["empty"]
    assert list(folder.iterdir()) == []
