"""The engine's log files, as `json-file` writes them."""

import json

import pytest

from h9s.kubelet.docker.logs import JsonFormatter
from h9s.kubelet.runtime import log_files
from h9s.kubelet.runtime.interface import LogOptions


def entry(text, *, stream="stdout", time="2026-01-02T03:04:05.5Z"):
    return json.dumps({"log": text, "stream": stream, "time": time}).encode() + b"\n"


async def read(path, number_of_files=3, **options):
    async def has_ended():
        return True

    files = [path, *(path.with_name(f"{path.name}.{number}") for number in range(1, number_of_files))]
    wanted = LogOptions(**options)
    reading = log_files.read_log(files, JsonFormatter(wanted), wanted, has_ended=has_ended)
    return b"".join([block async for block in reading])


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({}, "one\nzwölf\n".encode()),
        (
            {"timestamps": True},
            "2026-01-02T03:04:05.500000000Z one\n2026-01-02T03:04:06.000000000Z zwölf\n".encode(),
        ),
        ({"since": 1767323046.0}, "zwölf\n".encode()),
        ({"tail_lines": 1}, "zwölf\n".encode()),
    ],
)
async def test_lines_have_the_requested_format(tmp_path, options, text):
    (tmp_path / "log").write_bytes(
        entry("one\n") + b"damaged\0\n" + entry("zwölf\n", time="2026-01-02T03:04:06Z")
    )
    assert await read(tmp_path / "log", **options) == text


async def test_a_line_in_parts_has_one_time(tmp_path):
    parts = entry("a long ") + entry("other\n", stream="stderr") + entry("line\n")
    (tmp_path / "log").write_bytes(parts)
    stamp = b"2026-01-02T03:04:05.500000000Z "
    assert await read(tmp_path / "log", timestamps=True) == stamp + b"a long " + stamp + b"other\nline\n"


async def test_nothing_is_lost_or_repeated_while_files_are_renamed(tmp_path):
    """Whoever reads slowly finds all that is left, as long as not all files have been replaced."""
    log = tmp_path / "log"
    written = []

    def write(*numbers):
        with log.open("ab") as file:
            for number in numbers:
                written.append(b"%d\n" % number)
                file.write(entry(f"{number}\n"))

    def rotate():
        if (tmp_path / "log.1").exists():
            (tmp_path / "log.1").rename(tmp_path / "log.2")
        log.rename(tmp_path / "log.1")
        log.touch()

    running = True

    async def has_ended():
        return not running

    options = LogOptions(follow=True)
    files = [log, tmp_path / "log.1", tmp_path / "log.2"]
    write(1, 2)
    reading = log_files.read_log(files, JsonFormatter(options), options, has_ended=has_ended)
    got = [await anext(reading)]
    write(3)
    rotate()
    write(4, 5)
    rotate()
    write(6)
    got.append(await anext(reading))
    rotate()
    write(7)
    running = False
    got += [block async for block in reading]
    assert b"".join(got) == b"".join(written)
