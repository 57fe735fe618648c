"""`h9s uninstall` on a machine with a copy of a replicated volume."""

import os
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.replication_pb2 import CopyNote, ReplicatedVolume
from h9s.api.volumes import replication_records
from h9s.clock import SystemClock
from h9s.errors import RefusedError, TimeoutExpiredError
from h9s.kubelet.kernel import pool_disks
from h9s.machine import systemd, uninstall, volume_copies
from h9s.machine.checks import clones
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.programs.progress import NoProgress
from tests.builders.nodes import ready_node
from tests.builders.replicated_volumes import NOW, current_record

ALONE = replication_records.fenced(current_record(), NOW)


class Machine:
    """The primary. `later`: the record when its pods have ended."""

    def __init__(self, folder, monkeypatch):
        self.layout = Layout(folder / "etc", folder / "state", folder / "run")
        self.installation = Installation(folder / "opt", folder / "bin")
        self.copy = self.layout.data(HOWBELET) / "replicated" / "copies" / "pv.a1"
        self.copy.mkdir(parents=True)
        self.records, self.later, self.has_pods = [current_record()], None, True
        self.client = AsyncMock(**{"list.side_effect": self._list, "__aexit__.return_value": False})
        self.client.__aenter__.return_value = self.client
        monkeypatch.setattr(
            volume_copies, "read_notes", lambda _: {self.copy: CopyNote(record=current_record())}
        )
        monkeypatch.setattr(systemd, "uninstall", lambda: None)
        monkeypatch.setattr(uninstall, "_SWITCH_SECONDS", 0.001)
        monkeypatch.setattr(uninstall, "stop_pods", self._stop_pods)
        monkeypatch.setattr(uninstall, "load_client_config", Mock())
        monkeypatch.setattr(uninstall.Uninstallation, "_open_client", lambda *_: self.client)

    def _list(self, cls):
        return Mock(items=self.records if cls is ReplicatedVolume else [ready_node("n2")])

    def _stop_pods(self, *_, **__):
        self.has_pods, self.records = False, [self.later] if self.later else self.records

    def uninstall(self, **options):
        uninstall.Uninstallation(
            self.layout, installation=self.installation, progress=NoProgress(), clock=SystemClock()
        ).run(MachineIdentity(WORKER, "n1", "cluster"), force=True, **options)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Machine(tmp_path, monkeypatch)


def test_it_leaves_after_the_switchover(machine):
    machine.later = current_record(primary="n2")
    machine.uninstall()
    assert not machine.copy.exists()


@pytest.mark.parametrize(
    ("records", "why"),
    [([ALONE], "no other node"), ([], "does not know"), (None, "cannot query the cluster")],
)
def test_what_may_be_the_last_copy_goes_only_when_asked(machine, records, why):
    machine.records = records
    if records is None:
        machine.client.list.side_effect = TimeoutExpiredError("no answer")
    with pytest.raises(RefusedError, match=rf"default/db .*{why}.*\n.*--allow-last-copy"):
        machine.uninstall()
    assert machine.has_pods
    machine.uninstall(allow_last_copy=True)
    assert not machine.copy.exists()


@pytest.mark.parametrize("later", [ALONE, None], ids=["the peer is lost", "no switchover"])
def test_the_copy_stays_if_it_is_needed_when_the_pods_have_ended(machine, later):
    machine.later = later
    with pytest.raises(RefusedError, match="no file was removed"):
        machine.uninstall()
    assert machine.copy.exists()


def test_nothing_is_deleted_through_a_mounted_volume(machine, monkeypatch):
    machine.records = [ALONE]
    mount = Mock(**{"stat.return_value.st_dev": os.makedev(147, 17400)})
    monkeypatch.setattr(volume_copies, "mounts_below", lambda _: [mount])
    with pytest.raises(RefusedError, match="still mounted"):
        machine.uninstall(allow_last_copy=True)
    assert machine.copy.exists()


def test_copies_can_stay_for_a_restored_cluster(machine):
    machine.records = []
    for file in (machine.copy / "data", machine.layout.identity, machine.copy.parents[2] / "checkpoint"):
        file.touch()
    machine.uninstall(keep_copies=True)
    assert [each for each in machine.layout.state.rglob("*") if each.is_file()] == [machine.copy / "data"]


@pytest.mark.parametrize("keep_copies", [False, True])
def test_of_a_pool_only_the_directory_of_h9s_goes(machine, tmp_path, keep_copies):
    machine.later = current_record(primary="n2")
    directory, absent = tmp_path / "disk" / "h9s-n1", tmp_path / "absent" / "h9s-n1"
    machine.copy = directory / "replicated" / "copies" / "pv.a1"
    for folder in (machine.copy, directory / "local-path" / "pv", tmp_path / "disk" / "photos", absent):
        folder.mkdir(parents=True)
    for name, each in (("data", directory), ("other", absent)):
        pool_disks.take_into_use(name, each, machine.layout.data(HOWBELET))
    absent.rmdir()
    machine.uninstall(keep_copies=keep_copies)
    assert (tmp_path / "disk" / "photos").exists()
    assert not (directory / "local-path").exists()
    assert machine.copy.exists() == directory.exists() == keep_copies
    assert "NOT removed" in uninstall._empty_pool(absent, machine.layout.data(HOWBELET), keep=())


def test_copies_are_found_in_every_folder_that_a_pool_has_had(tmp_path):
    layout = Layout(tmp_path / "etc", tmp_path / "state", tmp_path / "run")
    layout.data(HOWBELET).mkdir(parents=True)
    copies = set()
    for disk in ("a", "b", "a"):
        directory = tmp_path / disk / "h9s-n1"
        copy = directory / "replicated" / "copies" / f"pv.{disk}"
        copy.mkdir(parents=True, exist_ok=True)
        copies.add(copy)
        pool_disks.take_into_use("data", directory, layout.data(HOWBELET))
    assert set(volume_copies.read_notes(layout)) == copies


def test_the_doctor_names_a_copy_that_was_set_aside_in_a_pool(machine, tmp_path):
    directory = tmp_path / "disk" / "h9s-n1"
    old = directory / "replicated" / "set-aside" / "pv.a1"
    old.mkdir(parents=True)
    pool_disks.take_into_use("data", directory, machine.layout.data(HOWBELET))
    files = Mock(layout=machine.layout, apiserver=None, address=None)
    (found,) = clones.clone_findings(files, clock=SystemClock())
    assert f"rm -r {old}" in str(found)
