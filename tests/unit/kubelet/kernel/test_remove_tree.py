"""Directories that containers have filled go, and nothing else does."""

import os

import pytest

from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.volumes.volume_manager import VolumeManager

#: More than a program in Python may call itself, and longer than a path may be.
DEPTH = 5000


def dig(directory):
    """Make directories in one another."""
    folder = os.open(directory, os.O_RDONLY)
    for _ in range(DEPTH):
        os.mkdir("d", dir_fd=folder)
        inner = os.open("d", os.O_RDONLY, dir_fd=folder)
        os.close(folder)
        folder = inner
    os.close(folder)


def test_removing_a_tree_does_not_follow_links(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside" / "file").touch()
    tree = tmp_path / "tree"
    for name in ("0/0", "1/0/2", "a/b/c"):
        (tree / name).mkdir(parents=True)
        (tree / name / "file").touch()
        (tree / name / "link").symlink_to(tmp_path / "outside")
    remove_tree(tree)
    assert [path.name for path in tmp_path.iterdir()] == ["outside"]
    assert (tmp_path / "outside" / "file").exists()


def test_a_link_in_place_of_a_tree_is_not_followed(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "tree").symlink_to(tmp_path / "outside")
    with pytest.raises(OSError, match="tree"):
        remove_tree(tmp_path / "tree")
    assert (tmp_path / "outside").exists()


async def test_no_depth_keeps_a_pods_volumes_from_being_removed(tmp_path):
    volumes = VolumeManager(tmp_path, may_mount=False)
    directory = tmp_path / "volumes" / "uid-1" / "volumes" / "data"
    directory.mkdir(parents=True)
    dig(directory)
    assert await volumes.remove("uid-1")
    assert volumes.uids() == set()
