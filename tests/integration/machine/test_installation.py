"""Versions of h9s beside each other, installed by pip from small wheels."""

from __future__ import annotations

import functools
import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from h9s.errors import RefusedError, UsageError
from h9s.machine.checks.python import check_python
from h9s.machine.commands import check_releases
from h9s.machine.installation import Installation, InstallationError, missing_packages
from h9s.machine.libraries import FOLDER
from h9s.machine.repair import repair_when_needed
from h9s.machine.upgrade.installed import InstalledVersions
from h9s.machine_parts.layout import Layout
from tests.conftest import ROOT


@functools.cache
def modules_of_repair() -> list[str]:
    """Fails if one of them needs a library."""
    listing = "print(*(m.__file__ for name, m in sys.modules.items() if name.startswith('h9s')))"
    command = [sys.executable, "-S", "-c", f"import sys, h9s.machine.repair; {listing}"]
    found = subprocess.check_output(command, cwd=ROOT, text=True)
    return [os.path.relpath(path, ROOT) for path in found.split()]


def write_wheel(
    folder: Path,
    version: str,
    *,
    programs: str = "h9s howbectl",
    needs: str = "",
    says: str = "",
    distribution: str = "h9s",
    repairs: bool = False,
    hashed: str = "",
) -> str:
    """A wheel whose programs print the version. `repairs`: it has the real code for that. `hashed`: the wheel
    of a library that it names by its hash."""
    info = f"{distribution}-{version}.dist-info"
    needs = f"Requires-Dist: {needs}\n" if needs else ""
    files = {
        f"{distribution}.py": f"def main():\n    print('h9s {version} {says}')\n",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {distribution}\nVersion: {version}\n{needs}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": "[console_scripts]\n"
        + "".join(f"{p}=h9s:main\n" for p in programs.split()),
    }
    if hashed:
        name, number, _ = Path(hashed).name.split("-", 2)
        digest = hashlib.sha256(Path(hashed).read_bytes()).hexdigest()
        files[f"{FOLDER}/wheels.txt"] = f"{name}=={number} \\\n    --hash=sha256:{digest}\n"
        files |= {f"{FOLDER}/sources.txt": "", f"{FOLDER}/build.txt": "builder==3.0\n"}
    if repairs:
        files["h9s/demo.py"] = files.pop("h9s.py")
        files[f"{info}/entry_points.txt"] = files[f"{info}/entry_points.txt"].replace("h9s:", "h9s.demo:")
        files |= {name: (ROOT / name).read_text() for name in modules_of_repair()}
    files[f"{info}/RECORD"] = "".join(f"{name},,{len(text)}\n" for name, text in files.items())
    path = folder / f"{distribution}-{version}-py3-none-any.whl"
    with ZipFile(path, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return str(path)


@pytest.fixture
def installation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Installation:
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    # Of this checkout there is one in PYTHONPATH.
    monkeypatch.delenv("PYTHONPATH", raising=False)
    return Installation(tmp_path / "opt/h9s", tmp_path / "bin", pip=sys.executable)


def run(installation: Installation, program: str) -> str:
    done = subprocess.run([installation.bin / program], capture_output=True, text=True, check=True)
    return done.stdout.strip()


def test_versions_are_installed_beside_each_other(installation: Installation, tmp_path: Path):
    old, new = write_wheel(tmp_path, "1.0", programs="howbectl old"), write_wheel(tmp_path, "2.0")
    installation.switch(installation.install(old))
    assert run(installation, "old") == "h9s 1.0"
    installation.install(new)
    assert (installation.current, installation.versions) == ("1.0", ["1.0", "2.0"])
    installation.switch("2.0")
    assert run(installation, "h9s") == run(installation, "howbectl") == "h9s 2.0"
    assert installation.paths() == [
        *(installation.bin / name for name in sorted(os.listdir(installation.bin))),
        installation.folder,
    ]
    assert sorted(os.listdir(installation.bin)) == ["h9s", "howbectl"]
    installation.switch("1.0")
    assert run(installation, "old") == "h9s 1.0"
    installation.remove()
    assert (installation.paths(), os.listdir(installation.bin)) == ([], [])


def test_the_same_version_again_is_repaired_or_left_as_it_is(installation: Installation, tmp_path: Path):
    wheel = write_wheel(tmp_path, "1.0")
    folder = installation.folder / installation.install(wheel)
    before = folder.stat().st_ctime_ns
    assert installation.install(wheel) == "1.0"
    assert folder.stat().st_ctime_ns == before
    (module,) = folder.glob("lib/*/site-packages/h9s.py")
    module.unlink()
    installation.switch(installation.install(wheel))
    assert run(installation, "h9s") == "h9s 1.0"
    # Another build of this version must not replace what runs.
    other = installation.install(write_wheel(tmp_path, "1.0", says="again"))
    assert run(installation, "h9s") == "h9s 1.0"
    installation.switch(other)
    assert run(installation, "h9s") == "h9s 1.0 again"


def test_the_new_version_is_asked_whether_it_would_skip_a_release(installation: Installation, tmp_path: Path):
    installation.switch(installation.install(write_wheel(tmp_path, "1.0")))
    folder = installation.folder / installation.install(write_wheel(tmp_path, "3.0"))
    (folder / "bin/h9s").write_text('#!/bin/sh\necho "error: $1 wants 2.0 first" >&2; exit 1\n')
    # A version without the command is not asked.
    installation.require_no_skipped_release("3.0")
    (packages,) = folder.glob("lib/python*/site-packages")
    commands = Path(check_releases.__file__).parent
    shutil.copytree(commands, packages / commands.relative_to(ROOT))
    with pytest.raises(RefusedError, match=r"h9s 1\.0 stays in use: check-releases wants 2\.0 first"):
        installation.require_no_skipped_release("3.0")


def test_a_failed_installation_leaves_the_old_version_in_use(installation: Installation, tmp_path: Path):
    installation.switch(installation.install(write_wheel(tmp_path, "1.0")))
    with pytest.raises(
        InstallationError, match=r"(?s)No matching distribution found for nowhere.*--find-links"
    ):
        installation.install(write_wheel(tmp_path, "2.0", needs="nowhere"))
    assert installation.versions == ["1.0"]
    with pytest.raises(UsageError, match=r"has no version 2\.0; it has 1\.0"):
        installation.switch("2.0")
    assert run(installation, "h9s") == "h9s 1.0"


def test_a_new_version_shares_the_packages_of_the_one_before(installation: Installation, tmp_path: Path):
    """So it can be installed where pip finds nothing."""
    needed = write_wheel(tmp_path, "7.0", distribution="needed")
    old = installation.install(write_wheel(tmp_path, "1.0", needs="needed"), find_links=[str(tmp_path)])
    installation.switch(old)
    Path(needed).unlink()
    new = installation.install(write_wheel(tmp_path, "2.0", needs="needed"))
    shared = [next((installation.folder / name).glob("lib/*/*/needed.py")) for name in (old, new)]
    assert shared[0].samefile(shared[1])
    installation.switch(new)
    assert run(installation, "h9s") == "h9s 2.0"
    assert [path.name for path in (installation.folder / new).glob("*.whl")] == ["h9s-2.0-py3-none-any.whl"]


def test_a_library_is_installed_only_with_its_hash(installation: Installation, tmp_path: Path):
    links = [str(tmp_path)]
    needed = write_wheel(tmp_path, "7.0", distribution="needed", programs="")
    wheel = write_wheel(tmp_path, "1.0", needs="needed", hashed=needed)
    published = Path(needed).read_bytes()
    write_wheel(tmp_path, "7.0", distribution="needed", programs="", says="something else")
    with pytest.raises(InstallationError, match="DO NOT MATCH THE HASHES"):
        installation.install(wheel, find_links=links)
    assert installation.versions == []

    Path(needed).write_bytes(published)
    installation.switch(installation.install(wheel, find_links=links))
    assert run(installation, "h9s") == "h9s 1.0"
    assert list(installation.folder.glob("1.0/lib/*/*/needed.py"))

    # It does not count as a package that the user has added, which a version for a new Python would get too.
    write_wheel(tmp_path, "3.0", distribution="builder", programs="")
    installation.add_packages("1.0", ["builder"], find_links=links)
    make_older(installation.folder / "1.0")
    later = installation.install(write_wheel(tmp_path, "2.0"), find_links=links)
    assert not list(installation.folder.glob(f"{later}/lib/*/*/needed.py"))
    assert list(installation.folder.glob(f"{later}/lib/*/*/builder.py"))


def make_older(folder: Path) -> None:
    """Make a version look as if it were for an earlier Python."""
    (libraries,) = folder.glob("lib/python*")
    libraries.rename(folder / "lib/python3.10")


def test_programs_say_that_their_python_is_gone(installation: Installation, tmp_path: Path):
    installation.switch(installation.install(write_wheel(tmp_path, "1.0", repairs=True)))
    assert run(installation, "howbectl") == "h9s 1.0"
    python = installation.folder / "1.0/bin/python"
    assert python.readlink() == Path(sys.executable).resolve()
    for interpreter in (tmp_path / "removed", Path("/bin/true"), python.readlink()):
        python.unlink()
        python.symlink_to(interpreter)
        if interpreter.name.startswith("python"):
            make_older(installation.folder / "1.0")
        with pytest.raises(subprocess.CalledProcessError) as failure:
            run(installation, "howbectl")
        assert failure.value.stderr.startswith("error: h9s was installed for Python 3.")
        assert "`sudo h9s repair`" in failure.value.stderr


def test_a_repair_loses_neither_the_wheel_nor_added_packages(installation, tmp_path: Path, capsys):
    links = [str(tmp_path)]
    for name in ("needed", "kept", "rare"):
        last = write_wheel(tmp_path, "7.0", distribution=name, programs="")
    installation.switch(installation.install(write_wheel(tmp_path, "1.0", needs="needed"), find_links=links))
    installation.add_packages("1.0", ["kept", "rare"], find_links=links)
    Path(last).unlink()
    make_older(installation.folder / "1.0")
    with pytest.raises(InstallationError, match="needed"):
        installation.usable("1.0")
    folder = installation.folder / installation.usable("1.0", find_links=links)
    installation.switch(folder.name)
    assert run(installation, "h9s") == "h9s 1.0"
    assert list(folder.glob("lib/*/*/kept.py"))
    assert "rare, which you had added, is missing" in capsys.readouterr().err
    assert "reinstalled: rare" in check_python(folder)[0].findings[-1].cause
    write_wheel(tmp_path, "7.0", distribution="rare", programs="")
    installation.add_packages(folder.name, missing_packages(folder), find_links=links)
    assert missing_packages(folder) == []
    assert installation.usable("1.0") == folder.name


def test_going_back_after_a_repair_installs_the_version_before_again(installation, tmp_path: Path):
    versions = InstalledVersions(Layout(state=tmp_path, run=tmp_path), installation=installation)
    installation.switch(installation.install(write_wheel(tmp_path, "1.0")))
    versions.switch(installation.install(write_wheel(tmp_path, "2.0", repairs=True)))
    for name in installation.versions:
        make_older(installation.folder / name)
    # These are the steps of `h9s repair`, and then twice those of `h9s upgrade --back`.
    installation.switch(installation.install(str(versions.wheel("2.0"))))
    for expected in ("h9s 1.0", "h9s 2.0"):
        versions.switch(installation.usable(versions.previous()))
        assert run(installation, "h9s") == expected
    assert versions.remove_old() == ["1.0", "2.0"]


async def test_the_service_repeats_a_repair_less_and_less_often(tmp_path: Path):
    program, pauses = tmp_path / "bin/h9s", list[float]()
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\n[ "$1" = repair ] && [ -e {tmp_path}/online ]\n')
    program.chmod(0o755)

    async def sleep(seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) == 7:
            (tmp_path / "online").touch()

    await repair_when_needed(tmp_path, sleep)
    assert pauses == [15, 30, 60, 120, 300, 600, 600]


def test_a_program_of_somebody_else_is_not_replaced(installation: Installation, tmp_path: Path):
    installation.bin.mkdir()
    (installation.bin / "howbectl").touch()
    with pytest.raises(UsageError, match="howbectl exists"):
        installation.install(write_wheel(tmp_path, "1.0"))
    assert not installation.folder.exists()


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        ("nothing", "nothing is not a wheel, a directory, a version or the URL of a git repository"),
        (str(ROOT / "docs"), "pyproject.toml is missing"),
        (str(ROOT / "README.md"), "README.md is not a wheel of h9s"),
    ],
)
def test_other_sources_are_refused(source: str, problem: str):
    command = [sys.executable, "-m", "h9s.machine.installation", source]
    done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, check=False)
    assert done.returncode == 2
    assert problem in done.stderr
