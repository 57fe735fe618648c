"""NFS mounts with real child processes, and servers that refuse, hang or die."""

from __future__ import annotations

import asyncio
import os

import pytest

from cluster.slowness import scaled
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.docker import volume_filling
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.process import mount_namespace
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.kubelet.volumes import nfs_helper, sub_paths
from h9s.kubelet.volumes.nfs import Export, NfsMounts, Use
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import wipe
from tests.integration.kubelet.nfs_server import NfsServer, dead_mount
from tests.waiting import expiring, until

pytestmark = pytest.mark.skipif(not linux_mounts.may_mount(), reason="this user cannot make mounts")

WHOLE = (Use(0, "data", ""),)
#: Longer than anything takes that does not hang.
AMPLE = scaled(60)


@pytest.fixture
def server(tmp_path, monkeypatch):
    server = NfsServer(tmp_path / "server")
    monkeypatch.setenv("PATH", server.path)
    yield server
    linux_mounts.unmount_nfs(tmp_path)


def data(source):
    return {"data": Export(source)}


async def holds(condition):
    async def look():
        return condition()

    await until(look)


async def test_containers_and_later_howbelets_share_one_mount(server, tmp_path):
    first, second = (NfsMounts(tmp_path / "nfs", timeout_seconds=AMPLE) for _ in range(2))
    await asyncio.gather(*(first.prepare("u", name, data("files:/"), WHOLE) for name in "ab"))
    await second.prepare("u", "a", data("files:/"), WHOLE)
    assert server.calls() == [f"-t nfs -o retry=0 files:/ {tmp_path}/nfs/u/data"]


async def test_a_sub_path_may_be_a_file_and_cannot_lead_out(server, tmp_path):
    (server.exports / "file").write_text("kept")
    (server.exports / "out").symlink_to("/etc")
    mounts = NfsMounts(tmp_path / "nfs", timeout_seconds=AMPLE)
    found = await mounts.prepare("u", "a", data("files:/"), (Use(2, "data", "file"),))
    assert (found[2].path.read_text(), found[2].is_directory) == ("kept", False)
    with pytest.raises(VolumeError, match="subPath 'out' points outside its volume"):
        await mounts.prepare("u", "b", data("files:/"), (Use(0, "data", "out"),))
    assert await mounts.remove("u")
    assert (server.exports / "file").read_text() == "kept"


@pytest.mark.parametrize(
    ("source", "cause"), [("refusing:/", "access denied by server"), ("idle:/", "nothing is mounted")]
)
async def test_a_failed_mount_names_volume_server_and_cause(server, tmp_path, source, cause):
    mounts = NfsMounts(tmp_path / "nfs", timeout_seconds=AMPLE)
    with pytest.raises(VolumeError, match=f"volume 'data': cannot mount {source}: .*{cause}"):
        await mounts.prepare("u", "a", data(source), WHOLE)


async def test_the_pod_is_woken_when_a_slow_server_has_answered(server, tmp_path):
    woken: list[str] = []
    mounts = NfsMounts(tmp_path / "nfs", on_change=woken.append, timeout_seconds=expiring(0))
    for _ in range(2):
        with pytest.raises(VolumeError, match=r"waiting for the NFS server of volume 'data' \(silent:/\)"):
            await mounts.prepare("u", "a", data("silent:/"), WHOLE)
    server.answer()
    await holds(lambda: woken == ["u"])
    assert (await mounts.prepare("u", "a", data("silent:/"), WHOLE))[0].is_directory
    assert len(server.calls()) == 1


@pytest.mark.parametrize("end", ["remove", "close"])
async def test_a_mount_that_hangs_ends_with_its_pod_or_its_howbelet(server, tmp_path, end):
    mounts = NfsMounts(tmp_path / "nfs", timeout_seconds=expiring(0), limit_seconds=3600)
    with pytest.raises(VolumeError, match="waiting"):
        await mounts.prepare("u", "a", data("silent:/"), WHOLE)
    await holds(server.waiting)
    await (until(lambda: mounts.remove("u")) if end == "remove" else mounts.close())
    await holds(lambda: not server.waiting())


@pytest.mark.skipif(not os.path.exists("/dev/fuse"), reason="there is no FUSE")
async def test_a_server_that_died_keeps_containers_from_the_runtime_but_not_the_pod_from_going(tmp_path):
    folder = tmp_path / "nfs"
    with dead_mount(folder / "u" / "data"):
        hasty = NfsMounts(folder, timeout_seconds=AMPLE, limit_seconds=0.5)
        with pytest.raises(VolumeError, match=r"\(files:/\): the NFS server did not respond within 0.5 s"):
            await hasty.prepare("u", "a", data("files:/"), WHOLE)
        assert await NfsMounts(folder, timeout_seconds=AMPLE).remove("u")
    assert linux_mounts.mounts_below(folder) == []


async def test_nothing_is_deleted_in_a_volume_that_stays_mounted(server, tmp_path, monkeypatch):
    (server.exports / "file").touch()
    await NfsMounts(tmp_path / "nfs", timeout_seconds=AMPLE).prepare("u", "a", data("files:/"), ())
    with monkeypatch.context() as patch:
        patch.setattr(linux_mounts, "unmount", lambda target: None)
        assert nfs_helper.main("remove", str(tmp_path / "nfs" / "u")) == 1
    assert (server.exports / "file").exists()


async def test_wiping_a_local_cluster_deletes_nothing_on_a_server(server, tmp_path):
    (server.exports / "file").touch()
    layout = Layout(tmp_path / "cluster")
    mounts = NfsMounts(layout.data_dir("n1") / linux_mounts.NFS_FOLDER, timeout_seconds=AMPLE)
    await mounts.prepare("u", "a", data("files:/"), ())
    wipe(layout)
    assert not layout.data_dir("n1").exists()
    assert (server.exports / "file").exists()


@pytest.mark.skipif(not os.path.exists("/dev/fuse"), reason="there is no FUSE")
async def test_what_else_prepares_a_container_does_not_wait_for_a_dead_server(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_filling, "_SERVER_SECONDS", 0.2)
    target = tmp_path / "nfs" / "u" / "data"
    dead = Mount(str(target), "/etc/app/data", is_directory=True)
    with dead_mount(target):
        try:
            assert mount_namespace.mounts_below(str(tmp_path)) == [str(target)]
            outer = Mount(str(tmp_path), "/etc/app", read_only=True)
            assert list(sub_paths.missing_below(outer, [outer, dead])) == [sub_paths.MountPoint("data", True)]
            with pytest.raises(RuntimeFailureError, match="its server is not responding"):
                await volume_filling._holds_nothing(dead)
        finally:
            linux_mounts.unmount(target)


async def test_only_an_empty_directory_of_a_server_is_filled_from_the_image(tmp_path):
    mount = Mount(str(tmp_path), "/data", is_directory=True)
    assert await volume_filling._holds_nothing(mount)
    (tmp_path / "file").touch()
    assert not await volume_filling._holds_nothing(mount)
