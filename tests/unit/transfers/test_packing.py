"""What a push puts into its archive."""

from __future__ import annotations

import io
import os
import stat
import tarfile
from pathlib import Path

from h9s.client.reporter import CollectingReporter, Reporter
from h9s.compose import files
from h9s.compose.disk import Disk
from h9s.transfers import transfer


def packed(root: Path, reporter: Reporter) -> tarfile.TarFile:
    sent = io.BytesIO()
    with tarfile.open(fileobj=sent, mode="w") as archive:
        transfer._add(archive, root, (), reporter)
    return tarfile.open(fileobj=io.BytesIO(sent.getvalue()))


def test_the_archive_has_what_tar_would_pack(tmp_path):
    (tmp_path / "folder").mkdir(mode=0o750)
    (tmp_path / "a").write_text("content")
    (tmp_path / "a").chmod(0o640)
    (tmp_path / "hard").hardlink_to(tmp_path / "a")
    (tmp_path / "soft").symlink_to("missing")
    with tarfile.open(fileobj=io.BytesIO(), mode="w") as reference:
        reference.add(tmp_path, transfer._NAME)
    os.mkfifo(tmp_path / "pipe")
    reporter = CollectingReporter()

    def facts(member):
        return member.name, member.type, member.mode & 0o7777, member.size, member.linkname, member.uid

    with packed(tmp_path, reporter) as archive:
        assert list(map(facts, archive)) == list(map(facts, reference.members))  # type: ignore[attr-defined]
        assert archive.getmember(f"{transfer._NAME}/a").mtime == (tmp_path / "a").stat().st_mtime
    assert reporter.warnings == [
        f"{files.shown(tmp_path)}/pipe is skipped: it is a socket, a pipe or a device"
    ]


class OneFileInMemory(Disk):
    def open(self, path):
        return io.BytesIO(b"content")

    def status(self, path, *, follow_link=True):
        mode = stat.S_IFREG | 0o644 if Path(path).name == "a" else stat.S_IFDIR | 0o755
        return os.stat_result((mode, 0, 0, 1, 0, 0, len(b"content"), 0, 0, 0))

    def names(self, path):
        return ["a"]


def test_a_push_reads_only_through_the_disk_of_its_source(monkeypatch):
    monkeypatch.setattr(files.Source, "disk", OneFileInMemory())
    root = Path("/not/on/this/machine")
    assert transfer._survey(root, ())[:2] == (len(b"content"), 2)
    with packed(root, Reporter()) as archive:
        content = archive.extractfile(f"{transfer._NAME}/a")
        assert content is not None
        assert content.read() == b"content"
