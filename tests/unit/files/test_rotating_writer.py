"""The files of a log: rotation, and disks that are full or hang."""

from __future__ import annotations

import os
import threading

from prometheus_client import Counter

from h9s.files import rotating_writer
from h9s.files.rotating_writer import RotatingWriter
from tests.waiting import TIMEOUT_SECONDS


def writer_of(path, max_bytes=1000, max_files=4):
    return RotatingWriter(
        path,
        max_bytes=max_bytes,
        max_files=max_files,
        name="log",
        lost_lines=Counter("lost", "", registry=None),
        describe_loss=lambda count: b"lost %d\n" % count,
    )


def write(writer, *lines):
    for line in lines:
        writer.append(line)
    writer.write_queued()


def test_the_oldest_file_goes(tmp_path):
    writer = writer_of(tmp_path / "audit.log", max_bytes=4, max_files=3)
    for number in range(7):
        write(writer, b"%d\n" % number)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {
        "audit.log": "6\n",
        "audit.log.1": "4\n5\n",
        "audit.log.2": "2\n3\n",
    }


def test_a_full_disk_loses_whole_lines_and_says_how_many(tmp_path, monkeypatch, caplog):
    path = tmp_path / "audit.log"
    writer = writer_of(path)
    write(writer, b"first\n")
    real_write = os.write
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", lambda descriptor, data: real_write(descriptor, data[:3]))
        write(writer, b"second\n", b"third\n")
    assert "the disk is full" in caplog.text
    write(writer, b"fourth\n")
    write(writer, b"fifth\n")
    assert path.read_text() == "first\nfourth\nlost 2\nfifth\n"


def test_a_disk_that_hangs_holds_up_nobody(tmp_path, monkeypatch):
    path = tmp_path / "audit.log"
    hangs, answers, real_open = threading.Event(), threading.Event(), os.open

    def slow_open(*arguments):
        hangs.set()
        assert answers.wait(TIMEOUT_SECONDS)
        return real_open(*arguments)

    monkeypatch.setattr(rotating_writer, "_MAX_QUEUED_BYTES", 3)
    monkeypatch.setattr(rotating_writer, "_STOP_SECONDS", 60)
    monkeypatch.setattr(os, "open", slow_open)
    writer = writer_of(path)
    writer.append(b"a\n")
    writer.start()
    assert hangs.wait(TIMEOUT_SECONDS)
    for line in (b"b\n", b"c\n", b"d\n"):
        writer.append(line)
    answers.set()
    writer.stop()
    assert path.read_text() == "a\nb\nlost 2\n"
