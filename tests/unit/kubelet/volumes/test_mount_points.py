"""What is mounted below a volume that containers cannot write finds its place there."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.containers.run_options import ContainerConfigError
from h9s.kubelet.volumes.atomic_writer import write_payload
from h9s.kubelet.volumes.payload import File
from h9s.kubelet.volumes.sub_paths import MountPoint, make
from h9s.kubelet.volumes.volume_manager import VolumeManager, VolumePath
from tests.unit.kubelet.world import assigned_pod


def mounted(tmp_path: Path, volume_paths: dict[str, VolumePath], *mounts: dict[str, Any]) -> None:
    """As for the start of a container that mounts these."""
    container = core_pb2.Container(name="main")
    for mount in mounts:
        container.volume_mounts.add(**mount)
    volumes = VolumeManager(tmp_path / "data", may_mount=False)
    asyncio.run(volumes.container_mounts(assigned_pod(container), container, volume_paths, {}))


def place(tmp_path: Path, name: str, **options) -> VolumePath:
    (tmp_path / name).mkdir()
    return VolumePath(tmp_path / name, **options)


def test_volumes_and_files_have_a_place_in_one_that_shows_objects(tmp_path):
    outer = place(tmp_path, "outer", read_only=True, is_ours=True, is_of_pod=True)
    inner, deep = place(tmp_path, "inner", is_of_pod=True), place(tmp_path, "deep")
    (inner.path / "one.conf").touch()
    mounted(
        tmp_path,
        {"outer": outer, "inner": inner, "deep": deep},
        {"name": "outer", "mount_path": "/etc"},
        {"name": "inner", "mount_path": "/etc/app/conf.d/"},
        {"name": "deep", "mount_path": "/etc/app/conf.d/more"},
        {"name": "inner", "mount_path": "/etc/one.conf", "sub_path": "one.conf"},
    )
    found = {str(path.relative_to(outer.path)): path.is_dir() for path in outer.path.rglob("*")}
    assert found == {
        "app": True,
        "app/conf.d": True,
        "one.conf": False,
        "hostname": False,
        "hosts": False,
        "resolv.conf": False,
    }
    # A runtime makes it, where it can.
    assert not (inner.path / "more").exists()


def test_no_mount_points_are_created_in_volumes_that_outlive_the_pod(tmp_path):
    claim, inner = place(tmp_path, "claim", read_only=True), place(tmp_path, "inner")
    mounted(
        tmp_path,
        {"claim": claim, "inner": inner},
        {"name": "claim", "mount_path": "/data"},
        {"name": "inner", "mount_path": "/data/cache"},
    )
    assert not any(claim.path.iterdir())


def test_a_container_cannot_lead_a_mount_point_elsewhere(tmp_path):
    volume, outside = place(tmp_path, "volume"), place(tmp_path, "outside")
    (volume.path / "app").symlink_to(outside.path)
    for is_directory in (True, False):
        with pytest.raises(ContainerConfigError):
            make(volume.path, MountPoint("app/conf.d", is_directory=is_directory))
    assert not any(outside.path.iterdir())


def test_a_mount_point_stays_when_an_object_changes(tmp_path):
    volume = tmp_path / "volume"
    write_payload(volume, {"a": File(b"1")})
    make(volume, MountPoint("conf.d", is_directory=True))
    write_payload(volume, {"a": File(b"2"), "conf.d": File(b"hidden")})
    assert (volume / "conf.d").is_dir()
    assert (volume / "a").read_bytes() == b"2"
