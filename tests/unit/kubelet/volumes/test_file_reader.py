"""The program that lists and reads the files of a volume."""

from __future__ import annotations

import gzip
import io
import json
import os
import subprocess
import tarfile
from pathlib import Path
from typing import Any
from urllib.parse import unquote_to_bytes

import pytest

from h9s.kubelet.process.images import PYTHON
from h9s.kubelet.volumes import file_reader
from h9s.kubelet.volumes.file_reader import RefusalError
from tests.waiting import TIMEOUT_SECONDS

NAMES = (
    b"two  words ",
    b'"it\'s"',
    b"line\nbreak",
    "🎉".encode(),
    b"--help",
    b"caf\xe9",
    b"%41+&#",
    b"x" * 255,
)


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    (tmp_path / "secret").write_text("outside")
    made = tmp_path / "volume"
    (made / "logs").mkdir(parents=True)
    (made / "logs/app.log").write_text("started")
    return made


def run(volume: Path, *arguments: str) -> tuple[dict[str, Any], bytes]:
    """Return the program's first line, and the rest of its output."""
    command = [*PYTHON, file_reader.__file__, str(volume), *arguments]
    output = subprocess.run(command, capture_output=True, check=True, env={}, timeout=TIMEOUT_SECONDS).stdout
    line, _, rest = output.partition(b"\n")
    return json.loads(line), rest


def members(archive: bytes) -> dict[bytes, tarfile.TarInfo]:
    with tarfile.open(fileobj=io.BytesIO(archive), encoding="utf-8") as opened:
        return {each.name.encode(errors="surrogateescape"): each for each in opened}


def test_a_listing_has_folders_first_with_sizes_times_and_targets(volume: Path):
    (volume / "a").write_text("12345")
    os.utime(volume / "a", (0, 1000))
    (volume / "B").symlink_to("logs")
    os.mkfifo(volume / "c")
    listing, _ = run(volume, "browse", "", "")
    folder, file, link, pipe = listing["entries"]
    assert file == {"name": "a", "path": "a", "type": "File", "size": 5, "modified": 1000}
    assert (folder["type"], link["type"], link["target"], pipe["type"]) == (
        "Folder",
        "Link",
        "logs",
        "Special",
    )


def test_every_name_can_be_read_by_its_listed_path_and_is_kept_in_an_archive(volume: Path):
    for name in NAMES:
        (volume / "logs" / os.fsdecode(name)).write_bytes(name)
    (volume / "logs/app.log").unlink()
    entries = run(volume, "browse", "logs", "")[0]["entries"]
    assert len(entries) == len(NAMES)
    for entry in entries:
        name = unquote_to_bytes(entry["path"]).removeprefix(b"logs/")
        assert run(volume, "read", entry["path"], "0") == ({"size": len(name)}, name)
    assert members(run(volume, "read", "logs", "0")[1]).keys() == {
        b"logs",
        *(b"logs/" + each for each in NAMES),
    }


@pytest.mark.parametrize("verb", ["browse", "read"])
@pytest.mark.parametrize("path", ["..", "../secret", "logs/../../secret", "up", "up/secret", "file", "a%00"])
def test_no_path_leaves_the_volume(volume: Path, verb: str, path: str):
    (volume / "up").symlink_to("..")
    (volume / "file").symlink_to(volume.parent / "secret")
    answer, rest = run(volume, verb, path, "0")
    assert (answer["refusal"], rest) == ("Refused", b"")


def test_an_absolute_path_begins_at_the_top_of_the_volume(volume: Path):
    assert run(volume, "read", "/logs//./app.log", "0")[1] == b"started"
    assert run(volume, "read", str(volume.parent / "secret"), "0")[0]["refusal"] == "NotFound"
    assert run(volume, "read", "logs/app.log/more", "0")[0]["refusal"] == "NotFound"


def test_a_file_that_becomes_a_link_after_it_was_found_is_still_the_one_that_is_read(volume: Path):
    output = file_reader.read(bytes(volume), b"logs/app.log", 0)
    next(output)
    (volume / "logs/app.log").unlink()
    (volume / "logs/app.log").symlink_to(volume.parent / "secret")
    assert b"".join(output) == b"started"


def test_an_archive_keeps_links_and_leaves_out_pipes_and_setuid(volume: Path):
    (volume / "up").symlink_to("..")
    os.mkfifo(volume / "pipe")
    (volume / "logs/app.log").chmod(0o4750)
    answer, archive = run(volume, "read", "", "0")
    found = members(archive)
    assert answer == {"skipped": 1}
    assert found.keys() == {b"files", b"files/up", b"files/logs", b"files/logs/app.log"}
    assert (found[b"files/up"].linkname, found[b"files/logs/app.log"].mode) == ("..", 0o750)
    assert "is a socket, a pipe or a device" in run(volume, "read", "pipe", "0")[0]["message"]


@pytest.mark.parametrize("path", ["", "logs/app.log"])
def test_more_than_the_limit_is_refused_before_anything_is_sent(volume: Path, path: str):
    assert "refusal" not in run(volume, "read", path, "7")[0]
    answer, rest = run(volume, "read", path, "6")
    assert (answer["refusal"], rest) == ("TooLarge", b"")


def test_a_large_folder_is_listed_in_part_and_can_be_searched(volume: Path):
    for number in range(file_reader.MAX_ENTRIES + 1):
        (volume / f"Photo-{number:04}").touch()
    listing, _ = run(volume, "browse", "", "")
    assert (listing["total"], len(listing["entries"])) == (2002, 2000)
    listing, _ = run(volume, "browse", "", "pHOTO-2")
    assert (listing["total"], listing["entries"][0]["name"]) == (1, "Photo-2000")


def test_a_file_that_grows_is_read_up_to_its_announced_size(volume: Path):
    output = file_reader.read(bytes(volume), b"logs/app.log", 0)
    assert json.loads(next(output)) == {"size": 7}
    (volume / "logs/app.log").write_text("started and more")
    assert b"".join(output) == b"started"


@pytest.mark.parametrize("path", [b"logs", b"logs/app.log"])
def test_a_file_that_shrinks_fails_the_read(volume: Path, path: bytes):
    (volume / "logs/app.log").write_bytes(os.urandom(1 << 20))
    output = file_reader.read(bytes(volume), path, 0)
    next(output)
    received = bytearray()
    while len(received) < 1000:
        received += next(output)
    os.truncate(volume / "logs/app.log", 0)
    with pytest.raises(RefusalError, match="became shorter"):
        next(output)
    if path == b"logs":
        with pytest.raises(EOFError):
            gzip.decompress(received)


def test_too_many_levels_are_refused(volume: Path):
    volume.joinpath(*"a" * file_reader.MAX_DEPTH).mkdir(parents=True)
    assert "refusal" not in run(volume, "read", "", "0")[0]
    volume.joinpath(*"a" * file_reader.MAX_DEPTH, "a").mkdir()
    assert "more than 200 levels" in run(volume, "read", "", "0")[0]["message"]


def test_a_volume_that_is_a_single_file_lists_that_file(volume: Path):
    [entry] = run(volume / "logs/app.log", "browse", "", "")[0]["entries"]
    assert run(volume / "logs/app.log", "read", entry["path"], "0")[1] == b"started"
    assert [each.size for each in members(run(volume / "logs/app.log", "read", "", "0")[1]).values()] == [7]
