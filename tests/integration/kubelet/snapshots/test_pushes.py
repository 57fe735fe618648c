"""`volume push --replace` with a real apiserver, howbelet and tar. Containers are fakes."""

from __future__ import annotations

import asyncio
import io
import os
import tarfile
from collections.abc import AsyncIterator
from contextlib import nullcontext
from pathlib import Path

import pytest

from h9s._pb.api_pb2 import ExecRequest
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_volumes import CONTENT, PARTIAL
from h9s.api.volumes import replication, storage
from h9s.client.reporter import Reporter
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import CommandError, DiskFullError, RefusedError
from h9s.kubelet.replication.manager import ReplicationManager
from h9s.kubelet.server.streaming import whole_input
from h9s.kubelet.volume_snapshots import archives
from h9s.transfers.archives import RemoteContainer
from h9s.transfers.transfer import Transfer
from tests.integration.kubelet.snapshots.two_nodes import TwoNodes
from tests.integration.kubelet.snapshots.two_nodes import world as world

DATA = "default", "data"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "new"
    made.mkdir(0o750)
    (made / "rows").write_bytes(os.urandom(8 << 20))
    return made


def content(world: TwoNodes) -> list[str]:
    return sorted(os.listdir(world.note().parent))


def archive_of(*members: tuple[str, str]) -> bytes:
    """Each is a name, and where it leads if it is a link. The archive has no end."""
    made = io.BytesIO()
    for name, target in members:
        member = tarfile.TarInfo(name)
        member.type, member.linkname = tarfile.SYMTYPE if target else tarfile.REGTYPE, target
        member.uid, member.gid = os.getuid(), os.getgid()
        made.write(member.tobuf())
    return made.getvalue()


async def requests(archive: bytes, *, is_whole: bool = True) -> AsyncIterator[ExecRequest]:
    yield ExecRequest(stdin=archive)
    if is_whole:
        yield ExecRequest(stdin_eof=True)


async def push(world: TwoNodes, folder: Path) -> None:
    await Transfer(world.client, *DATA, 0, Reporter()).push(folder, replace=True)


async def test_the_whole_content_is_replaced_and_the_pods_start_again(world: TwoNodes, folder: Path):
    before = world.n1.running()
    await push(world, folder)
    assert content(world) == ["rows"]
    assert world.note().with_name("rows").read_bytes() == (folder / "rows").read_bytes()
    assert world.note().parent.stat().st_mode & 0o777 == 0o750
    assert not world.n1.files()
    await world.until(lambda: world.n1.running() and world.n1.running().isdisjoint(before))


async def test_a_full_disk_leaves_the_content_and_stops_no_pod(
    world: TwoNodes, folder: Path, monkeypatch: pytest.MonkeyPatch
):
    def require_space(_: Path) -> None:
        if any(world.n1.store.root.rglob("rows")):
            raise DiskFullError("the disk is full")

    monkeypatch.setattr(archives, "require_space", require_space)
    before = world.n1.running()
    with pytest.raises(CommandError, match="no space for the new files beside the old ones"):
        await push(world, folder)
    assert (content(world), world.n1.files()) == (["note"], [])
    assert before <= world.n1.running()


async def test_a_plain_push_marks_the_claim_until_it_has_ended(
    world: TwoNodes, folder: Path, monkeypatch: pytest.MonkeyPatch
):
    marks = []

    async def note_mark(*_: object) -> None:
        claim = await world.client.get(PersistentVolumeClaim, "data", "default")
        marks.append(claim.metadata.annotations[CONTENT])

    monkeypatch.setattr(RemoteContainer, "send", note_mark)
    await Transfer(world.client, *DATA, 0, Reporter()).push(folder)
    await note_mark()
    assert [each == PARTIAL for each in marks] == [True, False]


async def test_an_interrupted_push_leaves_the_content(world: TwoNodes):
    async def stalling() -> AsyncIterator[bytes]:
        yield archive_of(*((f"files/{index}", "") for index in range(100)))
        await asyncio.Event().wait()

    pushing = asyncio.create_task(world.n1.pushes.replace(DATA, stalling()))
    await world.until(lambda: any(world.n1.store.root.rglob("0")))
    # A snapshot makes the node look for work directories that nobody needs.
    await world.snapshot()
    assert any(world.n1.store.root.glob(".snapshots/work/*/new/files/0"))
    await cancel_and_wait(pushing)
    assert content(world) == ["note"]
    assert not any(world.n1.store.root.rglob("0"))


async def test_bad_archives_leave_the_content(world: TwoNodes, tmp_path: Path):
    outside = tmp_path / "outside"
    outside.mkdir()
    for cause, sent in (
        ("cut short", requests(archive_of(("files/a", "")), is_whole=False)),
        ("has no folder", requests(b"")),
        ("has no folder", requests(archive_of(("files", str(outside))))),
        ("tar: ", requests(archive_of(("files/a", str(outside)), ("files/a/b", "")))),
        ("tar: ", requests(archive_of(("files/../../a", "")))),
    ):
        with pytest.raises(RefusedError, match=f"{cause}|not look like a tar"):
            await world.n1.pushes.replace(DATA, whole_input(sent))
        assert (content(world), world.n1.files(), os.listdir(outside)) == (["note"], [], [])


async def test_a_replicated_volume_is_swapped_in_its_own_file_system(
    world: TwoNodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A plain folder stands in for DRBD."""
    mount = tmp_path / "mount"
    for name in ("data/old", ".h9s-push/left by a crash"):
        (mount / name).mkdir(parents=True)
    monkeypatch.setattr(replication, "is_replicated", lambda _: True)
    monkeypatch.setattr(ReplicationManager, "mounted", lambda *_, seconds: nullcontext(mount / "data"))
    await world.n1.pushes.replace(DATA, whole_input(requests(archive_of(("files/new", "")))))
    assert (os.listdir(mount), os.listdir(mount / "data")) == (["data"], ["new"])


async def test_a_folder_that_h9s_has_not_made_is_not_replaced(
    world: TwoNodes, folder: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(storage, "is_local_path", lambda _: False)
    with pytest.raises(CommandError, match="did not create the volume"):
        await push(world, folder)
    assert content(world) == ["note"]
