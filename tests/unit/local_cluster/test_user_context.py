"""The context in the user's kubeconfig: nothing else in the file changes."""

from __future__ import annotations

import codecs
import json
import os
from base64 import b64decode
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from h9s.errors import UsageError
from h9s.local_cluster.layout import Layout, context_name, default_state_dir
from h9s.local_cluster.manager import wipe
from h9s.local_cluster.settings import load_settings
from h9s.machine_parts.kubeconfigs import files
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from tests.unit.local_cluster.kubeconfigs import ADDRESS, ADMIN, THEIRS


@pytest.fixture(autouse=True)
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    return tmp_path / "config"


@pytest.fixture
def context(tmp_path: Path) -> UserContext:
    return UserContext(tmp_path / "state")


def add(context: UserContext, **options: Any) -> str:
    return context.add(ADMIN, ADDRESS, name="h9s", **options)


def named(file: Path, field: str) -> dict[str, Any]:
    return {entry["name"]: entry[field] for entry in yaml.safe_load(file.read_bytes())[f"{field}s"]}


def current(file: Path) -> Any:
    return yaml.safe_load(file.read_bytes()).get("current-context")


def test_a_new_file_is_private_and_goes_with_the_context(context, tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "")
    file = tmp_path / ".kube/config"
    assert add(context) == f"context h9s is in {file}"
    assert file.stat().st_mode & 0o777 == 0o600
    assert named(file, "context") == {"h9s": {"cluster": "h9s", "user": "h9s", "namespace": "default"}}
    assert named(file, "cluster")["h9s"]["server"] == f"https://{ADDRESS}"
    assert b64decode(named(file, "user")["h9s"]["client-key-data"]) == b"key"
    context.remove()
    assert not file.parent.exists()


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("mark", "encoding"),
    [
        (b"", "utf-8"),
        (codecs.BOM_UTF8, "utf-8"),
        (codecs.BOM_UTF16_LE, "utf-16-le"),
        (codecs.BOM_UTF16_BE, "utf-16-be"),
    ],
)
@pytest.mark.parametrize(
    "text", [THEIRS, json.dumps(yaml.load(THEIRS, yaml.BaseLoader), indent=2) + "\n"], ids=["yaml", "json"]
)
def test_the_rest_stays_byte_for_byte(context, file, text, mark, encoding, newline):
    content = mark + text.replace("\n", newline).encode(encoding)
    file.write_bytes(content)
    add(context, switch=False)
    context.refresh(replace(ADMIN, key=b"new"), ADDRESS)
    assert list(named(file, "context")) == ["work", "h9s"]
    context.remove()
    assert file.read_bytes() == content


@pytest.mark.parametrize(
    "text",
    [
        "",
        "# none yet",
        "---\n",
        "{}",
        "clusters: null\nusers: []\ncontexts:\ncurrent-context:\n",
        "  kind: Config\n...\n",
    ],
)
def test_files_without_entries(context, file, text):
    file.write_text(text)
    add(context)
    assert (current(file), list(named(file, "user"))) == ("h9s", ["h9s"])
    context.remove()
    assert "h9s" not in file.read_text()


def test_values_keep_their_meaning_where_the_layout_is_lost(context, file):
    file.write_text(
        '{users: [{name: "y", user: &u {token: "1e3", pin: 0123, on: yes}}, {name: b, user: *u}]}'
    )
    add(context)
    for value in ('name: "y"', 'token: "1e3"', "pin: 0123", "on: yes"):
        assert value in file.read_text()
    assert named(file, "user")["b"] == named(file, "user")["y"]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"users: [secret", "not one YAML document .line 1"),
        (b"kind: Config\n---\nkind: Config\n", "not one YAML document"),
        (b"users: &a [{name: *a}]", "not one YAML document"),
        (b"\x00\x00", "not one YAML document"),
        (b"\xff\xd8\xff", "neither UTF-8 nor UTF-16"),
        (b"secret", "not a kubeconfig"),
        (b"apiVersion: v1\nkind: Pod\n", "not a kubeconfig"),
        (b"servers: [secret]\n", "none of the fields"),
        (b"users: {a: secret}\n", "`users` is not a list"),
        pytest.param(b"- " * 5000, "nested too deeply", id="deep"),
    ],
)
def test_a_damaged_file_is_never_overwritten(context, file, content, cause):
    file.write_bytes(content)
    with pytest.raises(UsageError, match=f"cannot use {file}: .*{cause}") as failure:
        add(context)
    assert "secret" not in failure.value.message
    assert file.read_bytes() == content
    assert list(file.parent.iterdir()) == [file]


def test_pipes_huge_files_and_read_only_files_are_refused(context, file):
    os.mkfifo(file)
    with pytest.raises(UsageError, match="not a regular file"):
        add(context)
    file.unlink()
    file.touch()
    os.truncate(file, 1 << 30)
    with pytest.raises(UsageError, match="larger than 16 MiB"):
        add(context)
    file.write_text(THEIRS)
    file.chmod(0o400)
    with pytest.raises(UsageError, match="read-only"):
        add(context)
    assert file.read_text() == THEIRS


def test_kubectls_lock_is_respected(context, file, monkeypatch):
    lock = file.with_name("config.lock")
    lock.touch()
    monkeypatch.setattr(files, "_LOCK_ATTEMPTS", 2)
    with pytest.raises(UsageError, match=f"remove {lock}"):
        add(context)
    assert list(file.parent.iterdir()) == [lock]

    def finish(_seconds: float) -> None:
        file.write_text(THEIRS)
        lock.unlink()

    monkeypatch.setattr("time.sleep", finish)
    add(context)
    assert list(named(file, "context")) == ["work", "h9s"]
    assert not lock.exists()


def test_a_link_its_mode_and_its_owner_stay(context, file):
    target = file.with_name("dotfile")
    target.write_text(THEIRS)
    target.chmod(0o644)
    owner = os.geteuid() or 1234
    os.chown(target, owner, -1)
    file.symlink_to(target)
    assert "all users can read" in add(context)
    assert file.is_symlink()
    assert (current(target), target.stat().st_mode & 0o777, target.stat().st_uid) == ("h9s", 0o644, owner)


def test_of_several_files_the_first_that_exists_is_used_else_the_last(context, tmp_path, monkeypatch):
    a, b, c = (tmp_path / name for name in "abc")
    monkeypatch.setenv("KUBECONFIG", f"{a}::{b}:{c}")
    assert add(context) == f"context h9s is in {c}"
    b.touch(0o600)
    assert add(context) == f"context h9s is in {b}"
    monkeypatch.setenv("KUBECONFIG", str(a))
    b.write_text("[")
    with pytest.raises(UsageError, match=f"cannot use {b}"):
        context.remove()
    assert not c.exists()


def test_entries_of_others_are_neither_replaced_nor_hidden(context, file, tmp_path, monkeypatch):
    file.touch()
    (tmp_path / "later").write_text(THEIRS.replace("work", "h9s"))
    monkeypatch.setenv("KUBECONFIG", f"{file}:{tmp_path}/later")
    other = UserContext(tmp_path / "other")
    for each in (other, context, other, context):
        add(each)
    assert list(named(file, "context")) == ["h9s-2", "h9s-3"]
    other.remove()
    assert (list(named(file, "context")), current(file)) == (["h9s-3"], "h9s-3")


def test_an_adopted_cluster_hands_its_name_on(context, file, tmp_path):
    local = UserContext(tmp_path / "local")
    add(local)
    add(context, replaces=tmp_path / "local")
    local.remove()
    assert list(named(file, "context")) == ["h9s"]


def test_new_certificates_leave_the_users_choices_alone(context, file):
    file.write_text(THEIRS)
    add(context, switch=False)
    file.write_text(file.read_text().replace("namespace: default", "namespace: shop"))
    context.refresh(replace(ADMIN, ca=b"new ca", key=b"new key"), ADDRESS)
    assert b64decode(named(file, "cluster")["h9s"]["certificate-authority-data"]) == b"new ca"
    assert b64decode(named(file, "user")["h9s"]["client-key-data"]) == b"new key"
    assert current(file) == "work"
    add(context)
    assert (current(file), named(file, "context")["h9s"]["namespace"]) == ("h9s", "shop")
    file.write_text(THEIRS)
    context.refresh(ADMIN, ADDRESS)
    assert file.read_text() == THEIRS


def test_the_clusters_own_file_may_be_the_users(context, file):
    file.write_text(THEIRS)
    context.write_own(file, ADMIN, ADDRESS, name="h9s")
    add(context)
    assert list(named(file, "context")) == ["work", "h9s"]


@pytest.mark.parametrize("others", [THEIRS, None])
def test_wiping_a_cluster_keeps_other_entries_of_its_own_file(context, tmp_path, others):
    layout = Layout(tmp_path / "state")
    layout.state_dir.mkdir()
    if others:
        layout.kubeconfig.write_text(others)
    context.write_own(layout.kubeconfig, ADMIN, ADDRESS, name="h9s")
    assert wipe(layout) == ""
    assert (layout.kubeconfig.read_text() if layout.state_dir.exists() else None) == others
    assert load_settings(layout.state_dir) is None


def test_a_new_choice_uses_its_own_file(context, file, monkeypatch):
    context.postpone(False)
    monkeypatch.setenv("KUBECONFIG", f"{file}-2")
    context.choose(True)
    assert add(context) == f"context h9s is in {file}-2"


def test_a_service_uses_the_file_of_whoever_installed_it(context, file, monkeypatch):
    context.postpone(None)
    monkeypatch.delenv("KUBECONFIG")
    assert add(context) == f"context h9s is in {file}"


def test_the_choice_is_remembered(context):
    assert [context.choose(each) for each in (None, False, None, True, None)] == [
        True,
        False,
        False,
        True,
        True,
    ]


@pytest.mark.parametrize(
    ("folder", "name"), [("dev", "h9s-dev"), (".h9s-dev", "h9s-dev"), ("my shop!", "h9s-my-shop")]
)
def test_names_of_local_clusters(tmp_path, folder, name):
    assert context_name(default_state_dir()) == "h9s"
    assert context_name(tmp_path / folder) == name
