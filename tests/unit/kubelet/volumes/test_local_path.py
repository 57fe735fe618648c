"""Directories of the built-in provisioner's volumes: made for the first pod, removed with the volume."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from h9s._pb import volumes_pb2
from h9s.api.objects import from_object
from h9s.api.volumes import storage
from h9s.errors import InvalidError
from h9s.kubelet.volumes.local_path import (
    LocalPathProvisioner,
    awaits_directory_removal,
    directory_of,
    ensure,
)
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until


def make_volume(name: str, root: Path, *, deleted: bool = False, policy: str = "Delete"):
    volume = volumes_pb2.PersistentVolume()
    volume.metadata.name = name
    volume.metadata.labels[storage.HOSTNAME_LABEL] = "n1"
    volume.metadata.annotations[storage.PROVISIONED_BY] = storage.LOCAL_PATH
    volume.metadata.finalizers.append(storage.LOCAL_PATH_FINALIZER)
    volume.spec.local.path = str(root / name)
    volume.spec.persistent_volume_reclaim_policy = policy
    if deleted:
        volume.metadata.deletion_timestamp.seconds = 1
    return volume


def test_the_directory_is_made_once_and_all_may_write_it(tmp_path):
    volume = make_volume("pvc-1", tmp_path / "local-path")
    ensure(volume)
    (tmp_path / "local-path" / "pvc-1" / "data").write_text("kept")
    ensure(volume)
    assert (tmp_path / "local-path" / "pvc-1" / "data").read_text() == "kept"
    assert (tmp_path / "local-path" / "pvc-1").stat().st_mode & 0o777 == 0o777


def test_nothing_is_made_for_volumes_of_others(tmp_path):
    volume = make_volume("pvc-1", tmp_path)
    del volume.metadata.annotations[storage.PROVISIONED_BY]
    ensure(volume)
    assert not (tmp_path / "pvc-1").exists()


@pytest.mark.parametrize("path", ["/etc", "/data/root/../etc", "/data/root", "/data/root/a/b", "a", "/"])
def test_a_path_outside_of_the_root_is_refused(path):
    volume = make_volume("pvc-1", Path("/data/root"))
    volume.spec.local.path = path
    with pytest.raises(InvalidError, match="not below /data/root"):
        directory_of(volume, Path("/data/root"))


def test_a_volume_that_something_else_keeps_is_left_alone(tmp_path):
    volume = make_volume("pvc-1", tmp_path, deleted=True)
    assert awaits_directory_removal(volume)
    volume.metadata.finalizers.append(storage.VOLUME_PROTECTION)
    assert not awaits_directory_removal(volume)
    assert not awaits_directory_removal(make_volume("pvc-1", tmp_path))


async def test_only_the_directory_of_the_deleted_volume_is_removed(tmp_path):
    api = FakeApi()
    kept, retained = make_volume("kept", tmp_path), make_volume("retained", tmp_path, policy="Retain")
    doomed = make_volume("doomed", tmp_path)
    for volume in (kept, retained, doomed):
        ensure(volume)
        (tmp_path / volume.metadata.name / "data").write_text("x")
        api.objects.put(volume)

    def finalizers(name: str) -> list[str]:
        objects = [from_object(stored) for stored in api.objects.objects.values()]
        return [f for each in objects if each.metadata.name == name for f in each.metadata.finalizers]

    async with new_client(api) as client:
        task = asyncio.create_task(LocalPathProvisioner(client, node_name="n1", root=tmp_path).run())
        for volume in (doomed, retained):
            volume.metadata.deletion_timestamp.seconds = 1
            api.objects.put(volume)
        api.notify()
        await until(lambda: not finalizers("doomed") and not finalizers("retained"))
        assert not task.done()
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
    assert sorted(path.name for path in tmp_path.iterdir()) == ["kept", "retained"]
    assert finalizers("kept") == [storage.LOCAL_PATH_FINALIZER]
