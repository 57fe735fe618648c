"""Copying, against a container that is a folder of this machine."""

from __future__ import annotations

import asyncio
import io
import os
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import pytest

from cluster.slowness import scaled
from h9s._pb import api_pb2
from h9s.cli.commands.cp import FileSpec, parse_file_spec
from h9s.errors import UnavailableError, UsageError
from h9s.transfers.archives import _extract, _SkippedError, _wait_for_both
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("a/b", FileSpec("a/b")),
        ("./a:b", FileSpec("./a:b")),
        ("/a:b", FileSpec("/a:b")),
        ("web:/a", FileSpec("/a", "web")),
        ("prod/web:a:b", FileSpec("a:b", "web", "prod")),
    ],
)
def test_file_specs_are_parsed(text: str, place: FileSpec) -> None:
    assert parse_file_spec(text) == place


@pytest.mark.parametrize("text", ["", ":a", "web:", "a/b/c:d", "prod/:a"])
def test_an_invalid_file_spec_is_a_usage_error(text: str) -> None:
    with pytest.raises(UsageError):
        parse_file_spec(text)


class Shell:
    """Runs what it is told to on this machine, as a container would."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._over = False

    async def write(self, request: api_pb2.ExecRequest) -> None:
        if request.HasField("start"):
            pipe = subprocess.PIPE
            stdin = pipe if request.start.stdin else subprocess.DEVNULL
            self._process = await asyncio.to_thread(
                lambda: subprocess.Popen(
                    request.start.command, stdin=stdin, stdout=pipe, stderr=pipe, bufsize=0
                )
            )
            return
        assert self._process is not None
        assert self._process.stdin is not None
        try:
            if request.HasField("stdin"):
                await asyncio.to_thread(self._process.stdin.write, request.stdin)
            else:
                self._process.stdin.close()
        except OSError as error:
            raise UnavailableError("it has ended") from error

    async def done_writing(self) -> None:
        pass

    async def read(self) -> api_pb2.ExecResponse | None:
        assert self._process is not None
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        if self._over:
            return None
        if data := await asyncio.to_thread(self._process.stdout.read, 5000):
            return api_pb2.ExecResponse(stdout=data)
        if data := await asyncio.to_thread(self._process.stderr.read, 5000):
            return api_pb2.ExecResponse(stderr=data)
        self._over = True
        return api_pb2.ExecResponse(exit_code=await asyncio.to_thread(self._process.wait))

    def cancel(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            for pipe in (self._process.stdin, self._process.stdout, self._process.stderr):
                if pipe is not None:
                    pipe.close()


class Shells(FakeCluster):
    """Every call is a program of its own."""

    def duplex(self, server: str, method: Any) -> Any:
        return Shell()


@pytest.fixture
def cluster() -> FakeCluster:
    found = Shells()
    found.put(reported_pod("web"))
    return found


@pytest.fixture
def there(tmp_path: Path) -> Path:
    folder = tmp_path / "there"
    folder.mkdir()
    return folder


def _tree(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_file_is_copied_both_ways(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    content = os.urandom(300_000)
    (tmp_path / "a").write_bytes(content)
    assert howbectl(f"cp a web:{there}/b").exit_code == 0
    assert (there / "b").read_bytes() == content
    assert howbectl(f"cp web:{there}/b c").exit_code == 0
    assert (tmp_path / "c").read_bytes() == content


def test_copying_into_an_existing_directory(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    here = tmp_path / "pages"
    (here / "sub").mkdir(parents=True)
    (here / "one").write_text("1")
    (here / "sub" / "two").write_text("2")
    assert howbectl(f"cp pages web:{there}").exit_code == 0
    assert _tree(there) == {"pages/one": b"1", "pages/sub/two": b"2"}
    assert howbectl(f"cp pages web:{there}/new").exit_code == 0
    assert _tree(there / "new") == {"one": b"1", "sub/two": b"2"}
    (tmp_path / "back").mkdir()
    assert howbectl(f"cp web:{there}/new back").exit_code == 0
    assert _tree(tmp_path / "back") == {"new/one": b"1", "new/sub/two": b"2"}
    assert howbectl(f"cp web:{there}/new fresh").exit_code == 0
    assert _tree(tmp_path / "fresh") == {"one": b"1", "sub/two": b"2"}


def test_links_within_a_directory_are_copied(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    folder = there / "pages"
    folder.mkdir()
    (folder / "one").write_text("1")
    (folder / "two").hardlink_to(folder / "one")
    (folder / "three").symlink_to("one")
    result = howbectl(f"cp web:{folder} got")
    assert (result.exit_code, result.stderr) == (0, "")
    assert _tree(tmp_path / "got") == {"one": b"1", "two": b"1", "three": b"1"}
    assert (tmp_path / "got" / "three").is_symlink()
    assert howbectl(f"cp got web:{there}/back").exit_code == 0
    assert _tree(there / "back") == {"one": b"1", "two": b"1", "three": b"1"}


def test_copying_a_link_from_a_pod_names_its_target(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    (there / "three").symlink_to("one")
    result = howbectl(f"cp web:{there}/three got")
    assert result.stderr == "error: cannot copy: three is a link: specify its target, one, instead\n"
    assert result.exit_code == 1
    assert not (tmp_path / "got").exists()


def test_nothing_is_written_outside_the_destination(
    howbectl: Howbectl, there: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in ("evil", "evil/good", "evil/../../outside", "/absolute", "evil/link/through"):
            member = tarfile.TarInfo(name)
            if name == "evil":
                member.type, member.mode = tarfile.DIRTYPE, 0o755
                tar.addfile(member)
                link = tarfile.TarInfo("evil/link")
                link.type, link.linkname = tarfile.SYMTYPE, str(there)
                tar.addfile(link)
                for linked in ("evil/missing", "secret"):
                    hard = tarfile.TarInfo(f"evil/to-{Path(linked).name}")
                    hard.type, hard.linkname = tarfile.LNKTYPE, linked
                    tar.addfile(hard)
            else:
                tar.addfile(member)
    (tmp_path / "secret").write_text("of this machine")
    programs = tmp_path / "bin"
    programs.mkdir()
    (tmp_path / "archive").write_bytes(archive.getvalue())
    (programs / "tar").write_text(f"#!/bin/sh\ncat {tmp_path}/archive\n")
    (programs / "tar").chmod(0o755)
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)
    result = howbectl("cp web:/evil got")
    assert result.exit_code == 0
    assert _tree(tmp_path / "got") == {"good": b"", "link/through": b""}
    assert not (tmp_path / "outside").exists()
    assert not list(there.iterdir())
    for left_out in ("evil/link", "evil/to-missing", "evil/to-secret"):
        assert f"warning: skipped {left_out}: " in result.stderr
    assert "which is outside the destination" in result.stderr


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("cp nothing web:/tmp/x", "/nothing\n"),
        ("cp a b", "error: one path must be in a pod"),
        ("cp web:/a web:/b", "error: one path must be in a pod"),
        ("cp web:/nothing-there a", "nothing-there"),
        ("cp nobody:/a b", 'pods "nobody" not found'),
    ],
)
def test_copy_errors(howbectl: Howbectl, line: str, message: str) -> None:
    result = howbectl(line)
    assert message in result.stderr
    assert result.exit_code


def test_an_invalid_target_is_an_error(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(bytes(1 << 20))
    result = howbectl(f"cp a web:{there}/no/such/place")
    assert result.exit_code == 1
    assert "no/such" in result.stderr
    (there / "b").write_bytes(bytes(1 << 20))
    result = howbectl(f"cp web:{there}/b no/such/place")
    assert result.stderr.startswith("error: cannot copy: ")


def test_a_local_link_is_copied_under_its_own_name(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    (tmp_path / "release-2.conf").write_text("new")
    (tmp_path / "app.conf").symlink_to("release-2.conf")
    assert howbectl(f"cp app.conf web:{there}").exit_code == 0
    assert _tree(there) == {"app.conf": b"new"}


def test_a_path_may_begin_with_a_dash(howbectl: Howbectl, there: Path, tmp_path: Path) -> None:
    (there / "-notes.txt").write_text("x")
    assert howbectl(f"cp web:{there}/-notes.txt notes.txt").stderr == ""
    assert (tmp_path / "notes.txt").read_text() == "x"
    assert howbectl(f"cp ./notes.txt web:{there}/-v").exit_code == 0
    assert (there / "-v").read_text() == "x"


def test_devices_and_absolute_links_are_skipped(tmp_path: Path) -> None:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as tar:
        for name, kind, link in (
            ("a/fifo", tarfile.FIFOTYPE, ""),
            ("a/passwd", tarfile.SYMTYPE, "/etc/passwd"),
        ):
            member = tarfile.TarInfo(name)
            member.type, member.linkname = kind, link
            tar.addfile(member)
        tar.addfile(tarfile.TarInfo("a/file"))
    content.seek(0)
    said = []
    with tarfile.open(fileobj=content) as archive:
        for member in archive:
            try:
                _extract(archive, member, tmp_path / Path(member.name).name, "a", tmp_path)
            except _SkippedError as error:
                said.append(str(error))
    assert said == [
        "it is neither a file, a directory nor a link",
        "it is a link to the absolute path /etc/passwd",
    ]
    assert [each.name for each in tmp_path.iterdir()] == ["file"]


async def test_a_local_error_does_not_wait_for_the_container() -> None:
    async def ours() -> None:
        raise ValueError("a fault of this program")

    far = asyncio.create_task(asyncio.sleep(1000, (0, "")))
    async with asyncio.timeout(scaled(5)):
        with pytest.raises(ValueError, match="a fault of this program"):
            await _wait_for_both(asyncio.create_task(ours()), far)
    assert far.cancelled()
