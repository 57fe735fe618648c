"""What a node refuses to call backed up."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

import errno
from types import SimpleNamespace

import pytest

from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupPart
from h9s._pb.core_pb2 import Pod
from h9s.api.backups import backups
from h9s.errors import RefusedError
from h9s.kubelet.backups.transfers import Transfers
from h9s.kubelet.images.store import disk_error
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.restic.repository import Stored


@pytest.fixture
def machine(tmp_path):
    layout = Layout(state=tmp_path / "h9s")
    (layout.data(HOWBELET) / "local-path").mkdir(parents=True)
    layout.identity.touch()
    return layout


async def upload(machine, folder, *, pod=None, meanwhile=lambda: None):
    """Of a host path, or of the emptyDir of `pod`. Returns the parts that are reported."""

    async def back_up(*_, **__):
        meanwhile()
        return Stored("abc", 1, 1, 1)

    data = machine.data(HOWBELET)
    node = SimpleNamespace(
        context=SimpleNamespace(data_dir=data, desired=SimpleNamespace(get=None, find=lambda *_: pod)),
        stores=PoolStores(data / "local-path"),
        volumes=SimpleNamespace(empty_dirs=SimpleNamespace(path=lambda *_: folder)),
    )
    source = {} if pod else {"host_path": {"path": str(folder)}}
    job = BackupJobRequest.Upload(parts=[BackupPart(type=backups.FOLDER, name="web/data", source=source)])
    news: list[object] = []
    await Transfers(node, SimpleNamespace(back_up=back_up), news.append).upload(job)
    return news


async def test_no_folder_above_or_among_the_keys_is_taken(machine, tmp_path):
    for folder in (
        tmp_path,
        machine.state,
        machine.pki,
        machine.state_snapshots,
        "/etc",
        "/etc/h9s/kubeconfig",
    ):
        with pytest.raises(RefusedError, match="has keys of the cluster"):
            await upload(machine, folder)
    for folder in (tmp_path / "photos", machine.data(HOWBELET) / "local-path/pvc-1"):
        folder.mkdir()
        assert await upload(machine, folder)


async def test_a_folder_that_is_missing_is_named_with_the_way_to_leave_it_out(machine, tmp_path):
    with pytest.raises(RefusedError, match=r"photos does not exist on node .* h9s.io/backup-volumes"):
        await upload(machine, tmp_path / "photos")


@pytest.mark.parametrize(
    ("number", "is_blamed"), [(errno.EIO, True), (errno.ENOENT, False), (errno.EACCES, False)]
)
def test_only_an_error_of_the_device_is_blamed_on_the_disk(number, is_blamed):
    message = disk_error(OSError(number, "some words", "/srv/photos")).message
    assert ("its disk has failed" in message) == is_blamed
    assert "/srv/photos" in message


async def test_a_folder_that_goes_while_it_is_read_is_not_reported(machine, tmp_path):
    (folder := tmp_path / "photos").mkdir()
    pod = Pod(spec={"volumes": [{"name": "data", "empty_dir": {}}]})
    assert await upload(machine, folder, pod=pod)
    with pytest.raises(RefusedError, match="its pod has terminated in the meantime"):
        await upload(machine, folder, pod=pod, meanwhile=pod.metadata.deletion_timestamp.SetInParent)

    def replace():
        folder.rmdir()
        folder.mkdir()

    for change in (replace, folder.rmdir):
        with pytest.raises(RefusedError, match="was removed or replaced while it was read"):
            await upload(machine, folder, meanwhile=change)
