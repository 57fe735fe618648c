"""URLs, passwords and keys as people give them."""

from __future__ import annotations

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec
from h9s.api.backups.backups import url_problem
from h9s.errors import H9sError, UsageError
from h9s.restic.credentials import access_to, read_files


def read(tmp_path, encoding="utf-8", **texts):
    options = dict.fromkeys(("password_file", "env_file", "ssh_key", "known_hosts", "ca_file"))
    for name, text in texts.items():
        options[name] = str(tmp_path / name)
        (tmp_path / name).write_bytes(text.encode(encoding))
    return read_files(options)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_from_any_editor_give_the_same(tmp_path, encoding):
    keys = "# keys\r\nexport AWS_ACCESS_KEY_ID=id\r\n\r\naws_secret_access_key = 'a${B}/c'"
    assert read(tmp_path, encoding, password_file="grün 7\r\n", env_file=keys, ssh_key="a\r\nb") == {
        "password": "grün 7".encode(),
        "AWS_ACCESS_KEY_ID": b"id",
        "AWS_SECRET_ACCESS_KEY": b"a${B}/c",
        "ssh-key": b"a\nb\n",
    }


@pytest.mark.parametrize(
    "line", ["sesame", "sesame==", "RESTIC_PASSWORD_COMMAND=sesame", 'AWS_ACCESS_KEY_ID="sesame']
)
def test_a_wrong_line_is_named_but_not_shown(tmp_path, line):
    with pytest.raises(UsageError, match="env_file:3: expected NAME=VALUE") as raised:
        read(tmp_path, env_file=f"NO_PROXY=a\n\n{line}\n")
    assert "sesame" not in raised.value.message.lower()


@pytest.mark.parametrize("text", ["", " \n", "a\nb", "a\0b"])
def test_a_password_is_one_line(tmp_path, text):
    with pytest.raises(H9sError, match="password_file"):
        read(tmp_path, password_file=text)


def test_a_secret_cannot_make_nodes_run_a_program():
    data = {"password": b"a", "LD_PRELOAD": b"/x", "RESTIC_PASSWORD_COMMAND": b"x", "NO_PROXY": b"b"}
    assert access_to(BackupTargetSpec(url="/a"), data).environment == {"NO_PROXY": "b"}


@pytest.mark.parametrize(
    "url",
    [
        "/mnt/my disk",
        "s3:host/b",
        "s3:http://h:9000/b",
        "rest:https://h:8000/",
        "sftp:u@h:b",
        "sftp://u@h:23//b",
    ],
)
def test_urls_that_work(url):
    assert url_problem(url) == ""


@pytest.mark.parametrize(
    "url",
    ["here", "rclone:a:b", "sftp:-oProxyCommand=a:b", "sftp:h a:b", "/a\nb", "rest:https://u:sesame@h/"],
)
def test_urls_that_are_refused(url):
    assert url_problem(url).startswith("must ")
    assert "sesame" not in url_problem(url)
