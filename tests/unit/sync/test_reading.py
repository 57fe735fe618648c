"""A sync opens only the files of its checkout, and reads them within a budget."""

from __future__ import annotations

import ast
import asyncio
import ctypes
import os
import random
from pathlib import Path

import pytest

import h9s
from h9s.compose import convert, default_files, files, read_project
from h9s.errors import InvalidError
from h9s.programs.forked_job import run_forked
from h9s.sync.unprivileged import landlock
from h9s.sync.unprivileged.reading.budget import Budget
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.transfers.leftovers import ClaimListing
from tests.landlock import has_landlock
from tests.unit.compose.projects import web, write

#: Without the link, it would end in the home folder. With it, it ends at `home/x` in the stack's folder.
CLIMBING = "link/../../../../home/x"


@pytest.fixture
def source(tmp_path, monkeypatch):
    """The current folder is that of a stack in a checkout, and `token` lies beside the checkout."""
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    write({"token": "A=secret\n", "checkout/repository/shop/a/b/c/d/.keep": ""})
    monkeypatch.chdir("checkout/repository/shop")
    Path("link").symlink_to("a/b/c/d")
    Path("home").mkdir()
    found = FolderSource(Checkout(Path.cwd().parent, {}, "", random.Random(1)))
    before = files.SOURCE.set(found)
    yield found
    files.SOURCE.reset(before)


def converted():
    project = read_project(default_files(Path.cwd(), {}), environment={})
    return convert(project, stack="shop", namespace="shop")


#: The files of a stack, and where it has a link to the outside.
WAYS_OUT = {
    "env_file of an include": (
        {"compose.yaml": f"include: [{{path: a.txt, env_file: {CLIMBING}}}]"},
        "home/x",
    ),
    "COMPOSE_FILE": ({".env": f"COMPOSE_FILE={CLIMBING}"}, "home/x"),
    "override": ({"compose.yaml": web()}, "compose.override.yaml"),
    "project_directory": ({"compose.yaml": "include: [{path: a.txt, project_directory: b}]"}, "b"),
    "optional env_file": ({"compose.yaml": web("env_file: [{path: b, required: false}]")}, "b"),
    "Traefik's file": (
        {"compose.yaml": "services: {a: {image: traefik, volumes: ['./home:/etc/traefik']}}"},
        "home/traefik.yml",
    ),
}


@pytest.mark.parametrize("target", ["token", "missing"])
@pytest.mark.parametrize("way", WAYS_OUT)
def test_what_is_outside_is_neither_read_nor_looked_for(source, tmp_path, way, target):
    written, link = WAYS_OUT[way]
    write({"a.txt": web("environment: [A]"), **written})
    Path(link).symlink_to(tmp_path / target)
    with pytest.raises(InvalidError, match="points outside the repository"):
        converted()


def test_a_link_before_two_dots_may_stay_inside_and_its_file_counts_as_an_input(source):
    write({"compose.yaml": "include: [{path: a.txt, env_file: link/../a.env}]", "a/b/c/a.env": "A=inside"})
    write({"a.txt": web("environment: [A]", "volumes: ['~/data:/data']")})
    assert b"inside" in b"".join(each.SerializeToString() for each in converted().objects)
    assert "shop/a/b/c/a.env" in source.found.inputs


def test_no_link_is_followed_even_if_the_check_of_the_name_is_wrong(source, tmp_path, monkeypatch):
    Path("file").symlink_to(tmp_path / "token")
    Path("folder").symlink_to(tmp_path)
    monkeypatch.setattr(os.path, "realpath", lambda path, **_: os.path.abspath(path))
    for path in ("file", "folder/token"):
        with pytest.raises(InvalidError, match="cannot read"):
            files.read_bytes(path)
        assert not source.disk.is_file(path)
    with pytest.raises(OSError, match="folder"):
        source.disk.names("folder")


async def test_the_names_in_a_volume_tell_nothing_about_files_outside(source, tmp_path):
    Path("home/out").symlink_to(tmp_path)
    listing = ClaimListing(Path("home").absolute())
    await listing.take(b"out\0out/token\0out/missing\0old\0")
    assert str(listing.leftovers) == "old"


async def test_a_data_file_that_git_lacks_is_pushed_empty_and_the_outside_stays_closed(source, tmp_path):
    with files.or_empty_file(Path("a.db").absolute()) as empty:
        assert await asyncio.to_thread(files.fingerprint, empty)
        assert files.read_bytes(empty) == b""
        assert files.SOURCE.get().owner == source.owner
    with pytest.raises(InvalidError, match="points outside the repository"):
        files.read_bytes(tmp_path / "token")
    Path("b.db").symlink_to(tmp_path / "missing")
    with pytest.raises(InvalidError, match="points outside"), files.or_empty_file(Path("b.db").absolute()):
        pass


_LOOKS_AT_FILES = {
    *(
        "open",
        "read_bytes",
        "read_text",
        "stat",
        "lstat",
        "readlink",
        "access",
        "listdir",
        "scandir",
        "iterdir",
    ),
    *(
        "glob",
        "rglob",
        "walk",
        "exists",
        "lexists",
        "is_file",
        "isfile",
        "is_dir",
        "isdir",
        "is_symlink",
        "islink",
    ),
}
#: The two that do it for all others, and those that have only files of their own.
_OWN_FILES = {
    *("compose/disk.py", "sync/unprivileged/reading/checkout_disk.py"),
    *("compose/reading/schema.py", "sync/child.py", "sync/server/scratch_folders.py"),
    *("sync/unprivileged/reading/git.py", "sync/unprivileged/landlock.py"),
}


def test_the_files_of_a_project_are_opened_in_one_place():
    root, found = Path(h9s.__file__).parent, set()
    for module in (*root.glob("compose/**/*.py"), *root.glob("sync/**/*.py")):
        for node in ast.walk(ast.parse(module.read_text())):
            if isinstance(node, ast.Call):
                owner, _, name = ast.unparse(node.func).rpartition(".")
                is_checked = owner.endswith(("disk", "disk()", "files")) or (not owner and name != "open")
                if name in _LOOKS_AT_FILES and not is_checked:
                    found.add(str(module.relative_to(root)))
    assert found - _OWN_FILES == set(), "use files.disk()"


@pytest.mark.skipif(not has_landlock(), reason="the kernel has no Landlock")
def test_the_kernel_closes_the_users_own_files_and_proc(tmp_path, monkeypatch):
    write({"scratch/own": "", "other-sync/ssh-key": "", "state/ca.key": ""})
    monkeypatch.syspath_prepend(tmp_path)
    paths = ["scratch/own", h9s.__file__, "other-sync/ssh-key", "state/ca.key", "/proc/self/environ"]

    def readable():
        ctypes.CDLL(None).prctl(38, 1, 0, 0, 0)  # PR_SET_NO_NEW_PRIVS, as the sync's process sets it
        landlock.read_only_from(tmp_path / "scratch", private=tmp_path / "state")
        return [path for path in paths if can_open(path)]

    assert run_forked(readable, seconds=10, memory_bytes=2**32, result_bytes=2**20) == paths[:2]


def can_open(path):
    try:
        Path(path).read_bytes()
    except PermissionError:
        return False
    return True


def spin():
    while True:
        pass


def test_after_three_overruns_the_other_folders_get_little_time():
    budget = Budget(seconds=0.02, short_seconds=0.01)
    for _ in range(3):
        with pytest.raises(
            InvalidError, match=r"was stopped: it needs more than 0.02 s of CPU time\. Simplify"
        ):
            budget.run(spin)
    with pytest.raises(InvalidError, match=r"more than 0.01 s of CPU time \(.* 3 other folders were stopped"):
        budget.run(spin)


def test_what_was_learned_in_the_other_process_comes_back_also_with_an_error(source):
    def work():
        source.reporter.warn("careful")
        source.admit(Path.cwd() / "missing.env")
        raise InvalidError(source.hide("${A}", b"secret"))

    source.reporter.warn("earlier")
    with pytest.raises(InvalidError) as raised:
        source.compute(work)
    assert source.readable(raised.value.message) == "${A} (encrypted)"
    assert (source.reporter.warnings, source.found.inputs) == (["earlier", "careful"], {"shop/missing.env"})
