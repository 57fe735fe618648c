"""The service gets Docker's variables and those of proxies, and keeps them."""

import os
from pathlib import Path

import pytest

from h9s.errors import UsageError
from h9s.machine import environment
from h9s.machine.systemd import units
from h9s.machine_parts.layout import Layout

PROXY = "http://me:a \"b\" 'c' $d `e` \\f %g #h@proxy:3128"


@pytest.fixture
def shell(monkeypatch):
    variables = {"PATH": "/bin", "H9S_TOKEN": "secret"}
    monkeypatch.setattr(os, "environ", variables)
    return variables


def test_only_variables_of_docker_and_proxies_are_taken_over(shell):
    wanted = dict.fromkeys(["DOCKER_HOST", "DOCKER_CONFIG", "HTTPS_PROXY", "http_proxy", "NO_PROXY"], "x")
    shell |= wanted
    assert environment.inherited() == wanted


def test_a_line_break_is_refused(shell):
    shell["NO_PROXY"] = "a\nb"
    with pytest.raises(UsageError, match="NO_PROXY has a line break"):
        environment.inherited()


def test_only_root_reads_a_password_and_it_comes_back_whole(shell, tmp_path):
    path = tmp_path / "environment"
    path.touch(0o644)
    assert environment.save(path, {"HTTPS_PROXY": PROXY})
    assert path.stat().st_mode & 0o777 == 0o600
    assert (
        path.read_text() == r'''HTTPS_PROXY="http://me:a \"b\" 'c' \$d \`e\` \\f %g #h@proxy:3128"''' + "\n"
    )
    environment.load(path)
    assert shell["HTTPS_PROXY"] == PROXY
    assert (
        f"EnvironmentFile=-{Layout().environment}\n"
        in units(program=Path("h9s"), command="agent")["h9s.service"]
    )


def test_a_second_run_changes_only_what_it_is_given(tmp_path):
    path = tmp_path / "environment"
    assert not environment.save(path, {})
    assert not path.exists()
    path.write_text(
        "# mine\nPIP_INDEX_URL = 'http://index'\nhttps_proxy=old\nDOCKER_HOST=unix:///d\nNO_PROXY=a\n"
    )
    assert not environment.save(path, {"NO_PROXY": "a"})
    assert environment.save(path, {"HTTPS_PROXY": "new", "NO_PROXY": ""})
    assert path.read_text().startswith("# mine\n")
    assert environment.parse(path.read_text()) == {
        "PIP_INDEX_URL": "http://index",
        "DOCKER_HOST": "unix:///d",
        "HTTPS_PROXY": "new",
    }


def test_commands_use_the_engine_of_the_service(shell, tmp_path):
    (tmp_path / "environment").write_text("DOCKER_HOST=unix:///pods\n")
    shell["DOCKER_HOST"] = "unix:///mine"
    environment.load(tmp_path / "environment")
    assert shell["DOCKER_HOST"] == "unix:///pods"
