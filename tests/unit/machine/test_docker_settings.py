import json
from dataclasses import replace

import pytest

from h9s.errors import UsageError
from h9s.machine import systemd
from h9s.machine.docker_settings import enable_live_restore, may_enable, undo
from tests.unit.machine.machine_facts import ENGINE


@pytest.fixture
def reloads(monkeypatch):
    calls = []
    monkeypatch.setattr(systemd, "systemctl", lambda *words: calls.append(words))
    return calls


@pytest.fixture
def files(tmp_path):
    return {"note": tmp_path / "note", "daemon_json": tmp_path / "docker" / "daemon.json"}


def test_a_missing_file_is_created_and_removed_again(reloads, files):
    assert enable_live_restore(**files)
    assert json.loads(files["daemon_json"].read_text()) == {"live-restore": True}
    assert not enable_live_restore(**files)
    undo(**files)
    assert not files["daemon_json"].exists()
    assert not files["note"].exists()
    assert reloads == [("reload", "docker")] * 2


def test_other_settings_stay_and_return_as_they_were(reloads, files):
    before = '{"bip": "172.30.0.1/16",\n\t"log-driver": "local"}'
    files["daemon_json"].parent.mkdir()
    files["daemon_json"].write_text(before)
    assert enable_live_restore(**files)
    after = json.loads(files["daemon_json"].read_text())
    assert after == {"bip": "172.30.0.1/16", "log-driver": "local", "live-restore": True}
    undo(**files)
    assert files["daemon_json"].read_text() == before


def test_later_changes_of_others_are_kept(reloads, files):
    enable_live_restore(**files)
    files["daemon_json"].write_text('{"live-restore": true, "debug": true}')
    undo(**files)
    assert "debug" in files["daemon_json"].read_text()


@pytest.mark.parametrize("value", ["true", "false"])
def test_a_choice_of_the_owner_is_kept(reloads, files, value):
    files["daemon_json"].parent.mkdir()
    files["daemon_json"].write_text(f'{{"live-restore": {value}}}')
    assert not enable_live_restore(**files)
    undo(**files)
    assert reloads == []


def test_a_damaged_file_is_not_touched(reloads, files):
    files["daemon_json"].parent.mkdir()
    files["daemon_json"].write_text("{debug}")
    with pytest.raises(UsageError, match="cannot add"):
        enable_live_restore(**files)
    assert files["daemon_json"].read_text() == "{debug}"


@pytest.mark.parametrize(
    ("changes", "may"),
    [
        ({}, True),
        # Perhaps on its command line: Docker refuses to start with both.
        ({"live_restore": True}, False),
        ({"is_in_swarm": True}, False),
        ({"error": "nothing answers"}, False),
        # These read other files.
        ({"unsupported": "snap"}, False),
        ({"address": "tcp://other:2375"}, False),
    ],
)
def test_only_an_engine_that_would_still_start_gets_the_setting(changes, may):
    assert may_enable(replace(ENGINE, **{"live_restore": False} | changes)) is may
