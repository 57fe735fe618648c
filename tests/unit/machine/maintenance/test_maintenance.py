"""The parts of reboots and drills that tests/sim/test_maintenance.py replaces or does not reach."""

from __future__ import annotations

import json
from datetime import datetime
from unittest.mock import Mock

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsSpec, RebootWindow
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.machine.checks.listeners import Listener
from h9s.machine.maintenance import inhibitors, system
from h9s.machine.maintenance.decide import is_restored
from h9s.machine.maintenance.window import due_reboot


def root_with(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


@pytest.mark.parametrize(
    ("running", "file", "reason"),
    [
        ("6.12.9-amd64", "boot/vmlinuz-6.12.8-amd64", ""),
        ("6.12.9-amd64", "boot/vmlinuz-6.12.10-amd64", "Linux 6.12.10-amd64 would boot"),
        ("6.8.0-9-generic", "run/reboot-required", "/run/reboot-required exists"),
        ("6.9.1-200.fc42.x86_64", "boot/vmlinuz-0-rescue-1a2b", ""),
        (
            "6.9.1-200.fc42.x86_64",
            "boot/vmlinuz-6.10.1-200.fc42.x86_64",
            "Linux 6.10.1-200.fc42.x86_64 would boot",
        ),
    ],
)
def test_whether_a_reboot_is_required(tmp_path, monkeypatch, running, file, reason):
    monkeypatch.setattr("platform.release", lambda: running)
    assert system.reboot_reason(root_with(tmp_path, {f"boot/vmlinuz-{running}": "", file: ""})) == reason


def test_only_the_service_of_a_machine_acts(tmp_path):
    def refusal(files):
        return system.why_not_a_machine(root_with(tmp_path, files))

    assert "--install" in refusal({"proc/self/cgroup": "0::/user.slice/session-1.scope\n"})
    assert refusal({"proc/self/cgroup": "0::/system.slice/h9s.service\n"}) == ""
    assert "container" in refusal({".dockerenv": ""})


@pytest.mark.parametrize(("notes", "refusal"), [({}, ""), ({"copy": None}, "no DRBD")])
async def test_the_next_kernel_needs_drbd_where_copies_are(monkeypatch, notes, refusal):
    monkeypatch.setattr(system, "why_not_a_machine", lambda: "")
    monkeypatch.setattr(system, "read_notes", lambda _: notes)
    monkeypatch.setattr("h9s.machine.systemd.systemctl", lambda *_: "enabled\n")
    monkeypatch.setattr("h9s.machine.checks.next_kernel.drbd_problem", lambda: "no DRBD")
    machine = system.System(Mock(), Mock(), Mock(), interface="", is_server=False)
    assert (await machine.examine("Reboot")).refusal == refusal


@pytest.mark.parametrize(
    ("actions", "mode", "expected"),
    [
        ("shutdown", "block", "APT (It installs packages)"),
        ("sleep:shutdown:idle", "block", "APT (It installs packages)"),
        ("shutdown", "delay", ""),
        ("shutdown", "block-weak", ""),
        ("sleep:handle-power-key", "block", ""),
    ],
)
def test_only_a_block_of_shutdowns_holds_a_reboot_up(actions, mode, expected):
    answer = {"type": "a(ssssuu)", "data": [[[actions, "APT", "It installs packages", mode, 0, 731]]]}
    assert inhibitors.describe(json.dumps(answer)) == expected


def test_ssh_is_found_also_where_systemd_listens_for_it():
    listeners = [Listener("TCP", "::", 2222, "sshd"), Listener("TCP", "::", 80, "haproxy")]
    assert system.ssh_ports(listeners, "Listen=[::]:2200 (Stream)\n") == {22, 2200, 2222}


@pytest.mark.parametrize(
    ("time", "is_open"),
    [("07-04T01:59", False), ("07-04T02:00", True), ("07-04T04:00", False), ("01-03T04:59", True)],
)
def test_the_window_follows_its_time_zone_and_stays_shut_after_a_restore(time, is_open):
    settings = ClusterSettings(
        spec=ClusterSettingsSpec(
            reboot_window=RebootWindow(schedule="0 4 * * sun", time_zone="Europe/Berlin")
        )
    )
    now = datetime.fromisoformat(f"2027-{time}Z").timestamp()
    assert (due_reboot(settings, now=now) is not None) == is_open
    assert due_reboot(settings, now=now + 1, after=now) is None


def test_an_order_that_was_saved_before_any_server_saw_it_counts_as_restored():
    order = Maintenance(metadata=ObjectMeta(creation_timestamp=Timestamp(seconds=100)))
    assert is_restored(order, "h9s-restored-101000")
    assert not is_restored(order, "h9s-restored-99000")
