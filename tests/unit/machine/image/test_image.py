"""What an image contains, and on which base it is built."""

from __future__ import annotations

import io
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.errors import UsageError
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.machine.commands import image
from h9s.machine.image.packages import add_packages, installed_packages
from h9s.machine.image.root import ImageRoot
from h9s.machine.image.system import needed_libraries

PACKAGES = "usr/lib/h9s/lib/python{}.{}/site-packages".format(*sys.version_info)


def archive_of(fill):
    """The members of the archive that `fill` writes, by path."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", dereference=True) as archive:
        fill(ImageRoot(archive))
    output.seek(0)
    with tarfile.open(fileobj=output) as archive:
        members = archive.getmembers()
        assert len({member.name for member in members}) == len(members)
        return {member.name: member for member in members}


def test_files_belong_to_root_and_all_may_read_them(tmp_path: Path):
    program, module = tmp_path / "program", tmp_path / "module.py"
    program.write_text("x")
    program.chmod(0o700)
    module.write_text("x = 1\n")
    module.chmod(0o600)
    subprocess.run([sys.executable, "-m", "compileall", "-q", str(module)], check=True)
    (tmp_path / "link").symlink_to("program")
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "test.py").touch()

    found = archive_of(lambda root: root.copy_tree(tmp_path, "opt/some", without=("tests",)))
    compiled = f"opt/some/__pycache__/module.{sys.implementation.cache_tag}.pyc"
    assert {name: member.mode for name, member in found.items()} == {
        "opt": 0o755,
        "opt/some": 0o755,
        "opt/some/link": 0o755,
        "opt/some/program": 0o755,
        "opt/some/module.py": 0o644,
        "opt/some/__pycache__": 0o755,
        compiled: 0o644,
    }
    assert found["opt/some/link"].isreg()
    assert {(member.uid, member.gid) for member in found.values()} == {(0, 0)}


def test_an_image_has_h9s_and_what_it_needs_but_no_tools():
    names = {package.name.lower() for package in installed_packages()}
    # Requests is needed by docker, not by h9s itself.
    assert {"h9s", "grpcio", "requests"} <= names
    assert not {"pytest", "mypy", "pip"} & names

    found = archive_of(lambda root: add_packages(root, interpreter="/usr/bin/python3.11"))
    assert {
        f"{PACKAGES}/h9s/machine/__main__.py",
        f"{PACKAGES}/h9s/constraints.txt",
        f"{PACKAGES}/grpc/__init__.py",
        "usr/local/bin/howbectl",
    } <= found.keys()
    assert found["usr/local/bin/h9s"].mode == 0o755
    assert found["usr/lib/h9s/bin/python3"].linkname == "/usr/bin/python3.11"


def test_libraries_of_programs_are_found():
    names = {path.name for path in needed_libraries([Path("/bin/sh")])}
    assert any(name.startswith("libc.") for name in names), names
    assert any(name.startswith("ld-") for name in names), names


@pytest.fixture
def built(monkeypatch):
    """The names and the base of each image that was built; no registry answers."""
    found = []

    async def pull(base, *, clock):
        if base != "there:1":
            raise RuntimeFailureError(f"{base}: no registry answers")

    def build(names, *, base):
        found.append((names, base))
        return 1 << 20

    monkeypatch.setattr(image, "pull", pull)
    monkeypatch.setattr(image, "build", build)
    return found


def test_without_a_registry_the_image_has_this_machines_python(built):
    done = CliRunner().invoke(image.command, ["--tag=some:1", "--tag=some:2"])
    assert built == [(("some:1", "some:2"), "scratch")]
    assert done.stdout == "some:1 some:2: 1MiB\n"
    assert "no registry answers" in done.stderr


def test_a_base_that_was_asked_for_is_not_replaced(built):
    done = CliRunner().invoke(image.command, ["--base=other:1"])
    assert isinstance(done.exception, RuntimeFailureError)
    assert built == []
    CliRunner().invoke(image.command, ["--base=there:1", "--tag=some"], catch_exceptions=False)
    assert built == [(("some",), "there:1")]


def test_a_name_that_no_image_can_have_is_refused(built):
    done = CliRunner().invoke(image.command, ["--tag=Some Name"])
    assert isinstance(done.exception, UsageError)
    assert built == []
