"""The files of a copy, and what DRBD says about it."""

from __future__ import annotations

import errno
import fcntl
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from h9s._pb.replication_pb2 import CopyNote, ReplicatedVolume
from h9s.api.volumes.replication_records import next_epoch
from h9s.errors import DiskFullError
from h9s.kubelet.replication import drbd, files, firewall
from h9s.kubelet.replication.files import MIB, CopyFiles
from h9s.kubelet.replication.observed import Device
from h9s.kubelet.replication.snapshot import device_obstacle

RECORD = ReplicatedVolume()
RECORD.metadata.name, RECORD.spec.size_bytes, RECORD.status.epoch = "pvc-1", 2 * MIB, 1
STATUS = """\
version: 8.4.11 (api:1/proto:86-101)
 0: cs:Unconfigured

17400: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----
    ns:0 nr:0 dw:0 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:4
17401: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
    ns:0 nr:0 dw:0 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:1024
\t[>...................] sync'ed:  7.7% (1024/1100)K
\tfinish: 1:02:03 speed: 1,024 (1,024) want: 1,024 K/sec
"""


def create(store: CopyFiles, copy_id: str = "a") -> tuple[Path, CopyNote]:
    scratch, note = store.begin(RECORD, copy_id)
    store.finish(scratch, folder := store.folder("pvc-1", copy_id))
    return folder, note


def test_a_copy_exists_whole_and_preallocated_or_not_at_all(tmp_path):
    store = CopyFiles(tmp_path)
    scratch, _ = store.begin(RECORD, "crashed")
    store.clear_scratch()
    assert (store.notes(), scratch.exists()) == ({}, False)
    folder, note = create(store)
    assert store.notes() == {folder: note}
    assert (folder / "data").stat().st_blocks * 512 >= 2 * MIB
    assert (files.damage(folder), files.superblock(folder).size_bytes) == ("", 0)
    (folder / "data").unlink()
    assert files.damage(folder) == f"its file {folder}/data is missing"
    with pytest.raises(FileNotFoundError):
        store.allocate(folder, 4 * MIB)


def test_a_copy_leaves_the_reserve_free(tmp_path):
    folder, _ = create(CopyFiles(tmp_path))
    with pytest.raises(OSError, match="its disk has space for 0, not for 2Mi"):
        CopyFiles(tmp_path, reserve=lambda capacity: capacity).allocate(folder, 4 * MIB)
    assert (folder / "data").stat().st_size == 2 * MIB


@pytest.mark.parametrize(("volume", "free", "size"), [(2, 500, 2), (900, 140, 70), (900, 70, 64)])
def test_a_snapshot_gets_the_size_of_its_volume_or_half_of_the_room(
    tmp_path, monkeypatch, volume, free, size
):
    store = CopyFiles(tmp_path)
    folder, _ = create(store)
    monkeypatch.setattr(store, "free_bytes", lambda: free * MIB)
    assert store.allocate_snapshot(folder / "snapshot-1", volume * MIB) == size * MIB
    assert (folder / "snapshot-1").stat().st_blocks * 512 >= size * MIB
    store.remove_snapshot(folder)
    assert {each.name for each in folder.iterdir()} == {"data", "meta", "note"}


def test_a_snapshot_leaves_the_reserve_free(tmp_path):
    with pytest.raises(DiskFullError, match="its disk has space for 0, not for 2Mi"):
        CopyFiles(tmp_path, reserve=lambda capacity: capacity).allocate_snapshot(tmp_path / "store", 2 * MIB)


def test_a_snapshot_needs_a_disk_that_has_every_write():
    diskless, frozen, resyncing = drbd.parse_devices(STATUS).values()
    assert all(map(device_obstacle, (diskless, frozen, resyncing)))
    assert not device_obstacle(frozen._replace(is_frozen=False))


def test_a_note_survives_a_torn_write(tmp_path):
    store = CopyFiles(tmp_path)
    folder, first = create(store)
    before = (folder / "note").read_bytes()
    second = files.write_note(folder, first, next_epoch(RECORD))
    after = (folder / "note").read_bytes()
    for written, expected in ((20, first), (len(after) // 2 + 20, second)):
        (folder / "note").write_bytes(after[:written] + before[written:])
        assert store.notes() == {folder: expected}
    (folder / "note").write_bytes(b"")
    assert store.notes() == {folder: None}


def test_a_spare_copy_of_a_folder_is_not_taken_for_the_copy(tmp_path):
    store = CopyFiles(tmp_path)
    folder, _ = create(store)
    spare = folder.rename(f"{folder}.bak")
    assert store.notes() == {spare: None}


def test_only_two_copies_share_their_secret(tmp_path):
    a, b, c = (create(CopyFiles(tmp_path), name)[1] for name in "abc")
    secret = files.shared_secret(a, files.public_key(b))
    assert (
        secret == files.shared_secret(b, files.public_key(a)) != files.shared_secret(c, files.public_key(a))
    )


def test_the_states_of_devices_are_read():
    assert drbd.parse_devices(STATUS) == {
        0: Device(),
        17400: Device("StandAlone", True, "UpToDate", "DUnknown", True, 4096),
        17401: Device("SyncTarget", False, "Inconsistent", "UpToDate", False, MIB, 7, 3723),
    }


def test_only_addresses_reach_nftables():
    commands = firewall.renewal({17400: "192.0.2.1", 17401: "}; flush ruleset"}, ["", "10.244.0.2", "5432"])
    assert [line.partition("h9s-replication ")[2] for line in commands.splitlines()[4:]] == [
        "ports { 17400, 17401 }",
        "peers { 192.0.2.1 . 17400 }",
        "frozen { 10.244.0.2 }",
        "frozen_ports { 5432 }",
    ]


def test_a_copy_writes_through_only_where_the_kernel_and_the_file_system_can(tmp_path, monkeypatch):
    folder, _ = create(CopyFiles(tmp_path))
    flags = [0x80000]

    def ioctl(_descriptor, request, argument):
        if request & 0xFF == 2:
            flags[0] = int.from_bytes(argument[:4], sys.byteorder)
        return flags[0].to_bytes(4, sys.byteorder) + bytes(4)

    monkeypatch.setattr(fcntl, "ioctl", ioctl)
    assert "Linux 6.0" in files.write_through(folder, kernel="5.15.0-91-generic")
    assert (files.write_through(folder, kernel="6.1.0-18-amd64"), flags) == ("", [0x80008])
    # One file system takes the flag and forgets it, another refuses it.
    for other in (Mock(return_value=bytes(8)), Mock(side_effect=OSError(errno.EOPNOTSUPP, "no"))):
        monkeypatch.setattr(fcntl, "ioctl", other)
        assert "chattr +S" in files.write_through(folder, kernel="10.0")
